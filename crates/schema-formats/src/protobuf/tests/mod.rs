//! Tests through the interface that the registry uses.

mod compatibility;
mod limits;
mod payloads;
mod printing;
mod properties;
mod validity;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;

use super::payload::wire::Encoder;
use crate::{Form, Format, Schema, SchemaSource};

fn parse(text: &str, references: &[(String, String)]) -> Result<Box<dyn Schema>, String> {
    Format::Protobuf.parse(SchemaSource { text, references, is_new: true }).map_err(|it| it.0)
}

fn schema(text: &str) -> Box<dyn Schema> {
    parse(text, &[]).unwrap_or_else(|why| panic!("{why} in {text}"))
}

fn proto3(text: &str) -> String {
    format!("syntax = 'proto3';\n{text}")
}

fn descriptor(text: &str) -> FileDescriptorProto {
    Message::decode(&BASE64_STANDARD.decode(schema(text).print(Form::Serialized)).unwrap()[..]).unwrap()
}

fn base64(file: &FileDescriptorProto) -> String {
    BASE64_STANDARD.encode(file.encode_to_vec())
}

fn delimited(number: i32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Encoder::default();
    out.bytes(number, value);
    out.0
}
