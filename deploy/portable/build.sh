#!/usr/bin/env bash
#
# build.sh BUILD-FOLDER OUTPUT-FOLDER VERSION tarball|rpm|cli...: the portable packages of deploy/package.sh.
set -euo pipefail
export LC_ALL=C
# shellcheck source=deploy/packages.sh
. deploy/packages.sh
# shellcheck source=deploy/portable/bundle.sh
. deploy/portable/bundle.sh
build=$1 output=$2 version=$3
machine=$(uname -m)
loader=$(basename "$(patchelf --print-interpreter "$build/skeinctl")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/skein-$version

# Builds what install.sh copies to /opt/skein/versions/ID. Its folder "host" has the files for /usr.
make_tree() {
    [ ! -d "$tree" ] || return 0
    local file host=$tree/host/usr
    DESTDIR=$work cmake --install "$build" --prefix /usr --component Unspecified >/dev/null
    mv "$work/usr" "$tree"
    mkdir -p "$host"
    mv "$tree/lib" "$host/"
    # An older systemd blocks the calls that it does not know, such as clone3, and glibc falls back only
    # after ENOSYS.
    sed -i 's/^\(SystemCallErrorNumber\)=.*/\1=ENOSYS/' "$host/lib/systemd/system/skeind.service"
    for file in $(cd "$tree" && find bin share \( -path share/doc/skein -o -path share/skein/manual \) -prune -print -o -type f -print); do
        mkdir -p "$host/${file%/*}"
        ln -s "/opt/skein/current/$file" "$host/$file"
    done
    find "$tree/host" ! -type d -printf '/%P\n' | sort >"$tree/host-files"
    bundle_libraries "$tree" "$tree"/bin/*
    install deploy/portable/install.sh "$tree/"
    install deploy/debian/postinst "$tree/lib/"
    id=$version-$(checksums | sha256sum | cut -c -12)
    echo "$id" >"$tree/ID"
    for file in "$tree"/bin/*; do
        use_libraries "$file" "/opt/skein/versions/$id/lib"
        patchelf --set-interpreter "/opt/skein/versions/$id/lib/$loader" "$file"
    done
    checksums >"$work/SHA256SUMS"
    mv "$work/SHA256SUMS" "$tree/"
}

checksums() { (cd "$tree" && find . -type f -print0 | sort -z | xargs -0 sha256sum); }

# archive FOLDER-NAME
archive() {
    tar -C "$work" --sort=name --owner=0 --group=0 --mode=go-w -czf "$output/$1-linux-$machine.tar.gz" "$1"
    echo "$output/$1-linux-$machine.tar.gz"
}

make_tarball() {
    make_tree
    archive "skein-$version"
}

# The release is the time of the build, so that a rebuild with newer libraries is an upgrade.
make_rpm() {
    make_tree
    awk -F '\t' '!/^#/ { sub(/=/, ") = ", $4); sub(/-[^- ]*$/, "", $4); print "Provides: bundled(" $4 }' \
        "$tree/LIBRARIES.txt" | sort -u >"$work/provides"
    rpmbuild -bb --quiet -D "_topdir $work" -D "_tmppath $work" -D "_dbpath $work/db" -D "skein_tree $tree" \
        -D "skein_id $id" -D "skein_version $version" -D "skein_release $(date -u +%Y%m%d%H%M%S)" \
        deploy/portable/skein.spec 2>&1 | sed '/absolute symlink/d' >&2
    mv "$work"/RPMS/*/*.rpm "$output/skein-$version.$machine.rpm"
    echo "$output/skein-$version.$machine.rpm"
}

# The path of an interpreter must be absolute, so a script starts the loader. That would not do for
# skeind, which executes itself.
make_cli() {
    local folder=$work/skeinctl-$version
    install -D -t "$folder/lib" "$build/skeinctl"
    bundle_libraries "$folder" "$folder/lib/skeinctl"
    use_libraries "$folder/lib/skeinctl" "\$ORIGIN"
    cat >"$folder/skeinctl" <<END
#!/bin/sh
skeinctl_lib=\$(dirname "\$(readlink -f "\$0")")/lib
exec "\$skeinctl_lib/$loader" "\$skeinctl_lib/skeinctl" "\$@"
END
    chmod 755 "$folder/skeinctl"
    archive "skeinctl-$version"
}

for format in "${@:4}"; do
    "make_$format"
done

# Last, so that the output of the build does not hide it.
if [ -d "$tree" ] && ! pkg-config --atleast-version=3.5 openssl; then
    cat >&2 <<END
Warning: this build bundles OpenSSL $(pkg-config --modversion openssl), which has no post-quantum key exchange.
Build on Debian 13 to get OpenSSL 3.5. docs/start/other-linux.md shows how to do that in a container.
END
fi
