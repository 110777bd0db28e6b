//! Which schemas are accepted.

use super::*;
use crate::Unions;

#[test]
fn faults_are_refused_with_their_place() {
    for (text, want) in [
        (
            proto3("message A {\r\n /* é */ int32 a = ; }"),
            "line 3, column 20: expected an integer, but found ';'",
        ),
        (proto3("option a = { b 1 };"), "line 2, column 16: expected ':'"),
        (proto3("/* open"), "line 2, column 1: a string or comment does not end"),
        (
            proto3("message A { required A a = 1; }"),
            "line 2, column 13: required fields are not allowed in proto3 syntax",
        ),
        (
            "edition = '2023';".to_owned(),
            "line 1, column 1: editions are not supported; use the syntax proto2 or proto3",
        ),
        (proto3("message A { B b = 1; }"), "A.b: unknown type B; define it or add a reference to its file"),
        (proto3("message A { A a = 1; oneof o { A b = 1; } }"), "A.b: the field number 1 is used twice"),
        (proto3("message A {} enum A { X = 0; }"), "A: the name is defined twice"),
        (
            base64(&FileDescriptorProto { syntax: Some("editions".to_owned()), ..Default::default() }),
            "the descriptor as text: line 1, column 10: unknown syntax 'editions'",
        ),
    ] {
        assert_eq!(parse(&text, &[]).err().as_deref(), Some(want), "{text}");
    }
}

#[test]
fn what_only_protoc_refuses_is_accepted() {
    for text in [
        "import 'missing.proto'; import '../up.proto'; message A {}",
        "option unknown = a.B; message A { int32 a = 1 [(not.defined).rule = [1, 2], default = 3]; }",
        "message A { reserved 1, 'a b'; int32 a = 1; oneof empty {} } /* dir/*.proto */",
        "message A {} enum E { X = 1; } enum F { X = 0; Y = 0; }",
    ] {
        assert_eq!(schema(&proto3(text)).check(&[], b"\x08\x01"), Ok(()), "{text}");
    }
}

#[test]
fn stored_schema_may_name_unknown_types() {
    let source = SchemaSource { text: "message A { optional B b = 1; }", references: &[], is_new: false };
    let printed = Format::Protobuf.parse(source).unwrap().print(Form::Normalized);
    assert_eq!(printed, "\nmessage A {\n  optional B b = 1;\n}\n");
}

#[test]
fn known_files_need_no_reference() {
    for name in [
        "google.protobuf.Api",
        "google.protobuf.FileOptions",
        "google.type.DateTime",
        "confluent.Meta",
        "confluent.type.Decimal",
        "confluent.type.Variant",
    ] {
        let schema = schema(&proto3(&format!("message A {{ {name} a = 1; }}")));
        assert_eq!(schema.to_json(&[], b"\x0a\x00", Unions::Plain).as_deref(), Ok(r#"{"a":{}}"#), "{name}");
    }
}

#[test]
fn reference_replaces_a_known_file() {
    let date = base64(&descriptor(&proto3("package google.type; message Date { int32 era = 9; }")));
    let text = proto3("import 'google/type/date.proto'; message A { google.type.Date a = 1; }");
    let schema = parse(&text, &[("google/type/date.proto".to_owned(), date)]).unwrap();
    assert_eq!(schema.encode(&[], r#"{"a":{"era":1}}"#), Ok(delimited(1, b"\x48\x01")));
}
