#!/usr/bin/env bash
#
# Builds build/skein_VERSION_ARCH.deb for the Debian release that this runs on, and prints its path.
# The options, which usage() lists, select other packages.
# It installs missing build dependencies, as root or through sudo. Under sudo, it builds as the calling user.
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."
# shellcheck source=deploy/packages.sh
. deploy/packages.sh
# shellcheck source=deploy/toolchain.sh
. deploy/toolchain.sh

usage() {
    cat >&2 <<END
usage: deploy/package.sh [--waf | [--tarball] [--rpm] [--cli]] [--suffix +TEXT] [--from DIR] [--output DIR]
  --waf      the Debian package of skein-waf, instead of that of skein
  --tarball  an archive for any Linux, with its own libraries and an installer; build it on Debian 13
  --rpm      the same as an RPM
  --cli      an archive with skeinctl alone, which needs no installation
  --suffix   append this to the version
  --from     package the programs of this build folder, instead of building them
  --output   write the packages to this folder, instead of build
Relative paths start at the top of the repository.
END
    exit 64
}

formats=() tools=("${packages_deb[@]}") build='' output=./build
name=skein component=Unspecified programs=(skeind skeinctl skein-kube) scripts=deploy/debian suffix=
arguments=("$@")
while [ $# != 0 ]; do
    if [ "$1" = --waf ]; then
        name=skein-waf component=waf programs=(skein-waf) scripts=deploy/debian/waf
        shift
    elif [ "$1" = --suffix ] && [[ ${2:-} =~ ^[+~][a-z0-9.+~]+$ ]]; then
        suffix=$2
        shift 2
    elif [[ $1 =~ ^--(tarball|rpm|cli)$ ]]; then
        formats+=("${1#--}") tools+=("${packages_portable[@]}")
        [ "$1" != --rpm ] || tools+=("${packages_rpm[@]}")
        shift
    elif [ "$1" = --from ] && [ -n "${2:-}" ]; then
        build=$2
        shift 2
    elif [ "$1" = --output ] && [ -n "${2:-}" ]; then
        output=$2
        shift 2
    else
        usage
    fi
done
[ $name = skein ] || [ ${#formats[@]} = 0 ] || usage
if ! command -v dpkg-query >/dev/null; then
    echo "Packages are built on Debian; docs/start/other-linux.md shows how to use a container." >&2
    exit 1
fi

packages_need "${packages_build[@]}" "${tools[@]}" >&2
continue_as_sudo_user deploy/package.sh "${arguments[@]}"
toolchain_need gcc cmake
if [ -z "$build" ]; then
    build=build/release
    cmake --preset release >&2
    cmake --build --preset release --target "${programs[@]}" >&2
fi

version=$("$build/${programs[0]}" --version)
version=${version#* }$suffix
mkdir -p "$output"
[ ${#formats[@]} = 0 ] || exec deploy/portable/build.sh "$build" "$output" "$version" "${formats[@]}"

architecture=$(dpkg --print-architecture)
maintainer="${DEBFULLNAME:-Local Skein build} <${DEBEMAIL:-unset@example.org}>"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

work=$PWD/build/package
root=$work/debian/$name
doc=$root/usr/share/doc/$name
rm -rf "$work"
DESTDIR=$root cmake --install "$build" --prefix /usr --component $component >/dev/null
mkdir -p "$doc"

# Debian's conventions. Debian 12 still wants units in /lib.
strip --remove-section=.comment --remove-section=.note "$root"/usr/bin/*
if grep -qx VERSION_CODENAME=bookworm /etc/os-release; then
    mkdir "$root/lib"
    mv "$root/usr/lib/systemd" "$root/lib/"
    rmdir --ignore-fail-on-non-empty "$root/usr/lib"
fi
cat >"$doc/changelog" <<END
skein ($version) unstable; urgency=medium

  * Built from source with deploy/package.sh.

 -- $maintainer  $(date -uR -d "@$SOURCE_DATE_EPOCH")
END
gzip -9n "$doc/changelog" "$root"/usr/share/man/man?/*
library=
if [ $name = skein ]; then
    mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
    { cat deploy/debian/copyright; echo; cat /usr/share/doc/{libjs-chart.js,libjs-lunr}/copyright; } >"$doc/copyright"
    install -D -m 644 deploy/debian/lintian-overrides "$root/usr/share/lintian/overrides/skein"
else
    sed '/^$/,$d' deploy/debian/copyright >"$doc/copyright"
    install -D -m 644 $scripts/lintian-overrides "$root/usr/share/lintian/overrides/skein-waf"
    # The program works only with the upstream version of libmodsecurity that it was built for.
    library=$(dpkg-query -W -f '${Depends}' libmodsecurity-dev | grep -o 'libmodsecurity3[a-z0-9]*')
    upstream=$(pkg-config --modversion modsecurity)
    library="$library (>= $upstream), $library (<< $upstream.1)"
fi
install -D -t "$root/DEBIAN" $scripts/{postinst,prerm,postrm}
(cd "$root" && find . -type f ! -path './DEBIAN/*' -printf '%P\0' | sort -z | xargs -0 md5sum >DEBIAN/md5sums)

cp deploy/debian/control "$work/debian/"
zcat "$doc/changelog.gz" >"$work/debian/changelog"
(cd "$work" && dpkg-shlibdeps -l"$(debian_libraries)" "$root"/usr/bin/* &&
    dpkg-gencontrol -p$name -P"$root" -Vskein:Maintainer="$maintainer" -Vskein:Library="$library")

package=$output/${name}_${version}_$architecture.deb
dpkg-deb --root-owner-group --build "$root" "$package" >&2
echo "$package"
