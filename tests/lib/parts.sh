# shellcheck shell=bash disable=SC2154  # tests/run, steps.sh and suites.sh set the variables.
# The parts of `tests/run --full`, and the record of those that have passed. Sourced by tests/run.
#
# Three parts have no suites. Every other part exists because a suite names it (suites.sh).

declare -A rust_parts=(
    [code]="format, lints, licences, pages, clippy, cargo tests"
    [simulator]="its tests and fresh seeds"
    [targets]="macOS and the fuzz targets are type-checked"
)

all_parts() { printf '%s\n' "${!rust_parts[@]}" "${suite_part[@]}" | sort -u; }

# suites_of PART
suites_of() {
    local name
    for name in "${!suite_part[@]}"; do [ "${suite_part[$name]}" != "$1" ] || echo "$name"; done | sort
}

# Prints the commit, unless the tree differs from it.
clean_commit() {
    local changes
    [ -e .git ] && changes=$(git --no-optional-locks status --porcelain) && [ -z "$changes" ] && git rev-parse HEAD
}

# Sets $commit, to nothing if this run proves nothing about a commit, and the folder $record of its passed parts.
find_record() {
    commit=""
    if builds_broker && [ -z "${PYTEST_ADDOPTS:-}$repeated" ]; then commit=$(clean_commit); fi
    record=$built/test-parts/${commit:-none}
}

has_passed() { [ -e "$record/$1" ]; }

list_parts() {
    local name
    find_suites
    find_record
    for name in $(all_parts); do
        printf '%-10s %-7s %s\n' "$name" "$(has_passed "$name" && echo passed)" \
            "${rust_parts[$name]:-$(suites_of "$name" | xargs)}"
    done
}

# run_part NAME COMMAND...: records the part with its results if all of it ran and passed.
run_part() {
    local part=$1 verdict=passed results
    "${@:2}"
    if ! results=$(awk -F '\t' -v part="$part" '$1 == part { print; bad += $4 } END { exit (bad > 0) }' "$reports/results"); then
        verdict=FAILED
    elif grep -q "^$part"$'\t' "$reports/left-out"; then
        verdict=incomplete
    elif [ -n "$commit" ] && [ "$(clean_commit)" = "$commit" ]; then
        mkdir -p "$record" && echo "$results" >"$record/$part"
    else
        verdict="passed, not recorded"
    fi
    echo "part $part: $verdict" | tee -a "$reports/parts"
}

code_part() {
    finished "test programs"
    foreground step "cargo test" cargo_tests
    finished clippy
}

simulator_part() {
    step simulator simulator_tests
    step "fresh seeds" fresh_seeds
    step "whole brokers" fresh_broker_seeds
}

targets_part() {
    step "fuzz targets" check_fuzz_targets
    step macOS check_macos --all-targets
}

suites_part() {
    local suites
    mapfile -t suites < <(suites_of "$part")
    $has_broker || { leave_out "all suites of real clients: the broker was not built"; return; }
    if [ "$part" = packages ]; then
        if [ -n "$commit" ] && [ "$(clean_commit)" = "$commit" ]; then
            foreground step "cargo install --git" install_from_git
        else
            leave_out "cargo install --git: it needs the build of a tree without changes"
        fi
    fi
    find_clients && run_suites "${suites[@]}"
}

# choose_parts [PART...]: fills `chosen`; without a name, with the parts that have not passed.
choose_parts() {
    local name known
    known=$(all_parts | xargs)
    for name in "$@"; do
        [[ " all $known " == *" $name"[\ -]* ]] || { echo "no part has the name $name; parts: $known" >&2; exit 2; }
    done
    begin_run full
    for name in $known; do
        if [[ " $* " =~ \ (all|$name|${name%-*})\  ]] || { [ $# = 0 ] && ! has_passed "$name"; }; then
            chosen+=("$name")
            rm -f "$record/$name"
        elif has_passed "$name"; then
            echo "part $name: passed earlier" | tee -a "$reports/parts"
            [ $# != 0 ] || cat "$record/$name" >>"$reports/results"
        else
            echo "part $name: not run" >>"$reports/parts"
        fi
    done
}

is_chosen() { [[ " ${chosen[*]} " == *" $1 "* ]]; }

# run_parts [PART...]: all that only computes runs on idle time, and the parts that wait for it come last.
run_parts() {
    local name chosen=() early=() late=() builds=() has_broker=true
    find_suites
    find_record
    choose_parts "$@"
    echo "MILENA_SEED=$seed"
    [ -n "$commit" ] || echo "no part is recorded: the tree has changes, or the run has another broker or fewer tests"
    for name in "${chosen[@]}"; do
        case $name in
        aarch64) late+=("$name") builds+=(aarch64) ;;
        soak | upgrades) late+=("$name") builds+=(release) ;;
        *) [ -n "${rust_parts[$name]:-}" ] || early+=("$name") ;;
        esac
    done

    if is_chosen code; then part=code first_checks || return; fi
    if [ -n "${early[*]}${late[*]}" ]; then build_and_fetch || has_broker=false; fi
    if is_chosen code; then
        part=code lane "test programs" when_idle step "test programs" test_programs
        part=code lane clippy when_idle after "test programs" step clippy clippy
    fi
    if $has_broker && tests_milena; then lane builds when_idle after "test programs" prepare_ahead "${builds[@]}"; fi
    if is_chosen simulator; then lane simulator when_idle after clippy run_part simulator simulator_part; fi
    if is_chosen targets; then lane targets when_idle after builds run_part targets targets_part; fi

    for name in "${early[@]}"; do run_part "$name" suites_part; done
    if is_chosen code; then run_part code code_part; fi
    for name in "${late[@]}"; do run_part "$name" suites_part; done
    finished "${!lanes[@]}"
    echo
    sort "$reports/parts"
    echo "MILENA_SEED=$seed"
}
