//! Limits and hostile input. `tests/suites/test_console.py` decodes what real serializers write.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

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
    ] {
        let found = ProtobufSchema::parse(PROTO, &[]).unwrap().decode(bytes);
        assert_eq!(found.as_deref().map_err(|it| it.0), want, "{bytes:?}");
    }
    let deep = ProtobufSchema::parse(&"message A {".repeat(99_999), &[]);
    assert_eq!(deep.unwrap_err().0, "it is nested too deeply");
}

#[test]
fn json_keeps_its_order_and_digits() {
    let want = "{\n  \"z\": 12345678901234567890123,\n  \"a\": [\n    {},\n    1.10\n  ]\n}";
    assert_eq!(formatted(r#"{"z":12345678901234567890123 , "a":[{ },1.10]}"#), want);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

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
    fn formatting_keeps_the_value(name in ".*", texts in vec(".*", 0..3)) {
        let value = serde_json::json!({ name: texts });
        prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&formatted(&value.to_string())).unwrap(), value);
    }
}
