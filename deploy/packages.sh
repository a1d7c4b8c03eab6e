# shellcheck shell=bash disable=SC2034  # the lists are for those who source this
#
# Which Debian packages the project needs, and how to get what is missing. Sourced by deploy/run.sh
# and tests/run.sh. Names are those of Debian 12 and 13; only llhttp and promtool differ between the two.
# toolchain.sh provides GCC, CMake and Node.js.

packages_build=(libc6-dev binutils ca-certificates ninja-build pkg-config protobuf-c-compiler libprotobuf-c-dev
    libuv1-dev libssl-dev libnghttp2-dev libsqlite3-dev libjansson-dev libyaml-dev libcurl4-openssl-dev uthash-dev
    libsystemd-dev libc-ares-dev libmnl-dev libnftnl-dev zlib1g-dev libbrotli-dev libzstd-dev libpcre2-dev
    libaprutil1-dev libseccomp-dev libldns-dev libjs-chart.js)
packages_build+=(libisal-dev) # only for faster gzip
packages_build+=(libngtcp2-dev libnghttp3-dev) # only for HTTP/3
packages_demo=("${packages_build[@]}" nginx curl procps)
packages_build+=(libjemalloc-dev libmodsecurity-dev modsecurity-crs) # only for skein-waf
packages_manual=(mkdocs python3-pymdownx libjs-lunr)
packages_deb=(dpkg-dev "${packages_manual[@]}")
packages_portable=(patchelf)
packages_rpm=(rpm)
packages_test=(libcmocka-dev python3-pytest python3-pytest-xdist python3 git curl nginx procps valgrind strace
    iproute2 nftables nghttp2-client python3-hpack openssl chromium python3-yaml python3-cryptography
    haproxy libnginx-mod-stream libfaketime dnsmasq-base python3-grpcio python3-websockets systemd)
packages_test+=(llhttp groff-base) # package_llhttp resolves the first
packages_test+=(python3-jsonschema promtool) # package_promtool resolves the second
packages_test+=(apache2-utils python3-jwt "${packages_manual[@]}")
packages_test+=(libnginx-mod-http-modsecurity libnginx-mod-http-headers-more-filter gunicorn)
packages_test+=(pebble knot knot-dnsutils unbound python3-dnspython tinyproxy-bin)
packages_test+=(pdns-server pdns-backend-sqlite3)
packages_test+=(python3-protobuf fail2ban prometheus-alertmanager)
packages_test+=(ngtcp2-client python3-certifi python3-openssl python3-service-identity) # the last three for aioquic
packages_gate=(ccache clang-22 libclang-rt-22-dev clang-format clang-tidy-22 shellcheck flake8 mypy eslint
    node-typescript bird2)
packages_ci=(ansible-core lexicon caddy frr bind9 zonemaster-cli)
packages_ci+=(default-jdk-headless libnss3-tools) # keytool, Java and certutil
packages_ci+=(apache2-bin busybox docker-registry dpkg-dev libapache2-mod-svn mosquitto prometheus skopeo subversion)
packages_long=(testssl.sh debootstrap libcap2-bin) # tests/kubelet unpacks containerd and buildah itself
packages_long+=(postgresql "${packages_portable[@]}" "${packages_rpm[@]}")
packages_long+=(llvm-22) # llvm-symbolizer, for the reports of fuzz targets
packages_long+=(libcjose-dev) # to build 0.2
packages_long+=(binutils-aarch64-linux-gnu qemu-user)
packages_bench=(haproxy wrk apache2-utils nghttp2-client nginx libnginx-mod-stream python3 python3-cryptography
    nghttp2-server python3-grpcio varnish caddy linux-perf) # the benchmark also needs h2o

# package_installed NAME
package_installed() {
    if [ "$1" = llhttp ]; then
        package_installed libllhttp-dev || package_installed node-llhttp
        return
    fi
    if [ "$1" = promtool ]; then # any build will do
        command -v promtool >/dev/null
        return
    fi
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]
}

# The package that brings llhttp: a library where the distribution has one, else its C sources.
# Needs apt's lists.
package_llhttp() {
    case $(apt-cache policy libllhttp-dev 2>/dev/null) in
    *'Candidate: '[0-9]*) echo libllhttp-dev ;;
    *) echo node-llhttp ;;
    esac
}

# Debian 13 has a package for promtool; in Debian 12 it is part of the server's package. Needs apt's lists.
package_promtool() {
    case $(apt-cache policy promtool 2>/dev/null) in
    *'Candidate: '[0-9]*) echo promtool ;;
    *) echo prometheus ;;
    esac
}

# packages_missing NAME...: prints those that are not installed.
packages_missing() {
    local name states
    # One query settles most names: each call reads dpkg's whole database.
    states=$(dpkg-query -W -f ' ${Package}:${Architecture}=${db:Status-Status}' "$@" 2>/dev/null) || true
    states=${states//:"$(dpkg --print-architecture)"=/:all=}
    for name in "$@"; do
        [[ $states = *" $name:all=installed"* ]] || package_installed "$name" || printf '%s ' "$name"
    done
}

# packages_need NAME...: install what is missing, as root or through sudo, or name it and fail.
#
# Services must not start by being installed: a policy-rc.d that says no stands in for the time of
# the installation where there is none, and a newly installed server is not enabled either.
packages_need() {
    if ! command -v dpkg-query >/dev/null; then
        echo "This is no Debian system: taking it that these are installed: $*" >&2
        return 0
    fi
    local missing
    missing=$(packages_missing "$@")
    if [ -z "$missing" ]; then
        return 0
    fi
    local install=(packages_install "$missing")
    if [ "$(id -u)" = 0 ]; then
        echo "Installing: $missing"
    elif command -v sudo >/dev/null && { [ -t 0 ] || sudo -n true 2>/dev/null; }; then
        echo "Installing with sudo: $missing"
        # shellcheck disable=SC2016  # the inner shell expands its arguments
        install=(sudo bash -c '. "$0" && packages_install "$1"' "${BASH_SOURCE[0]}" "$missing")
    else
        missing=${missing/promtool /$(package_promtool) }
        echo "Missing packages; as root: apt-get install --no-install-recommends ${missing/llhttp /$(package_llhttp) }" >&2
        return 1
    fi
    if [ -z "${PACKAGES_LOG:-}" ]; then
        "${install[@]}" 2>&1 && return
    else
        "${install[@]}" >"$PACKAGES_LOG" 2>&1 && return
        tail -20 "$PACKAGES_LOG" >&2
    fi
    echo "Installing packages failed: $missing" >&2
    return 1
}

# The folder of Debian's libraries. A compiler from elsewhere may have put its libgcc earlier in the loader's path.
debian_libraries() { echo "/usr/lib/$(dpkg-architecture -qDEB_BUILD_MULTIARCH)"; }

# Reads Ninja's output, and prints a line for each tenth of the build.
build_progress() {
    local line tenths shown=0 start=$SECONDS
    while read -r line; do
        [[ $line =~ ^\[([0-9]+)/([0-9]{2,})\] ]] || continue
        tenths=$((10 * BASH_REMATCH[1] / BASH_REMATCH[2]))
        [ $tenths -gt $shown ] || continue
        shown=$tenths
        printf '  %3d%% built after %d s\n' $((10 * tenths)) $((SECONDS - start))
    done
}

# Whether this runs under sudo in a clone that belongs to the calling user.
is_sudo_in_own_clone() {
    [ "$(id -u)" = 0 ] && [ "${SUDO_UID:-0}" != 0 ] && [ "$(stat -c %u .)" = "$SUDO_UID" ]
}

# Gives build/ to that user, so that later commands work without sudo.
return_build_folder() {
    ! is_sudo_in_own_clone || [ ! -d build ] || chown -hR --from=0 "$SUDO_UID:$SUDO_GID" build
}

# continue_as_sudo_user SCRIPT ARGUMENT...: only installing packages needs root. Under sudo, this runs
# the script again as the calling user, and does not return.
continue_as_sudo_user() {
    is_sudo_in_own_clone || return 0
    return_build_folder
    HOME=$(getent passwd "$SUDO_UID" | cut -d: -f6) USER=$SUDO_USER LOGNAME=$SUDO_USER \
        exec setpriv --reuid "$SUDO_UID" --regid "$SUDO_GID" --init-groups "$@"
}

# packages_install "NAME ...": "llhttp" stands for the package that brings it here.
packages_install() (
    export DEBIAN_FRONTEND=noninteractive
    policy=/usr/sbin/policy-rc.d
    if [ ! -e $policy ]; then
        trap 'rm -f $policy' EXIT
        trap 'exit 130' INT TERM
        printf '#!/bin/sh\nexit 101\n' >$policy
        chmod 755 $policy
    fi
    apt-get update -q || exit 1
    names=" $1 "
    names=${names/ llhttp / $(package_llhttp) }
    names=${names/ promtool / $(package_promtool) }
    # shellcheck disable=SC2086  # a list of names
    apt-get install -q -y --no-install-recommends $names || exit 1
    for service in caddy nginx prometheus haproxy postgresql unbound varnish varnishncsa fail2ban \
        mosquitto docker-registry prometheus-alertmanager bird2 frr; do
        case $names in
        *" ${service%ncsa} "*) ! command -v systemctl >/dev/null || systemctl disable "${service%2}" || true ;;
        esac
    done
    if [[ $names = *" bind9 "* ]] && command -v systemctl >/dev/null; then
        systemctl disable named || true
    fi
)
