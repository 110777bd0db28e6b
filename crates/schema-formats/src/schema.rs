//! What a registry needs of a schema, in each of the three formats.

use std::fmt;

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    Avro,
    /// Protocol Buffers.
    Protobuf,
    Json,
}

/// The text of a schema, and all that it refers to.
#[derive(Debug, Clone, Copy)]
pub struct SchemaSource<'a> {
    /// As a client or an editor wrote it. For Protobuf also a `FileDescriptorProto` in base64.
    pub text: &'a str,
    /// Name and text of each reference, and of theirs. A schema comes before those that refer to it.
    pub references: &'a [(String, String)],
    /// Whether it is about to be registered. Stored schemas may have faults that do not hinder reading, such as a default
    /// of the wrong type.
    pub is_new: bool,
}

/// Why a schema or a value is refused: where, and what is wrong there. It quotes no content of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid(pub String);

/// A form in which a schema is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// The text that decides whether two schemas are the same.
    Plain,
    /// As [`Self::Plain`], with `normalize=true`.
    Normalized,
    /// Avro with its references written out; other formats as [`Form::Plain`].
    Resolved,
    /// Protobuf's descriptor in base64; other formats as [`Form::Plain`].
    Serialized,
}

/// How Avro's unions are written as JSON. Both are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unions {
    /// As their value, unless that could be of another branch; decimals as numbers.
    Plain,
    /// As Avro's JSON encoding has them: `{"string":"a"}`.
    Wrapped,
}

/// A difference between two schemas that matters to a reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Confluent's name for it, such as `TYPE_MISMATCH`.
    pub kind: &'static str,
    /// Where it is.
    pub path: String,
    /// What differs between "the reader" and "the writer".
    pub description: String,
    /// What would pass, in the same terms.
    pub remedy: String,
    /// Whether the schemas count as compatible, although a reader may get wrong values.
    pub is_warning: bool,
}

/// A parsed schema. In its methods `message` has the positions of a Protobuf message in its file, outermost first, and is
/// empty for the first message and in the other formats. `payload` has neither an id nor these positions.
pub trait Schema: std::any::Any + Send + Sync {
    fn print(&self, form: Form) -> String;
    /// The full name of the record or message, or the title of a JSON schema.
    fn record_name(&self, message: &[usize]) -> Option<String>;
    /// The positions of the message with this full name.
    fn message_named(&self, name: &str) -> Option<Vec<usize>> {
        self.record_name(&[]).filter(|it| it == name).map(|_| Vec::new())
    }
    /// Whether this is a Protobuf descriptor of the file `stored`, whose id its serializer may use.
    fn describes(&self, _stored: &dyn Schema) -> bool {
        false
    }

    /// What stands in the way of reading the data of `writer` with this schema. `is_lenient` concerns the properties of
    /// JSON schemas. It fails for another format, and if the comparison takes too many steps.
    fn reads(&self, writer: &dyn Schema, is_lenient: bool) -> Result<Vec<Finding>, Invalid>;
    /// About the memory that it takes, with all that it builds later. Compiled patterns have a cache and a limit of their own.
    fn bytes(&self) -> usize {
        self.print(Form::Resolved).len()
    }

    /// Fails if [`Schema::check`] could not judge some values.
    fn require_checkable(&self) -> Result<(), Invalid> {
        Ok(())
    }

    /// Checks that a payload is one whole value. The work is bounded by its length.
    fn check(&self, message: &[usize], payload: &[u8]) -> Result<(), Invalid>;
    /// A payload as JSON on one line, which [`Schema::encode`] reads.
    fn to_json(&self, message: &[usize], payload: &[u8], unions: Unions) -> Result<String, Invalid>;
    /// As [`Self::to_json`], with the names of Protobuf's fields as the file has them, not in camel case.
    fn to_json_as_declared(
        &self,
        message: &[usize],
        payload: &[u8],
        unions: Unions,
    ) -> Result<String, Invalid> {
        self.to_json(message, payload, unions)
    }

    /// The payload of a value in JSON, with defaults filled in.
    fn encode(&self, message: &[usize], json: &str) -> Result<Vec<u8>, Invalid>;
    /// As [`Self::encode`], for JSON of a known style. In the plain one, a string for a decimal has its digits instead
    /// of its bytes.
    fn encode_as(&self, message: &[usize], json: &str, _style: Unions) -> Result<Vec<u8>, Invalid> {
        self.encode(message, json)
    }
}

impl Format {
    /// All formats, in the order in which registries list them.
    pub const ALL: [Self; 3] = [Self::Json, Self::Protobuf, Self::Avro];

    /// Its name in the API of registries.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// Reads [`Format::name`].
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// What to add to the error of a lookup that has not found `text`.
    pub fn lookup_advice(self, text: &str) -> Option<&'static str> {
        (self == Self::Protobuf && crate::protobuf::is_descriptor(text)).then_some("; no version has this descriptor, or its maps give nested messages other positions than the .proto has. \
             Register the descriptor with auto.register.schemas=true, or for a message that is not nested set use.latest.version=true")
    }

    /// Parses a schema. It opens no file and no connection.
    pub fn parse(self, source: SchemaSource<'_>) -> Result<Box<dyn Schema>, Invalid> {
        let source = SchemaSource { text: source.text.trim_start_matches('\u{feff}'), ..source };
        match self {
            Self::Avro => crate::avro::parse(source),
            Self::Protobuf => crate::protobuf::parse(source),
            Self::Json => crate::json_schema::parse(source),
        }
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
