//! What other releases, operators and programs rely on stays as it was promised: `tests/upgrades/promises`.
//!
//! Each file there lists what one level has added: messages between nodes and in their logs, file formats, settings and
//! flags. [`collect`] finds what this build has, and [`ledger`] compares. `UPDATE_PROMISES=1 cargo test -p milena-cli
//! promises` records additions in the newest file.

mod collect;
mod ledger;

use ledger::Ledger;

const WHAT_TO_DO: &str = "\
What is new has to be recorded: UPDATE_PROMISES=1 cargo test -p milena-cli promises writes it into the file of the
newest level in tests/upgrades/promises. First see whether earlier releases can read it: a message, a field, a file format
or a call that they do not know needs a level, see docs/upgrades.md.

What has changed or is gone breaks other releases in the same cluster, or the files and scripts of users. Keep it, and add
what is new under a name or number of its own. A setting or flag that must change is withdrawn in the file of the newest
level: a comment with the reason, and below it the earlier line with `- ` in front. The number of a field can only be given
up: `reserved` in its message, and the same lines.
";

#[test]
fn what_was_promised_is_kept_and_what_is_new_is_recorded() {
    let current = collect::all();
    let mut ledger = Ledger::load();
    if std::env::var_os("UPDATE_PROMISES").is_some() {
        ledger.record_additions(&current);
    }
    let complaints = ledger.compare(&current);
    assert!(complaints.is_empty(), "\n{}\n\n{WHAT_TO_DO}", complaints.join("\n"));
}
