# shellcheck shell=bash
#
# The shell functions that the commands in sections.py call. They run in the top folder.
set -u -o pipefail
# shellcheck source=deploy/packages.sh
. deploy/packages.sh
# shellcheck source=deploy/toolchain.sh
. deploy/toolchain.sh
toolchain_need gcc cmake node || exit

python=/usr/bin/python3
logs=build/test-logs
jobs=$(nproc)

# logged NAME COMMAND...: prints only the progress of a build, unless it fails.
logged() {
    local log=$logs/ninja-$1.log
    "${@:2}" 2>&1 | tee "$log" | build_progress && return
    grep -E -A12 'error:|FAILED|Error' "$log" | head -80
    echo "the whole log: $log"
    return 1
}

# build PRESET [-DOPTION...] [TARGET...]
build() {
    local preset=$1 options=(-DSKEIN_TESTS=ON)
    shift
    # The quick build keeps the flags of deploy/run.sh, so that the two share their object files.
    # In the others, warnings are errors, and line tables are enough for a sanitizer's report.
    [ "$preset" = quick ] || options+=(-DSKEIN_WERROR=ON -DCMAKE_C_FLAGS_DEBUG=-g1)
    while [[ ${1:-} = -D* ]]; do
        options+=("$1")
        shift
    done
    logged "$preset" cmake --preset "$preset" "${options[@]}" &&
        logged "$preset" cmake --build --preset "$preset" -j "$jobs" ${1:+--target "$@"}
}

# build_release VERSION [PROGRAM...]
build_release() { PYTHONPATH=tests logged "$1" $python -m support.releases "$@"; }

# unit PRESET [CTEST ARGUMENT...]: unit tests, simulator and fuzz corpora.
unit() {
    ctest --preset "$1" -j $((jobs + 1)) --no-tests=error "${@:2}" |
        sed -uE '/^ +Start +[0-9]+: | Passed +[0-2]\.[0-9]+ sec$/d' || return
    sed -n 's/^\[ *SKIPPED *\]/SKIPPED/p' "build/$1/Testing/Temporary/LastTest.log"
}

# Each test has its own timeout (conftest.py). This one also covers pytest's start and exit.
pytest() {
    local limit=1h
    [ -z "${SKEIN_SCALE:-}" ] || limit=8h
    timeout --foreground -k 30 $limit $python -m pytest -q -rfEs "$@"
}

# side_by_side PYTEST ARGUMENT...: tests also wait, so more of them run concurrently than there are processors.
# The tests of one file go to one process, so that they share its nodes.
side_by_side() { pytest -n $((jobs + 4)) --dist loadfile "$@"; }

# parallel PYTEST ARGUMENT...: the same for many files.
parallel() {
    if [ ! -e build/pycache/filled ]; then # otherwise each process would compile all test files
        pytest --collect-only tests/process >/dev/null && touch build/pycache/filled
    fi
    side_by_side "$@"
}

# marked PATTERN [FOLDER]: the files that use such a marker, or import the tests of other files.
# Collecting all others would take seconds.
marked() { grep -rlE --include='test_*.py' "mark\.($1)\b|import_module" "${2:-tests/process}" | sort; }

# soak SECONDS: five nodes under traffic and faults. SKEIN_SOAK_SECONDS replaces the length.
soak() {
    local seconds=${SKEIN_SOAK_SECONDS:-$1}
    SKEIN_SOAK_SECONDS=$seconds SKEIN_TEST_TIMEOUT=$((seconds + 1800)) pytest -m soak tests/process/combinations
}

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

# Runs the tests of --ci on the cov build and checks which lines they executed. Other sections evaluate
# their results: counters slow a program down, and a test that fails here can only lower the coverage.
coverage() {
    find build/cov -name '*.gcda' -delete
    (
        unset SKEIN_LONG SKEIN_PASSED
        export SKEIN_CONFINEMENT_WRITE_PATHS=$PWD/build/cov # a node writes its counts under Landlock
        unit cov -E '^(sim_(mutant|larger)|bench)'
        parallel tests/process -m 'not alone'
        pytest tests/process -m alone
        pytest tests/kube
        tests/net/run.py
    ) >$logs/coverage-tests.log 2>&1
    echo "output of the tests: $logs/coverage-tests.log"
    tests/cov/run.py --build build/cov | tee $logs/coverage.txt
}
