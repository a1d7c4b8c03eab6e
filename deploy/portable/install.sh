#!/bin/sh
# Installs Skein from this folder, and upgrades a running node in place. --uninstall removes it, but keeps
# the user skein, /etc/skein and /var/lib/skein. The RPM, which owns the files in /usr, passes --rpm.
#
# Each build has its own folder, because a running process needs its libraries again to load libcurl
# or to start a helper process. The node upgrades through /usr/bin/skeind and the link "current".
set -eu
umask 022
PATH=/usr/sbin:/usr/bin:/sbin:/bin
top=/opt/skein
here=$(dirname "$(readlink -f "$0")")

die() {
    echo "install.sh: $*" >&2
    exit 1
}

has() { command -v "$1" >/dev/null; }
is_intact() { (cd "$1" && sha256sum -c SHA256SUMS) >/dev/null 2>&1; }
relabel() { ! has restorecon || restorecon -R "$1" || true; }

# A process whose program cannot be read might use any version.
is_in_use() {
    set -- "$(readlink -f "$1")" # /opt may be a link
    grep -ls '^[0-9]* (skein[a-z-]*) [^Z]' /proc/[0-9]*/stat | while read -r stat; do
        readlink "${stat%stat}exe" || echo "$1/"
    done | grep -Fq "$1/"
}

# remove_versions_except FOLDER FOLDER
remove_versions_except() {
    for folder in "$top"/versions/*; do
        [ "$folder" = "$1" ] || [ "$folder" = "$2" ] || is_in_use "$folder" || rm -rf "$folder"
    done
}

copy_version() {
    is_intact "$here" || die "$here is incomplete or damaged; unpack it again"
    mkdir -p $top/versions
    if $is_rpm; then
        cp -al "$here" "$partial"
    else
        cp -RP "$here" "$partial"
        chmod -R a+rX "$partial" # it may have been unpacked with a strict umask
    fi
    rm -rf "$target"
    mv "$partial" "$target"
    relabel "$target"
    sync -f "$target"
}

copy_host_files() {
    while read -r file; do
        mkdir -p "${file%/*}"
        rm -f "$file.new"
        cp -P "$target/host$file" "$file.new"
        mv -fT "$file.new" "$file"
        relabel "$file"
    done <"$target/host-files"
}

# postinst does this if the host has systemd-sysusers.
create_account() {
    if has systemd-sysusers || id skein >/dev/null 2>&1; then
        return 0
    elif has useradd; then
        groupadd -f -r skein
        useradd -r -g skein -d /var/lib/skein -s /sbin/nologin skein
    else
        has adduser || die "there is no useradd or adduser; create the user and group skein first"
        grep -q '^skein:' /etc/group || addgroup -S skein
        adduser -S -D -H -G skein -h /var/lib/skein -s /sbin/nologin skein
    fi
}

# A node that relies on setcap would take over now, and then fail at its next start.
keep_capabilities() {
    [ -n "$previous" ] && has getcap || return 0
    capabilities=$(cd "$previous/bin" && getcap skeind) || return 0
    [ -z "$capabilities" ] || setcap "${capabilities#skeind }" "$target/bin/skeind" ||
        die "cannot give the new skeind the capabilities of the old one"
}

install_skein() {
    target=$top/versions/$(cat "$here/ID")
    partial=$top/versions/partial.$$
    previous=$(readlink $top/current || true)
    trap 'rm -rf "$partial"' EXIT
    create_account
    is_intact "$target" || copy_version
    "$target/bin/skeind" --version ||
        die "skeind does not run here; is the package for $(uname -m), and is $top mounted without noexec?"
    keep_capabilities
    $is_rpm || copy_host_files
    ln -sfn "$target" $top/current.new
    mv -fT $top/current.new $top/current
    echo "Installed the build ${target##*/}."
    "$target/lib/postinst" configure "$previous"
    remove_versions_except "$target" "$previous"
}

uninstall_skein() {
    [ ! -d /run/systemd/system ] || systemctl stop skeind.service || true
    rm -f /etc/systemd/system/multi-user.target.wants/skeind.service
    if ! $is_rpm; then
        while read -r file; do rm -f "$file"; done <"$here/host-files"
        [ ! -d /run/systemd/system ] || systemctl daemon-reload || true
    fi
    rm -f $top/current
    remove_versions_except "" ""
    rmdir $top/versions $top /usr/share/skein 2>/dev/null || true
    [ ! -d $top/versions ] || echo "Warning: Skein still runs. Stop it, and then delete $top." >&2
}

action=install_skein is_rpm=false
for option; do
    case $option in
    --uninstall) action=uninstall_skein ;;
    --rpm) is_rpm=true ;;
    *) echo "usage: install.sh [--uninstall]" >&2 && exit 64 ;;
    esac
done
[ "$(id -u)" = 0 ] || die "run this as root"
if ! $is_rpm; then
    [ ! -d $top/rpm ] || die "Skein is installed as an RPM; upgrade or remove it with the package manager"
    [ ! -e /usr/bin/skeind ] || [ "$(readlink /usr/bin/skeind)" = $top/current/bin/skeind ] ||
        die "/usr/bin/skeind belongs to another installation; remove that first"
fi
exec 9>>/run/skein-install.lock
chmod 600 /run/skein-install.lock
! has flock || flock -n 9 || die "another installation of Skein is in progress"
$action
