#!/usr/bin/env bash
#
# Installs the packages and other programs that the tests of a mode need.
#
# usage: tests/runner/install.sh quick|merge|ci|long
set -u -o pipefail
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=deploy/packages.sh
. deploy/packages.sh
# shellcheck source=deploy/toolchain.sh
. deploy/toolchain.sh
mode=$1
export PACKAGES_LOG=build/test-logs/packages.log

# conda FOLDER FIRST ARGUMENT...: installs into build/FOLDER, unless the package FIRST is there.
# Without micromamba, the tests that need it skip and say what to install.
conda() {
    if ! compgen -G "build/$1/conda-meta/${2%=*}-*" >/dev/null && command -v micromamba >/dev/null; then
        micromamba create -q -y -p "$PWD/build/$1" -c conda-forge "${@:2}"
    fi
}

# node_modules FOLDER PACKAGE...: installs npm packages into build/FOLDER, unless it has these versions.
# --before keeps their dependencies from changing.
node_modules() {
    [ "$(cat "build/$1/installed" 2>/dev/null)" != "${*:2}" ] || return 0
    rm -rf "build/$1"
    npm install --prefix "build/$1" --no-audit --no-fund --ignore-scripts --save-exact --before 2027-01-08 "${@:2}" &&
        echo "${*:2}" >"build/$1/installed"
}

names=("${packages_build[@]}" "${packages_test[@]}")
[ "$mode" = quick ] || names+=("${packages_gate[@]}")
[ "$mode" = quick ] || [ "$mode" = merge ] || names+=("${packages_ci[@]}")
[ "$mode" != long ] || names+=("${packages_long[@]}")
packages_need "${names[@]}" || exit
toolchain_need gcc cmake node || exit

conda otlp opentelemetry-proto=1.45.1 --no-deps || exit
if package_installed python3-aioquic || apt-cache policy python3-aioquic 2>/dev/null | grep 'Candidate: [0-9]'; then
    packages_need python3-aioquic || exit
else
    conda aioquic aioquic=1.3.0 pylsqpack=0.3.24 --no-deps || exit # Debian 12 has no package
fi
[ "$mode" != quick ] || exit 0

[ -n "${SKEIN_KUBE_BIN:-}" ] || conda kubernetes kubernetes-server kubernetes-client kubernetes-helm etcd || exit
[ "$mode" != merge ] || exit 0

if [ "$mode" = long ]; then
    conda sysroot sysroot_linux-64=2.28 || exit
    # It conflicts with the package busybox, so it is only unpacked.
    [ -d build/busybox-static ] || (cd build && apt-get download busybox-static &&
        dpkg-deb -x busybox-static_*.deb busybox-static && rm busybox-static_*.deb) || exit
fi

node_modules oidc-provider oidc-provider@9.17.0 || exit
node_modules http-cache-tests http-cache-tests@0.4.5 || exit
# openapi-typescript requires version 5 of TypeScript.
node_modules openapi-clients typescript@5.9.3 openapi-typescript@7.13.0 openapi-fetch@0.17.0 \
    swagger-typescript-api@13.15.0 || exit
conda apps seaweedfs=4.18 rclone=1.73.3 etcd=3.4.16 code-server=4.114.0 jupyter_server=2.21.1 ipykernel=7.4.0 \
    python=3.12 || exit
node_modules app-clients mqtt@5.18.1 @modelcontextprotocol/sdk@1.32.3 @jupyterlab/services@7.7.1 || exit
[ "$mode" = long ] || exit 0

conda recipes oauth2-proxy || exit
conda compose docker-compose=5.5.1 || exit
conda traefik traefik=3.7.1
