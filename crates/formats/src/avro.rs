//! Avro's binary encoding. A union is shown as its value, a decimal as a number, and other bytes as hex.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::decimal::decimal;
use crate::input::Payload;
use crate::{Result, Undecodable, check_limits, hex, json};

const INVALID: Undecodable = Undecodable("the schema is not valid Avro");

/// A schema with the types that it names.
#[derive(Debug)]
pub struct AvroSchema {
    root: AvroType,
    named: BTreeMap<String, AvroType>,
}

#[derive(Debug)]
enum AvroType {
    Null,
    Boolean,
    Long,
    Float,
    Double,
    Text,
    Bytes {
        size: Option<u64>,
        scale: Option<u32>,
    },
    Enum(Vec<String>),
    Array(Box<AvroType>),
    Map(Box<AvroType>),
    Union(Vec<AvroType>),
    Record(Vec<(String, AvroType)>),
    /// With its namespace, and as it is written.
    Named(String, String),
}

impl AvroSchema {
    /// Reads a schema and those that it refers to.
    pub fn parse(schema: &str, references: &[String]) -> Result<Self> {
        let mut parsed = Self { root: AvroType::Null, named: BTreeMap::new() };
        for text in references.iter().map(String::as_str).chain([schema]) {
            // serde_json limits the depth.
            parsed.root = parsed.define(&serde_json::from_str(text).map_err(|_| INVALID)?, "")?;
        }
        Ok(parsed)
    }

    /// A value as JSON.
    pub fn decode(&self, bytes: &[u8]) -> Result<String> {
        let (mut input, mut out) = (Payload(bytes), String::new());
        // Serializers write a value that is only bytes without its length, also a decimal.
        if let AvroType::Bytes { size: None, scale } = self.root {
            return Ok(shown(bytes, scale));
        }
        self.value(&self.root, &mut input, &mut out, 0)?;
        if input.0.is_empty() { Ok(out) } else { Err(Undecodable("it is longer than its schema")) }
    }

    fn define(&mut self, schema: &Value, namespace: &str) -> Result<AvroType> {
        if let Value::Array(branches) = schema {
            return branches
                .iter()
                .map(|it| self.define(it, namespace))
                .collect::<Result<_>>()
                .map(AvroType::Union);
        }
        Ok(match schema.as_str().or(schema["type"].as_str()).ok_or(INVALID)? {
            "null" => AvroType::Null,
            "boolean" => AvroType::Boolean,
            "int" | "long" => AvroType::Long,
            "float" => AvroType::Float,
            "double" => AvroType::Double,
            "string" => AvroType::Text,
            "bytes" => AvroType::Bytes { size: None, scale: scale(schema) },
            "array" => AvroType::Array(self.define(&schema["items"], namespace)?.into()),
            "map" => AvroType::Map(self.define(&schema["values"], namespace)?.into()),
            kind @ ("record" | "error" | "enum" | "fixed") => self.define_named(kind, schema, namespace)?,
            name => AvroType::Named(full_name(name, namespace)?, name.to_owned()),
        })
    }

    fn define_named(&mut self, kind: &str, schema: &Value, namespace: &str) -> Result<AvroType> {
        let text = |it: &Value| it.as_str().map(str::to_owned).ok_or(INVALID);
        let list = |key: &str| schema[key].as_array().ok_or(INVALID);
        let name = full_name(&text(&schema["name"])?, schema["namespace"].as_str().unwrap_or(namespace))?;
        let namespace = name.rsplit_once('.').unwrap_or_default().0;
        let defined = match kind {
            "enum" => AvroType::Enum(list("symbols")?.iter().map(text).collect::<Result<_>>()?),
            "fixed" => {
                AvroType::Bytes { size: Some(schema["size"].as_u64().ok_or(INVALID)?), scale: scale(schema) }
            }
            _ => {
                let field = |it: &Value| Ok((text(&it["name"])?, self.define(&it["type"], namespace)?));
                AvroType::Record(list("fields")?.iter().map(field).collect::<Result<_>>()?)
            }
        };
        self.named.insert(name.clone(), defined);
        Ok(AvroType::Named(name, String::new()))
    }

    fn value(&self, kind: &AvroType, input: &mut Payload<'_>, out: &mut String, depth: usize) -> Result {
        check_limits(depth, out)?;
        let unknown = Undecodable("it has a choice that its schema lacks");
        let rest = match kind {
            AvroType::Null => "null".to_owned(),
            AvroType::Boolean => (input.fixed()? != [0]).to_string(),
            AvroType::Long => input.zigzag()?.to_string(),
            AvroType::Float => json::float(f32::from_le_bytes(input.fixed()?)),
            AvroType::Double => json::float(f64::from_le_bytes(input.fixed()?)),
            AvroType::Text => json::string(&String::from_utf8_lossy(bytes(input, None)?)),
            AvroType::Bytes { size, scale } => shown(bytes(input, *size)?, *scale),
            AvroType::Enum(symbols) => json::string(symbols.get(input.zigzag()? as usize).ok_or(unknown)?),
            AvroType::Array(item) => return self.blocks(item, false, input, out, depth + 1),
            AvroType::Map(item) => return self.blocks(item, true, input, out, depth + 1),
            AvroType::Union(branches) => {
                return self.value(
                    branches.get(input.zigzag()? as usize).ok_or(unknown)?,
                    input,
                    out,
                    depth + 1,
                );
            }
            AvroType::Named(full, written) => {
                let named = self.named.get(full).or_else(|| self.named.get(written));
                return self.value(named.ok_or(INVALID)?, input, out, depth);
            }
            AvroType::Record(fields) => {
                out.push('{');
                for (name, kind) in fields {
                    json::next(out, Some(name));
                    self.value(kind, input, out, depth + 1)?;
                }
                "}".to_owned()
            }
        };
        out.push_str(&rest);
        Ok(())
    }

    fn blocks(
        &self,
        item: &AvroType,
        is_map: bool,
        input: &mut Payload<'_>,
        out: &mut String,
        depth: usize,
    ) -> Result {
        out.push(if is_map { '{' } else { '[' });
        while let count @ (..=-1 | 1..) = input.zigzag()? {
            // The size of the block follows a negative count.
            if count < 0 {
                input.zigzag()?;
            }
            for _ in 0..count.unsigned_abs() {
                let key = if is_map { Some(String::from_utf8_lossy(bytes(input, None)?)) } else { None };
                json::next(out, key.as_deref());
                self.value(item, input, out, depth)?;
            }
        }
        out.push(if is_map { '}' } else { ']' });
        Ok(())
    }
}

fn full_name(name: &str, namespace: &str) -> Result<String> {
    if name.contains('.') { Ok(name.to_owned()) } else { crate::qualified(namespace, name) }
}

/// `None` unless it is a valid decimal. Avro reads an invalid one as bytes.
fn scale(schema: &Value) -> Option<u32> {
    let scale = schema.get("scale").map_or(Some(0), Value::as_u64)?;
    scale.try_into().ok().filter(|_| schema["logicalType"] == "decimal")
}

/// A decimal as a number, and other bytes as hex.
fn shown(bytes: &[u8], scale: Option<u32>) -> String {
    scale.and_then(|scale| decimal(bytes, scale.into())).unwrap_or_else(|| json::string(&hex(bytes)))
}

fn bytes<'a>(input: &mut Payload<'a>, size: Option<u64>) -> Result<&'a [u8]> {
    let size = size.map_or_else(|| input.zigzag().map(|it| it as u64), Ok)?;
    input.take(size)
}
