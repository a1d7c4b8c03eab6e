#!/usr/bin/env bash
#
# Installs what the tests need, makes one quick build, and runs the structure, unit and process tests.
# It needs root, and uses sudo to become root. The first section that fails ends the run; a summary
# with times closes it either way.
#
#   --quick     the same as no option
#   --ci        adds sanitizers, lint, the release build and its gates, Kubernetes, failover and an
#               upgrade from the latest release
#   --long      adds to --ci: slow tests, the latest release's own tests, four CPU hours of fuzzing
#               (see tests/fuzz/run.sh), testssl.sh, valgrind, more seeds of the
#               simulator, bare Debian systems, a kubelet, clang, arm64, line coverage and 90 minutes
#               of soak tests
#   --list      prints the names of the sections of --long
#   --section NAME
#               runs only this section of --long, after the builds that it needs; may be repeated
#   --no-skips  a section in which a test was skipped fails the run
set -u -o pipefail
cd "$(dirname "$0")/.." || exit 1
top=$PWD
# shellcheck source=deploy/packages.sh
. deploy/packages.sh

mode=quick
no_skips=
selected=()
arguments=("$@")
usage() {
    echo "usage: tests/run.sh [--quick|--ci|--long|--list|--section NAME...] [--no-skips]" >&2
    exit 64
}

# short_name TITLE: the name by which --section selects a section.
short_name() { tr -cs 'a-z0-9\n' - <<<"${1,,}"; }

# The sections are the calls of "section" and "background_section" below the line that starts with "# Sections".
section_names() {
    local title
    sed -En '/^# Sections/,$s/^ *(background_)?section ("([^"]*)"|([^ ]*)).*/\3\4/p' tests/run.sh |
        while read -r title; do short_name "$title"; done
}

while [ $# != 0 ]; do
    case $1 in
    --quick) mode=quick ;;
    --ci) mode=ci ;;
    --long) mode=long ;;
    --no-skips) no_skips=1 ;;
    --list)
        section_names
        exit 0
        ;;
    --section)
        [ $# -ge 2 ] || usage
        shift
        if ! section_names | grep -xF -- "$1" >/dev/null; then
            echo "tests/run.sh: there is no section \"$1\"; --list prints the names" >&2
            exit 64
        fi
        selected+=("$1")
        ;;
    -h | --help)
        sed -n '3,/^set/s/^# \{0,1\}//p' tests/run.sh
        exit 0
        ;;
    *) usage ;;
    esac
    shift
done
[ ${#selected[@]} = 0 ] || mode=long
# These sections include the tests of deploy/run.sh, which expect that its build exists.
case " ${selected[*]} " in
*" processes "* | *" line-coverage "*) selected+=(deploy-run-sh-once) ;;
esac

if [ "$(id -u)" != 0 ]; then
    echo "tests/run.sh: the tests create namespaces, so they need root" >&2
    command -v sudo >/dev/null || exit 1
    exec sudo "$top/tests/run.sh" "${arguments[@]}"
fi
PATH=$PATH:/usr/sbin:/sbin # su without a login keeps the user's PATH
ulimit -Sn 20000 2>/dev/null || ulimit -Sn hard # a login or sudo allows only 1,024 open files

export PYTHONPYCACHEPREFIX=$top/build/pycache
unset PYTHONDONTWRITEBYTECODE
[ $mode != long ] || export SKEIN_LONG=1 # more seeds of the chaos tests
python=/usr/bin/python3
logs=build/test-logs
mkdir -p $logs
: >$logs/skipped.log
skipped=0
background=
built=' '
jobs=$(nproc)
summary=()
started=$SECONDS

# Names the tests that did not run, and how to run them. pytest writes "SKIPPED [COUNT] PLACE: REASON".
report_omissions() {
    sed -E 's/^SKIPPED \[([0-9]+)\] [^ ]+: /\1 /; s/^SKIPPED:? */1 /' $logs/skipped.log |
        awk '{ n = $1; $1 = ""; count[$0] += n } END { for (why in count) print "Skipped " count[why] ":" why }'
    [ $mode != quick ] || cat <<END
Not run: sanitizers, lint, the release gates, Kubernetes, failover and the upgrade from the latest release.
  tests/run.sh --ci adds them. Its Kubernetes tests need kube-apiserver, etcd, kubectl and helm, which it
  installs with micromamba, or takes from the folder in SKEIN_KUBE_BIN.
END
    command -v micromamba >/dev/null ||
        echo "To get micromamba, see https://mamba.readthedocs.io/ and put it into /usr/local/bin."
}

finish() {
    local result=$?
    trap - EXIT
    [ -z "$background" ] || kill -- "-$background" 2>/dev/null
    return_build_folder
    echo
    echo "---- summary ($mode) ----"
    [ ${#summary[@]} = 0 ] || printf '%s\n' "${summary[@]}"
    report_omissions
    if [ $result = 0 ] && [ $skipped != 0 ]; then
        echo "tests/run.sh: nothing failed in $((SECONDS - started)) s, but $skipped sections skipped tests"
    elif [ $result = 0 ] && [ ${#selected[@]} != 0 ]; then
        echo "tests/run.sh: the selected sections passed in $((SECONDS - started)) s"
    elif [ $result = 0 ]; then
        echo "tests/run.sh: all sections passed in $((SECONDS - started)) s"
    else
        echo "tests/run.sh: FAILED after $((SECONDS - started)) s"
    fi
    exit $result
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# step NAME COMMAND...: a command reports what it did not run in lines that begin with SKIPPED.
step() {
    local name=$1 start=${since:-$SECONDS} status=0 outcome=passed
    shift
    echo
    echo "---- $name ----"
    "$@" | tee $logs/section.log || status=$?
    if [ $status != 0 ]; then
        outcome="FAILED ($status)"
    elif grep -a '^SKIPPED' $logs/section.log >>$logs/skipped.log; then
        outcome='SKIPPED some tests'
        skipped=$((skipped + 1))
        [ -z "$no_skips" ] || status=1
    fi
    summary+=("$(printf '%-28s %4d s  %s' "$name" $((SECONDS - start)) "$outcome")")
    [ $status = 0 ] || exit 1
}

is_selected() { [ ${#selected[@]} = 0 ] || [[ " ${selected[*]} " = *" $(short_name "$1") "* ]]; }

# section NAME NEEDS COMMAND...: a step that --section can select. NEEDS is a preset whose build the
# command uses, or "-". Without --section, an earlier section has made that build.
section() {
    is_selected "$1" || return 0
    if [ ${#selected[@]} != 0 ] && [ "$2" != - ] && [[ $built != *" $2 "* ]]; then
        built+="$2 "
        step "build $2" build "$2"
    fi
    step "$1" "${@:3}"
}

# Each test has its own timeout (conftest.py). This one also covers pytest's start and exit.
pytest() {
    local limit=1h
    [ $mode != long ] || limit=8h
    timeout --foreground -k 30 $limit $python -m pytest -q -rfEs "$@"
}

# build PRESET [TARGET...]: prints only its progress, unless it fails. Warnings are errors.
build() {
    local log=$logs/build-$1.log preset=$1 faster=()
    shift
    # Line tables are enough for a sanitizer's report. -Og saves more time in the tests than it costs.
    case $preset in
    quick) faster=('-DCMAKE_C_FLAGS_QUICK=-Og -g1') ;;
    release) ;;
    *) faster=(-DCMAKE_C_FLAGS_DEBUG=-g1) ;;
    esac
    if [ "$preset" = tsan ]; then
        set -- skeind skeinctl proxy_driver disk_faults
        [ $mode != long ] || set -- "$@" threaded_tests link_relay skein-waf
    fi
    if ! { cmake --preset "$preset" -DSKEIN_TESTS=ON -DSKEIN_WERROR=ON "${faster[@]}" \
        -DCMAKE_C_COMPILER_LAUNCHER="$(command -v ccache)" &&
        cmake --build --preset "$preset" -j "$jobs" ${1:+--target "$@"}; } 2>&1 | tee "$log" | build_progress; then
        grep -E -A12 'error:|FAILED|Error' "$log" | head -80
        echo "the whole log: $log"
        return 1
    fi
}

# unit PRESET [CTEST ARGUMENT...]: unit tests, simulator and fuzz corpora.
unit() {
    local preset=$1
    shift
    ctest --preset "$preset" -j $((jobs + 1)) --no-tests=error "$@" || return
    sed -n 's/^\[ *SKIPPED *\]/SKIPPED/p' "build/$preset/Testing/Temporary/LastTest.log"
}

# processes PRESET SLOW MARKS [PYTEST ARGUMENT...]: tests against real nodes of that build.
processes() {
    SKEIN_BIN=$top/build/$1 SKEIN_TEST_SLOW=$2 pytest --durations=10 tests/process -m "$3" "${@:4}"
}
# Most tests wait more than they work, so more run at a time than there are processors.
# The tests of one file go to one process, so that they share its nodes.
parallel=(-n $((jobs + 4)) --dist loadfile)

# soak PRESET SLOW SECONDS: five nodes under traffic and faults. SKEIN_SOAK_SECONDS replaces the length.
soak() {
    local seconds=${SKEIN_SOAK_SECONDS:-$3}
    SKEIN_SOAK_SECONDS=$seconds SKEIN_TEST_TIMEOUT=$((seconds + 300 * $2)) processes "$1" "$2" soak
}

# start_background COMMAND...: runs at the lowest priority, in the time that the tests spend waiting.
start_background() {
    [ ${#selected[@]} = 0 ] || return 0
    set -m # a process group of its own, which finish can end
    {
        chrt --idle --pid 0 $BASHPID
        "$@"
    } </dev/null >$logs/background.log 2>&1 &
    background=$!
    set +m
}

# background_section NAME COMMAND: waits for that command and reports it. With --section, it runs it.
background_section() {
    local since=$SECONDS result=0
    if [ -z "$background" ]; then
        section "$1" - "$2"
        return
    fi
    wait "$background" || result=$?
    background=
    step "$1" background_result $result
}
background_result() { cat $logs/background.log && return "$1"; }

asan_and_latest_release() { build asan && PYTHONPATH=tests $python -m support.releases | tail -20; }

tsan_and_static_checks() { build tsan && static_checks; }

static_checks() { build clang proto && lint; } # clang-tidy needs the generated headers

kubernetes_programs() {
    local prefix=$top/build/kubernetes
    if [ -z "${SKEIN_KUBE_BIN:-}" ] && command -v micromamba >/dev/null; then
        [ -x "$prefix/bin/kube-apiserver" ] || micromamba create -q -y -p "$prefix" -c conda-forge \
            kubernetes-server kubernetes-client kubernetes-helm etcd
        export SKEIN_KUBE_BIN=$prefix/bin
    fi
}

# kubernetes PRESET SLOW MARKS: the controller and the chart, against a real API server. The tests
# skip, and say what to install, if its programs are missing and micromamba cannot provide them.
kubernetes() {
    kubernetes_programs
    SKEIN_BIN=$top/build/$1 SKEIN_TEST_SLOW=$2 pytest --durations=10 tests/kube -m "$3"
}

# A recipe runs the real oauth2-proxy, and skips without it.
recipe_programs() {
    local prefix=$top/build/recipes
    if [ ! -x "$prefix/bin/oauth2-proxy" ] && command -v micromamba >/dev/null; then
        micromamba create -q -y -p "$prefix" -c conda-forge oauth2-proxy
    fi
}

# The tracing tests decode spans with the official schema, and skip without it.
otlp_schema() {
    if [ ! -d build/otlp/conda-meta ] && command -v micromamba >/dev/null; then
        micromamba create -q -y -p "$top/build/otlp" -c conda-forge --no-deps opentelemetry-proto=1.45.1
    fi
}

# The HTTP/3 tests skip without aioquic. Debian 13 has a package for it, and Debian 12 does not.
http3_client() {
    if package_installed python3-aioquic || apt-cache policy python3-aioquic 2>/dev/null | grep 'Candidate: [0-9]'; then
        PACKAGES_LOG=$logs/packages.log packages_need python3-aioquic
    elif ! compgen -G 'build/aioquic/conda-meta/aioquic-*' >/dev/null && command -v micromamba >/dev/null; then
        micromamba create -q -y -p "$top/build/aioquic" -c conda-forge --no-deps aioquic=1.3.0 pylsqpack=0.3.24
    fi
}

# npm_package NAME VERSION: installs it into build/NAME. The tests that use it skip without it.
npm_package() {
    [ -d "build/$1/node_modules/$1" ] ||
        npm install --prefix "build/$1" --no-audit --no-fund --ignore-scripts --save-exact "$1@$2"
}

other_programs() {
    # Version 9 of the provider needs a newer Node.js than Debian 12 has.
    npm_package oidc-provider 8.8.1 && npm_package http-cache-tests 0.4.5 && otlp_schema && http3_client || return
    # Later versions of swagger-typescript-api fail on Node.js 18. --before keeps its dependencies from changing.
    [ -d build/openapi-clients/node_modules/typescript ] ||
        npm install --prefix build/openapi-clients --no-audit --no-fund --ignore-scripts --save-exact \
            --before 2026-03-01 openapi-typescript@7.13.0 openapi-fetch@0.17.0 \
            swagger-typescript-api@13.0.28 typescript@5.8.3
}

kubelet() { kubernetes_programs && tests/kubelet/run.py; }

# proxycheck PRESET [OPTION...]: the black-box suite, against the node of that build.
proxycheck() { SKEIN_BIN=$top/build/$1 tests/proxycheck/run.sh "${@:2}"; }

# net PRESET: failover of virtual addresses, in namespaces; says so where it cannot run.
net() { $python -B tests/net/run.py --bin "$top/build/$1"; }

arm64() { tests/arm64/build.sh && SKEIN_BIN=$top/build/arm64/bin SKEIN_TEST_SLOW=6 pytest tests/arm64; }

without_http3() { build no-http3 && SKEIN_BIN=$top/build/no-http3 SKEIN_TEST_SLOW=4 pytest tests/no_http3; }

lint() { pytest tests/lint && tests/lint/run.py; }

scripts() { bash -n deploy/run.sh && bash -n tests/fresh.sh && deploy/run.sh --once; }

# simulate FIRST COUNT [ARGUMENT...]: that many seeds, one process per CPU.
simulate() {
    local first=$1 share=$((($2 + jobs - 1) / jobs)) i pids=() status=0
    shift 2
    for ((i = 0; i < jobs; i++)); do
        build/release/skein_sim --first-seed $((first + i * share)) --seeds $share "$@" &
        pids+=($!)
    done
    for i in "${pids[@]}"; do wait "$i" || status=$?; done
    return $status
}

# Runs the default tests on the cov build and checks which lines they executed. Other sections judge
# their results: counters slow a program down, and a test that fails here can only lower the coverage.
coverage() {
    find build/cov -name '*.gcda' -delete
    (
        unset SKEIN_LONG
        unit cov -E '^(sim_(mutant|larger)|bench)'
        processes cov 4 'not alone' "${parallel[@]}"
        processes cov 4 alone
        kubernetes cov 4 ''
        net cov
    ) >$logs/coverage-tests.log 2>&1
    echo "output of the tests: $logs/coverage-tests.log"
    tests/cov/run.py --build build/cov | tee $logs/coverage.txt
}

packages() {
    local names=("${packages_build[@]}" "${packages_test[@]}")
    [ $mode = quick ] || names+=("${packages_gate[@]}")
    [ $mode != long ] || names+=("${packages_long[@]}")
    PACKAGES_LOG=$logs/packages.log packages_need "${names[@]}"
}

step packages packages
step "other programs" other_programs
if [ $mode = long ]; then
    step "programs for recipes" recipe_programs
    PATH=$PATH:$top/build/recipes/bin
fi
if [ $mode = quick ]; then
    export SKEIN_RANDOM_SECONDS=${SKEIN_RANDOM_SECONDS:-20}
    step structure pytest tests/structure tests/cov
    step build build quick
    step "unit tests" unit quick -E '^sim_mutant'
    step processes processes quick 3 'not alone and not optimized and not old_release' \
        "${parallel[@]}" -n $((jobs + 6)) # without sanitizers, they wait even more
    step "processes, one at a time" processes quick 3 'alone and not optimized'
    step "deploy/run.sh --once" scripts
    exit
fi

# --ci executes most process tests once, under ASan. The release build gets those that ASan cannot run
# or measure, and the smoke tests. --long runs all of them on both builds.
release_processes='not alone and not old_release' release_kubernetes='' release_only='^sim_(mutant|larger)'
if [ $mode = ci ]; then
    release_processes+=' and (timing or smoke or memory)' release_kubernetes=timing
    release_only='^sim_(mutant|larger|hostile|forgetful|damage|of_|walled|ready)'
fi

# Sections
section structure - pytest tests/structure tests/cov
section "deploy/run.sh --once" - scripts
section "build release" - build release
start_background asan_and_latest_release
section "unit tests" release unit release
section processes release processes release 3 "$release_processes" "${parallel[@]}"
section kubernetes release kubernetes release 3 "$release_kubernetes"
background_section "build asan, latest release" asan_and_latest_release
start_background tsan_and_static_checks
section "upgrade from latest release" release processes release 3 old_release
section "unit tests, asan+ubsan" asan unit asan -E "$release_only"
section "proxycheck, asan+ubsan" asan proxycheck asan
section "processes, asan+ubsan" asan processes asan 4 'not alone and not timing' "${parallel[@]}"
section "kubernetes, asan+ubsan" asan kubernetes asan 4 'not timing'
section "simulator, 40 seeds" release simulate 1 40 --nodes 20 --loss 0.2
background_section "build tsan, lint" tsan_and_static_checks
section "processes, tsan" tsan processes tsan 6 'smoke and not alone and not timing' "${parallel[@]}"
section "one at a time, tsan" tsan processes tsan 6 'smoke and alone and not timing'
section "one at a time, asan+ubsan" asan processes asan 4 'alone and not timing'
section "processes, one at a time" release processes release 2 alone
section "virtual addresses" release net release
if [ $mode = long ]; then
    section "tests of the latest release" release env -u SKEIN_LONG SKEIN_BIN=build/release tests/released/run.py
    section "unit tests, tsan" tsan unit tsan -L threaded
    section proxycheck release proxycheck release
    section "proxycheck, non-owner" release proxycheck release --non-owner
    section "fuzz corpora, valgrind" release tests/fuzz/run.sh memcheck build/release
    section "bare Debian 12 and 13" - tests/install/run.py
    section "image and chart, kubelet" - kubelet
    section "arm64 under qemu-user" - arm64
    section "without HTTP3" - without_http3
    section "build clang, tests" - build clang
    section "build fuzz" - build fuzz
    section fuzz fuzz tests/fuzz/run.sh fuzz build/fuzz
    section "simulator, 200 seeds" release simulate 1 200 --nodes 20 --loss 0.2
    section "simulator, many seeds" release simulate 1001 2000 --nodes 20 --loss 0.2 --faults 0.6
    section "simulator, 100 nodes" release simulate 5001 20 --nodes 100 --loss 0.2
    section "simulator, damaged nodes" release build/release/skein_sim damage 2000
    section "simulator, rate limits on 200 nodes" release build/release/skein_sim_tier 200 1
    section soak release soak release 2 3600
    section "soak, asan+ubsan" asan soak asan 4 900
    section "soak, tsan" tsan soak tsan 6 900
    section "build cov" - build cov
    section "line coverage of the parsers" cov tests/fuzz/run.sh coverage build/cov
    section "line coverage" cov coverage
fi
