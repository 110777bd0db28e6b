//! A new schema has only patterns that match as in JavaScript.

use super::{refusal, schema};
use crate::Schema;

fn with_pattern(pattern: &str) -> Box<dyn Schema> {
    schema(&format!("{{'pattern':{pattern:?}}}"))
}

#[test]
fn pattern_that_could_match_wrongly_is_refused_with_a_remedy() {
    for (pattern, remedy) in [
        (r"^(?:(a)|b)*\1$", "move the group out of the repetition"),
        (r"^(?:(a)?b\1)+$", "move the group out of the repetition"),
        (r"^(a*)+b\1$", "move the group out of the repetition"),
        (r"(?<=(a+))b\1", "move the group out of the look-behind"),
        (r"^\1(a)$", "remove that back-reference"),
        (r"(?<=\ba.*)b", "write a look-behind for each length, or match that text"),
        (r"(?<!(?=a).+)b", "write a look-behind for each length, or match that text"),
    ] {
        let why = with_pattern(pattern).require_checkable().unwrap_err().0;
        assert!(why.ends_with(remedy), "{why}");
    }
}

#[test]
fn usual_back_references_and_look_behinds_are_checked() {
    for (pattern, valid, invalid) in [
        (r"^(?:(.)(?!.*\1))*$", "'abc'", "'aba'"),
        (r"^(?:([*_])a+\1|b)*$", "'*a*b_a_'", "'*a_'"),
        (r"^\d(-?)\d(?:\1\d)+$", "'1-2-3'", "'1-23'"),
        (r"^(-)?a\1$", "'a'", "'-a'"),
        (r"(?<=^|,\s*)a", "'b, a'", "'ba'"),
        (r"(?<!\bno )a", "'uno a'", "'no a'"),
    ] {
        let schema = with_pattern(pattern);
        assert_eq!(schema.require_checkable(), Ok(()));
        assert_eq!(
            [valid, invalid].map(|it| refusal(&*schema, it)),
            ["", "$: it does not match the `pattern`"],
            "{pattern}"
        );
    }
}
