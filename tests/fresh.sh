#!/usr/bin/env bash
#
# Prove deploy/run.sh and tests/run.sh on a bare system: a minimal Debian is bootstrapped into a
# temporary folder, the committed state of this repository is cloned into it, and both commands run
# in there, in their own mount, process and cgroup namespaces, with /proc, /dev and /sys but no init.
#
# Of the build tools, the system gets only micromamba.
# The mirror, apt's network settings and additional CAs are those of the system this runs on.
set -u -o pipefail
cd "$(dirname "$0")/.." || exit 1
top=$PWD
# shellcheck source=deploy/packages.sh
. deploy/packages.sh

usage() {
    cat <<USAGE
usage: tests/fresh.sh [bookworm|trixie] [--quick|--merge|--ci|--long] [--sudo] [--deploy-only] [--keep]
  bookworm, trixie   the release (this system's own)
  --quick, --merge, --ci, --long
                     handed to tests/run.sh
  --sudo             run as a user with sudo, in a private home folder, instead of as root
  --deploy-only      run deploy/run.sh --once and leave the tests out
  --keep             leave the folder there, for a look
USAGE
}

say() { printf '== %s\n' "$*"; }
die() {
    printf 'tests/fresh.sh: %s\n' "$*" >&2
    exit 1
}

# shellcheck source=/dev/null
host_release=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
release=$host_release
run_flags=()
deploy_only=
keep=
clone=/skein
for arg in "$@"; do
    case $arg in
    bookworm | trixie) release=$arg ;;
    --quick | --merge | --ci | --long) run_flags+=("$arg") ;;
    --sudo) clone=/home/user/skein ;;
    --deploy-only) deploy_only=1 ;;
    --keep) keep=1 ;;
    -h | --help)
        usage
        exit 0
        ;;
    *)
        usage >&2
        exit 64
        ;;
    esac
done
[ "$(id -u)" = 0 ] || die "needs root: it makes a system of its own and mounts /proc and /dev in it"
packages_need debootstrap git || exit 1
micromamba=$(command -v micromamba) || die "needs micromamba, with which the new system installs GCC and CMake"

root=$(mktemp -d "${TMPDIR:-/tmp}/skein-fresh.XXXXXX") || exit 1
cleanup() {
    trap '' INT TERM
    if [ -n "$keep" ]; then
        say "left there: $root"
    else
        rm -rf --one-file-system "$root"
    fi
}
trap cleanup EXIT
trap 'exit 130' INT TERM

say "debootstrap $release"
start=$SECONDS
tests/install/bootstrap.sh "$release" "$root" || exit 1
install "$micromamba" "$root/usr/local/bin/" || exit 1
git clone -q --no-hardlinks "$top" "$root$clone" || die "git clone failed"
[ -z "${NODE_EXTRA_CA_CERTS:-}" ] || cp "$NODE_EXTRA_CA_CERTS" "$root/etc/npm-ca.pem" || exit 1
say "debootstrap and clone: $((SECONDS - start)) s"

# inside COMMAND...: in the new system. Its own process namespace ends whatever the command leaves
# behind; what that was is told first.
inside() {
    # shellcheck disable=SC2016  # expanded by the inner shell
    env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root \
        LANG=C.UTF-8 ${http_proxy:+http_proxy=$http_proxy} \
        ${NODE_EXTRA_CA_CERTS:+NODE_EXTRA_CA_CERTS=/etc/npm-ca.pem} \
        unshare --mount --cgroup --pid --fork --kill-child bash -c '
            root=$1 clone=$2
            shift 2
            mount --bind "$root" "$root" || exit 1
            mount -t proc proc "$root/proc" && mount --rbind /dev "$root/dev" || exit 1
            mount -t sysfs -o ro sys "$root/sys" && mount -t cgroup2 cgroup "$root/sys/fs/cgroup" || exit 1
            # Unlike chroot, this leaves no way for nsenter to reach the files of the host.
            cd "$root" && pivot_root . mnt && hash -r && umount -l /mnt && cd "$clone" || exit 1
            "$@"
            status=$?
            left=0
            for dir in /proc/[0-9]*; do
                pid=${dir##*/}
                [ "$pid" != 1 ] && [ "$pid" != $$ ] || continue
                name=$(tr "\0" " " 2>/dev/null <"$dir/cmdline") || continue
                [ -n "$name" ] || continue
                echo "left behind: $pid $name"
                left=1
            done
            [ $left = 0 ] || status=70
            exit $status' bash "$root" "$clone" "$@" </dev/null
}

as_user=()
if [ $clone != /skein ]; then
    inside bash -ec '. deploy/packages.sh
        PACKAGES_LOG=/tmp/sudo.log packages_need sudo
        useradd user
        chown -R user: /home/user
        chmod 700 /home/user
        printf "%s\n" "user ALL=(ALL) NOPASSWD: ALL" "Defaults env_keep += \"http_proxy NODE_EXTRA_CA_CERTS\"" \
            >/etc/sudoers.d/user' || die "cannot add a user with sudo"
    as_user=(setpriv --reuid user --regid user --init-groups env HOME=/home/user PATH=/usr/local/bin:/usr/bin:/bin)
fi

result=0
say "$release: deploy/run.sh --once"
start=$SECONDS
inside "${as_user[@]}" deploy/run.sh --once || result=$?
say "$release: deploy/run.sh --once: status $result, $((SECONDS - start)) s"
[ $result = 0 ] || exit $result

if [ -z "$deploy_only" ]; then
    say "$release: tests/run.sh ${run_flags[*]}"
    start=$SECONDS
    inside "${as_user[@]}" tests/run.sh "${run_flags[@]}" || result=$?
    say "$release: tests/run.sh: status $result, $((SECONDS - start)) s"
fi
exit $result
