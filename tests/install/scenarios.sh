#!/usr/bin/env bash
#
# scenarios.sh from_package|with_systemd|from_source: what a user does, from installation to removal.
# run.py runs this in a throwaway system, with private network and process namespaces.
set -euo pipefail
[ -e /skein-throwaway ] || { echo "This script changes the system; run tests/install/run.py." >&2 && exit 64; }
trap 'echo "failed at line $LINENO: $BASH_COMMAND" >&2' ERR
set -E

as_nobody=(setpriv --reuid nobody --regid nogroup --clear-groups)
as_skein=(setpriv --reuid skein --regid skein --clear-groups)

eventually() {
    local deadline=$((SECONDS + 90))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "timed out: $*" >&2 && return 1; }
        sleep 0.2
    done
}

serves() { [ "$(busybox wget -qO- --header 'Host: app.test' "http://127.0.0.1:$1/")" = hello ]; }
node_pid() { grep -o '^[0-9]*' /var/lib/skein/lock; }
runs_installed_binary() { [ "/proc/$(node_pid)/exe" -ef "$(command -v skeind)" ]; }

# fails_with TEXT COMMAND...
fails_with() {
    local output
    ! output=$("${@:2}" 2>&1) && echo "$output" && [[ $output == *"$1"* ]]
}

start_node() {
    "${as_skein[@]}" --inh-caps +net_bind_service --ambient-caps +net_bind_service \
        skeind --config /etc/skein/skein.yaml &
}

stop_node() {
    kill "$(node_pid)"
    eventually flock -n /var/lib/skein/lock true
}

try_dev_mode() {
    fails_with 'skeind --dev' "${as_nobody[@]}" skeind
    "${as_nobody[@]}" skeind --dev &
    eventually "${as_nobody[@]}" skeinctl expose app.test 127.0.0.1:3000
    eventually serves 8080
    busybox netstat -ltun | awk '/^(tcp|udp)/ && $4 !~ /^127\.0\.0\.1:/ { print "not on loopback: " $4; exit 1 }'
    kill $!
    wait $!
}

set_up_node() {
    fails_with 'run as root' "${as_nobody[@]}" skeinctl init
    (umask 077 && skeinctl init --name r1 --advertise 127.0.0.1)
    [ "$(stat -c '%U:%G %a' /etc/skein/cluster.key)" = 'root:skein 640' ]
    fails_with --admin.unix "${as_skein[@]}" skeind --config /etc/skein/skein.yaml
    install -d -o skein -g skein -m 750 /run/skein
    fails_with CAP_NET_BIND_SERVICE "${as_skein[@]}" skeind --config /etc/skein/skein.yaml
    start_node
    eventually skeinctl expose app.test 127.0.0.1:3000
    eventually serves 80
}

# Runs a command while a response is in flight. The response must complete after the upgrade.
upgrade_with() {
    local old client
    old=$(node_pid)
    busybox wget -qO /tmp/held --header 'Host: app.test' http://127.0.0.1/cgi-bin/held &
    client=$!
    eventually test -e /tmp/started
    "$@"
    eventually runs_installed_binary
    [ "$(node_pid)" != "$old" ]
    serves 80
    touch /tmp/release
    wait $client
    grep -q finished /tmp/held
}

# The programs are gone, but after the given command has reinstalled them the route still works.
data_survives() {
    hash -r
    [ -z "$(command -v skeind skeinctl || true)" ]
    "$@"
    start_node
    eventually serves 80
    stop_node
}

from_package() {
    dpkg-query -W -f '${Depends}\n' skein | grep libngtcp2 | grep libnghttp3 # so it was built with HTTP/3
    try_dev_mode
    set_up_node
    upgrade_with dpkg -i /next.deb
    stop_node
    dpkg --purge skein
    data_survives dpkg -i /next.deb
}

waf_responds() {
    fails_with "$1" busybox wget -qO- --header 'Host: waf.test' "http://127.0.0.1/?$2"
}

protect_route() {
    fails_with inactive systemctl is-active skein-waf
    systemctl enable --now skein-waf
    skeinctl apply -f - <<END
{kind: Backend, metadata: {name: waf}, spec: {endpoints: [{address: "127.0.0.1:7948"}]}}
---
{kind: Backend, metadata: {name: protected}, spec: {endpoints: [{address: "127.0.0.1:3000"}]}}
---
{kind: Route, metadata: {name: protected}, spec: {host: waf.test, to: [{backend: protected}], waf: {backend: waf}}}
END
    eventually waf_responds 403 file=../../etc/passwd
    [ "$(busybox wget -qO- --header 'Host: waf.test' http://127.0.0.1/)" = hello ]
    local rules=/etc/modsecurity/crs/REQUEST-900-EXCLUSION-RULES-BEFORE-CRS.conf
    echo 'SecRule ARGS:own "@streq rule" "id:1,phase:1,deny,status:418"' >>$rules
    systemctl reload skein-waf
    eventually waf_responds 418 own=rule
    dpkg -i /waf.deb
    eventually waf_responds 418 own=rule
    echo SecNonsense >>$rules
    fails_with failed systemctl reload skein-waf
    waf_responds 418 own=rule
    dpkg --purge skein-waf
    waf_responds 503 harmless
    [ -z "$(find /etc/systemd -name 'skein-waf.*')" ]
}

with_systemd() {
    fails_with inactive systemctl is-active skeind
    skeinctl init --name r1 --advertise 127.0.0.1
    systemctl enable --now skeind
    skeinctl expose app.test 127.0.0.1:3000
    eventually serves 80
    systemctl reload skeind
    protect_route
    upgrade_with dpkg -i /next.deb
    [ "$(systemctl show --property MainPID --value skeind)" = "$(node_pid)" ]
    dpkg --purge skein
    fails_with inactive systemctl is-active skeind
    [ -z "$(find /etc/systemd -name 'skeind.*')" ]
    dpkg -i /next.deb
    systemctl start skeind
    serves 80
    systemctl stop skeind
    touch /passed
}

install_source() (
    cd /src
    # shellcheck source=deploy/toolchain.sh
    . deploy/toolchain.sh
    toolchain_need cmake
    cmake --install build/release >/dev/null
)

upgrade_source() {
    touch -d yesterday /usr/local/bin/skeind # otherwise cmake considers it up to date
    install_source
    kill -USR2 "$(node_pid)"
}

from_source() {
    install_source
    systemd-sysusers
    install -d -o skein -g skein -m 700 /var/lib/skein
    try_dev_mode
    set_up_node
    upgrade_with upgrade_source
    stop_node
    xargs -d '\n' rm </src/build/release/install_manifest.txt
    [ -z "$(find /usr/local -type f ! -path "*/ca-certificates/*")" ]
    data_survives install_source
}

mkdir -p /srv/cgi-bin
echo hello >/srv/index.html
cat >/srv/cgi-bin/held <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
touch /tmp/started
until [ -e /tmp/release ]; do echo waiting && sleep 0.2; done
echo finished
END
chmod +x /srv/cgi-bin/held
busybox ip link set lo up
busybox httpd -p 127.0.0.1:3000 -h /srv
"$1"
