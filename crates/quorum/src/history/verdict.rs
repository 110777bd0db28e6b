//! Decides whether two logs of a group are of one history. Pure.

use crate::message::{CompareResponse, EntryDigest, LogId};

/// How another member's log relates to this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogRelation {
    /// Raft can bring the two together.
    Fits,
    /// It has committed an entry that this log lacks. That is usual, unless this node leads.
    HasMore,
    /// No run of Raft leads to these two logs.
    Contradicts,
}

/// `own` has the digests that this log has for the indexes in `theirs`.
pub(super) fn judge(own: &CompareResponse, theirs: &CompareResponse) -> LogRelation {
    let own_at = |index| own.entries.iter().find(|it| it.index == index);
    let has_other_command =
        |it: &EntryDigest| own_at(it.index).is_some_and(|own| own.term == it.term && differ(own, it));
    // Within one history, terms never fall as indexes rise.
    let falls = |a: LogId, b: LogId| a.index <= b.index && a.term > b.term;
    if theirs.entries.iter().any(has_other_command)
        || committed(own).any(|a| committed(theirs).any(|b| falls(a, b) || falls(b, a)))
    {
        return LogRelation::Contradicts;
    }
    let is_lacking = |it: LogId| {
        Some(it.index) > own.last.map(|last| last.index)
            || own_at(it.index).is_some_and(|own| own.term != it.term)
    };
    if theirs.committed.is_some_and(is_lacking) { LogRelation::HasMore } else { LogRelation::Fits }
}

/// Whether two entries of one index are known to differ.
pub(super) fn differ(a: &EntryDigest, b: &EntryDigest) -> bool {
    a.term != b.term || a.crc.zip(b.crc).is_some_and(|(a, b)| a != b)
}

fn committed(log: &CompareResponse) -> impl Iterator<Item = LogId> {
    let ids = log.entries.iter().map(|it| LogId { term: it.term, index: it.index });
    ids.filter(|it| log.committed.is_some_and(|end| it.index <= end.index)).chain(log.committed)
}

#[cfg(test)]
mod tests {
    use super::LogRelation::{Contradicts, Fits, HasMore};
    use super::*;

    /// A word is an entry: its term and its command, `!` at the commit index. `-` is a purged one.
    fn log(words: &str) -> CompareResponse {
        let mut log = CompareResponse::default();
        for (index, word) in (0..).zip(words.split_whitespace()).filter(|(_, word)| *word != "-") {
            let (term, crc) = (word[..1].parse().unwrap(), Some(word.as_bytes()[1].into()));
            log.entries.push(EntryDigest { term, index, crc });
            log.last = Some(LogId { term, index });
            log.committed = log.last.filter(|_| word.ends_with('!')).or(log.committed);
        }
        log
    }

    #[test]
    fn only_logs_that_raft_cannot_have_written_contradict() {
        for (one, other, want) in [
            ("1a 1b!", "1a! 1b", [Fits, Fits]),
            ("1a 1b!", "", [Fits, HasMore]),
            ("1a 1b 2c!", "1a!", [Fits, HasMore]),
            ("1a! 2b", "1a! 1c 1d", [Fits, Fits]),
            ("1a 2b!", "1a! 1c 1d", [Fits, HasMore]),
            ("1a 1b 3c!", "1a! 2d", [Fits, HasMore]),
            ("- - - 2d!", "1a 1b!", [Fits, HasMore]),
            ("1a 2b!", "1a 1c 1d!", [Contradicts; 2]),
            ("1a 2b 2c!", "1a 2x 2c!", [Contradicts; 2]),
            ("1a! 2b", "1a! 2x", [Contradicts; 2]),
            ("1a 2b!", "- - - 1d!", [Contradicts; 2]),
        ] {
            let (a, b) = (log(one), log(other));
            assert_eq!([judge(&a, &b), judge(&b, &a)], want, "{one} / {other}");
        }
    }
}
