# shellcheck shell=bash disable=SC2154  # tests/run sets $built.
# Runs steps, also beside each other, and adds up their results. Sourced by tests/run.
#
# Steps run in subshells, so the results are lines in files, with tabs between the fields:
#
#   $reports/results    part, step, passed, failed, skipped
#   $reports/left-out   part, text

TIMES=tests/lib/times.tsv
logs=$built/test-logs
part=none
declare -A lanes=()

# begin_run FORM: the times of the steps are noted under FORM, unless it is empty.
begin_run() {
    form=$1 reports=$logs/$(date +%Y%m%d-%H%M%S)-$$
    scratch=$(mktemp -d) && mkdir -p "$reports" && touch "$reports/results" "$reports/left-out" || exit 1
    find "$logs" -mindepth 1 -maxdepth 1 -type d -mtime +7 -exec rm -rf {} +
    trap end_run EXIT
    trap 'echo interrupted; exit 130' HUP INT TERM
    echo "logs: $reports"
}

end_run() {
    local group
    for group in $(jobs -pr); do kill -- "-$group" 2>/dev/null; done
    rm -rf "$scratch"
}

row() (IFS=$'\t' && echo "$*")

log_of() { echo "$reports/${1//[^a-zA-Z0-9_]/-}.log"; }

# count NAME PASSED FAILED SKIPPED SECONDS CPU_SECONDS: notes a result and prints it, a failure with the end of its log.
count() {
    local verdict=ok
    row "$part" "${@:1:4}" >>"$reports/results"
    if [ "$3" != 0 ]; then
        verdict=FAILED
        grep -avE '^test .* ok$|^test result: ok|^$|^running [0-9]+ tests?$|^ +(Running|Doc-tests|Compiling)' \
            "$(log_of "$1")" | tail -n 200
    fi
    printf '%-6s %-30s %5s passed %3s failed %3s skipped %5s s %5s s of CPU\n' "$verdict" "$@"
    [ "$3" = 0 ]
}

# step NAME COMMAND...: one pass or one failure, unless the command writes "PASSED FAILED [SKIPPED]" to the file $counts.
# The command's output goes to the file $log.
step() {
    local log counts=$scratch/$1.counts TIMEFORMAT='%0R %0U %0S' code passed failed=0 skipped clock user kernel
    log=$(log_of "$1")
    (time { ("${@:2}") >"$log" 2>&1 </dev/null; }) 2>"$scratch/$1.time"
    code=$? passed=$((code == 0))
    read -r clock user kernel < <(tail -n 1 "$scratch/$1.time")
    [ ! -s "$counts" ] || read -r passed failed skipped <"$counts"
    count "$1" "$passed" $((failed ? failed : code != 0)) "${skipped:-0}" "$clock" $((user + kernel)) || return
    [ -z "$form" ] || row "$form" "$1" "$clock" $((user + kernel)) >>"$logs/times.tsv"
}

# leave_out TEXT: for the last lines.
leave_out() { row "$part" "$1" >>"$reports/left-out"; }

# lane NAME COMMAND...: begins the command in a process group of its own, which ends with the run.
lane() {
    rm -f "$scratch/$1.ended"
    set -m
    ("${@:2}"; code=$?; touch "$scratch/$1.ended"; exit "$code") </dev/null &
    lanes[$1]=$!
    set +m
}

# finished LANE...: waits for the lanes. One that was killed has noted no result, so it counts as a failure here.
finished() {
    local name
    for name in "$@"; do
        [ -e "$scratch/$name.ended" ] || wait "${lanes[$name]}" 2>/dev/null
        [ ! -e "$scratch/$name.ended" ] || continue
        echo "killed" | tee "$scratch/$name.ended" >>"$(log_of "$name")"
        count "$name" 0 1 0 - -
    done
}

# foreground COMMAND...: in a lane too, because bash handles a signal during `wait`, but not during other commands.
foreground() {
    local code
    lane foreground "$@"
    wait $!
    code=$?
    finished foreground
    return $code
}

# after LANE COMMAND...: for a lane that begins when another one has ended, if the run has that one.
after() {
    until [ -z "${lanes[$1]:-}" ] || [ -e "$scratch/$1.ended" ]; do sleep 1; done
    "${@:2}"
}

# when_idle COMMAND...: for a lane that only computes. It gets the CPU time that the tests beside it leave unused.
when_idle() {
    local lane=$BASHPID
    renice -n 19 -p "$lane" >/dev/null
    chrt --idle -p 0 "$lane" 2>/dev/null
    "$@"
}

# Prints the last lines, and fails if a step has failed.
summary() {
    local name ok bad skips passed=0 failed=0 skipped=0 failures=()
    while IFS=$'\t' read -r _ name ok bad skips; do
        passed=$((passed + ok)) failed=$((failed + bad)) skipped=$((skipped + skips))
        [ "$bad" = 0 ] || failures+=("$name: $(log_of "$name")")
    done <"$reports/results"
    echo "took $((SECONDS / 60)) min $((SECONDS % 60)) s"
    awk -F '\t' '!seen[$2]++ { print "left out: " $2 }' "$reports/left-out"
    [ "$skipped" = 0 ] || echo "left out: $skipped skipped tests; the reasons are in $reports"
    [ "$failed" = 0 ] || printf 'FAILED %s\n' "${failures[@]}"
    echo "$passed passed, $failed failed"
    [ "$failed" = 0 ]
}

# Replaces each row of the table for which a run in this clone has a newer one.
keep_times() {
    local table
    [ -e "$logs/times.tsv" ] || { echo "no times yet: run tests/run or tests/run --full first" >&2; return 1; }
    table=$(awk -F '\t' '{ rows[$1, $2] = $0 } END { for (key in rows) print rows[key] }' "$TIMES" "$logs/times.tsv") &&
        sort <<<"$table" | tee "$TIMES"
}
