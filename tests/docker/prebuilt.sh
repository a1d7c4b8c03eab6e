#!/usr/bin/env bash
#
# prebuilt.sh BUILD: in a copy of the repository, replaces deploy/package.sh with a script that compiles nothing.
# Its packages hold only the programs of the folder BUILD.
set -euo pipefail
umask 022
[ ! -e .git ]
# shellcheck source=deploy/packages.sh
. deploy/packages.sh
build=$1

package() {
    local root=debian/$1 program
    mkdir -p "$root"/{DEBIAN,usr/bin}
    for program in "${@:2}"; do
        strip -o "$root/usr/bin/$program" "$build/$program"
    done
    dpkg-shlibdeps -l"$(debian_libraries)" "$root"/usr/bin/*
    dpkg-gencontrol -p"$1" -P"$root" -Vskein:Maintainer=Test -Vskein:Library=
    dpkg-deb -Znone --build "$root" "$1.deb"
}

install -D -t debian deploy/debian/control
printf 'skein (0) unstable; urgency=low\n\n  * Test.\n\n -- Test <test@example.org>  %s\n' "$(date -R)" >debian/changelog
install -D -t debian/skein/DEBIAN deploy/debian/postinst
install -D -m 644 deploy/systemd/skein.sysusers.conf debian/skein/usr/lib/sysusers.d/skein.conf
package skein skeind skeinctl skein-kube
package skein-waf skein-waf
cat >deploy/package.sh <<'END'
#!/bin/sh
echo "skein${1#-}.deb"
END
