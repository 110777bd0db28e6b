//! `tests/suites/test_differential.py` compares many more expressions with Apache Kafka.

use proptest::prelude::*;

use super::*;

#[test]
fn expressions_mean_what_they_mean_in_re2() {
    for (text, matching, other) in [
        ("^orders", "orders", "orders-eu"),
        ("a|b", "b", "ab"),
        (r"\Qa.b\E+", "a.bb", "a-b"),
        (r"\141\x62\x{63}", "abc", "141"),
        ("(?i:a)b", "Ab", "AB"),
        ("(?i)[^a]", "b", "A"),
        ("[a&&b]", "a", "c"),
        ("[]a-]+", "a-", "b"),
        (r"\pL\p{^Lu}[[:digit:]]\W", "Aa1.", "AA1."),
        ("a{2,}?|b{,2}", "aaa", "b"),
    ] {
        let pattern = TopicPattern::new(text).unwrap();
        assert_eq!((pattern.matches(matching), pattern.matches(other)), (true, false), "{text}");
    }
}

#[test]
fn what_re2_refuses_or_exceeds_a_limit_is_refused() {
    for text in
        ["*", "a)(b", "a**", "a{1001}", "(?=a)", "(?<!a)b", r"(a)\1", "(?x)a", "[b-a]", "[a", r"\C", "\\"]
    {
        assert!(matches!(TopicPattern::new(text), Err(InvalidPattern::Syntax(_))), "{text}");
    }
    assert_eq!(TopicPattern::new(&"a".repeat(MAX_LENGTH + 1)), Err(InvalidPattern::TooLong));
    for text in ["((a{1000}){1000}){1000}".to_owned(), "(".repeat(4_000) + &")".repeat(4_000)] {
        assert_eq!(TopicPattern::new(&text), Err(InvalidPattern::TooComplex));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn every_translation_compiles(text in r"[-ai01pPQExdbé(){}\[\]\\?*+|^$.,:<>&]{0,10}") {
        prop_assert_ne!(TopicPattern::new(&text), Err(InvalidPattern::TooComplex));
    }
}
