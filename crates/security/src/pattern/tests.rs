//! Patterns beside those of Java.

use proptest::prelude::*;

use super::*;

/// The groups of the first match, joined by `|`, with `-` for a group that took no part; `none` without a match.
fn first_match(pattern: &str, text: &str) -> String {
    let pattern = Pattern::parse(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
    let text: Vec<char> = text.chars().collect();
    let Some(groups) = Search::new(&pattern, &text).find(0).unwrap() else { return "none".to_owned() };
    let shown = |group: Option<Range<usize>>| group.map_or("-".to_owned(), |it| text[it].iter().collect());
    groups.into_iter().map(shown).collect::<Vec<_>>().join("|")
}

/// The results are those of `Matcher.find` in Java 17.
#[test]
fn groups_capture_what_they_capture_in_java() {
    for (pattern, text, want) in [
        (r"CN=(?<n>[^,]+)", "CN=svc,O=x", "CN=svc|svc"),
        (r"[\w-.]+", "=a-b.c_d,", "a-b.c_d"),
        (r"[a-c-e]+", "d-ae", "-ae"),
        (r"[]a-]+", "b]-a", "]-a"),
        (r"[a-z&&[^m-p]]+", "mabn", "ab"),
        (r"[^a[0-9]]+", "a1bc2", "bc"),
        (r"[+--~~]+", "a,~", ",~"),
        (r"[[:alpha:]]+", "xa:lz", "a:l"),
        (r"\w+", "Jürgen", "J"),
        (r"(?U)\w+", "Jürgen", "Jürgen"),
        (r"\p{Alnum}+", "ü1a-", "1a"),
        (r"\p{Alpha}+", "üa", "a"),
        (r"\p{IsAlphabetic}\pL\p{Lu}\p{IsLatin}\P{L}", "üäÖß1", "üäÖß1"),
        (r"\p{javaLowerCase}+", "Aüb", "üb"),
        (r"\s\h\S\d\D", "a \tb1c", " \tb1c"),
        (r"(?i)cn=ü", "CN=Ü", "none"),
        (r"(?iu)cn=ü", "CN=Ü", "CN=Ü"),
        (r"(?i)[^a-c]", "Bd", "d"),
        (r"((?i)a)a(?i:b)b", "AABb AaBB AaBb", "AaBb|A"),
        (r"(?x) a \  b # c", "a b", "a b"),
        (r"\Qa.*\E+\Q(", "ab a.**(", "a.**("),
        (r"\x41\u0042\0103\x{44}\<\=\/", "ABCD<=/", "ABCD<=/"),
        (r"=(?!admin)(\w+)", "=admin =adam", "=adam|adam"),
        (r"(?=(\w+))\w", "ab", "a|ab"),
        (r"(?<=CN=|OU=)\w+", "O=a,OU=b", "b"),
        (r"(.*?)(?<!\\),", r"a\,b,c", r"a\,b,|a\,b"),
        (r"(\w+)=\1", "ab=b", "b=b|b"),
        (r"(?i)(?<x>a)\k<x>\10", "aAa0", "aAa0|a"),
        (r"a*+a", "aaa", "none"),
        (r"(?>a|ab)c", "abc", "none"),
        (r"(a|ab)(c|bcd)", "abcd", "abcd|a|bcd"),
        (r"(a{2,3}?)(a{1,2})(a{2,})b{0}", "aaaaaab", "aaaaaa|aa|aa|aa"),
        (r"(a*)*b", "aab", "aab|"),
        (r"(\b|a){2}c", "ac", "none"),
        (r"(a|(b))+(c)?", "ba", "ba|a|b|-"),
        (r"\bb\B.", "ab1 b2", "b2"),
        (r"^a$", "a\n", "a"),
        (r"\Aa\z", "a\n", "none"),
        (r"(?m)^b$", "a\nb\nc", "b"),
        (r".+", "a\rb", "a"),
        (r"(?s).+", "a\rb", "a\rb"),
    ] {
        assert_eq!(first_match(pattern, text), want, "{pattern} in {text:?}");
    }
}

#[test]
fn errors_tell_a_mistake_from_what_is_not_supported() {
    for (pattern, want) in [
        ("(a", "a group is not closed"),
        ("a)", "a `)` closes no group"),
        ("[a", "a `[` is not closed"),
        ("*a", "`*` has nothing to repeat"),
        ("a{2,1}", "a count reads {n}, {n,} or {n,m}, with n up to m"),
        ("[b-a]", "the range from `b` has no valid end"),
        ("(?<a>.)(?<a>.)", "two groups have the name a"),
        (r"\k<a>", "no group has the name a"),
        (r"\R", r"`\R` is not supported"),
        (r"\p{InGreek}", r"`\p{InGreek}` is not supported"),
        ("(?d)a", "the flag `d` is not supported"),
        ("(a{999}){999}", "counts of this size are not supported; use + or *"),
        (&"(".repeat(1_000), "nesting deeper than 50 is not supported"),
    ] {
        assert_eq!(Pattern::parse(pattern).map(|_| ()), Err(want.to_owned()), "{pattern}");
    }
}

#[test]
fn work_is_bounded() {
    let text = ['a'; 200];
    for (pattern, want) in [("(a+)+b", Ok(false)), (r"(a+)+\1b", Err(TooComplex))] {
        assert_eq!(Search::new(&Pattern::parse(pattern).unwrap(), &text).matches_all(), want, "{pattern}");
    }
}

proptest! {
    #[test]
    fn no_pattern_panics(pattern in r"([ab1é.*+?|^$&()\[\]{},\\xuQ-]|\(\?[<=!>i]){0,10}", text in "[abé]{0,6}") {
        if let Ok(pattern) = Pattern::parse(&pattern) {
            let _ = Search::new(&pattern, &text.chars().collect::<Vec<_>>()).find(0);
        }
    }
}
