#!/usr/bin/env bash
#
# Cross-compiles the programs for arm64, and writes scripts that run skeind and skeinctl under qemu-user to
# build/arm64/bin. The libraries are Debian's arm64 packages, unpacked into build/arm64/sysroot.
# It uses Clang, because Debian's cross compilers are older than GCC 16.
# It needs no root, and changes neither dpkg's architectures nor the kernel's binfmt handlers.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=deploy/packages.sh
. deploy/packages.sh
# shellcheck source=deploy/toolchain.sh
. deploy/toolchain.sh
toolchain_need cmake

work=$PWD/build/arm64
sysroot=$work/sysroot
libs=$sysroot/usr/lib/aarch64-linux-gnu
mapfile -t libraries < <(printf '%s\n' "${packages_build[@]}" | grep -e '-dev$')
libraries+=(libstdc++-12-dev)

make_sysroot() {
    local file link target
    local apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Debug::NoLocking=1
        -o "APT::Sandbox::User=$(id -un)" -o "Dir::State=$work/apt" -o "Dir::State::status=$work/apt/status"
        -o "Dir::Cache=$work/apt")
    rm -rf "$work"
    mkdir -p "$work"/apt/{lists,archives}/partial "$sysroot/usr/lib"
    touch "$work/apt/status"
    ln -s usr/lib "$sysroot/lib"
    "${apt[@]}" update
    "${apt[@]}" install -y --download-only --no-install-recommends "${libraries[@]}"
    for file in "$work"/apt/archives/*.deb; do
        dpkg-deb --fsys-tarfile "$file" | tar -x --keep-directory-symlink -C "$sysroot"
    done
    # Absolute links would lead out of the sysroot.
    find "$libs" -type l -lname '/*' -printf '%p %l\n' | while read -r link target; do
        ln -sfn "$sysroot$target" "$link"
    done
    rm -rf "$work/apt"
    echo "${libraries[*]}" >"$sysroot/packages"
}

[ "$(cat "$sysroot/packages" 2>/dev/null)" = "${libraries[*]}" ] || make_sysroot

export PKG_CONFIG_SYSROOT_DIR=$sysroot PKG_CONFIG_LIBDIR=$libs/pkgconfig:$sysroot/usr/share/pkgconfig
cmake -S . -B "$work/build" -G Ninja --log-level=WARNING -DCMAKE_SYSTEM_NAME=Linux \
    -DCMAKE_SYSTEM_PROCESSOR=aarch64 -DCMAKE_SYSROOT="$sysroot" \
    -DCMAKE_C_COMPILER=clang-22 -DCMAKE_{C,CXX}_COMPILER_TARGET=aarch64-linux-gnu \
    -DCMAKE_BUILD_TYPE=Debug -DCMAKE_C_FLAGS_DEBUG=-O1 -DSKEIN_TESTS=OFF -DSKEIN_WERROR=ON \
    -DCMAKE_EXE_LINKER_FLAGS="-B$libs -Wl,-rpath-link,$libs" -DCMAKE_SKIP_RPATH=ON \
    -DCMAKE_CXX_COMPILER=clang++-22 -DCMAKE_FIND_ROOT_PATH_MODE_PROGRAM=NEVER
cmake --build "$work/build" -j "$(nproc)" --target skeind skeinctl skein-kube skein-waf -- --quiet -k 0

mkdir -p "$work/bin"
for program in skeind skeinctl; do
    # shellcheck disable=SC2016  # the written script expands its arguments
    printf '#!/bin/bash\nexec qemu-aarch64 -L %q %q "$@"\n' "$sysroot" "$work/build/$program" >"$work/bin/$program"
    chmod +x "$work/bin/$program"
done
"$work/bin/skeind" --version
