//! Protobuf's binary encoding. It shows the fields that were written: unknown ones by number, bytes as hex, and a map as
//! the list of its entries.

use std::collections::BTreeMap;

use crate::input::Payload;
use crate::proto_file::ProtoTypes;
use crate::{Result, Undecodable, check_limits, hex, json};

/// Types that registries know without a reference.
const WELL_KNOWN: &str = "package google.protobuf; message Empty {}
    message Timestamp { int64 seconds = 1; int32 nanos = 2; } message Duration { int64 seconds = 1; int32 nanos = 2; }
    message Any { string type_url = 1; bytes value = 2; } message BytesValue { bytes value = 1; }
    message StringValue { string value = 1; } message BoolValue { bool value = 1; }
    message Int32Value { int32 value = 1; } message Int64Value { int64 value = 1; }
    message UInt32Value { uint32 value = 1; } message UInt64Value { uint64 value = 1; }
    message FloatValue { float value = 1; } message DoubleValue { double value = 1; }";
/// Most fields and elements that one message may have.
const MAX_FIELDS: usize = 100_000;

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED32: u64 = 5;

/// A `.proto` file with the types that it imports.
#[derive(Debug)]
pub struct ProtobufSchema {
    types: ProtoTypes,
    outermost: Vec<String>,
}

impl ProtobufSchema {
    /// Reads a file and those that it imports.
    pub fn parse(schema: &str, references: &[String]) -> Result<Self> {
        let mut types = ProtoTypes::default();
        for text in references.iter().map(String::as_str).chain([WELL_KNOWN]) {
            types.read(text)?;
        }
        Ok(Self { outermost: types.read(schema)?, types })
    }

    /// A message as JSON. `bytes` begin with the path to its type in the file, as serializers of registries write it.
    pub fn decode(&self, bytes: &[u8]) -> Result<String> {
        let (mut input, mut out, mut names, mut name) = (Payload(bytes), String::new(), &self.outermost, "");
        let steps = input.zigzag()?;
        for _ in 0..steps.max(1) {
            let index = if steps == 0 { 0 } else { input.zigzag()? as usize };
            name = names.get(index).ok_or(Undecodable("its schema has no such message"))?;
            names = &self.types.messages[name].nested;
        }
        self.message(name, input.0, &mut out, 0)?;
        Ok(out)
    }

    fn message(&self, name: &str, bytes: &[u8], out: &mut String, depth: usize) -> Result {
        out.push('{');
        for (number, values) in fields(bytes)? {
            let field = self.types.messages[name].fields.get(&number);
            json::next(out, Some(&field.map_or_else(|| number.to_string(), |it| it.name.clone())));
            let kind = field.map(|it| self.types.resolve(name, &it.kind)).unwrap_or_default();
            if !field.map_or(values.len() > 1, |it| it.is_repeated) {
                self.value(&kind, values[values.len() - 1], out, depth)?;
                continue;
            }
            out.push('[');
            for value in values {
                self.elements(&kind, value, out, depth)?;
            }
            out.push(']');
        }
        out.push('}');
        Ok(())
    }

    /// One element of a repeated field, or many numbers that are packed.
    fn elements(&self, kind: &str, (wire, bytes): WireValue<'_>, out: &mut String, depth: usize) -> Result {
        let packed = match kind {
            "double" | "fixed64" | "sfixed64" => FIXED64,
            "float" | "fixed32" | "sfixed32" => FIXED32,
            "bool" | "int32" | "int64" | "uint32" | "uint64" | "sint32" | "sint64" => VARINT,
            _ if self.types.enums.contains_key(kind) => VARINT,
            _ => {
                json::next(out, None);
                return self.value(kind, (wire, bytes), out, depth);
            }
        };
        let mut input = Payload(bytes);
        while !input.0.is_empty() {
            json::next(out, None);
            self.value(kind, wire_value(packed, &mut input)?, out, depth)?;
        }
        Ok(())
    }

    fn value(&self, kind: &str, (wire, bytes): WireValue<'_>, out: &mut String, depth: usize) -> Result {
        check_limits(depth, out)?;
        let mut input = Payload(bytes);
        let text = match (wire, kind) {
            (VARINT, "bool") => (input.varint()? != 0).to_string(),
            (VARINT, "sint32" | "sint64") => input.zigzag()?.to_string(),
            (VARINT, "uint32" | "uint64") => input.varint()?.to_string(),
            (VARINT, _) => {
                let number = input.varint()? as i64;
                let symbol = self.types.enums.get(kind).and_then(|symbols| symbols.get(&number));
                symbol.map_or_else(|| number.to_string(), |it| json::string(it))
            }
            (FIXED64, "double") => json::float(f64::from_le_bytes(input.fixed()?)),
            (FIXED64, "sfixed64") => i64::from_le_bytes(input.fixed()?).to_string(),
            (FIXED64, _) => u64::from_le_bytes(input.fixed()?).to_string(),
            (FIXED32, "float") => json::float(f32::from_le_bytes(input.fixed()?)),
            (FIXED32, "sfixed32") => i32::from_le_bytes(input.fixed()?).to_string(),
            (FIXED32, _) => u32::from_le_bytes(input.fixed()?).to_string(),
            (_, "string") => json::string(&String::from_utf8_lossy(bytes)),
            _ if self.types.messages.contains_key(kind) => return self.message(kind, bytes, out, depth + 1),
            _ => json::string(&hex(bytes)),
        };
        out.push_str(&text);
        Ok(())
    }
}

/// Wire type and bytes.
type WireValue<'a> = (u64, &'a [u8]);

/// The values of a message by field number.
fn fields(bytes: &[u8]) -> Result<BTreeMap<i64, Vec<WireValue<'_>>>> {
    let (mut input, mut fields) = (Payload(bytes), BTreeMap::<_, Vec<_>>::new());
    for _ in 0..=MAX_FIELDS {
        if input.0.is_empty() {
            return Ok(fields);
        }
        let tag = input.varint()?;
        fields.entry((tag >> 3) as i64).or_default().push(wire_value(tag & 7, &mut input)?);
    }
    Err(Undecodable("it has too many fields"))
}

fn wire_value<'a>(wire: u64, input: &mut Payload<'a>) -> Result<WireValue<'a>> {
    let length = match wire {
        VARINT => input.0.iter().take_while(|byte| **byte >= 0x80).count() as u64 + 1,
        FIXED64 => 8,
        DELIMITED => input.varint()?,
        FIXED32 => 4,
        _ => return Err(Undecodable("it has a group or an unknown wire type")),
    };
    Ok((wire, input.take(length)?))
}
