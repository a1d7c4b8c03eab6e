#!/usr/bin/env bash
#
# bootstrap.sh RELEASE FOLDER: installs a minimal Debian with this system's mirror, apt network settings
# and additional CAs.
set -euo pipefail
release=$1
root=$2

die() {
    echo "bootstrap.sh: $*" >&2
    exit 1
}

# shellcheck source=/dev/null
host_release=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
# shellcheck disable=SC2016  # apt expands the format
mirror=$(apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' |
    awk -v release="$host_release" '$1 == release && !found++ { print $2 }')
[ -n "$mirror" ] || die "apt's sources name no mirror for $host_release"
proxy=$(apt-config shell proxy Acquire::http::Proxy | sed -n "s/^proxy='\(.*\)'\$/\1/p")
[ -z "$proxy" ] || export http_proxy=$proxy

log=$(debootstrap --variant=minbase "$release" "$root" "$mirror" 2>&1) || die "$(tail -20 <<<"$log")"
chmod 755 "$root"
rm -f "$root"/var/cache/apt/archives/*.deb
cp /etc/resolv.conf /etc/hosts "$root/etc/"
[ ! -d /usr/local/share/ca-certificates ] || cp -r /usr/local/share/ca-certificates "$root/usr/local/share/"
apt-config dump | sed -nE '/^Acquire::(http|https|ftp|Check|Retries|ForceIPv)/p' >"$root/etc/apt/apt.conf.d/99host"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
