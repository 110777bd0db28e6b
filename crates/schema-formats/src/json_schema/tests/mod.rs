//! JSON Schema, through the interface of the registry.

mod compatibility;
mod limits;
mod patterns;
mod properties;
mod references;
mod texts;
mod values;

use crate::{Format, Schema, testing};

const SHORTHANDS: [(&str, &str); 7] = [
    ("DRAFT4", "'$schema':'http://json-schema.org/draft-04/schema#'"),
    ("DRAFT2020", "'$schema':'https://json-schema.org/draft/2020-12/schema'"),
    ("CLOSED", "'additionalProperties':false"),
    ("OBJECT", "{'type':'object'}"),
    ("TEXT", "{'type':'string'}"),
    ("INT", "{'type':'integer'}"),
    ("NUMBER", "{'type':'number'}"),
];

fn parse(text: &str, references: &[(&str, &str)]) -> Result<Box<dyn Schema>, String> {
    let text = SHORTHANDS.iter().fold(text.to_owned(), |text, (short, long)| text.replace(short, long));
    testing::parse(Format::Json, &text, references)
}

fn schema(text: &str) -> Box<dyn Schema> {
    parse(text, &[]).unwrap()
}

/// Why a value is refused. Empty if it is valid.
fn refusal(schema: &dyn Schema, value: &str) -> String {
    schema.check(&[], testing::quoted(value).as_bytes()).map_or_else(|it| it.0, |()| String::new())
}
