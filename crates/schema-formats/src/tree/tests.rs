//! The reader, and numbers as Java prints them.

use proptest::prelude::*;

use super::number::{as_big_decimal, as_integer_or_double};
use super::*;
use crate::testing::{damaged, nested, quoted, rows, with_cases};

#[test]
fn text_is_read_or_refused_with_its_place() {
    let table = r"
        { 'z' : 1.50, 'a' : [ 1e2, -0 ] } | {'z':1.50,'a':[1e2,-0]}
        {'a':1,'b':2,'a':3} | {'a':3,'b':2}
        '\u00fc\/\u001f\n\ud83d\ude42\ud83d' | 'ü/\u001F\n🙂�'
        [1,] | invalid JSON at line 1, column 4: expected a value
        01 | invalid JSON at line 1, column 1: expected a value
        {'a':1 'b':2} | invalid JSON at line 1, column 8: expected `,` or `}`
        1 // one | invalid JSON at line 1, column 3: expected the end of the text
        '\x' | invalid JSON at line 1, column 2: unknown escape";
    for [text, want] in rows(table) {
        assert_eq!(Json::parse(&quoted(&text)).map_or_else(|it| it.0, |it| it.to_string()), quoted(&want));
    }
}

#[test]
fn nesting_is_limited() {
    assert_eq!(Json::parse(&nested("[", "", "]", MAX_NESTING)).unwrap().nesting(), MAX_NESTING);
    let refusal = Json::parse(&"[".repeat(99_999)).unwrap_err();
    assert_eq!(refusal.0, "invalid JSON at line 1, column 301: it is nested deeper than 300 levels");
}

#[test]
fn numbers_are_printed_as_in_java() {
    let table = "
        1.50 | 1.50 | 1.5
        1e2 | 1E+2 | 100.0
        10000000000.0 | 10000000000.0 | 1.0E10
        0.000001 | 0.000001 | 1.0E-6
        0.00000012 | 1.2E-7 | 1.2E-7
        585321063671525.2 | 585321063671525.2 | 5.853210636715252E14
        -0 | 0 | 0
        -0.0 | 0.0 | -0.0
        5e-324 | 5E-324 | 4.9E-324
        1e999 | 1E+999 | 'Infinity'";
    for [text, decimal, double] in rows(table) {
        assert_eq!(
            [as_big_decimal(&text), as_integer_or_double(&text)].map(|it| it.to_string()),
            [decimal, quoted(&double)]
        );
    }
}

proptest! {
    #![proptest_config(with_cases(2_000))]

    #[test]
    fn reader_agrees_with_serde_json(text in damaged(r"{'a':[1,-2.5e3,true,null,{}],'b\n':'\u00fc'}")) {
        let value = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
        let (text, printed) = (quoted(&text), Json::parse(&quoted(&text)).map(|it| it.to_string()));
        prop_assert_eq!(printed.is_ok(), serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok());
        prop_assert_eq!(printed.ok().and_then(|it| value(&it)), value(&text));
    }
}
