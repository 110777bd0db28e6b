//! Prints records for `milena consume`, on request with their schemas.

use std::io::{self, Write};

use milena_client::Client;
use milena_registry_client::{Codec, RecordPart, RegistryError, Unions};
use milena_tool_common::output::{complain, printable};
use milena_tool_common::record::Consumed;
use milena_tool_common::record::template::RecordFormat;

pub(crate) struct RecordWriter {
    format: RecordFormat,
    codec: Option<Codec>,
    /// The text of the record that was prepared last.
    prepared: Vec<u8>,
}

impl RecordWriter {
    /// Decodes if it has a client.
    pub fn new(format: RecordFormat, client: Option<&Client>) -> Self {
        Self { format, codec: client.map(Codec::new), prepared: Vec::new() }
    }

    pub async fn prepare(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        let (Some(codec), failed) = (&mut self.codec, |it: RegistryError| io::Error::other(it.message))
        else {
            return Ok(());
        };
        if self.format == RecordFormat::Json {
            return writeln!(self.prepared, "{}", codec.line(consumed).await.map_err(failed)?);
        }
        let (Consumed { topic, partition, mut record, .. }, mut texts) = (*consumed, [None, None]);
        for (part, text) in [RecordPart::Key, RecordPart::Value].into_iter().zip(&mut texts) {
            match codec.decode((topic, &record), part, Unions::Plain).await.map_err(failed)? {
                Some(Ok(decoded)) => *text = Some(decoded.json.into_bytes()),
                Some(Err(why)) => complain!(
                    "warning: the {} at {} of {topic}-{partition} is not decoded: {}",
                    part.name(),
                    record.offset,
                    printable(&why)
                ),
                None => {}
            }
        }
        (record.key, record.value) =
            (texts[0].as_deref().or(record.key), texts[1].as_deref().or(record.value));
        self.format.write(&mut self.prepared, &Consumed { record, ..*consumed })
    }

    pub fn write(&mut self, out: &mut impl Write, consumed: &Consumed<'_>) -> io::Result<()> {
        if self.codec.is_some() {
            out.write_all(&std::mem::take(&mut self.prepared))
        } else {
            self.format.write(out, consumed)
        }
    }
}
