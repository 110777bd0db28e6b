# Finds the suites of real clients and runs them. Sourced by tests/run.
#
# A suite says at its top what it is, separated by commas; files of one name are one suite:
#
#   # suite: NAME, part security, needs java, beside others, covers tls transport
#
# `needs X` calls prepare_X (prepare.sh) first, and leaves the suite out where that is not possible. `alone` keeps the machine
# for itself, as it loads it or measures time; `beside others` mostly waits. `part` is the suite's part of the full run, by
# default `broker`. `full only` leaves a file out of the gate; `needs X in full` and `alone in full` do not hold for the gate.
# `core` puts the suite into the short run. `covers` names crates and paths whose edits `tests/run changed` tests with it.

declare -A suite_of=() suite_core=() suite_covers=() suite_files=() suite_needs=() suite_alone=() suite_part=() prepared=()

# The clients that each runtime brings. The gate has one for each of the most used implementations of the protocol.
declare -A clients_of=(
    [python]="kafka-python-2.0.2 kafka-python confluent-kafka aiokafka"
    [kcat]=kcat [kafkajs]=kafkajs [rdkafka]=rdkafka [go]="franz-go sarama" [java]=java
)
runtimes=(python kcat kafkajs rdkafka go java)

# short_form: what follows is the gate's part of the suites (tests/suites/conftest.py).
short_form() {
    export MILENA_TEST_SHORT=1
    clients_of=([python]="kafka-python confluent-kafka" [go]=franz-go [java]=java)
    runtimes=(python go java)
    find_suites
}

# What is missing where a preparation returns 2; without an entry the preparation says it itself.
declare -A missing=(
    [python]="python3 is not installed, and the suites are written in it"
    [rustfmt]="rustfmt is not installed (rustup component add rustfmt)"
    [kcat]="kcat is not installed (Debian: apt-get install kcat)"
    [kafkajs]="node and npm are not installed"
    [rdkafka]="no make to compile librdkafka with"
    [go]="go is not installed"
    [java]="a JDK and Maven are not installed"
    [ecosystem]="Streams and Connect were not fetched"
    [helm]="helm is not installed, nor micromamba or Go to fetch it"
    [promtool]="promtool of Prometheus is not installed"
    [packaging]="dpkg-deb, rpmbuild or helm is not installed"
    [release]="the repository's history is not here: git fetch --unshallow"
)

# suite NAME... is what tests/suites/test_*.py and the programs tests/*/run* call themselves.
find_suites() {
    local file said part name
    for file in tests/suites/test_*.py tests/*/run*; do
        said=$(grep -m 1 '^# suite: ' "$file") || { echo "$file has no line '# suite:'" >&2; exit 2; }
        name=${said%%,*} name=${name#'# suite: '}
        suite_part[$name]+="" suite_of[$file]=$name
        [[ ! $said =~ ", covers "([^,]+) ]] || suite_covers[$name]+="${BASH_REMATCH[1]} "
        if [ -n "${MILENA_TEST_SHORT:-}" ] && [[ $said == *", full only"* ]]; then continue; fi
        suite_files[$name]+="$PWD/$file "
        while read -r -d , part; do
            [ -n "${MILENA_TEST_SHORT:-}" ] || part=${part% in full}
            case $part in
            *" in full") ;;
            "needs "*) suite_needs[$name]+="${part#needs } " ;;
            alone) suite_alone[$name]=1 ;;
            core) suite_core[$name]=1 ;;
            "part "*)
                part=${part#part }
                if [ "${suite_part[$name]:=$part}" != "$part" ] || [[ " all cargo clients repeat ${!rust_parts[*]} " == *" $part "* ]]; then
                    echo "$file: the suite $name is in another part, or the name $part is reserved" >&2
                    exit 2
                fi
                ;;
            esac
        done <<<"${said#*,},"
    done
    for name in "${!suite_part[@]}"; do : "${suite_part[$name]:=broker}"; done
}

# A command for `step`: each suite has a time, and each crate of the product a suite.
check_suites() {
    local file name kind
    {
        for file in "${!suite_of[@]}"; do
            name=${suite_of[$file]} kind=gate
            [[ " clippy licences linters lints seeds simulator " != *" $name "* ]] || echo "$file: a step has the name $name"
            ! grep -q '^# suite: .*, full only' "$file" || kind=full
            grep -q "^$(row $kind "$name" "")" "$TIMES" ||
                echo "$TIMES has no row '$kind $name': add an estimate, which tests/run --times replaces"
        done
        for name in ${suite_covers[*]}; do
            [ -d "crates/$name" ] || [ -e "$name" ] || echo "a suite covers $name, which is neither a crate nor a path"
        done
        for file in crates/*/Cargo.toml; do
            name=${file#crates/} name=${name%/*}
            [[ " broker-sim bug-switches codegen sim ${suite_covers[*]}" == *" $name "* ]] || echo "no suite has 'covers $name' in its first line"
        done
    } | sort -u
    [ ! -s "$log" ]
}

# Reads names of suites, and prints each after the seconds that it takes.
with_seconds() {
    awk -F '\t' -v form="$([ -n "${MILENA_TEST_SHORT:-}" ] && echo gate || echo full)" '
        NF == 1 { print seconds[$1] + 0, $1 }
        NF > 1 && ($1 == form || !($2 in seconds)) { seconds[$2] = $3 }' "$TIMES" -
}

# longest_first NAME...: prints the names in the order in which they should begin.
longest_first() { printf '%s\n' "$@" | with_seconds | sort -rn | cut -d ' ' -f 2; }

# prepare_ahead NAME...: fetches and builds what is needed later; what fails here is tried again there, and reported.
prepare_ahead() {
    local name
    for name in "$@"; do "prepare_$name"; done >>"$(log_of "preparing ahead")" 2>&1
}

build_and_fetch() {
    lane fetch prepare_ahead "${runtimes[@]}"
    build_broker
}

# has NEED WHAT: prepares a need once. If that is not possible, notes that WHAT is left out and returns 1.
has() {
    local log began=$SECONDS
    log=$(log_of "preparing $1")
    if [ -z "${prepared[$1]:-}" ]; then
        foreground "prepare_$1" >"$log" 2>&1
        prepared[$1]=$?
        case ${prepared[$1]},${CI:-} in
        0,*) [ $((SECONDS - began)) -lt 5 ] || count "preparing $1" 0 0 0 $((SECONDS - began)) - ;;
        # What no installation would help: even CI goes on without.
        3,*) ;;
        2,*)
            [ -z "${missing[$1]:-}" ] || echo "${missing[$1]}" >>"$log"
            [ "${CI:-}" != true ] || count "preparing $1" 0 1 0 0 -
            ;;
        *) count "preparing $1" 0 1 0 $((SECONDS - began)) - ;;
        esac
    fi
    [ "${prepared[$1]}" = 0 ] || { leave_out "$2: $(tail -n 1 "$log")"; return 1; }
}

# ready SUITE: prepares what the suite needs; returns 1 when it must be left out.
ready() {
    local need
    for need in ${suite_needs[$1]:-}; do
        # Apache's broker has neither our image nor our other builds.
        case $need in engine | release | aarch64) tests_milena || { leave_out "the suite $1: it needs Milena"; return 1; } ;; esac
        has "$need" "the suite $1" || return 1
    done
}

# find_clients: prepares the clients, and names them in MILENA_CLIENTS.
find_clients() {
    local name drivers=""
    has python "all suites of real clients" || return 1
    for name in "${runtimes[@]}"; do
        if has "$name" "the tests with ${clients_of[$name]// / and }"; then drivers+=,${clients_of[$name]// /,}; fi
    done
    export MILENA_CLIENTS=${drivers#,}
    [ "${prepared[java]}" != 0 ] || foreground prepare_archives >"$reports/archives.log" 2>&1 ||
        echo "Java's classes are not archived: $(tail -n 1 "$reports/archives.log")"
}

# real_clients [NAME]: all suites, one suite, or one client.
real_clients() {
    local wanted=${1:-}
    find_clients || return
    if [ -z "$wanted" ]; then
        run_suites "${!suite_files[@]}"
    elif [[ ,$MILENA_CLIENTS, == *,"$wanted",* ]]; then
        MILENA_CLIENTS=$wanted
        run_suites clients
    elif [ -n "${suite_files[$wanted]:-}" ]; then
        run_suites "$wanted"
    else
        echo "no suite and no client has the name $wanted; suites: $(printf '%s\n' "${!suite_files[@]}" | sort | xargs)" >"$(log_of "$wanted")"
        count "$wanted" 0 1 0 0 0
    fi
}

# repeat_suite [--short] [--busy] COUNT SUITE: stops at the first round that fails.
repeat_suite() {
    local find=find_suites busy=false round
    while [ $# -gt 2 ]; do
        case $1 in --short) find=short_form ;; --busy) busy=true ;; *) usage ;; esac
        shift
    done
    [[ $# == 2 && $1 =~ ^[1-9][0-9]*$ ]] || usage
    $find
    [ -n "${suite_files[$2]:-}" ] || { echo "no suite has the name $2; suites: $(without "" "${!suite_files[@]}")" >&2; exit 2; }
    begin_run ""
    build_broker && find_clients && ready "$2" || return
    if $busy; then lane busy keep_busy; fi
    for ((round = 1; round <= $1; round++)); do
        foreground step "$2 round $round" run_suite "$2" || return
    done
}

# Ends with the run, even if that is killed.
keep_busy() { while kill -0 $$ 2>/dev/null; do :; done; }

# run_suites NAME...
run_suites() {
    local name alone=() beside=()
    for name in $(longest_first "$@"); do
        ! is_done "$name" && ready "$name" || continue
        if [ -n "${suite_alone[$name]:-}" ]; then alone+=("$name"); else beside+=("$name"); fi
    done
    run_beside "${MILENA_TEST_JOBS:-2}" "${beside[@]}"
    run_beside 1 "${alone[@]}"
}

# run_beside COUNT NAME...: so many at a time.
run_beside() {
    local name running=()
    for name in "${@:2}"; do
        while [ ${#running[@]} -ge "$1" ]; do take_finished; done
        lane "$name" step "$name" run_suite "$name"
        running+=("$name")
    done
    while [ ${#running[@]} -gt 0 ]; do take_finished; done
}

# take_finished: takes what has ended out of `running`.
take_finished() {
    local name still=()
    sleep 0.2
    for name in "${running[@]}"; do
        if kill -0 "${lanes[$name]}" 2>/dev/null; then still+=("$name"); else finished "$name"; fi
    done
    running=("${still[@]}")
}

# run_suite NAME: a command for `step`.
run_suite() {
    # shellcheck disable=SC2086
    case ${suite_files[$1]} in
    *".py ") run_pytest "$1" ${suite_files[$1]} ;;
    *) run_counted ${suite_files[$1]} ;;
    esac
}

# run_pytest NAME FILE...: keeps the brokers' logs if a test fails.
run_pytest() {
    local name=$1 report=$reports/$1.xml folder code
    shift
    folder=$(mktemp -d) || return
    (cd tests/suites && ../lib/limit 1500 "$cache/$clients_venv/bin/python" -m pytest -q -rsfE --tb=short --durations=10 \
        -p no:cacheprovider --basetemp="$folder" --junitxml="$report" "$@")
    code=$?
    if [ $code != 0 ] && mkdir -p "$reports/$name"; then
        (cd "$folder" && find . -xdev -type f -name '[a-z]*.log' -exec cp --parents -t "$reports/$name" {} +)
        echo "the brokers' logs are in $reports/$name"
    fi
    rm -rf "$folder"
    "$cache/$clients_venv/bin/python" - "$report" <<'PYTHON' >"$counts"
import sys, xml.etree.ElementTree as tree
try:
    suite = tree.parse(sys.argv[1]).getroot().find("testsuite")
    total, bad, skipped = (int(suite.get(name)) for name in ("tests", "failures", "skipped"))
    bad += int(suite.get("errors"))
    print(max(total - bad - skipped, 0), bad, skipped)
except Exception:
    print(0, 1)
PYTHON
    return $code
}

# run_counted PROGRAM: for a suite that counts for itself, in the same words as tests/run.
run_counted() {
    tests/lib/limit 3600 "$cache/$clients_venv/bin/python" "$1"
    sed -nE '$s/^([0-9]+) passed, ([0-9]+) failed(, ([0-9]+) skipped)?$/\1 \2 \4/p' "$log" >"$counts"
    [ -s "$counts" ]
}
