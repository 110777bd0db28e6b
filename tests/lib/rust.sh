# shellcheck shell=bash disable=SC2154  # tests/run and steps.sh set the variables.
# The steps that cargo runs. Sourced by tests/run.

workspace=(--locked --workspace)

# select_packages ARGUMENT...: narrows the later commands. Without the binary's package, the libraries would get fewer
# features and be compiled again.
select_packages() { workspace=(--locked -p milena-cli "$@"); }

test_programs() { cargo test "${workspace[@]}" --no-run --quiet "$@"; }

# In CI, clippy is the compiler of our crates, so that no crate is parsed and type-checked once more for its lints.
# Elsewhere that would keep the tests from sharing the build of `cargo run`.
if [ "${CI:-}" = true ] && ! $full; then export RUSTC_WORKSPACE_WRAPPER=clippy-driver; fi

clippy() {
    local -x CARGO_BUILD_WARNINGS=deny
    if [ "${RUSTC_WORKSPACE_WRAPPER:-}" = clippy-driver ]; then
        # Cargo repeats the warnings of what it has built before.
        cargo build "${workspace[@]}" --quiet --bins --tests --examples
    else
        cargo clippy "${workspace[@]}" --quiet --all-targets
    fi
}

# cargo_test LIMIT ARGUMENT...: LIMIT is the arguments of tests/lib/limit. A program that it ends has named its slow tests.
cargo_test() {
    local host code
    host=$(rustc -vV | sed -n 's/^host: //p' | tr 'a-z-' 'A-Z_')
    env "CARGO_TARGET_${host}_RUNNER=tests/lib/limit $1" cargo test --no-fail-fast "${workspace[@]}" "${@:2}"
    code=$?
    awk '/^test result: / { ok += $4; bad += $6 } END { print ok + 0, bad + 0 }' "$log" >"$counts"
    return $code
}

# All but the simulator's: many of these tests have deadlines, so they cannot run on idle time.
cargo_tests() {
    echo /out/sim- >>"$MILENA_TEST_PASSED"
    cargo_test "--once 600" "$@"
}

# simulator_tests [ARGUMENT...]: may wait for as long as the suites run, so its CPU time ends a seed that never does.
simulator_tests() {
    ulimit -t 1800
    cargo_test 10800 --test sim "$@"
}

# Seeds that no run has tried before, in each mode of the simulator.
fresh_seeds() {
    local mode sim=$scratch/milena-sim
    # With an example, cargo chooses the features of the tests, and so the crates that those have compiled.
    cargo build "${workspace[@]}" --quiet --example marks --bin milena-sim &&
        cp "$built/debug/milena-sim" "$sim" || return
    for mode in "" --transactions --groups --consumers --shares --streams --mirrors --tiers --distance; do
        "$sim" ${mode:+"$mode"} --from "$seed" --seeds 50 --jobs 2 || return
    done
}

# Unoptimised, a seed takes seven times as long.
fresh_broker_seeds() {
    local optimised=(--locked --quiet --profile sim -p milena-broker-sim)
    cargo test "${optimised[@]}" -- --include-ignored &&
        cargo run "${optimised[@]}" -- --seed "$seed" --seeds 200 --jobs 2
}

# Type-checks a copy of each fuzz crate, with the workspace's versions of the libraries and without libFuzzer's C++.
check_fuzz_targets() {
    local manifest copy code=0
    for manifest in crates/*/fuzz/Cargo.toml; do
        copy=$built/fuzz/${manifest%/fuzz/*}
        mkdir -p "$copy" && cp Cargo.lock "$copy" || return
        sed -e "s|path = \"|&$PWD/${manifest%/*}/|" \
            -e 's|^\(libfuzzer-sys = \)\(".*"\)|\1{ version = \2, default-features = false }|' "$manifest" >"$copy/Cargo.toml"
        CARGO_INCREMENTAL=0 cargo check --quiet --manifest-path "$copy/Cargo.toml" --target-dir "$built/fuzz/target" || code=1
    done
    return $code
}

tests_milena() { [ "${MILENA_TEST_BROKER:-milena}" = milena ]; }

builds_broker() { tests_milena && [ -z "${MILENA_BIN:-}" ]; }

# Builds the binary that the suites run, and names it in MILENA_BIN.
build_broker() {
    builds_broker || return 0
    if $full; then
        foreground run_step "cargo run is the broker" cargo run --release --locked --quiet -- --version || return
        export MILENA_BIN=$built/release/milena
    else
        foreground run_step "cargo build" cargo build --locked --quiet || return
        # A copy, because later builds replace the file while the suites start it.
        cp "$built/debug/milena" "$scratch/milena"
        export MILENA_BIN=$scratch/milena
    fi
}

# Cargo takes the crates of build_broker without looking at the sources, so this needs a tree without changes.
# They fit only with the same compiler flags, which `cargo install --git` does not read by itself.
install_from_git() {
    CARGO_NET_GIT_FETCH_WITH_CLI=true cargo install --quiet --locked --git "file://$PWD" --root "$scratch/installed" \
        --config .cargo/config.toml --target-dir "$built" milena-cli || return
    # Cargo moves the binary out of the target directory, where the suites look for it.
    [ -e "$built/release/milena" ] || cp "$scratch/installed/bin/milena" "$built/release/milena"
    "$scratch/installed/bin/milena" --version
}
