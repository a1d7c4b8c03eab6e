# shellcheck shell=bash
#
# The tools that Skein needs in a newer version than Debian 12 and 13 have. Source this file in the top folder.
# A tool in PATH is used if it is new enough. Otherwise micromamba installs conda-forge's build in build/toolchain.

declare -gA toolchain_versions=([gcc]=16 [cmake]=4.4 [node]=26)

# toolchain_has gcc|cmake|node
toolchain_has() {
    local version wanted=${toolchain_versions[$1]}
    case $1 in
    gcc)
        [ -z "${CC:-}" ] || return 0 # CMake checks a compiler that the user chose
        version=$(cc -dumpversion 2>/dev/null)
        ;;
    *) version=$("$1" --version 2>/dev/null) ;;
    esac
    [[ $version =~ [0-9][0-9.]* ]] && printf '%s\n' "$wanted" "${BASH_REMATCH[0]}" | sort -C -V
}

# toolchain_wrap_gcc PREFIX FOLDER: writes commands that compile against this system's headers and libraries.
# conda-forge's GCC would use its own glibc, put its prefix in each program's RPATH, and miss Debian's multiarch folders.
toolchain_wrap_gcc() {
    local name tools specs multiarch
    tools=$1/bin/$(uname -m)-conda-linux-gnu multiarch=$(uname -m)-linux-gnu
    specs=$("$tools-gcc" -print-file-name=specs) && rm "$specs" && "$tools-gcc" -dumpspecs >"$specs" || return
    [ ! -d "/usr/lib/$multiarch" ] || printf '*multilib:\n.:../lib:%s ;\n\n' "$multiarch" >>"$specs"
    for name in cc c++ gcc g++; do
        # Only the sanitizers' libraries are loaded from the prefix, so that other programs run without it.
        printf '#!/bin/bash\n[[ $* != *-fsanitize=* ]] || set -- "$@" -Wl,-rpath,%q\nexec %q --sysroot=/ "$@"\n' \
            "$1/lib" "$tools-$name" >"$2/$name"
        chmod +x "$2/$name"
    done
    for name in gcc-ar gcc-ranlib gcov; do ln -sf "$tools-$name" "$2/$name"; done
}

# toolchain_install TOOL PREFIX: PREFIX/commands exists once the installation is complete.
# Each tool has its own prefix, because the linker would prefer libraries in that of GCC to Debian's.
toolchain_install() {
    local name packages version=${toolchain_versions[$1]} commands=$2/commands.partial
    case $1 in
    gcc) packages=("gxx_impl_linux-$(uname -m | sed s/x86_64/64/)=$version") ;;
    cmake) packages=("cmake=$version") ;;
    node) packages=("nodejs=$version") ;;
    esac
    rm -rf "$2"
    micromamba create -q -y -p "$2" --override-channels -c conda-forge "${packages[@]}" && mkdir "$commands" || return
    if [ "$1" = gcc ]; then
        toolchain_wrap_gcc "$2" "$commands" || return
    else
        for name in cmake ctest node npm npx; do [ ! -e "$2/bin/$name" ] || ln -s "../bin/$name" "$commands/"; done
    fi
    mv "$commands" "$2/commands"
}

# toolchain_need TOOL...: puts these tools in PATH, or names what is missing and fails.
toolchain_need() {
    local tool version prefix
    for tool in "$@"; do
        ! toolchain_has "$tool" || continue
        version=${toolchain_versions[$tool]}
        prefix=$PWD/build/toolchain/$tool-$version
        if [ ! -d "$prefix/commands" ]; then
            if ! command -v micromamba >/dev/null; then
                echo "Skein needs $tool $version or later. Put it in PATH, or install micromamba, with which this" \
                    "script gets it from conda-forge. See \"Requirements\" in docs/start/install.md." >&2
                return 1
            fi
            echo "Installing $tool $version from conda-forge in build/toolchain" >&2
            toolchain_install "$tool" "$prefix" >&2 || {
                echo "Installing $tool $version failed." >&2
                return 1
            }
        fi
        export PATH=$prefix/commands:$PATH
    done
}
