//! Makes JSON of Avro's binary encoding. Every value adds to the output, whose limit thus bounds the work.

use super::check::{TRAILING_BYTES, block_count, choice, sized};
use super::model::{Kind, Model, Type, TypeId};
use crate::decimal::decimal;
use crate::input::Payload;
use crate::tree::number::non_finite_name;
use crate::{Result, Unions, check_limits, json};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// For people: plain unions, and bytes as hex.
    Display { shows_times: bool },
    /// For the encoder: each byte is the character with its number. The payload must have been checked.
    Exchange(Unions),
}

pub(super) fn decode(model: &Model, payload: &[u8], style: Style) -> Result<String> {
    if model.is_bare_bytes() {
        return Ok(style.bytes(payload, &model[model.root]));
    }
    let mut decoder = Decoder { model, style, input: Payload(payload), out: String::new() };
    decoder.value(model.root, 0)?;
    if decoder.input.0.is_empty() { Ok(decoder.out) } else { Err(TRAILING_BYTES) }
}

struct Decoder<'a> {
    model: &'a Model,
    style: Style,
    input: Payload<'a>,
    out: String,
}

impl Decoder<'_> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result {
        // The check has its own limit of depth, which is higher.
        check_limits(if matches!(self.style, Style::Display { .. }) { depth } else { 0 }, &self.out)?;
        let (it, input) = (&self.model[id], &mut self.input);
        let rest = match &it.kind {
            Kind::Null => "null".to_owned(),
            Kind::Boolean => (input.fixed()? != [0]).to_string(),
            Kind::Int | Kind::Long => self.style.integer(input.zigzag()?, it),
            Kind::Float => self.style.float(f32::from_le_bytes(input.fixed()?)),
            Kind::Double => self.style.float(f64::from_le_bytes(input.fixed()?)),
            Kind::Text => json::string(&String::from_utf8_lossy(sized(input)?)),
            Kind::Bytes => self.style.bytes(sized(input)?, it),
            Kind::Fixed(size) => self.style.bytes(input.take(*size)?, it),
            Kind::Enum { symbols, .. } => json::string(choice(input, symbols)?),
            Kind::Array(item) => return self.blocks(*item, false, depth + 1),
            Kind::Map(item) => return self.blocks(*item, true, depth + 1),
            Kind::Union(branches) => return self.union(branches, depth + 1),
            Kind::Undefined => return Err(super::INVALID),
            Kind::Record(fields) => {
                self.out.push('{');
                for field in fields.iter() {
                    json::next(&mut self.out, Some(&field.name));
                    self.value(field.type_id, depth + 1)?;
                }
                "}".to_owned()
            }
        };
        self.out.push_str(&rest);
        Ok(())
    }

    fn blocks(&mut self, item: TypeId, is_map: bool, depth: usize) -> Result {
        self.out.push(if is_map { '{' } else { '[' });
        while let count @ 1.. = block_count(&mut self.input)? {
            for _ in 0..count {
                let key = if is_map { Some(String::from_utf8_lossy(sized(&mut self.input)?)) } else { None };
                json::next(&mut self.out, key.as_deref());
                self.value(item, depth)?;
            }
        }
        self.out.push(if is_map { '}' } else { ']' });
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> Result {
        let id = *choice(&mut self.input, branches)?;
        let branch = &self.model[id];
        let looks_alike = |other: &TypeId| *other != id && opening(&self.model[*other]) == opening(branch);
        let is_plain = match self.style {
            Style::Display { .. } => true,
            Style::Exchange(Unions::Plain) => opening(branch).is_none() || !branches.iter().any(looks_alike),
            Style::Exchange(Unions::Wrapped) => matches!(branch.kind, Kind::Null),
        };
        if is_plain {
            return self.value(id, depth);
        }
        self.out.push('{');
        json::next(&mut self.out, Some(&branch.label()));
        self.value(id, depth)?;
        self.out.push('}');
        Ok(())
    }
}

/// The first character of a plain value, for the types that share it with others.
fn opening(it: &Type) -> Option<char> {
    match it.kind {
        Kind::Record(_) | Kind::Map(_) => Some('{'),
        Kind::Text | Kind::Enum { .. } | Kind::Bytes | Kind::Fixed(_) if it.scale().is_none() => Some('"'),
        _ => None,
    }
}

impl Style {
    fn integer(self, number: i64, of: &Type) -> String {
        let time = (self == Self::Display { shows_times: true }).then(|| of.time()?.text(number)).flatten();
        time.map_or_else(|| number.to_string(), |it| json::string(&it))
    }

    fn bytes(self, bytes: &[u8], of: &Type) -> String {
        let scale = of.scale().filter(|_| self != Self::Exchange(Unions::Wrapped));
        scale.and_then(|scale| decimal(bytes, scale.into())).unwrap_or_else(|| match self {
            Self::Display { .. } => json::string(&hex::encode(bytes)),
            Self::Exchange(_) => json::string(&bytes.iter().copied().map(char::from).collect::<String>()),
        })
    }

    fn float(self, number: impl Into<f64> + std::fmt::Debug + Copy) -> String {
        match non_finite_name(number.into()) {
            Some(name) if matches!(self, Self::Exchange(_)) => json::string(name),
            _ => json::float(number),
        }
    }
}
