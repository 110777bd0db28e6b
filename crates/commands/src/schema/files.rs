//! `milena schema register` and `check`

use std::io::Read;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_config::text::{self, Unreadable};
use milena_registry_client::{Entry, Reference, RegistryClient, subject_path};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Format, printable, say};
use regex::{Captures, Regex};
use serde_json::Value;

/// Arguments of the commands that take the file of a schema.
#[derive(Debug, Args)]
pub struct FileArgs {
    /// The subject, such as orders-value.
    subject: String,
    /// The file; - is standard input.
    file: String,
    /// The format. By default .proto is Protobuf, .json is JSON Schema unless it has an Avro record, and all else Avro.
    #[arg(long = "type", value_name = "TYPE", value_parser = ["avro", "protobuf", "json"], ignore_case = true)]
    kind: Option<String>,
    /// A schema that it uses, by default in its latest version; may be repeated.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[@VERSION]", value_parser = reference)]
    references: Vec<Reference>,
    /// Sort what has no order, so that more texts get the same id.
    #[arg(long)]
    normalize: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl FileArgs {
    pub(super) async fn register(self) -> Outcome {
        let answer = self.post("/subjects").await?;
        match self.format {
            Format::Table => say(format_args!(
                "schema {} is version {} of {}",
                answer["id"], answer["version"], self.subject
            )),
            format => output::print(format, &answer, |_| Vec::new()),
        }
    }

    pub(super) async fn check(self) -> Outcome {
        let answer = self.post("/compatibility/subjects").await?;
        let passes = answer["is_compatible"] == true;
        if self.format == Format::Table {
            let verdict = match () {
                () if passes && answer["compared"] == 0 => "valid; no earlier version was compared",
                () if passes => "compatible",
                () => "not compatible",
            };
            say(format_args!("{verdict}"))?;
            for (list, prefix) in [("messages", ""), ("warnings", "warning: ")] {
                let mut lines = answer[list].as_array().into_iter().flatten().filter_map(Value::as_str);
                lines.try_for_each(|it| say(format_args!("  {prefix}{}", printable(it))))?;
            }
        } else {
            output::print(self.format, &answer, |_| Vec::new())?;
        }
        if passes { Ok(()) } else { Err(Failure::Reported) }
    }

    async fn post(&self, root: &str) -> Outcome<Value> {
        let mut bytes = Vec::new();
        let read = match &*self.file {
            "-" => std::io::stdin().read_to_end(&mut bytes),
            path => std::fs::File::open(path).and_then(|mut it| it.read_to_end(&mut bytes)),
        };
        read.map_err(|it| Failure::new(format!("cannot read {}: {it}", self.file)))?;
        let schema = decode(&bytes).map_err(|it| Failure::new(format!("cannot read {}: {it}", self.file)))?;
        let schema = schema.replace("\r\n", "\n").replace('\r', "\n");
        let entry = Entry {
            schema_type: Some(self.kind(&schema).to_uppercase()),
            schema,
            references: self.references.clone(),
            ..Entry::default()
        };
        let target = format!(
            "{}/versions?verbose=true&explain=true&normalize={}",
            subject_path(root, &self.subject),
            self.normalize
        );
        Ok(RegistryClient::of(&self.connection.open().await?).post(&target, &entry).await?)
    }

    fn kind(&self, schema: &str) -> &str {
        let is_record = || serde_json::from_str::<Value>(schema).is_ok_and(|it| it["type"] == "record");
        self.kind.as_deref().unwrap_or_else(|| match self.file.to_lowercase().rsplit('.').next() {
            Some("proto") => "protobuf",
            Some("json") if !is_record() => "json",
            _ => "avro",
        })
    }
}

/// The text of a schema. Only its comments may have bytes that cannot be decoded.
fn decode(bytes: &[u8]) -> Result<String, Unreadable> {
    text::decode_exactly(bytes).or_else(|_| {
        // Strings match too, because `//` within one begins no comment.
        let pattern = r#""(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|(//[^\r\n]*|/\*(?s:.*?)\*/)"#;
        let pattern = Regex::new(pattern).expect("the pattern is valid");
        let schema = text::decode(bytes);
        text::check(&pattern.replace_all(&schema, |found: &Captures<'_>| match found.get(1) {
            Some(comment) => comment.as_str().replace(char::REPLACEMENT_CHARACTER, "?"),
            None => found[0].to_owned(),
        }))?;
        Ok(schema)
    })
}

fn reference(text: &str) -> Result<Reference, String> {
    let (name, rest) = text.split_once('=').ok_or("write NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let (subject, version) = rest
        .rsplit_once('@')
        .and_then(|(subject, it)| Some((subject, it.parse().ok()?)))
        .unwrap_or((rest, -1));
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version: Some(version) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_comments_may_be_in_latin_1() {
        for (bytes, line) in [
            (&b"// it's \xf6\nmessage A {} /* \xf6\n\xf6 */"[..], None),
            (b"/* \xf6\n */ {\"doc\": \"http://\xf6\"}", Some(2)),
            (b"{\0}\0", Some(1)),
        ] {
            assert_eq!(decode(bytes).err(), line.map(|line| Unreadable { line }), "{bytes:?}");
        }
    }
}
