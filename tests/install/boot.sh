#!/bin/sh
# boot.sh ROOT CGROUP: boots the systemd of a throwaway system, runs the scenario with_systemd and exits.
# The system keeps only Skein's units, and cannot change the machine's kernel settings or clock.
set -eu
[ $$ = 1 ] && [ -e "$1/skein-throwaway" ] || exit 64
if [ $# = 2 ]; then
    echo 0 >"$2/cgroup.procs"
    exec unshare --cgroup --ipc --uts "$0" "$1"
fi
cd "$1"
units=etc/systemd/system
find usr/lib/systemd/system usr/lib/systemd/system-generators $units -mindepth 1 ! -name 'skeind.*' ! -name 'skein-waf.*' -delete
for name in basic sysinit multi-user; do
    echo '[Unit]' >$units/$name.target
done
cat >$units/scenario.service <<END
[Unit]
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
ExecStart=/scenarios.sh with_systemd
END
mkdir -p old $units/service.d
printf '[Service]\nStandardOutput=append:/console.log\n' >$units/service.d/log.conf

mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sys sys
mount -t cgroup2 cgroup sys/fs/cgroup
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx
touch console.log
pivot_root . old
umount -l /old
mount --make-rshared /
exec env -i container=skein-test /usr/bin/setpriv --bounding-set=-sys_time,-sys_module,-sys_boot,-sys_rawio,-syslog \
    /lib/systemd/systemd --unit=scenario.service --log-target=null
