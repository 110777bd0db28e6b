//! Client quotas.

use std::collections::BTreeMap;

use milena_client::{Client, Error, Target};
use milena_quotas::{EntityType, Match, Name};
use milena_wire::alter_client_quotas::{AlterClientQuotasRequest, EntityData, OpData, RequestEntryData};
use milena_wire::describe_client_quotas::{ComponentData, DescribeClientQuotasRequest};

use super::check;

/// The quotas of an entity.
#[derive(Debug, Clone, PartialEq)]
pub struct Quotas {
    /// Its types with their names; a default has none.
    pub entity: BTreeMap<String, Option<String>>,
    /// Names and values.
    pub values: Vec<(String, f64)>,
}

/// The quotas of the entities that have these parts and no others.
pub async fn describe(client: &Client, parts: &[(EntityType, Match)]) -> Result<Vec<Quotas>, Error> {
    let components = parts.iter().map(|(of_type, wanted)| {
        let (match_type, name) = wanted.fields();
        ComponentData { entity_type: of_type.name().into(), match_type, r#match: name.map(Into::into) }
    });
    let request = DescribeClientQuotasRequest { components: components.collect(), strict: true };
    let answer = client.send_to(Target::Any, request).await?;
    check(|| "list client quotas".to_owned(), answer.error_code, answer.error_message.as_deref())?;
    let described = answer.entries.into_iter().flatten().map(|entry| Quotas {
        entity: entry
            .entity
            .into_iter()
            .map(|it| (it.entity_type.to_string(), it.entity_name.map(|name| name.to_string())))
            .collect(),
        values: entry.values.into_iter().map(|it| (it.key.to_string(), it.value)).collect(),
    });
    Ok(described.collect())
}

/// Changes the quotas of one entity. Those without a value are removed.
pub async fn alter(
    client: &Client,
    entity: &[(EntityType, Name)],
    changes: &[(String, Option<f64>)],
) -> Result<(), Error> {
    let parts = entity.iter().map(|(of_type, name)| EntityData {
        entity_type: of_type.name().into(),
        entity_name: name.get().map(Into::into),
    });
    let ops = changes.iter().map(|(key, value)| OpData {
        key: key.into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    });
    let entries = vec![RequestEntryData { entity: parts.collect(), ops: ops.collect() }];
    let request = AlterClientQuotasRequest { entries, validate_only: false };
    let answer = client.send_to(Target::Controller, request).await?;
    let what = || "change client quotas".to_owned();
    answer.entries.iter().try_for_each(|it| check(what, it.error_code, it.error_message.as_deref()))
}
