//! Generated schemas and values, and damaged ones.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::payloads::NODE;
use super::printing::{ORDER, ORDER_DESCRIPTOR};
use super::*;
use crate::Unions;

/// Statements of a message. `#` stands for a unique number, `$` for a type, `%` for options and `@` for statements.
const STATEMENTS: &[&str] = &[
    "optional $ f# = # %;",
    "repeated $ f# = # %;",
    "map<sint32, $> a_map# = # %;",
    "oneof o# { $ b# = 2# %; bool a# = 1#; }",
    "reserved 3#0 to 3#5, #; reserved 'r#';",
    "enum E# { Z# = 0; N# = -1 [deprecated = true]; reserved 5 to max; }",
    "message M# { option deprecated = false; @ }",
];
const OF_PROTO2: &[&str] = &[
    "repeated group G# = # { @ }",
    r"optional bytes f# = # [default = '\0\377 \\'];",
    "optional float f# = # [default = 0x1#];",
    "extensions #, 1# to 1#; extend Root { optional $ x# = 9#000; }",
];
const TYPES: &[&str] = &["string", "double", "uint64", "Root", ".a.b.Kind", "b.Root"];
const OPTIONS: &[&str] = &[
    "",
    "[json_name = 'j#', deprecated = true]",
    r#"[(confluent.field_meta) = { tags: ["b", 'a'] doc: "é\"\n" }]"#,
    "[(confluent.field_meta).tags = 'b', (confluent.field_meta).params = { value: '1', key: 'scale' }]",
];

fn files() -> impl Strategy<Value = String> {
    (2..=3, vec((any::<Index>(), select(TYPES), select(OPTIONS), any::<bool>()), 0..12)).prop_map(
        |(syntax, parts)| {
            let statements = [STATEMENTS, if syntax == 2 { OF_PROTO2 } else { &[] }].concat();
            let mut body = "@".to_owned();
            for (number, (statement, kind, options, is_inner)) in (10..).zip(parts) {
                let statement = statement.get(&statements).replace('$', kind).replace('%', options);
                let at = if is_inner { body.rfind('@').unwrap() } else { 0 };
                body.insert_str(at + 1, &statement.replace('#', &number.to_string()));
            }
            let extensions = if syntax == 2 { "extensions 900000 to max;" } else { "" };
            let body = body.replace('@', "") + extensions;
            format!("syntax = 'proto{syntax}'; package a.b; enum Kind {{ K = 0; }} message Root {{ {body} }}")
        },
    )
}

fn check_stable_if_accepted(text: &str) {
    let Ok(first) = parse(text, &[]) else { return };
    for form in [Form::Plain, Form::Normalized] {
        assert_eq!(schema(&first.print(form)).print(form), first.print(form));
    }
    assert_eq!(first.reads(&*first, false), Ok(Vec::new()));
    let _ = (first.print(Form::Serialized), first.to_json(&[], b"\x1a\x00", Unions::Wrapped));
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn printing_twice_changes_nothing(text in files()) {
        check_stable_if_accepted(&text);
    }

    #[test]
    fn descriptor_keeps_the_meaning(text in files()) {
        let first = schema(&text);
        let second = schema(&first.print(Form::Serialized));
        prop_assert_eq!(second.print(Form::Normalized), first.print(Form::Normalized));
        prop_assert_eq!(first.reads(&*second, false), Ok(Vec::new()));
        prop_assert_eq!(second.encode(&[], "{}"), Ok(Vec::new()));
    }

    #[test]
    fn damaged_text_is_refused_or_stable(at in 0..ORDER.len(), damage in r#"[\\"'{}\[\]()<;,=./*é a0-]{0,3}"#) {
        check_stable_if_accepted(&[&ORDER[..at], &damage, &ORDER[at + 1..]].concat());
    }

    #[test]
    fn damaged_descriptor_is_refused_or_stable(at: Index, damage in prop_oneof![0..20_u8, any::<u8>()]) {
        let mut bytes = BASE64_STANDARD.decode(ORDER_DESCRIPTOR).unwrap();
        *at.get_mut(&mut bytes) = damage;
        check_stable_if_accepted(&BASE64_STANDARD.encode(bytes));
    }

    #[test]
    fn value_has_one_payload_and_comes_back(name in ".+", step: i64, counts in btree_map(".*", any::<i32>(), 1..6)) {
        let any = serde_json::json!({ "@type": "a/Node", "counts": counts, "steps": [step.to_string()] });
        let value = serde_json::json!({ "userName": name, "next": { "counts": counts }, "any": any });
        let schema = schema(NODE);
        let payload = schema.encode(&[], &value.to_string()).unwrap();
        let json = schema.to_json(&[], &payload, Unions::Plain).unwrap();
        prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap(), value);
        prop_assert_eq!(&schema.to_json(&[], &payload, Unions::Plain).unwrap(), &json);
        prop_assert_eq!(schema.encode(&[], &json), Ok(payload));
    }
}
