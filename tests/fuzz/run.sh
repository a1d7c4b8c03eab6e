#!/usr/bin/env bash
#
# usage: tests/fuzz/run.sh memcheck|fuzz BUILD [TARGET...]
#
#   memcheck  replays each corpus under valgrind, which also checks the distribution's libraries
#   fuzz      runs each target of the fuzz preset for SKEIN_FUZZ_SECONDS (default 60)
#
# One target runs per CPU. Logs, new inputs and findings go to BUILD/fuzz-results.
set -u -o pipefail
here=$(cd "$(dirname "$0")" && pwd)

memcheck() {
    valgrind -q --error-exitcode=99 --fair-sched=yes --vgdb=no --read-inline-info=no \
        --leak-check=full --show-leak-kinds=definite --errors-for-leak-kinds=definite \
        "$build/fuzz/fuzz_$1" "$here/corpus/$1"
}

fuzz() {
    local flags=()
    mkdir -p "$results/$1"
    case $1 in
    stream | reply) /usr/bin/python3 -B "$here/../support/streams.py" "$results"/{stream,reply} ;;
    esac
    # A node keeps memory between inputs, so leaks are checked only when it has stopped.
    ! grep -q '^/\* unit:.* fuzz_node' "$here/fuzz_$1.c" || flags=(-detect_leaks=0 -max_len=40000)
    "$build/fuzz/fuzz_$1" -max_total_time="${SKEIN_FUZZ_SECONDS:-60}" -timeout=30 -rss_limit_mb=2048 \
        "${flags[@]}" -artifact_prefix="$results/$1-" "$results/$1" "$here/corpus/$1"
}

# run_target TARGET: prints one line, and the end of the log after a failure.
run_target() {
    local log=$results/$1.log start=$SECONDS status=0
    case $mode in
    memcheck) memcheck "$1" ;;
    fuzz) fuzz "$1" ;;
    esac >"$log" 2>&1 || status=$?
    case $status in
    0) printf '%-16s %4d s  %s\n' "$1" $((SECONDS - start)) "$(tail -1 "$log")" ;;
    77) echo "SKIPPED: fuzz_$1 needs network and mount namespaces" ;;
    *)
        printf '%s\n' "fuzz_$1 FAILED with status $status; the whole log: $log" "$(tail -60 "$log")"
        touch "$results/failed"
        ;;
    esac
}

if [ $# -lt 2 ] || { [ "$1" != memcheck ] && [ "$1" != fuzz ]; }; then
    sed -n '3,8s/^# \{0,1\}//p' "$0" >&2
    exit 64
fi
mode=$1 build=$2 results=$2/fuzz-results
shift 2
targets=("$@")
if [ $# = 0 ]; then
    # The targets that run a node take longest, so they start first.
    mapfile -t targets < <(cd "$here" && { grep -l fuzz_node fuzz_*.c; grep -L fuzz_node fuzz_*.c; } |
        sed 's/^fuzz_//; s/\.c$//')
fi
mkdir -p "$results"
rm -f "$results/failed"
running=0
for target in "${targets[@]}"; do
    [ $((running++)) -lt "$(nproc)" ] || wait -n
    run_target "$target" &
done
wait
[ ! -e "$results/failed" ]
