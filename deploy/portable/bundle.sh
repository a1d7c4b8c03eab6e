# shellcheck shell=bash
#
# Gives programs their own copies of this system's libraries. Sourced by build.sh.

# glibc_parts: prints the paths of glibc's libraries that a library in the host's /etc/ld.so.preload may need.
# The host's copies work only with the host's libc. Not every processor has all of them.
glibc_parts() {
    local name
    for name in libanl.so.1 libdl.so.2 libm.so.6 libmvec.so.1 libnsl.so.1 libpthread.so.0 libresolv.so.2 \
        librt.so.1 libutil.so.1; do
        cc -print-file-name=$name
    done | grep ^/
}

# packages_of FILE...: prints each file's name and package. dpkg may know a path from before the merge of /usr.
packages_of() {
    local file paths owners package
    mapfile -t paths < <(realpath "$@")
    owners=$(dpkg-query -S "${paths[@]}" "${paths[@]#/usr}" 2>/dev/null || true)
    for file; do
        package=$(awk -v path="$(realpath "$file")" '$2 == path || "/usr" $2 == path { print $1; exit }' <<<"$owners")
        [ -n "$package" ] || { echo "$file belongs to no Debian package, so its licence is unknown" >&2 && return 1; }
        echo "${file##*/} ${package%:}"
    done
}

# licence_of LIBRARY COPYRIGHT-FILE: the licence of "Files: *", except where the file is free text or the
# library differs from the rest of its source package.
licence_of() {
    case ${1%%.so*} in
    ld-* | libc | libanl | libdl | libm | libmvec | libnsl | libpthread | libresolv | librt | libutil)
        echo LGPL-2.1+
        ;;
    libcrypt | libgcrypt | libgnutls | libtasn1 | librtmp) echo LGPL-2.1+ ;;
    libapr-1 | libaprutil-1) echo Apache-2.0 ;;
    libcares | libcom_err | lib*krb5* | libk5crypto) echo MIT ;;
    libgcc_s) echo 'GPL-3+ with the GCC Runtime Library Exception' ;;
    libidn2 | libunistring) echo 'LGPL-3+ or GPL-2+' ;;
    libkeyutils) echo LGPL-2+ ;;
    liblz4) echo BSD-2-clause ;;
    libldns | libuuid) echo BSD-3-clause ;;
    *) awk '/^Files:/ { files = 1 } files && sub(/^License: */, "") { name = $0; exit }
            END { print name ? name : "see the text" }' "$2" ;;
    esac
}

# list_library TREE NAME PACKAGE
list_library() {
    local copyright=/usr/share/doc/${3%:*}/copyright
    cp "$copyright" "$1/licenses/${3%:*}"
    dpkg-query -W -f "$2"'\t${Package}\t${Version}\t${source:Package}=${source:Version}\t' "$3"
    licence_of "$2" "$copyright"
}

# bundle_libraries TREE PROGRAM...: fills TREE/lib, TREE/licenses and TREE/LIBRARIES.txt.
bundle_libraries() {
    local tree=$1 files name needed package parts
    mapfile -t parts < <(glibc_parts)
    mkdir -p "$tree/lib" "$tree/licenses"
    strip "${@:2}"
    # glibc loads libgcc for backtraces. skeind loads libcurl, which skeinctl brings along.
    cc -O2 -s -I. -D_GNU_SOURCE -fstack-protector-strong -fPIC -shared -Wl,-z,relro,-z,now,--no-as-needed \
        -o "$tree/lib/libskein-host.so" node/app/portable_host.c -lcrypto -lgcc_s "${parts[@]}"
    needed=$(LD_LIBRARY_PATH=$(debian_libraries) LD_PRELOAD='' ldd "${@:2}" "$tree/lib/libskein-host.so")
    ! grep 'not found' <<<"$needed" >&2 || return 1
    mapfile -t files < <(grep -oP '/\S+(?= \(0x)' <<<"$needed" | sort -u)
    install -m 755 "${files[@]}" "$tree/lib/"
    cp -RL /usr/share/common-licenses "$tree/licenses/"
    sed '/^$/,$d' deploy/debian/copyright >"$tree/licenses/skein"
    {
        echo "# Unmodified libraries of Debian $(cat /etc/debian_version). \"apt-get source SOURCE\" fetches their source."
        echo "# LICENCE is the main one. licenses/PACKAGE has the full terms, also those of single files."
        printf '# LIBRARY\tPACKAGE\tVERSION\tSOURCE\tLICENCE\n'
        packages_of "${files[@]}" | while read -r name package; do
            list_library "$tree" "$name" "$package"
        done
        list_library "$tree" '(compiled in)' uthash-dev
        list_library "$tree" '(compiled in)' libjs-chart.js
    } >"$tree/LIBRARIES.txt"
    if readelf -d "$tree"/lib/*.so* | grep -E '\((RUNPATH|RPATH)\)' >&2; then
        echo "A library has this search path of its own, so it would load the host's libraries." >&2
        return 1
    fi
}

# use_libraries PROGRAM FOLDER. Unlike DT_RUNPATH, DT_RPATH comes before LD_LIBRARY_PATH and also applies
# to indirect dependencies. patchelf 0.14 can damage a file if one call makes several kinds of change.
#
# DT_RPATH does not apply to a preloaded library that has a DT_RUNPATH. But the loader reads the program's
# direct dependencies before those of that library, and never loads a second file of the same name.
use_libraries() {
    local name options=(--add-needed libskein-host.so)
    for name in $(glibc_parts | sed 's,.*/,,' | grep -vxFf <(patchelf --print-needed "$1")); do
        options+=(--add-needed "$name")
    done
    patchelf "${options[@]}" "$1"
    patchelf --force-rpath --set-rpath "$2" "$1"
}
