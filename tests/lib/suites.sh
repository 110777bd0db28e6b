# Finds the suites of real clients and runs them. Sourced by tests/run.
#
# A suite says at its top what it is, separated by commas; files of one name are one suite:
#
#   # suite: NAME, needs java, beside others, 120 s
#
# `needs X` calls prepare_X (prepare.sh) first, and leaves the suite out where that is not possible. `alone` keeps the machine
# for itself, as it loads it or measures time; `beside others` mostly waits. The seconds are about what it takes in CI: long ones
# begin first. `full only` leaves a file out of the gate; `needs X in full` is for tests that the gate leaves out.

declare -A suite_files=() suite_needs=() suite_alone=() suite_seconds=()

# suite NAME... is what tests/suites/test_*.py and the programs tests/*/run call themselves.
find_suites() {
    local file said part name
    while IFS=: read -r file _ said; do
        name=${said%%,*} name=${name# }
        if [ -n "${MILENA_TEST_SHORT:-}" ] && [[ $said == *", full only"* ]]; then continue; fi
        suite_files[$name]+="$PWD/$file "
        while read -r -d , part; do
            case $part in
            "needs "*" in full") part=${part% in full}; [ -n "${MILENA_TEST_SHORT:-}" ] || suite_needs[$name]+="${part#needs } " ;;
            "needs "*) suite_needs[$name]+="${part#needs } " ;;
            alone) suite_alone[$name]=1 ;;
            *" s") suite_seconds[$name]=${part% s} ;;
            esac
        done <<<"${said#*,},"
    done < <(grep -m 1 '^# suite: ' tests/suites/test_*.py tests/*/run)
}

# longest_first NAME...: prints the names in the order in which they should begin.
longest_first() {
    local name
    for name in "$@"; do printf '%s %s\n' "${suite_seconds[$name]:-0}" "$name"; done | sort -rn | cut -d ' ' -f 2
}

# run_suite NAME: leaves "PASSED FAILED" in $reports/NAME.counts.
run_suite() {
    # shellcheck disable=SC2086
    case ${suite_files[$1]} in
    *"/run ") run_counted "$1" ${suite_files[$1]} ;;
    *) run_pytest "$1" ${suite_files[$1]} ;;
    esac
}

# run_pytest NAME FILE...
run_pytest() {
    local name=$1 report=$reports/$1.xml
    shift
    (cd tests/suites && timeout 1500 "$cache/venv-current/bin/python" -m pytest -q -rs --tb=short -p no:cacheprovider --junitxml="$report" "$@" </dev/null)
    "$cache/venv-current/bin/python" - "$report" <<'PYTHON' >"$reports/$name.counts"
import sys, xml.etree.ElementTree as tree
try:
    suite = tree.parse(sys.argv[1]).getroot().find("testsuite")
    total, bad, skipped = (int(suite.get(name)) for name in ("tests", "failures", "skipped"))
    bad += int(suite.get("errors"))
    print(max(total - bad - skipped, 0), bad)
except Exception:
    print(0, 1)
PYTHON
}

# run_counted NAME PROGRAM: the same for a suite that counts for itself, in the same words as tests/run.
run_counted() {
    timeout 1500 "$cache/venv-current/bin/python" "$2" </dev/null 2>&1 | tee "$reports/$1.log"
    sed -nE '$s/^([0-9]+) passed, ([0-9]+) failed$/\1 \2/p' "$reports/$1.log" >"$reports/$1.counts"
}

# tally NAME: adds a suite that has run to the sum; one that left no counts has failed.
tally() {
    local counts
    counts=$(cat "$reports/$1.counts" 2>/dev/null)
    # shellcheck disable=SC2086
    count ${counts:-0 1} "$1"
}

# run_alone NAME...: one after the other, with their output as it comes.
run_alone() {
    local name
    for name in "$@"; do
        timed "$name" run_suite "$name"
        tally "$name"
    done
}

# run_beside NAME...: two at a time, each with its output when it has ended.
run_beside() {
    local name running=()
    for name in "$@"; do
        while [ ${#running[@]} -ge 2 ]; do take_finished; done
        lane "$name" run_suite "$name"
        running+=("$name")
    done
    while [ ${#running[@]} -gt 0 ]; do take_finished; done
}

# take_finished: takes what has ended out of `running` and counts it.
take_finished() {
    local name still=()
    sleep 0.2
    for name in "${running[@]}"; do
        if kill -0 "${lanes[$name]}" 2>/dev/null; then
            still+=("$name")
        else
            unset "lanes[$name]"
            cat "$reports/$name.out"
            tally "$name"
        fi
    done
    running=("${still[@]}")
}
