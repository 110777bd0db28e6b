# shellcheck shell=bash disable=SC2154  # tests/run, steps.sh and suites.sh set the variables.
# The order of the steps in the short run and in the gate. Sourced by tests/run.

# lints [FILE...]: tests/lint takes only these files, if any are named.
lints() {
    step "first lines of suites" check_suites
    step licences deploy/licences check
    step linters tests/lint "$@"
}

# first_checks [FILE...]: lints and pages need no build, so a fault in them ends the run at once.
# shellcheck disable=SC2120  # changed.sh names files.
first_checks() {
    lane lints lints "$@"
    if has python "all suites of real clients"; then run_suites pages; fi
    if has rustfmt "cargo fmt"; then foreground step "cargo fmt" cargo fmt --all --check; fi
    finished lints
    [ -z "$(failed_steps "$reports")" ] || { leave_out "all other steps; after the mend: tests/run failed"; return 1; }
}

# tests_beside COMMAND SUITE...: two cores are enough, as long as neither is idle. Real clients leave them idle for much
# of the time, so they come first. The test programs are compiled meanwhile, and COMMAND begins further such lanes.
tests_beside() {
    first_checks || return
    [ $# = 1 ] || build_and_fetch || return
    lane "test programs" when_idle step "test programs" test_programs
    lane "seeds" when_idle after "test programs" step "seeds" simulator_tests seeds::
    "$1"
    [ $# = 1 ] || { find_clients && run_suites "${@:2}"; }
    finished "test programs"
    foreground step "cargo test" cargo_tests
    finished "${!lanes[@]}"
}

lanes_of_the_gate() {
    lane simulator when_idle after seeds step simulator simulator_tests -- --skip seeds::
    lane clippy when_idle after "test programs" step clippy clippy
}

short_run() {
    tests_beside : "${!suite_core[@]}"
    leave_out "for --gate: clippy, most of the simulator's tests"
    leave_out "for --gate: the suites $(without "pages ${!suite_core[*]}" "${!suite_files[@]}")"
    leave_out_full
}

gate() {
    tests_beside lanes_of_the_gate "${!suite_files[@]}"
    leave_out_full
}

quick_run() {
    tests_beside lanes_of_the_gate
    leave_out "all suites of real clients"
    leave_out_full
}

leave_out_full() {
    leave_out "for --full: the suites $(without "${!suite_files[*]}" "${!suite_part[@]}")"
    leave_out "for --full: the long tests of the other suites, more clients, the browser, the newest Python clients"
    leave_out "for --full: fresh seeds, the release build, macOS, the fuzz targets"
}
