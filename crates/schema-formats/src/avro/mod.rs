//! Avro: schemas as Apache Avro 1.12 for Java reads, prints and compares them, and values in the binary encoding.

mod check;
mod compare;
mod decode;
mod defaults;
mod encode;
mod logical;
mod memory;
mod model;
mod name;
mod parser;
mod print;
#[cfg(test)]
mod tests;
mod times;

use std::any::Any;

use crate::tree::Json;
use crate::{Finding, Form, Invalid, MAX_JSON_BYTES, Schema, SchemaSource, Undecodable, Unions};
use decode::Style;
use model::{Kind, Model};
use parser::{Parser, Strictness};

const INVALID: Undecodable = Undecodable("the schema is not valid Avro");

/// A schema for showing values. It may have any fault that does not hinder this.
#[derive(Debug)]
pub struct AvroSchema(Model);

impl AvroSchema {
    /// Reads a schema and those that it refers to.
    pub fn parse(schema: &str, references: &[String]) -> Result<Self, Undecodable> {
        let mut parser = Parser::default();
        for text in references.iter().map(String::as_str).chain([schema]) {
            parser.add(text, Strictness::Readable).map_err(|reason| match reason == name::too_long() {
                true => Undecodable("a name in the schema is too long"),
                false => INVALID,
            })?;
        }
        Ok(Self(parser.finish()))
    }

    /// A value as JSON. A union is shown as its value, a decimal as a number, and other bytes as hex.
    pub fn decode(&self, bytes: &[u8]) -> Result<String, Undecodable> {
        decode::decode(&self.0, bytes, Style::Display { shows_times: false })
    }

    /// As [`Self::decode`], with dates and times in ISO 8601.
    pub fn decode_with_times(&self, bytes: &[u8]) -> Result<String, Undecodable> {
        decode::decode(&self.0, bytes, Style::Display { shows_times: true })
    }
}

pub(crate) fn parse(source: SchemaSource<'_>) -> Result<Box<dyn Schema>, Invalid> {
    let mut parser = Parser::default();
    for (name, text) in source.references {
        parser.add(text, Strictness::Stored).map_err(|it| Invalid(format!("reference `{name}`: {it}")))?;
    }
    let first_own = parser.type_count();
    parser.add(source.text, if source.is_new { Strictness::New } else { Strictness::Stored })?;
    parser.require_definitions()?;
    let model = parser.finish();
    if source.is_new {
        defaults::check(&model, first_own)?;
    }
    print::check_nesting(&model)?;
    Ok(Box::new(model))
}

impl Schema for Model {
    fn print(&self, form: Form) -> String {
        print::tree(self, form).to_string()
    }

    fn bytes(&self) -> usize {
        memory::bytes(self)
    }

    fn record_name(&self, _: &[usize]) -> Option<String> {
        let root = &self[self.root];
        matches!(root.kind, Kind::Record(_)).then(|| root.label())
    }

    fn reads(&self, writer: &dyn Schema, _: bool) -> Result<Vec<Finding>, Invalid> {
        let writer = (writer as &dyn Any).downcast_ref();
        compare::findings(self, writer.ok_or_else(|| Invalid("the writer's schema is not Avro".to_owned()))?)
    }

    fn check(&self, _: &[usize], payload: &[u8]) -> Result<(), Invalid> {
        check::check(self, payload, true).map_err(|it| it.refusal("the value"))
    }

    fn to_json(&self, _: &[usize], payload: &[u8], unions: Unions) -> Result<String, Invalid> {
        // A decimal beyond its precision may be stored already, and can be read.
        check::check(self, payload, false).map_err(|it| it.refusal("the value"))?;
        // After the check, only the length can be at fault.
        decode::decode(self, payload, Style::Exchange(unions))
            .map_err(|_| Invalid(format!("the value is longer than {MAX_JSON_BYTES} bytes as JSON")))
    }

    fn encode(&self, message: &[usize], json: &str) -> Result<Vec<u8>, Invalid> {
        self.encode_as(message, json, Unions::Wrapped)
    }

    fn encode_as(&self, _: &[usize], json: &str, style: Unions) -> Result<Vec<u8>, Invalid> {
        encode::encode(self, &Json::parse(json)?, json.len(), style).map_err(|it| it.refusal("the value"))
    }
}
