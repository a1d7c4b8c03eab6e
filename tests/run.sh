#!/usr/bin/env bash
#
# Installs what the tests need, builds, and runs the tests. --help lists the options, and
# runner/sections.py has the sections of each mode.
set -u -o pipefail
cd "$(dirname "$0")" || exit 1
PATH=$PATH:/usr/sbin:/sbin # su without a login keeps the user's PATH
ulimit -Sn 20000 2>/dev/null || ulimit -Sn hard # a login or sudo allows only 1,024 open files

# shellcheck source=deploy/packages.sh
. ../deploy/packages.sh
packages_need python3 || exit 1
exec /usr/bin/python3 -B -m runner "$@"
