//! A schema, a zero byte, and a value. Whatever is decoded must be JSON.
#![no_main]

use libfuzzer_sys::fuzz_target;
use milena_schema_formats::{AvroSchema, ProtobufSchema, json};

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == 0);
    let schema = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let value = parts.next().unwrap_or_default();
    json::format(&schema, &mut |_, _| {});
    let avro = AvroSchema::parse(&schema, &[]).and_then(|it| it.decode(value));
    let protobuf = ProtobufSchema::parse(&schema, &[]).and_then(|it| it.decode(value));
    for decoded in [avro, protobuf].into_iter().flatten() {
        assert!(json::is_document(&format!("[{decoded}]")), "{decoded}");
    }
});
