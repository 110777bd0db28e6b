//! Asks the cluster's own registry for a schema, with the permissions of the viewer.

use milena_client::Client;
use milena_formats::{AvroSchema, ProtobufSchema, SchemaId};
use milena_schemas::RegistryClient;

use super::Schema;
use super::registry::{ENCODED, LookupError};

pub(super) async fn schema(client: &Client, id: SchemaId, subject: &str) -> Result<Schema, LookupError> {
    let bundle =
        RegistryClient::of(client).bundle(id, subject).await.map_err(|error| match error.status {
            404 => LookupError::Other(
                "no schema registry is configured, and the cluster has no such schema".to_owned(),
            ),
            _ => LookupError::Other(error.message),
        })?;
    let (entry, references) = (bundle.entry, bundle.references);
    let parsed = match entry.format() {
        _ if entry.rule_set.as_ref().is_some_and(|it| it.encodes_payloads()) => {
            return Err(LookupError::Other(ENCODED.to_owned()));
        }
        "JSON" => Ok(Schema::Json),
        "PROTOBUF" => ProtobufSchema::parse_named(&entry.schema, &references).map(Schema::Protobuf),
        _ => AvroSchema::parse(&entry.schema, &Vec::from_iter(references.into_iter().map(|it| it.1)))
            .map(Schema::Avro),
    };
    parsed.map_err(|it| LookupError::Other(it.0.to_owned()))
}
