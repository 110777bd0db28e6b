//! Checks a payload in one pass. For a valid one it allocates only if the message has required fields.
//!
//! Unknown fields and extensions pass. A known field with another wire type does not: readers would silently skip it.

use super::wire::{DELIMITED, FIXED32, FIXED64, GROUP_END, GROUP_START, VARINT, wire_type, wire_value};
use crate::input::Payload;
use crate::protobuf::tree::{MAX_FIELD_NUMBER, Scalar};
use crate::protobuf::types::{Kind, LinkedField, Type, Types};
use crate::{Invalid, Undecodable};

/// As in Protobuf's libraries.
pub(super) const MAX_NESTING: usize = 100;

struct Walk<'a> {
    types: &'a Types,
    depth: usize,
    /// The numbers of the required fields that were seen in the open messages.
    required: Vec<i32>,
}

struct Fault {
    why: String,
    /// Fields, innermost first.
    path: Vec<String>,
}

type Result = std::result::Result<(), Fault>;

pub(in crate::protobuf) fn check(types: &Types, message: &Type, payload: &[u8]) -> crate::protobuf::Result {
    let mut walk = Walk { types, depth: 0, required: Vec::new() };
    walk.message(Some(message), &mut Payload(payload), None).map_err(|Fault { why, path }| {
        Invalid(format!("{}: {why}", path.iter().rfold(message.name.clone(), |outer, it| outer + "." + it)))
    })
}

impl Walk<'_> {
    /// Reads to the end of the input, or of the group with the given number. An unknown group has no type.
    fn message(&mut self, message: Option<&Type>, input: &mut Payload<'_>, group: Option<i32>) -> Result {
        if self.depth > MAX_NESTING {
            return fault(&format!("it is nested more than {MAX_NESTING} deep"));
        }
        self.depth += 1;
        let first_required = self.required.len();
        while group.is_some() || !input.0.is_empty() {
            let tag = input.varint()?;
            let Ok(number @ 1..=MAX_FIELD_NUMBER) = i32::try_from(tag >> 3) else {
                return fault("a field number is out of range");
            };
            if tag & 7 == GROUP_END && group == Some(number) {
                break;
            }
            let field = message.and_then(|it| it.field(number));
            let checked = match message.zip(field) {
                Some((message, field)) => self.field(message, field, tag & 7, input),
                None => self.skip(number, tag & 7, input),
            };
            checked.map_err(|mut fault| {
                fault.path.push(field.map_or_else(|| number.to_string(), |it| it.name.clone()));
                fault
            })?;
        }
        self.depth -= 1;
        message
            .filter(|it| it.required_count > 0)
            .map_or(Ok(()), |it| self.check_required(it, first_required))
    }

    fn field(&mut self, owner: &Type, field: &LinkedField, wire: u64, input: &mut Payload<'_>) -> Result {
        if field.is_required() {
            self.required.push(field.number);
        }
        let expected = wire_type(&field.kind).unwrap_or(wire);
        if wire == DELIMITED && field.is_repeated() && matches!(expected, VARINT | FIXED32 | FIXED64) {
            let mut packed = Payload(wire_value(wire, input)?.1);
            while !packed.0.is_empty() {
                self.skip(field.number, expected, &mut packed)?;
            }
            return Ok(());
        }
        match field.kind {
            _ if wire != expected => fault(&format!("wire type {wire}, expected {expected}")),
            Kind::Message(id) => {
                self.message(Some(&self.types[id]), &mut Payload(wire_value(wire, input)?.1), None)
            }
            Kind::Group(id) => self.message(Some(&self.types[id]), input, Some(field.number)),
            // Readers of proto2 take any bytes as a string.
            Kind::Scalar(Scalar::String) if owner.is_proto3 => {
                str::from_utf8(wire_value(wire, input)?.1).map(drop).or_else(|_| fault("it is not UTF-8"))
            }
            _ => self.skip(field.number, wire, input),
        }
    }

    fn skip(&mut self, number: i32, wire: u64, input: &mut Payload<'_>) -> Result {
        match wire {
            VARINT => Ok(input.varint().map(drop)?),
            FIXED32 | FIXED64 | DELIMITED => Ok(wire_value(wire, input).map(drop)?),
            GROUP_START => self.message(None, input, Some(number)),
            _ => fault(&format!("wire type {wire} is not valid here")),
        }
    }

    /// The fields of the type are only searched after a failure, so that the work depends on the payload alone.
    fn check_required(&mut self, message: &Type, first: usize) -> Result {
        let seen = &mut self.required[first..];
        seen.sort_unstable();
        if seen.chunk_by(i32::eq).count() < message.required_count {
            let missing =
                message.fields.iter().find(|it| it.is_required() && seen.binary_search(&it.number).is_err());
            let path = missing.map(|it| it.name.clone()).into_iter().collect();
            return Err(Fault { why: "the required field is missing".to_owned(), path });
        }
        self.required.truncate(first);
        Ok(())
    }
}

impl From<Undecodable> for Fault {
    fn from(why: Undecodable) -> Self {
        Self { why: why.0.to_owned(), path: Vec::new() }
    }
}

fn fault(why: &str) -> Result {
    Err(Fault { why: why.to_owned(), path: Vec::new() })
}
