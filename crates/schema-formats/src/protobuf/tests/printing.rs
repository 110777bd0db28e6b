//! The text that identifies a schema, and the descriptor that clients load.

use super::*;

pub(super) const ORDER: &str = r#"syntax = "proto3"; package shop; // orders
import "google/protobuf/timestamp.proto"; import "confluent/meta.proto";
option java_multiple_files = true; option java_package = 'com.' "shop";
enum State { NEW = 0; PAID = 2 [deprecated = true]; SENT = 0x1; reserved 7; }
service Shop { rpc Watch(Order) returns (stream Order) { option deprecated = true; } }
message Order {
  oneof end { State state = 5; } /* or none */
  map<string, Line> by_name = 3;
  message Line {}
  optional bytes sum = 2 [json_name = "total", (confluent.field_meta).params = { key: "scale" value: "2" }];
  google.protobuf.Timestamp at = 1;
  reserved "old"; reserved 20 to max, 9;
}
"#;

/// [`ORDER`] as protoc 35.1 embeds it in code for Python.
pub(super) const ORDER_DESCRIPTOR: &str = "\
    CgtvcmRlci5wcm90bxIEc2hvcBofZ29vZ2xlL3Byb3RvYnVmL3RpbWVzdGFtcC5wcm90bxoUY29uZmx1ZW50L21ldGEucHJvdG8ijgIK\
    BU9yZGVyEhwKBXN0YXRlGAUgASgOMgsuc2hvcC5TdGF0ZUgAEigKB2J5X25hbWUYAyADKAsyFy5zaG9wLk9yZGVyLkJ5TmFtZUVudHJ5\
    EigKA3N1bRgCIAEoDEIPgkQMEgoKBXNjYWxlEgEySAFSBXRvdGFsiAEBEiYKAmF0GAEgASgLMhouZ29vZ2xlLnByb3RvYnVmLlRpbWVz\
    dGFtcBo/CgtCeU5hbWVFbnRyeRILCgNrZXkYASABKAkSHwoFdmFsdWUYAiABKAsyEC5zaG9wLk9yZGVyLkxpbmU6AjgBGgYKBExpbmVC\
    BQoDZW5kQgYKBF9zdW1KCAgUEICAgIACSgQICRAKUgNvbGQqLgoFU3RhdGUSBwoDTkVXEAASDAoEUEFJRBACGgIIARIICgRTRU5UEAEi\
    BAgHEAcyMAoEU2hvcBIoCgVXYXRjaBILLnNob3AuT3JkZXIaCy5zaG9wLk9yZGVyIgOIAgEwAUIMCghjb20uc2hvcFABYgZwcm90bzM=";

const PLAIN: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_multiple_files = true;
option java_package = "com.shop";

message Order {
  reserved "old";
  reserved 20 to max, 9;

  map<string, Line> by_name = 3;
  optional bytes sum = 2 [
    (confluent.field_meta).params = {
      key: "scale",
      value: "2"
    },
    json_name = "total"
  ];
  google.protobuf.Timestamp at = 1;

  oneof end {
    State state = 5;
  }

  message Line {}
}
enum State {
  reserved 7;
  NEW = 0;
  PAID = 2 [deprecated = true];
  SENT = 1;
}

service Shop {
  rpc Watch (Order) returns (stream Order) {
    option deprecated = true;
  };
}
"#;

const NORMALIZED: &str = r#"syntax = "proto3";
package shop;

import "confluent/meta.proto";
import "google/protobuf/timestamp.proto";

option java_multiple_files = true;
option java_package = "com.shop";

message Order {
  reserved 9;
  reserved 20 to max;
  reserved "old";

  .google.protobuf.Timestamp at = 1;
  optional bytes sum = 2 [
    (confluent.field_meta) = {
      params: {
        key: "scale",
        value: "2"
      }
    },
    json_name = "total"
  ];
  map<string, .shop.Order.Line> by_name = 3;

  oneof end {
    .shop.State state = 5;
  }

  message Line {}
}
enum State {
  reserved 7;
  NEW = 0;
  SENT = 1;
  PAID = 2 [deprecated = true];
}

service Shop {
  rpc Watch (.shop.Order) returns (stream .shop.Order) {
    option deprecated = true;
  };
}
"#;

const PROTO2: &str = r#"syntax = "proto2";

import "b";
import public "a";

message A {
  required string s = 1 [default = "it\'s\n"];
  optional double d = 2 [default = -1.50];
  optional bytes b = 3 [default = 007];

  repeated group Item = 4 {
    optional int32 n = 1;
  }

  extensions 100 to 199, 50 to 50, 60 [verification = UNVERIFIED];

  extend A {
    optional int32 x = 102;
  }
}

extend A {
  optional int32 y = 101;
  optional int32 w = 103;
}
extend A {
  optional int32 z = 100;
}
"#;

fn on_one_line(text: &str, form: Form) -> String {
    schema(text).print(form).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn layout_does_not_depend_on_comments_blanks_or_line_ends() {
    for text in [ORDER, &ORDER.replace('\n', "\r\n"), PLAIN] {
        assert_eq!(schema(text).print(Form::Plain), PLAIN);
    }
    assert_eq!(schema(&PROTO2.replace('\n', "")).print(Form::Resolved), PROTO2);
}

#[test]
fn text_and_descriptor_have_one_normalized_form() {
    for text in [ORDER, ORDER_DESCRIPTOR, &schema(ORDER).print(Form::Serialized), NORMALIZED] {
        assert_eq!(schema(text).print(Form::Normalized), NORMALIZED);
    }
}

#[test]
fn descriptor_is_printed_with_its_entry_messages() {
    let text = schema(ORDER_DESCRIPTOR).print(Form::Plain);
    for part in [
        "option java_package = \"com.shop\";\noption java_multiple_files = true;\n",
        "  reserved 20 to max;\n  reserved 9;\n  reserved \"old\";\n",
        "  repeated .shop.Order.ByNameEntry by_name = 3;\n",
        "params: [\n        {\n          value: \"2\",\n          key: \"scale\"\n        }\n      ]\n",
        "  message ByNameEntry {\n    option map_entry = true;\n  \n    string key = 1;\n",
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
    assert_eq!(schema(&schema(&text).print(Form::Serialized)).print(Form::Plain), text);
}

#[test]
fn options_keep_their_spelling_until_they_are_normalized() {
    for (value, plain, normalized) in [
        ("0x10", "0x10", "16"),
        ("1e3", "1e3", "1000"),
        ("3.14159", "3.14159", "3.142"),
        ("-inf", "-inf", "-inf"),
        (r"'\x41\101é'", "\"AAé\"", "\"AAé\""),
        ("[010]", "[010]", "[8]"),
        ("{b:1;a{}b:2 c:[]}", "{ b: [ 1, 2 ], a: { }, c: [ ] }", "{ a: { }, b: [ 1, 2 ] }"),
    ] {
        let found = [Form::Plain, Form::Normalized].map(|it| on_one_line(&format!("option(o)={value};"), it));
        assert_eq!(found, [plain, normalized].map(|it| format!("option (o) = {it};")));
    }
}

#[test]
fn options_stay_with_their_owner_at_every_position() {
    let messages: Vec<_> =
        (0..1_001).map(|at| format!("message M{at} {{ option b = {at}; option a = 0; }}")).collect();
    assert_eq!(on_one_line(&messages.concat(), Form::Plain), messages.join(" "));
}

#[test]
fn normalizing_joins_and_sorts_all_but_types() {
    for (text, want) in [
        ("syntax = 'proto2'; message B {} message A {}", "message B {} message A {}"),
        ("import 'b'; import weak 'w'; import './a'; import 'b';", r#"import "a"; import "b";"#),
        (
            "option z = 1; option (confluent.file_meta).tags = 'a'; option (.confluent.file_meta).tags = 'b';",
            r#"option (confluent.file_meta) = { tags: [ "a", "b" ] }; option z = 1;"#,
        ),
        (
            "message A { extensions 7, 5 to 5; } extend A { optional A y = 7; } extend .A { optional A x = 5; }",
            "message A { extensions 5; extensions 7; } extend .A { optional .A x = 5; optional .A y = 7; }",
        ),
        (
            "message A { oneof a { bool x = 2; } oneof b { bytes y = 3 [default = '007']; bool z = 1; } }",
            "message A { oneof b { bool z = 1; bytes y = 3 [default = 007]; } oneof a { bool x = 2; } }",
        ),
    ] {
        assert_eq!(on_one_line(text, Form::Normalized), want);
    }
}

#[test]
fn descriptor_imports_the_files_that_a_client_needs_and_can_have() {
    let file = descriptor("import 'missing.proto'; message A { optional google.type.Date day = 1; }");
    assert_eq!(file.dependency, ["google/type/date.proto"]);
}

#[test]
fn positions_count_the_messages_that_are_written_out() {
    for (text, positions) in [(ORDER, [0, 0]), (ORDER_DESCRIPTOR, [0, 1])] {
        let schema = schema(text);
        assert_eq!(schema.record_name(&positions).as_deref(), Some("shop.Order.Line"));
        assert_eq!(schema.message_named("shop.Order.Line"), Some(positions.to_vec()));
        assert_eq!(schema.message_named("shop.Order"), Some(Vec::new()));
        assert_eq!((schema.message_named("shop.Orders"), schema.record_name(&[1])), (None, None));
    }
}
