//! Limits and hostile input. `tests/suites/test_console.py` decodes what real serializers write.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const AVRO: &str = r#"{"type":"record","name":"a.Node","fields":[{"name":"next","type":["null","Node","string","float",
    {"type":"map","values":"long"},{"type":"bytes","logicalType":"decimal","scale":2}]}]}"#;
const PROTO: &str = r#"syntax = "proto3"; package a; option x = { y: "}" }; /* message No {} */
    message Node { Node next = 1 [(o) = { a: [1] }]; repeated sint32 n = 2; // }
        oneof o { Kind kind = 3; } enum Kind { A = 0; B = 1; } message In { map<string, bool> m = 1; } }"#;

fn formatted(text: &str) -> String {
    let mut out = String::new();
    json::format(text, &mut |_, piece| out.push_str(piece));
    out
}

#[test]
fn avro_is_decoded_or_refused_with_the_reason() {
    for (schema, bytes, want) in [
        (AVRO, &b"\x02\x04\x02\""[..], Ok(r#"{"next":{"next":"\""}}"#)),
        (AVRO, b"\x08\x01\x06\x02k\x03\x00", Ok(r#"{"next":{"k":-2}}"#)),
        (AVRO, b"\x0a\x02\xfb", Ok(r#"{"next":-0.05}"#)),
        (AVRO, b"\x06\x00\x00\xc0\x7f", Ok(r#"{"next":"NaN"}"#)),
        (AVRO, b"\x04\x01", Err("it ends too early")),
        (AVRO, b"\x00\x00", Err("it is longer than its schema")),
        (AVRO, &[2; 999], Err("it is nested too deeply")),
        (r#"{"type":"array","items":"null"}"#, b"\xfe\xff\xff\xff\xff\x7f", Err("it is too long as JSON")),
    ] {
        let found = AvroSchema::parse(schema, &[]).unwrap().decode(bytes);
        assert_eq!(found.as_deref().map_err(|it| it.0), want, "{bytes:?}");
    }
}

#[test]
fn protobuf_is_decoded_or_refused_with_the_reason() {
    for (bytes, want) in [
        (&b"\x00\x0a\x02\x18\x01\x12\x02\x01\x04\x10\x06"[..], Ok(r#"{"next":{"kind":"B"},"n":[-1,2,3]}"#)),
        (b"\x04\x00\x00\x0a\x05\x0a\x01k\x10\x01", Ok(r#"{"m":[{"key":"k","value":true}]}"#)),
        (b"\x00\x48\x07", Ok(r#"{"9":7}"#)),
        (b"\x02\x02", Err("its schema has no such message")),
        (b"\x00\x0a\x7f", Err("it ends too early")),
        (b"\x00\x0a\x02\x18\x01\x0a\x02\x10\x02", Ok(r#"{"next":{"n":[1],"kind":"B"}}"#)),
        (b"\x00\x18\xff\xff\xff\xff\x0f", Ok(r#"{"kind":-1}"#)),
        (b"\x00\x08\x07", Err("a field has another type than in its schema")),
        (b"\x00\x15\x01\x01\x01\x01", Err("a field has another type than in its schema")),
    ] {
        let found = ProtobufSchema::parse(PROTO, &[]).unwrap().decode(bytes);
        assert_eq!(found.as_deref().map_err(|it| it.0), want, "{bytes:?}");
    }
    let deep = ProtobufSchema::parse(&"message A {".repeat(99_999), &[]);
    assert_eq!(deep.unwrap_err().0, "it is nested too deeply");
}

#[test]
fn decimal_alone_has_no_length_and_an_invalid_one_is_bytes() {
    let large = [&[1][..], &[0; 16]].concat();
    for (scale, bytes, want) in [
        (r#","scale":2"#, &b"\x04\xd2"[..], "12.34"),
        (r#","scale":2"#, b"\x02\x33", "5.63"),
        (r#","scale":2"#, b"\xff\x00", "-2.56"),
        (r#","scale":2"#, b"\x00", "0.00"),
        (r#","scale":1"#, &large, "34028236692093846346337460743176821145.6"),
        (r#","scale":300"#, b"\x07", "7e-300"),
        ("", b"\x80", "-128"),
        (r#","scale":"2""#, b"\x04\xd2", r#""04d2""#),
        (r#","scale":-2"#, b"\x04\xd2", r#""04d2""#),
    ] {
        let schema = AvroSchema::parse(&format!(r#"{{"type":"bytes","logicalType":"decimal"{scale}}}"#), &[]);
        assert_eq!(schema.unwrap().decode(bytes).as_deref(), Ok(want), "{scale}");
    }
}

#[test]
fn known_files_need_no_reference_and_a_missing_type_is_named() {
    for (file, kind, bytes, want) in [
        ("confluent/type/decimal", "confluent.type.Decimal", &b"\x0a\x02\x04\xd2\x18\x02"[..], "12.34"),
        ("confluent/type/decimal", "confluent.type.Decimal", b"\x0a\x01\xfb\x18\xfe\xff\xff\xff\x0f", "-5e2"),
        ("google/type/date", "google.type.Date", b"\x08\xea\x0f", r#"{"year":2026}"#),
        (
            "google/type/interval",
            "google.type.Interval",
            b"\x12\x02\x08\x09",
            r#"{"end_time":{"seconds":9}}"#,
        ),
        ("google/protobuf/struct", "google.protobuf.Value", b"\x1a\x01a", r#"{"string_value":"a"}"#),
        (
            "google/protobuf/api",
            "google.protobuf.Api",
            b"\x2a\x03\x0a\x01a",
            r#"{"source_context":{"file_name":"a"}}"#,
        ),
        ("other", "other.Thing", b"\x08\x01", r#"{"unknown type":"other.Thing","hex":"0801"}"#),
    ] {
        let schema =
            ProtobufSchema::parse(&format!("import \"{file}.proto\"; message A {{ {kind} a = 1; }}"), &[]);
        let found = schema.unwrap().decode(&[&[0, 0x0a, bytes.len() as u8], bytes].concat());
        assert_eq!(found, Ok(format!(r#"{{"a":{want}}}"#)), "{kind}");
    }
}

#[test]
fn file_with_only_a_public_import_stands_for_that_file() {
    let references = [("a", "message A { int32 a = 1; } message B { int32 b = 01; }"), ("z", "message Z {}")]
        .map(|(path, text)| (path.to_owned(), text.to_owned()));
    for (schema, path, want) in [
        (r#"import public "a";"#, &[2, 2][..], Ok(r#"{"b":7}"#)),
        (r#"import public "google/type/date.proto";"#, &[], Ok(r#"{"year":7}"#)),
        (r#"import public "a"; message Own { int32 own = 1; }"#, &[0], Ok(r#"{"own":7}"#)),
        (r#"import "a";"#, &[0], Err("its schema has no such message")),
    ] {
        let found = ProtobufSchema::parse_named(schema, &references).unwrap().decode_at(path, b"\x08\x07");
        assert_eq!(found.as_deref().map_err(|it| it.0), want, "{schema}");
    }
}

#[test]
fn schema_is_named_by_a_number_or_a_guid() {
    let guid: Vec<u8> = [1].into_iter().chain(0..17).collect();
    for (bytes, want) in [
        (&b"\0\0\0\x01\x02a"[..], Some(("258", 1))),
        (&guid, Some(("00010203-0405-0607-0809-0a0b0c0d0e0f", 1))),
        (&guid[..16], None),
        (b"\0\0\0\0\0a", None),
    ] {
        let found = SchemaId::split(bytes).map(|(id, rest)| (id.to_string(), rest.len()));
        assert_eq!(found, want.map(|(id, rest)| (id.to_owned(), rest)));
    }
}

#[test]
fn escapes_become_characters() {
    for (text, unescaped, readable) in [
        (r"M\u00fcller \uD83D\ude42 a\/b", "Müller 🙂 a/b", "Müller 🙂 a/b"),
        (r#"\"\n\u0022\\u00fc"#, "\"\n\"\\u00fc", r#"\"\n\u0022\\u00fc"#),
        (r"\u202e\u200b", "\u{202e}\u{200b}", r"\u202e\u200b"),
        (r"\ud83d \é \u00f", r"\ud83d \é \u00f", r"\ud83d \é \u00f"),
    ] {
        assert_eq!((&*json::unescaped(text), &*json::readable(text)), (unescaped, readable));
    }
}

#[test]
fn json_keeps_its_order_and_digits() {
    let want = "{\n  \"z\": 12345678901234567890123,\n  \"a\": [\n    {},\n    1.10\n  ]\n}";
    assert_eq!(formatted(r#"{"z":12345678901234567890123 , "a":[{ },1.10]}"#), want);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn whatever_is_decoded_is_json(bytes in vec(prop_oneof![0..12_u8, any::<u8>()], 0..9)) {
        let avro = AvroSchema::parse(AVRO, &[]).unwrap().decode(&bytes);
        let protobuf = ProtobufSchema::parse(PROTO, &[]).unwrap().decode(&[&[0], &bytes[..]].concat());
        for decoded in [avro, protobuf].into_iter().flatten() {
            prop_assert!(json::is_document(&decoded), "{decoded}");
        }
    }

    #[test]
    fn damaged_schemas_do_not_panic(at in 0..AVRO.len(), damage in r#"[\\"'{}\[\];/*é a]{0,6}"#) {
        let damaged = |text: &str| [&text[..at], &damage, &text[at + 1..]].concat();
        let _ = AvroSchema::parse(&damaged(AVRO), &[]).map(|it| it.decode(b"\x02\x00"));
        let _ = ProtobufSchema::parse(&damaged(PROTO), &[]).map(|it| it.decode(b"\x00\x0a\x00"));
        formatted(&damaged(AVRO));
    }

    #[test]
    fn decimals_have_their_value(number: i128) {
        prop_assert_eq!(decimal::decimal(&number.to_be_bytes(), 0), Some(number.to_string()));
    }

    #[test]
    fn formatting_keeps_the_value(name in ".*", texts in vec(".*", 0..3)) {
        let value = serde_json::json!({ name: texts });
        prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&formatted(&value.to_string())).unwrap(), value);
    }
}
