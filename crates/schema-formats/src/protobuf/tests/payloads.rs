//! Validation and the JSON mapping.

use super::*;
use crate::Unions;

pub(super) const NODE: &str = "syntax = 'proto3'; message Node { Node next = 1; string user_name = 2;
    repeated sint64 steps = 3; map<string, int32> counts = 4; google.protobuf.Any any = 5; repeated float parts = 6;
    google.protobuf.Timestamp at = 7; State state = 8; google.protobuf.Value free = 9; }
    enum State { NEW = 0; SENT = 1; }";
const OLD: &str = "message Old { required string id = 1; repeated group Item = 2 { required bool on = 1; } }";

#[test]
fn payload_passes_or_is_refused_with_the_path() {
    for (text, payload, want) in [
        (NODE, &b""[..], None),
        (NODE, b"\x18\x01\x1a\x02\x01\x02\x40\x63", None),
        (NODE, b"\x78\x01\x7b\x08\x01\x7c", None),
        (NODE, b"\x0a\x03\x12\x01\xff", Some("Node.next.user_name: it is not UTF-8")),
        (NODE, b"\x22\x03\x0a\x01\xff", Some("Node.counts.key: it is not UTF-8")),
        (NODE, b"\x10\x01", Some("Node.user_name: wire type 0, expected 2")),
        (NODE, b"\x32\x03abc", Some("Node.parts: it ends too early")),
        (NODE, b"\x7c", Some("Node.15: wire type 4 is not valid here")),
        (NODE, b"\x00", Some("Node: a field number is out of range")),
        (OLD, b"\x0a\x01\xff\x13\x08\x01\x14", None),
        (OLD, b"\x13\x08\x01\x14", Some("Old.id: the required field is missing")),
        (OLD, b"\x0a\x00\x13\x14", Some("Old.item.on: the required field is missing")),
        (OLD, b"\x0a\x00\x13\x08\x01", Some("Old.item: it ends too early")),
        ("enum E { X = 0; }", b"", Some("the schema has no message at these positions")),
    ] {
        assert_eq!(schema(text).check(&[], payload).err().map(|it| it.0).as_deref(), want, "{payload:?}");
    }
}

#[test]
fn json_follows_the_standard_mapping() {
    for (text, json, payload) in [
        (NODE, r#"{"userName":"a","steps":["-1"],"state":"SENT"}"#, &b"\x12\x01a\x1a\x01\x01\x40\x01"[..]),
        (NODE, r#"{"at":"1970-01-01T00:00:09Z","free":true}"#, b"\x3a\x02\x08\x09\x4a\x02\x20\x01"),
        (NODE, r#"{"any":{"@type":"a/Node","state":"SENT"}}"#, b"\x2a\x0c\x0a\x06a/Node\x12\x02\x40\x01"),
        (OLD, r#"{"id":"","item":[{"on":true}]}"#, b"\x0a\x00\x13\x08\x01\x14"),
    ] {
        assert_eq!(schema(text).encode(&[], json).as_deref(), Ok(payload));
        assert_eq!(schema(text).to_json(&[], payload, Unions::Plain).as_deref(), Ok(json));
    }
}

#[test]
fn form_of_confluents_proxy_shows_defaults() {
    let want = r#"{"userName":"","steps":[],"counts":{},"parts":[],"state":"NEW"}"#;
    assert_eq!(schema(NODE).to_json(&[], b"", Unions::Wrapped).as_deref(), Ok(want));
}

#[test]
fn wrong_json_is_refused_with_the_path_and_without_its_content() {
    for (text, json, want) in [
        (NODE, r#"{"next":{"state":"secret"}}"#, "Node.next.state: unrecognized enum value"),
        (NODE, "{\"steps\":[1,\n\"secret\"]}", "Node.steps[1]: invalid digit found in string"),
        (NODE, r#"{"user_name":4711}"#, "Node.user_name: expected a string"),
        (NODE, r#"{"state":1,"other":1}"#, "Node.other: unrecognized field name"),
        (NODE, r#"{"any":{"@type":"a/secret"}}"#, "Node.any.@type: the type of an Any is not in the schema"),
        (NODE, "{} 1", "Node: trailing characters at line 1 column 4"),
        (OLD, "{}", "Old.id: the required field is missing"),
    ] {
        assert_eq!(schema(text).encode(&[], json).unwrap_err().0, want);
    }
}
