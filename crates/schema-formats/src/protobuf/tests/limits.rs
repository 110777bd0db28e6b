//! Deep and long input. The thread of a test has a stack of 2 MiB, as the broker's threads do.

use super::payloads::NODE;
use super::*;
use crate::Unions;

fn nested(start: &str, middle: &str, end: &str, depth: usize) -> String {
    start.repeat(depth) + middle + &end.repeat(depth)
}

fn use_in_every_way(text: &str, references: &[(String, String)]) {
    let schema = parse(text, references).unwrap();
    for form in [Form::Plain, Form::Normalized, Form::Serialized] {
        assert_eq!(parse(&schema.print(form), references).unwrap().reads(&*schema, false), Ok(Vec::new()));
    }
    assert_eq!(schema.encode(&[], "{}"), Ok(Vec::new()));
}

#[test]
fn schema_beyond_a_limit_is_refused_with_that_limit() {
    let deep_descriptor =
        delimited(4, (0..98).fold(Vec::new(), |it, _| [delimited(1, "A"), delimited(3, it)].concat()));
    for (text, want) in [
        (nested("message A {", "", "}", 32), "messages are nested more than 31 deep"),
        (nested("message A {", "", "}", 9_999), "messages are nested more than 31 deep"),
        (BASE64_STANDARD.encode(deep_descriptor), "messages are nested more than 31 deep"),
        (format!("option a = {}", "[".repeat(9_999)), "an option is nested more than 32 deep"),
        (format!("option a = {}", "[{a:".repeat(9_999)), "an option is nested more than 32 deep"),
        (format!("option (a){} = 1;", ".a".repeat(9_999)), "an option is nested more than 32 deep"),
        (format!("message A {{ extensions 1{}; }}", ",1".repeat(1_000)), "more than 1000 extension ranges"),
        (format!("package a{};", ".a".repeat(32)), "a package has more than 32 parts"),
        (format!("message {} {{}}", "A".repeat(1_025)), "a name is longer than 1024 bytes"),
        (format!("package {0}; message {0} {{}}", "A".repeat(600)), "a full name is longer than 1024 bytes"),
        (
            format!("message A {{ extensions 1{} [a = 1]; }}", ",1".repeat(32)),
            "more than 32 ranges share options",
        ),
    ] {
        let why = parse(&text, &[]).err().unwrap();
        assert!(why.ends_with(want), "{why}");
    }
}

#[test]
fn deepest_schema_fits_the_stack() {
    let option = format!("option (a) = {}; /*{}*/", nested("{a:[", "1", "]}", 32), "x".repeat(500_000));
    use_in_every_way(&nested("message A {", &option, "}", 31), &[]);
    use_in_every_way(&format!("message A {{ {} }}", nested("optional group G = 1 {", "", "}", 30)), &[]);
}

#[test]
fn long_chains_of_messages_and_imports_fit_the_stack() {
    let link = |at: usize| format!("message M{at} {{ optional M{} next = 1; }}", at.saturating_sub(1));
    use_in_every_way(&link(5_000), &[("all".to_owned(), (0..5_000).map(link).collect())]);
    let file = |at: usize| (at.to_string(), format!("import public '{}'; {}", (at + 999) % 1_000, link(at)));
    use_in_every_way(&file(1_000).1, &(0..1_000).map(file).collect::<Vec<_>>());
}

#[test]
fn comparison_of_too_many_pairs_is_refused() {
    let fields = |kind: &dyn Fn(usize) -> String| {
        let fields: String = (1..1_500).map(|at| format!("optional {} f{at} = {at};", kind(at))).collect();
        format!("message A {{ {fields} }}")
    };
    let files: Vec<_> =
        (1..1_500).map(|at| (at.to_string(), format!("package p{at}; message A {{}}"))).collect();
    let writer = parse(&fields(&|at| format!("p{at}.A")), &files).unwrap();
    let found = schema(&fields(&|_| "A".to_owned())).reads(&*writer, false);
    assert_eq!(found.unwrap_err().0, "the comparison takes more than 2000000 steps");
}

#[test]
fn value_beyond_a_limit_is_refused_with_that_limit() {
    let schema = schema(NODE);
    let chain = |depth| (0..depth).fold(Vec::new(), |it, _| delimited(1, it));
    let in_any = |depth| {
        (0..depth).fold(chain(99), |it, _| delimited(5, [delimited(1, "a/Node"), delimited(2, it)].concat()))
    };
    assert_eq!(schema.check(&[], &chain(100)), Ok(()));
    for (payload, want) in [
        (chain(101), "it is nested more than 100 deep"),
        (vec![0x7b; 9_999], "it is nested more than 100 deep"),
        (chain(100), "its JSON is nested more than 64 deep"),
        (in_any(64), "its JSON is nested more than 64 deep"),
        (in_any(2_000), "its JSON is nested more than 64 deep"),
        (delimited(2, vec![1; 1_500_000]), "it is longer than the 8388608 bytes allowed for JSON"),
    ] {
        let why = schema.to_json(&[], &payload, Unions::Plain).unwrap_err().0;
        assert!(why.ends_with(want), "{why}");
    }
}

#[test]
fn deepest_json_fits_the_stack() {
    let schema = schema(NODE);
    for start in [r#""next":{"#, r#""any":{"@type":"a/Node","#] {
        let json = |depth| format!("{{{}}}", nested(start, r#""state":"SENT""#, "}", depth));
        assert_eq!(schema.to_json(&[], &schema.encode(&[], &json(63)).unwrap(), Unions::Plain), Ok(json(63)));
        assert_eq!(
            schema.encode(&[], &json(64)).unwrap_err().0,
            "Node: its JSON is nested more than 64 deep"
        );
    }
    let why = schema.encode(&[], &nested(r#"{"free":"#, "1", "}", 64)).unwrap_err().0;
    assert!(why.ends_with("it is nested more than 100 deep"), "{why}");
}
