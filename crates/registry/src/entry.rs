//! A schema as the API writes it. Unknown fields are ignored, and null counts as absent.

use milena_schema_formats::{Format, SchemaId};
use serde::{Deserialize, Deserializer, Serialize};

use crate::Version;
pub use crate::content::{Metadata, RuleSet};
use crate::stored::{self, Content};

/// A request or an answer about one schema.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Entry {
    /// With its context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Its number in the subject.
    #[serde(deserialize_with = "as_number", skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// Its id in the context.
    #[serde(deserialize_with = "as_number", skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    /// A hash of its content.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// Its format; Avro by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    /// The schemas that it uses.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// Tags and properties.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    /// Rules for clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<RuleSet>,
    #[serde(deserialize_with = "or_default")]
    pub schema: String,
    /// When it was registered, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ts: Option<i64>,
    /// Whether it is soft-deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

/// A schema's use of a version of a subject.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reference {
    /// The type, import or address by which the schema names it.
    #[serde(deserialize_with = "or_default")]
    pub name: String,
    #[serde(deserialize_with = "or_default")]
    pub subject: String,
    /// The version; -1 in a request means the latest.
    #[serde(deserialize_with = "as_number")]
    pub version: Option<i32>,
}

/// A schema with all that is needed to parse it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Bundle {
    /// The schema.
    pub entry: Entry,
    /// See [`milena_schema_formats::SchemaSource::references`].
    pub references: Vec<(String, String)>,
}

impl Entry {
    pub fn format(&self) -> &str {
        self.schema_type.as_deref().filter(|it| !it.is_empty()).unwrap_or(Format::Avro.name())
    }

    /// Its content with the text as it is.
    pub fn content(&self) -> Content {
        let references = self.references.iter().cloned().map(|Reference { name, subject, version }| {
            stored::Reference { name, subject, version: version.unwrap_or(0) }
        });
        let (format, text) = (self.format().to_owned(), self.schema.clone());
        Content { format, text, references: references.collect(), ..Content::default() }
            .completed(self.metadata.as_ref(), self.rule_set.as_ref())
    }
}

impl From<&Version> for Entry {
    fn from(version: &Version) -> Self {
        let content = &version.content;
        let references =
            content.references.iter().cloned().map(|stored::Reference { name, subject, version }| {
                Reference { name, subject, version: Some(version) }
            });
        Self {
            subject: Some(version.subject.to_string()),
            version: Some(version.number),
            id: Some(version.id),
            guid: Some(SchemaId::Guid(content.guid().to_be_bytes()).to_string()),
            schema_type: Some(content.format.clone()),
            references: references.collect(),
            metadata: content.metadata(),
            rule_set: content.rule_set(),
            schema: content.text.clone(),
            ts: Some(version.time_ms),
            deleted: Some(version.is_deleted),
        }
    }
}

/// The JSON of a type of this crate.
pub fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys are text")
}

pub(crate) fn or_default<'a, D: Deserializer<'a>, T: Default + Deserialize<'a>>(
    input: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

/// Scripts put numbers in quotes.
fn as_number<'a, D: Deserializer<'a>>(input: D) -> Result<Option<i32>, D::Error> {
    let number = |it: serde_json::Value| it.to_string().trim_matches('"').parse();
    Option::deserialize(input)?
        .map(number)
        .transpose()
        .map_err(|_| serde::de::Error::custom("expected an integer"))
}
