#!/usr/bin/env bash
#
# usage: tests/fuzz/run.sh memcheck|fuzz|keep|coverage BUILD [TARGET...]
#
#   memcheck  replays each corpus under valgrind, which also checks the distribution's libraries
#   fuzz      runs each target of the fuzz preset for 300 CPU seconds if a client or stranger
#             reaches it (see README.md), and otherwise for 60; the stateful one runs for 1,800
#   keep      merges the inputs of that campaign into each corpus, and minimizes it (see keep.py)
#   coverage  replays each corpus and the inputs of a campaign in a build of the cov preset, and
#             prints the line coverage of the parsers
#
#   SKEIN_FUZZ_SECONDS  CPU seconds for every target
#   SKEIN_FUZZ_JOBS     targets that run in parallel (default: one per CPU)
#   SKEIN_FUZZ_SEED     libFuzzer's seed (default: a random one)
#   SKEIN_FUZZ_INPUTS   the campaign for coverage (default: BUILD/../fuzz/fuzz-results)
#
# Logs, new inputs and findings go to BUILD/fuzz-results.
set -u -o pipefail
here=$(cd "$(dirname "$0")" && pwd)
hz=$(getconf CLK_TCK)
input_seconds=30 # the timeout of one input
earlier=${SKEIN_PASSED:-/dev/null} # the targets that have passed, from which tests/run.sh resumes

memcheck() {
    valgrind -q --error-exitcode=99 --fair-sched=yes --vgdb=no --read-inline-info=no \
        --suppressions="$here/valgrind.supp" \
        --leak-check=full --show-leak-kinds=definite --errors-for-leak-kinds=definite \
        "$build/fuzz/fuzz_$1" "$here/corpus/$1"
}

# The counters go to a folder of their own, so they never mix with those of other tests.
coverage() {
    local found=${SKEIN_FUZZ_INPUTS:-$build/../fuzz/fuzz-results}/$1 depth=${build//[!\/]/}
    local folders=("$here/corpus/$1")
    [ ! -d "$found" ] || folders+=("$found")
    local -x GCOV_PREFIX=$results/counters GCOV_PREFIX_STRIP=${#depth}
    [ "$1" != gzip ] || "$build/unit/gzip_with_zlib" "${folders[@]}" || return
    "$build/fuzz/fuzz_$1" "${folders[@]}"
}

default_seconds() {
    awk -F '|' -v name="\`$1\`" 'index($5, name) && tolower($2) ~ /client|stranger/ { exposed = 1 }
        END { print name == "`scenario`" ? 1800 : exposed ? 300 : 60 }' "$here/README.md"
}

# watch_process PID TICKS: returns 0 when the process has exited, and 1 when it has used TICKS of CPU
# time or has slept five times as long, and at least for twice the timeout of an input. Sets `ticks`
# to its CPU time, and `starved_at` to the last time at which it waited long for a CPU.
watch_process() {
    local fields task state is_runnable before polled_at=$SECONDS sleeping_polls=0
    while sleep 0.5 && read -r -a fields 2>/dev/null <"/proc/$1/stat"; do
        before=$ticks ticks=$((fields[13] + fields[14])) is_runnable=0
        for task in "/proc/$1/task/"*/stat; do
            read -r _ _ state _ 2>/dev/null <"$task" && [[ $state = [RDT] ]] && is_runnable=1
        done
        ((is_runnable && ticks == before || SECONDS - polled_at > 2)) && starved_at=$SECONDS
        polled_at=$SECONDS sleeping_polls=$((sleeping_polls + !is_runnable))
        ((ticks < $2 && sleeping_polls / 2 < 5 * $2 / hz + 2 * input_seconds)) || return 1
    done
    ((SECONDS - polled_at <= 2)) || starved_at=$SECONDS
}

# is_false_finding TARGET LOG: libFuzzer and a node measure their timeouts in wall time, so a starved
# target can time out or fail an assertion. Such an input passes when it runs again.
is_false_finding() {
    local input ticks=0
    input=$(sed -n 's/.*Test unit written to //p' "$2" | tail -1)
    ((SECONDS - starved_at <= 2 * input_seconds)) && [ -f "$input" ] &&
        grep -Eq '^SUMMARY: libFuzzer: (timeout|deadly signal)' "$2" || return 1
    "$build/fuzz/fuzz_$1" "${flags[@]}" -timeout=0 "$input" >"$input.log" 2>&1 &
    watch_process $! $((input_seconds * hz)) || kill -KILL $!
    wait $! && mkdir -p "$results/starved" && mv "$input" "$results/starved" &&
        cp "$2" "$results/starved/${input##*/}.log" && rm "$input.log"
}

# A stop file ends the run, because after SIGUSR1 libFuzzer would skip the checks for leaks.
# Its own exit code for a crash, 77, would mean that the target was skipped.
fuzz() {
    local limit=$((${SKEIN_FUZZ_SECONDS:-$(default_seconds "$1")} * hz)) stop=$results/$1.stop
    local flags=(-rss_limit_mb=2048 -report_slow_units=1000000 -print_funcs=0 -error_exitcode=1
        -seed="${SKEIN_FUZZ_SEED:-0}" -artifact_prefix="$results/$1-")
    local used=0 inputs=0 ticks starved_at status note='' count
    mkdir -p "$results/$1"
    case $1 in
    stream | reply) /usr/bin/python3 -B "$here/../support/streams.py" "$results"/{stream,reply} ;;
    esac
    # A node keeps memory between inputs, so leaks are checked only when it has stopped.
    ! grep -q '^/\* unit:.* fuzz_node' "$here/fuzz_$1.c" || flags+=(-detect_leaks=0 -max_len=40000)
    # In large targets, the entropic schedule and ASan's page faults would take half of the time.
    if grep -Eq '^/\* unit:.* (fuzz_node|admin_kube)' "$here/fuzz_$1.c"; then
        flags+=(-entropic=0 -purge_allocator_interval=-1)
        export ASAN_OPTIONS=quarantine_size_mb=64:allocator_release_to_os_interval_ms=-1:${ASAN_OPTIONS-}
    fi
    while :; do
        rm -f "$stop"
        ticks=0 starved_at=-1000000 status=0
        "$build/fuzz/fuzz_$1" "${flags[@]}" -timeout=$input_seconds -stop_file="$stop" \
            -print_final_stats=1 "$results/$1" "$here/corpus/$1" >"$log" 2>&1 &
        if ! watch_process $! $((limit - used)); then
            echo stop >"$stop"
            watch_process $! $((ticks + 10 * input_seconds * hz)) || kill -ABRT $!
        fi
        wait $! || status=$?
        count=$(sed -n 's/^stat::number_of_executed_units: *//p' "$log" | tail -1)
        used=$((used + ticks)) inputs=$((inputs + ${count:-0}))
        [ $status != 0 ] || break
        is_false_finding "$1" "$log" || return $status
        note="  resumed after starvation, see $results/starved"
    done
    rm -f "$stop"
    printf '%4d CPU s %10d inputs %7d inputs/s %6d edges%s\n' $((used / hz)) $inputs \
        $((inputs * hz / (used + !used))) "$(sed -n 's/^#.* cov: \([0-9]*\) .*/\1/p' "$log" | tail -1)" "$note"
    ((used >= limit)) || return 78
}

# run_target TARGET: prints one line, and the end of the log after a failure.
run_target() {
    local log=$results/$1.log start=$SECONDS status=0
    if [ "$mode" != coverage ] && grep -qsxF "$1" "$earlier"; then
        echo "$1" >>"$results/passed"
        printf '%-16s passed in an earlier run\n' "$1"
        return
    fi
    : >"$log"
    case $mode in
    memcheck) memcheck "$1" ;;
    coverage) coverage "$1" ;;
    fuzz) fuzz "$1" ;;
    keep) "$here/keep.py" "$build/fuzz/fuzz_$1" "$here/corpus/$1" "$results/$1" ;;
    esac >>"$log" 2>&1 || status=$?
    case $status in
    0) printf '%-16s %5d s  %s\n' "$1" $((SECONDS - start)) "$(tail -1 "$log")" ;;
    77) echo "SKIPPED: fuzz_$1 needs network and mount namespaces" ;;
    78) echo "fuzz_$1 FAILED: SHORT, because it mostly waits: $(tail -1 "$log")" ;;
    *) printf '%s\n' "fuzz_$1 FAILED with status $status; the whole log: $log" "$(tail -60 "$log")" ;;
    esac
    sed -n "s|.*Test unit written to |To reproduce: $build/fuzz/fuzz_$1 |p" "$log"
    [ $status != 0 ] && [ $status != 77 ] || echo "$1" >>"$results/passed"
    [ $status != 0 ] || echo "$1" >>"$earlier"
}

if [ $# -lt 2 ] || [[ ! $1 =~ ^(memcheck|fuzz|keep|coverage)$ ]] ||
    [[ ! ${SKEIN_FUZZ_SECONDS:-1}/${SKEIN_FUZZ_JOBS:-1} =~ ^[1-9][0-9]*/[1-9][0-9]*$ ]]; then
    sed -n '3,17s/^# \{0,1\}//p' "$0" >&2
    exit 64
fi
mode=$1 build=$(cd "$2" && pwd -P) || exit 64
results=$build/fuzz-results
shift 2
targets=("$@")
if [ $# = 0 ]; then
    # The targets that run a node take longest, so they start first.
    mapfile -t targets < <(cd "$here" && { grep -l fuzz_node fuzz_*.c; grep -L fuzz_node fuzz_*.c; } |
        sed 's/^fuzz_//; s/\.c$//')
fi
mkdir -p "$results"
rm -rf "$results/counters"
: >"$results/passed"
running=0
for target in "${targets[@]}"; do
    [ $((running++)) -lt "${SKEIN_FUZZ_JOBS:-$(nproc)}" ] || wait -n
    run_target "$target" &
done
wait
if [ "$mode" = coverage ]; then
    "$here/../cov/run.py" --build "$build" --parsers "$results/counters" || exit
fi
[ "$(wc -l <"$results/passed")" = ${#targets[@]} ]
