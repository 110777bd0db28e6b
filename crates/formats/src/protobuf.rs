//! Protobuf's binary encoding. It shows the fields that were written: unknown ones by number, bytes as hex, and a map as
//! the list of its entries.

use std::collections::BTreeMap;

use crate::decimal::decimal;
use crate::input::Payload;
use crate::known_files::{BASIC, known_file};
use crate::proto_file::ProtoTypes;
use crate::{Result, Undecodable, check_limits, hex, json};

/// Shown as a number.
const DECIMAL: &str = "confluent.type.Decimal";
/// Most fields and elements that one message may have.
const MAX_FIELDS: usize = 100_000;

const MISFIT: Undecodable = Undecodable("a field has another type than in its schema");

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
        let named: Vec<_> = references.iter().map(|it| (String::new(), it.clone())).collect();
        Self::parse_named(schema, &named)
    }

    /// The same with the path by which each reference is imported, before its text.
    pub fn parse_named(schema: &str, references: &[(String, String)]) -> Result<Self> {
        let (mut types, mut files, mut imports) = (ProtoTypes::default(), BTreeMap::new(), Vec::new());
        let basic = BASIC.map(|path| (path.to_owned(), known_file(path).unwrap_or_default()));
        for (path, text) in basic.iter().chain(references) {
            let file = types.read(text)?;
            imports.extend(file.imports);
            files.insert(path.clone(), file.outermost);
        }
        let root = types.read(schema)?;
        imports.extend(root.imports.iter().cloned());
        while let Some((path, _)) = imports.pop() {
            if let Some(text) = known_file(&path).filter(|_| !files.contains_key(&path)) {
                let file = types.read(&text)?;
                imports.extend(file.imports);
                files.insert(path, file.outermost);
            }
        }
        // A file that only passes another one on stands for that one.
        let outermost = match &root.imports[..] {
            [(path, true)] if root.outermost.is_empty() => files.remove(path).unwrap_or_default(),
            _ => root.outermost,
        };
        Ok(Self { types, outermost })
    }

    /// A message as JSON. `bytes` begin with the path to its type in the file, as serializers of registries write it.
    pub fn decode(&self, bytes: &[u8]) -> Result<String> {
        let (mut input, mut out) = (Payload(bytes), String::new());
        let name = self.type_at(&mut input)?;
        self.message(name, input.0, &mut out, 0)?;
        Ok(out)
    }

    /// The same with the path apart from the message. An empty path means the first type.
    pub fn decode_at(&self, path: &[u8], bytes: &[u8]) -> Result<String> {
        let mut out = String::new();
        let name = self.type_at(&mut Payload(if path.is_empty() { &[0] } else { path }))?;
        self.message(name, bytes, &mut out, 0)?;
        Ok(out)
    }

    fn type_at(&self, path: &mut Payload<'_>) -> Result<&str> {
        let (mut names, mut name, missing) =
            (&self.outermost, "", Undecodable("its schema has no such message"));
        let steps = u64::try_from(path.zigzag()?).map_err(|_| missing)?;
        for _ in 0..steps.max(1) {
            let index = if steps == 0 { 0 } else { path.zigzag()? as usize };
            name = names.get(index).ok_or(missing)?;
            names = &self.types.messages[name].nested;
        }
        Ok(name)
    }

    fn message(&self, name: &str, bytes: &[u8], out: &mut String, depth: usize) -> Result {
        let fields = fields(bytes)?;
        if let Some(number) = (name == DECIMAL).then(|| as_decimal(&fields)).flatten() {
            out.push_str(&number);
            return Ok(());
        }
        out.push('{');
        for (number, values) in fields {
            let field = self.types.messages[name].fields.get(&number);
            json::next(out, Some(&field.map_or_else(|| number.to_string(), |it| it.name.clone())));
            let kind = field.map(|it| self.types.resolve(name, &it.kind)).unwrap_or_default();
            if !field.map_or(values.len() > 1, |it| it.is_repeated) {
                self.single(&kind, &values, out, depth)?;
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

    /// A field that is not repeated. If it was written several times, the parts of a message add up, and of other values
    /// the last one counts.
    fn single(&self, kind: &str, values: &[WireValue<'_>], out: &mut String, depth: usize) -> Result {
        let is_in_parts = values.len() > 1 && values.iter().all(|it| it.0 == DELIMITED);
        if is_in_parts && self.types.messages.contains_key(kind) {
            let whole: Vec<_> = values.iter().flat_map(|it| it.1).copied().collect();
            return self.value(kind, (DELIMITED, &whole), out, depth);
        }
        self.value(kind, values[values.len() - 1], out, depth)
    }

    /// One element of a repeated field, or many numbers that are packed.
    fn elements(&self, kind: &str, (wire, bytes): WireValue<'_>, out: &mut String, depth: usize) -> Result {
        let Some(packed) = self.wire_type(kind).filter(|it| *it != DELIMITED && wire == DELIMITED) else {
            json::next(out, None);
            return self.value(kind, (wire, bytes), out, depth);
        };
        let mut input = Payload(bytes);
        while !input.0.is_empty() {
            json::next(out, None);
            self.value(kind, wire_value(packed, &mut input)?, out, depth)?;
        }
        Ok(())
    }

    /// How values of a type are written; `None` if the type is not known.
    fn wire_type(&self, kind: &str) -> Option<u64> {
        Some(match kind {
            "double" | "fixed64" | "sfixed64" => FIXED64,
            "float" | "fixed32" | "sfixed32" => FIXED32,
            "bool" | "int32" | "int64" | "uint32" | "uint64" | "sint32" | "sint64" => VARINT,
            "string" | "bytes" => DELIMITED,
            _ if self.types.enums.contains_key(kind) => VARINT,
            _ if self.types.messages.contains_key(kind) => DELIMITED,
            _ => return None,
        })
    }

    /// `kind` is empty for a field that the schema lacks.
    fn value(&self, kind: &str, (wire, bytes): WireValue<'_>, out: &mut String, depth: usize) -> Result {
        check_limits(depth, out)?;
        if self.wire_type(kind).is_some_and(|it| it != wire) {
            return Err(MISFIT);
        }
        let mut input = Payload(bytes);
        // Of a type with 32 bits only those count: some writers do not extend the sign.
        let text = match (wire, kind) {
            (VARINT, "bool") => (input.varint()? != 0).to_string(),
            (VARINT, "sint32" | "sint64") => input.zigzag()?.to_string(),
            (VARINT, "uint32") => (input.varint()? as u32).to_string(),
            (VARINT, "uint64") => input.varint()?.to_string(),
            (VARINT, "int64" | "") => (input.varint()? as i64).to_string(),
            (VARINT, _) => {
                let number = i64::from(input.varint()? as i32);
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
            (_, "bytes" | "") => json::string(&hex(bytes)),
            _ if self.types.messages.contains_key(kind) => return self.message(kind, bytes, out, depth + 1),
            _ => format!(r#"{{"unknown type":{},"hex":"{}"}}"#, json::string(kind), hex(bytes)),
        };
        out.push_str(&text);
        Ok(())
    }
}

/// The number that the fields of [`DECIMAL`] mean.
fn as_decimal(fields: &BTreeMap<i64, Vec<WireValue<'_>>>) -> Option<String> {
    let last = |number| fields.get(&number).and_then(|it| it.last().copied());
    match (last(1)?, last(3).unwrap_or((VARINT, &[0]))) {
        ((DELIMITED, unscaled), (VARINT, scale)) => {
            decimal(unscaled, (Payload(scale).varint().ok()? as i32).into())
        }
        _ => None,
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
