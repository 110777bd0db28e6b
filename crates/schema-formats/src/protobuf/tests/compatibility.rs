//! Verdicts. A row has the writer, the reader and the findings; a question mark begins a warning.

use super::*;
use crate::Finding;

fn findings(writer: &dyn Schema, reader: &dyn Schema) -> String {
    let short = |it: &Finding| format!("{}{} {}", if it.is_warning { "?" } else { "" }, it.kind, it.path);
    reader.reads(writer, false).unwrap().iter().map(short).collect::<Vec<_>>().join(", ")
}

fn check_fields(syntax: &str, rows: &[(&str, &str, &str)]) {
    let file =
        |it| schema(&format!("syntax = '{syntax}'; message A {{ {it} }} message B {{}} enum E {{ X = 0; }}"));
    for (old, new, want) in rows {
        assert_eq!(findings(&*file(old), &*file(new)), *want, "{old} to {new}");
    }
}

#[test]
fn file_keeps_its_package_and_messages() {
    let with_entry = schema("message A { map<int32, A> m = 1; }").print(Form::Serialized);
    for (old, new, want) in [
        ("option a = 1; service S {} enum E { X = 0; }", "syntax = 'proto3'; option a = 2;", ""),
        ("enum E { X = 0; Y = 1; }", "enum E { Z = 0; }", ""),
        ("message A {} message B {}", "message C {} message B {} message A {}", ""),
        (
            "package a; message A { optional A a = 1; }",
            "message A { optional A a = 1; }",
            "PACKAGE_CHANGED #/",
        ),
        (
            "message A { message N {} } message B {}",
            "message A {}",
            "MESSAGE_REMOVED #/B, MESSAGE_REMOVED #/A/N",
        ),
        (&with_entry, "message A {}", ""),
        (&with_entry, "message A { map<int64, A> renamed = 1; }", ""),
    ] {
        assert_eq!(findings(&*schema(old), &*schema(new)), want, "{old} to {new}");
    }
}

#[test]
fn scalars_change_within_their_family() {
    let families = [
        "int32 int64 uint32 uint64 bool E",
        "sint32 sint64",
        "fixed32 sfixed32",
        "fixed64 sfixed64",
        "string bytes",
        "float",
        "double",
    ];
    let fields = || {
        families.iter().flat_map(|family| family.split(' ').map(move |it| (family, format!("{it} a = 1;"))))
    };
    for (old_family, old) in fields() {
        for (new_family, new) in fields() {
            let want = if old_family == new_family { "" } else { "FIELD_SCALAR_KIND_CHANGED #/A/1" };
            check_fields("proto3", &[(&old, &new, want)]);
        }
    }
}

#[test]
fn fields_are_matched_by_number_and_keep_their_kind() {
    check_fields(
        "proto3",
        &[
            ("bool a = 1; bool b = 2;", "bool renamed = 1; bool c = 3;", ""),
            ("bool a = 1;", "bool a = 2;", "?FIELD_NUMBER_CHANGED #/A/2"),
            ("bytes a = 1;", "B a = 1;", "FIELD_KIND_CHANGED #/A/1"),
            ("repeated B a = 1;", "map<bool, B> a = 1;", "FIELD_KIND_CHANGED #/A/1"),
            ("A a = 1;", "B a = 1;", "FIELD_NAMED_TYPE_CHANGED #/A/1"),
            ("map<int32, string> a = 1;", "map<int64, bytes> a = 1;", ""),
            ("map<int32, A> a = 1;", "map<string, A> a = 1;", "FIELD_SCALAR_KIND_CHANGED #/A/1"),
            ("map<int32, A> a = 1;", "map<int32, B> a = 1;", "FIELD_NAMED_TYPE_CHANGED #/A/1"),
        ],
    );
}

#[test]
fn only_written_labels_of_numbers_must_stay() {
    check_fields(
        "proto3",
        &[
            ("int32 a = 1;", "optional int32 a = 1;", ""),
            ("int32 a = 1;", "repeated int32 a = 1;", "?FIELD_LABEL_CHANGED #/A/1"),
            ("repeated int32 a = 1;", "int32 a = 1;", "?FIELD_LABEL_CHANGED #/A/1"),
            ("repeated string a = 1;", "optional bytes a = 1;", "?FIELD_LABEL_CHANGED #/A/1"),
            ("optional E a = 1;", "repeated E a = 1;", "FIELD_NUMERIC_LABEL_CHANGED #/A/1"),
        ],
    );
}

#[test]
fn required_fields_are_neither_added_nor_removed() {
    check_fields(
        "proto2",
        &[
            ("", "required bool a = 1;", "REQUIRED_FIELD_ADDED #/A/1"),
            ("required bool a = 1;", "", "REQUIRED_FIELD_REMOVED #/A/1"),
            ("required bool a = 1;", "oneof o { bool a = 1; }", ""),
            ("required bool a = 1;", "optional bool a = 1;", "FIELD_NUMERIC_LABEL_CHANGED #/A/1"),
            ("optional string a = 1;", "required string a = 1;", "?FIELD_LABEL_CHANGED #/A/1"),
            ("optional group G = 1 {}", "optional B g = 1;", "?FIELD_KIND_CHANGED #/A/1"),
        ],
    );
}

#[test]
fn oneof_neither_loses_fields_nor_joins_existing_ones() {
    let (one, two) = ("oneof o { bool a = 1; }", "oneof o { bool a = 1; bool b = 2; }");
    check_fields(
        "proto3",
        &[
            ("", two, ""),
            (two, "", ""),
            (one, two, ""),
            ("bool a = 1;", two, ""),
            ("string a = 1;", one, "?FIELD_SCALAR_KIND_CHANGED #/A/o/1"),
            ("oneof o { string a = 1; }", one, "FIELD_SCALAR_KIND_CHANGED #/A/o/1"),
            (two, one, "ONEOF_FIELD_REMOVED #/A/o/2"),
            (two, "oneof o { bool a = 1; } bool b = 2;", "ONEOF_FIELD_REMOVED #/A/o/2"),
            ("bool a = 1; optional bool b = 2;", two, "MULTIPLE_FIELDS_MOVED_TO_ONEOF #/A/o"),
            ("oneof o { bool a = 1; } bool b = 2;", two, "FIELD_MOVED_TO_EXISTING_ONEOF #/A/o"),
        ],
    );
}

#[test]
fn imported_messages_are_compared_through_the_fields_that_use_them() {
    let version = |kind: &str| {
        let imported = format!(
            "message B {{ C c = 2; }} message C {{ {kind} x = 3; }} message Unused {{ {kind} x = 1; }}"
        );
        parse(&proto3("import 'b'; message A { B b = 1; }"), &[("b".to_owned(), proto3(&imported))]).unwrap()
    };
    assert_eq!(findings(&*version("B"), &*version("B")), "");
    assert_eq!(
        findings(&*version("B"), &*version("bool")),
        "FIELD_KIND_CHANGED #/C/3, FIELD_NAMED_TYPE_CHANGED #/B/2, FIELD_NAMED_TYPE_CHANGED #/A/1"
    );
}

#[test]
fn finding_says_what_differs_and_what_would_pass() {
    let [old, new] = ["float", "double"].map(|it| schema(&format!("message A {{ optional {it} a = 1; }}")));
    let want = Finding {
        kind: "FIELD_SCALAR_KIND_CHANGED",
        path: "#/A/1".to_owned(),
        description: "`a` is double in the reader and float in the writer".to_owned(),
        remedy: "use the same type in both, or give the changed field a new number".to_owned(),
        is_warning: false,
    };
    assert_eq!(new.reads(&*old, false), Ok(vec![want]));
}
