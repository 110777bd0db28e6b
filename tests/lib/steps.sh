# shellcheck shell=bash disable=SC2154  # tests/run sets $built.
# Runs steps, also beside each other, and adds up their results. Sourced by tests/run.
#
# Steps run in subshells, so the results are lines in files, with tabs between the fields:
#
#   $reports/results    part, step, passed, failed, skipped
#   $reports/left-out   part, text
#   $reports/earlier    the results of earlier runs that this one does not repeat
#   $reports/passed/*   for each step, its tests or test programs that have passed
#   $logs/last          what `tests/run failed` needs of the last run, as commands
#   $reports/proved     the results that a later gate goes by, each after the digest of the files that were tested

TIMES=tests/lib/times.tsv
logs=$built/test-logs
part=none
# The folder of the run that `tests/run failed` goes on with.
repeated=""
declare -A lanes=()

# begin_run FORM: the times of the steps are noted under FORM, unless it is empty.
begin_run() {
    form=$1 reports=$logs/$(date +%Y%m%d-%H%M%S)-$$
    scratch=$(mktemp -d) && mkdir -p "$reports/passed" && touch "$reports"/{results,left-out,earlier,proved} || exit 1
    if [ -n "$repeated" ]; then
        cp -r "$repeated/passed" "$reports"
        awk -F '\t' '$4 == 0' "$repeated"/{earlier,results} >"$reports/earlier"
        form=""
    fi
    if ! builds_broker || [ -n "${PYTEST_ADDOPTS:-}" ]; then form=""; fi
    variables=$(run_variables)
    tested=$(digest_of_files)
    {
        echo "repeated=${reports@Q} arguments=(${arguments[*]@Q}) MILENA_SEED=${seed@Q}"
        echo "$variables"
    } >"$logs/last"
    find "$logs" -mindepth 1 -maxdepth 1 -type d -mtime +7 -exec rm -rf {} +
    trap end_run EXIT
    trap 'echo interrupted; exit 130' HUP INT TERM
    echo "logs: $reports"
}

# Prints the commands that set the variables which change what a run tests.
run_variables() { export -p | grep -E '^declare -x (CI|CARGO_(INCREMENTAL|PROFILE_DEV_STRIP)|RUSTFLAGS|MILENA_(BIN|TEST_BROKER)|P(Y|ROP)TEST_\w+)='; }

# Prints a digest of all that decides a step's result: files, tools and user. Outside a clone it prints nothing.
digest_of_files() {
    [ -e .git ] || return 0
    local -r index=$scratch/index-$BASHPID
    {
        # With a copy of its index, git reads only the files that have changed. If that fails, no digest is like this one.
        cp -p "$(git rev-parse --git-path index)" "$index" && GIT_INDEX_FILE=$index git add --all &&
            GIT_INDEX_FILE=$index git write-tree || echo "$index"
        command -v go javac mvn node shellcheck iptables faketime
        echo "$UID $variables $(rustc -V)"
    } 2>/dev/null | sha256sum | cut -c -32
}

# is_proof NAME: whether a later gate may rely on this step's pass. After an edit, the binary may be of either state.
is_proof() {
    [ "$form" = gate ] || return 1
    [ "$(digest_of_files)" = "$tested" ] || touch "$scratch/edited"
    [ ! -e "$scratch/edited" ] && ! grep -qs '^left out: ' "$(log_of "$1")"
}

# The run skips each step whose latest result on the same files is a pass.
resume() {
    [ -z "$tested" ] || [ -n "$repeated" ] || sed -n "s/^$tested\t//p" "$logs"/*/proved |
        awk -F '\t' '{ rows[$2] = $4 ? "" : $0 "\n" } END { for (it in rows) printf "%s", rows[it] }' >"$reports/earlier"
}

# result_of NAME FILE
result_of() { awk -F '\t' -v name="$1" '$2 == name { print; found = 1; exit } END { exit !found }' "$2"; }

# is_done NAME: whether the step has a result. That of an earlier run becomes one of this run.
is_done() {
    result_of "$1" "$reports/results" >/dev/null && return 0
    result_of "$1" "$reports/earlier" >>"$reports/results" && printf '%-6s %-30s earlier\n' ok "$1"
}

# failed_steps FOLDER: of the run with these reports.
failed_steps() { awk -F '\t' '$4 != 0 { print $2 }' "$1/results"; }

end_run() {
    local group
    for group in $(jobs -pr); do kill -- "-$group" 2>/dev/null; done
    rm -rf "$scratch"
}

row() (IFS=$'\t' && echo "$*")

# without "NAME..." NAME...: prints the later names that are not among the first.
without() { printf '%s\n' "${@:2}" | grep -vxF "${1// /$'\n'}" | sort | xargs; }

log_of() { echo "$reports/${1//[^a-zA-Z0-9_]/-}.log"; }

# count NAME PASSED FAILED SKIPPED SECONDS CPU_SECONDS: notes a result and prints it, a failure with the end of its log.
count() {
    local verdict=ok
    row "$part" "${@:1:4}" >>"$reports/results"
    if [ "$3" != 0 ] || is_proof "$1"; then row "$tested" "$part" "${@:1:4}" >>"$reports/proved"; fi
    if [ "$3" != 0 ]; then
        verdict=FAILED
        grep -avE '^test .* ok$|^test result: ok|^$|^running [0-9]+ tests?$|^ +(Running|Doc-tests|Compiling)' \
            "$(log_of "$1")" | tail -n 200
    fi
    printf '%-6s %-30s %5s passed %3s failed %3s skipped %5s s %5s s of CPU\n' "$verdict" "$@"
    [ "$3" = 0 ]
}

# step NAME COMMAND...
step() { is_done "$1" || run_step "$@"; }

# run_step NAME COMMAND...: one pass or one failure, unless the command writes "PASSED FAILED [SKIPPED]" to the file $counts.
# The command's output goes to the file $log. Its lines that begin with `left out: ` are repeated at the end of the run.
run_step() {
    local log counts=$scratch/$1.counts TIMEFORMAT='%0R %0U %0S' code passed failed=0 skipped clock user kernel
    local -x MILENA_TEST_PASSED=$reports/passed/${1// /-}
    log=$(log_of "$1")
    touch "$MILENA_TEST_PASSED"
    (time { ("${@:2}") >"$log" 2>&1 </dev/null; }) 2>"$scratch/$1.time"
    code=$? passed=$((code == 0))
    read -r clock user kernel < <(tail -n 1 "$scratch/$1.time")
    [ ! -s "$counts" ] || read -r passed failed skipped <"$counts"
    sed -n "s/^left out: /$part\t/p" "$log" >>"$reports/left-out"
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
    times >"$scratch/times"
    echo "took $((SECONDS / 60)) min $((SECONDS % 60)) s, and $(awk -F '[ms]' '{ all += ($1 + $3) * 60 + $2 + $4 } END { print int(all) }' "$scratch/times") s of CPU"
    [ -z "$repeated" ] || echo "left out: what had passed before, even if files have changed since"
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
