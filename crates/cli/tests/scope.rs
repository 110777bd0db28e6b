//! Prints the last lines of a plain `cargo test`: that it has tested one crate, and which commands test all.
//!
//! `default-members` holds for every cargo command, and more members would slow down `cargo build`.

fn main() {
    // Cargo does not tell a test which packages were selected. Without `/proc` the note is always printed.
    let caller = std::fs::read_to_string(format!("/proc/{}/cmdline", std::os::unix::process::parent_id()));
    if caller.ok().is_none_or(|it| is_plain_cargo_test(&it)) {
        eprintln!(
            "\nnote: plain `cargo test` covers only crates/cli, a small part of the tests\n  \
             cargo test --workspace    the tests of all crates\n  \
             tests/run                 those, the lints and real clients\n"
        );
    }
}

fn is_plain_cargo_test(command_line: &str) -> bool {
    let words = || command_line.split('\0');
    let selects_packages = |word: &str| {
        matches!(word, "--workspace" | "--all") || word.starts_with("-p") || word.starts_with("--package")
    };
    words().any(|it| matches!(it, "test" | "t")) && !words().any(selects_packages)
}
