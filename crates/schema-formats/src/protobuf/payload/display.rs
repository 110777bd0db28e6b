//! Shows a payload to a person. Unlike the JSON mapping it shows the fields that were written: unknown ones by number,
//! bytes as hex, and a map as the list of its entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::wire::{DELIMITED, FIXED32, FIXED64, VARINT, WireValue, wire_type, wire_value};
use crate::decimal::decimal;
use crate::input::Payload;
use crate::protobuf::tree::Scalar;
use crate::protobuf::types::{Kind, Type, Types};
use crate::protobuf::{link, read_file, text};
use crate::{Result, Undecodable, check_limits, json};

/// Shown as a number.
const DECIMAL: &str = "confluent.type.Decimal";
/// May be shown in ISO 8601.
const TIMESTAMP: &str = "google.protobuf.Timestamp";
/// Most fields and elements that one message may have.
const MAX_FIELDS: usize = 100_000;

const MISFIT: Undecodable = Undecodable("a field has another type than in its schema");

/// A `.proto` file with the types that it imports.
#[derive(Debug)]
pub struct ProtobufSchema {
    types: Arc<Types>,
    shows_times: bool,
    shows_defaults: bool,
}

impl ProtobufSchema {
    /// Reads a file and those that it imports.
    pub fn parse(schema: &str, references: &[String]) -> Result<Self> {
        let named: Vec<_> = references.iter().map(|it| (String::new(), it.clone())).collect();
        Self::parse_named(schema, &named)
    }

    /// As [`Self::parse`], with the path by which each reference is imported, before its text.
    pub fn parse_named(schema: &str, references: &[(String, String)]) -> Result<Self> {
        // Not every registry insists on the line with the syntax.
        let read = |it: &str| {
            read_file(it).or_else(|why| text::parse(&format!("syntax = 'proto3'; {it}")).or(Err(why)))
        };
        match link(schema, references, read) {
            Ok(types) => Ok(Self { types: types.into(), shows_times: false, shows_defaults: false }),
            Err(why) if why.0.ends_with(text::TOO_DEEP) => Err(Undecodable("it is nested too deeply")),
            Err(_) => Err(Undecodable("the schema is not valid Protobuf")),
        }
    }

    /// This schema, which shows timestamps in ISO 8601 or as their fields. This is cheap.
    #[must_use]
    pub fn showing_times(&self, shows_times: bool) -> Self {
        Self { types: Arc::clone(&self.types), shows_times, ..*self }
    }

    /// This schema, which also shows the fields that writers leave out because they have their default.
    #[must_use]
    pub fn showing_defaults(&self) -> Self {
        Self { types: Arc::clone(&self.types), shows_defaults: true, ..*self }
    }

    /// A message as JSON. `bytes` begin with the path to its type in the file, as serializers of registries write it.
    pub fn decode(&self, bytes: &[u8]) -> Result<String> {
        let (mut input, mut out) = (Payload(bytes), String::new());
        let message = self.type_at(&mut input)?;
        self.message(message, input.0, &mut out, 0)?;
        Ok(out)
    }

    /// As [`Self::decode`], with the path apart from the message. An empty path means the first type.
    pub fn decode_at(&self, path: &[u8], bytes: &[u8]) -> Result<String> {
        let mut out = String::new();
        let message = self.type_at(&mut Payload(if path.is_empty() { &[0] } else { path }))?;
        self.message(message, bytes, &mut out, 0)?;
        Ok(out)
    }

    fn type_at(&self, path: &mut Payload<'_>) -> Result<&Type> {
        let (mut candidates, mut found) = (self.types.outermost(), None);
        let missing = Undecodable("its schema has no such message");
        let steps = u64::try_from(path.zigzag()?).map_err(|_| missing)?;
        for _ in 0..steps.max(1) {
            let index = if steps == 0 { 0 } else { path.zigzag()? as usize };
            let message = &self.types[*candidates.get(index).ok_or(missing)?];
            (candidates, found) = (&message.nested, Some(message));
        }
        found.ok_or(missing)
    }

    fn message(&self, message: &Type, bytes: &[u8], out: &mut String, depth: usize) -> Result {
        let mut fields = fields(bytes)?;
        let short = match &*message.name {
            DECIMAL => as_decimal(&fields),
            TIMESTAMP if self.shows_times => as_time(&fields),
            _ => None,
        };
        if let Some(short) = short {
            out.push_str(&short);
            return Ok(());
        }
        if self.shows_defaults {
            add_defaults(message, &mut fields);
        }
        out.push('{');
        for (number, values) in fields {
            let field = i32::try_from(number).ok().and_then(|it| message.field(it));
            json::next(out, Some(&field.map_or_else(|| number.to_string(), |it| it.name.clone())));
            let kind = field.map(|it| &it.kind);
            if !field.map_or(values.len() > 1, |it| it.is_repeated()) {
                self.single(kind, &values, out, depth)?;
                continue;
            }
            out.push('[');
            for value in values {
                self.elements(kind, value, out, depth)?;
            }
            out.push(']');
        }
        out.push('}');
        Ok(())
    }

    /// A field that is not repeated. If it was written several times, the parts of a message add up, and of other values
    /// the last one counts.
    fn single(
        &self,
        kind: Option<&Kind>,
        values: &[WireValue<'_>],
        out: &mut String,
        depth: usize,
    ) -> Result {
        let is_in_parts = values.len() > 1 && values.iter().all(|it| it.0 == DELIMITED);
        if is_in_parts && matches!(kind, Some(Kind::Message(_))) {
            let whole: Vec<_> = values.iter().flat_map(|it| it.1).copied().collect();
            return self.value(kind, (DELIMITED, &whole), out, depth);
        }
        self.value(kind, values[values.len() - 1], out, depth)
    }

    /// One element of a repeated field, or many numbers that are packed.
    fn elements(
        &self,
        kind: Option<&Kind>,
        (wire, bytes): WireValue<'_>,
        out: &mut String,
        depth: usize,
    ) -> Result {
        let Some(packed) = kind.and_then(wire_type).filter(|it| *it != DELIMITED && wire == DELIMITED) else {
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

    /// `kind` is `None` for a field that the schema lacks.
    fn value(
        &self,
        kind: Option<&Kind>,
        (wire, bytes): WireValue<'_>,
        out: &mut String,
        depth: usize,
    ) -> Result {
        check_limits(depth, out)?;
        if kind.and_then(wire_type).is_some_and(|it| it != wire) {
            return Err(MISFIT);
        }
        let text = match (wire, kind) {
            (_, Some(Kind::Message(id))) => return self.message(&self.types[*id], bytes, out, depth + 1),
            (_, Some(Kind::Enum(id))) => {
                let number = Payload(bytes).varint()? as i32;
                self.types[*id].symbols.get(&number).map_or_else(|| number.to_string(), |it| json::string(it))
            }
            (_, Some(Kind::Scalar(kind))) => scalar(Some(*kind), (wire, bytes))?,
            (VARINT, Some(Kind::Unknown(_))) => scalar(Some(Scalar::Int32), (wire, bytes))?,
            (DELIMITED, Some(Kind::Unknown(name))) => {
                format!(r#"{{"unknown type":{},"hex":"{}"}}"#, json::string(name), hex::encode(bytes))
            }
            _ => scalar(None, (wire, bytes))?,
        };
        out.push_str(&text);
        Ok(())
    }
}

fn add_defaults(message: &Type, fields: &mut BTreeMap<i64, Vec<WireValue<'_>>>) {
    for field in &message.fields {
        let is_implicit = message.is_proto3 && field.label.is_none() && field.oneof.is_none();
        let default = match (&field.kind, wire_type(&field.kind)) {
            _ if field.is_repeated() => Vec::new(),
            (Kind::Scalar(_), Some(DELIMITED)) if is_implicit => vec![(DELIMITED, &[][..])],
            (Kind::Scalar(_) | Kind::Enum(_), Some(wire)) if is_implicit => vec![(wire, &[0; 8][..])],
            _ => continue,
        };
        fields.entry(field.number.into()).or_insert(default);
    }
}

fn scalar(kind: Option<Scalar>, (wire, bytes): WireValue<'_>) -> Result<String> {
    let mut input = Payload(bytes);
    // Of a type with 32 bits only those count: some writers do not extend the sign.
    Ok(match (wire, kind) {
        (_, Some(Scalar::Bool)) => (input.varint()? != 0).to_string(),
        (_, Some(Scalar::Sint32 | Scalar::Sint64)) => input.zigzag()?.to_string(),
        (_, Some(Scalar::Int32)) => (input.varint()? as i32).to_string(),
        (_, Some(Scalar::Uint32)) => (input.varint()? as u32).to_string(),
        (_, Some(Scalar::Uint64)) => input.varint()?.to_string(),
        (VARINT, _) => (input.varint()? as i64).to_string(),
        (_, Some(Scalar::Double)) => json::float(f64::from_le_bytes(input.fixed()?)),
        (_, Some(Scalar::Sfixed64)) => i64::from_le_bytes(input.fixed()?).to_string(),
        (FIXED64, _) => u64::from_le_bytes(input.fixed()?).to_string(),
        (_, Some(Scalar::Float)) => json::float(f32::from_le_bytes(input.fixed()?)),
        (_, Some(Scalar::Sfixed32)) => i32::from_le_bytes(input.fixed()?).to_string(),
        (FIXED32, _) => u32::from_le_bytes(input.fixed()?).to_string(),
        (_, Some(Scalar::String)) => json::string(&String::from_utf8_lossy(bytes)),
        _ => json::string(&hex::encode(bytes)),
    })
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

/// The time that the fields of [`TIMESTAMP`] mean.
fn as_time(fields: &BTreeMap<i64, Vec<WireValue<'_>>>) -> Option<String> {
    let number = |field| match fields.get(&field).and_then(|it| it.last()) {
        Some((wire, bytes)) => Payload(bytes).varint().ok().filter(|_| *wire == VARINT),
        None => Some(0),
    };
    let time = jiff::Timestamp::new(number(1)? as i64, number(2)?.try_into().ok()?).ok()?;
    Some(json::string(&time.to_string()))
}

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
