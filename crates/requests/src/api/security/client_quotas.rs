//! DescribeClientQuotas (48) and AlterClientQuotas (49), versions 0 and 1.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_metadata::decide::quotas;
use milena_quotas::{Alteration, AlterationError, Entity, EntityType, FilterError, QuotaFilter};
use milena_wire::ErrorCode;
use milena_wire::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, RequestEntryData, ResponseEntryData,
};
use milena_wire::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, EntryData, ValueData,
};

use crate::api::context::Context;
use crate::host_names::addresses_of;

/// Longest wait until other brokers have applied a change. The request has no time-out.
const TIMEOUT_MS: i32 = 30_000;

/// Lists the quotas of the entities that the filter chooses.
pub(crate) fn describe(
    context: Context<Arc<Cluster>>,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let components =
        request.components.iter().map(|it| (&*it.entity_type, it.match_type, it.r#match.as_deref()));
    let filter = match QuotaFilter::new(components, request.strict) {
        Ok(filter) => filter,
        Err(error) => {
            let code = match error {
                FilterError::UnknownEntityType(_) => ErrorCode::UnsupportedVersion,
                FilterError::Invalid(_) => ErrorCode::InvalidRequest,
            };
            return DescribeClientQuotasResponse {
                error_code: code.code(),
                error_message: Some(error.to_string().into()),
                entries: None,
                ..Default::default()
            };
        }
    };
    let image = context.parts.view.image();
    let mut entries: Vec<EntryData> = Vec::new();
    let mut last = None;
    for (entity, kind, limit) in image.quotas().iter().filter(|(entity, ..)| filter.accepts(entity)) {
        let value = ValueData { key: kind.name().into(), value: limit.get() };
        match entries.last_mut().filter(|_| last == Some(entity)) {
            Some(entry) => entry.values.push(value),
            None => entries.push(EntryData { entity: described(entity), values: vec![value] }),
        }
        last = Some(entity);
    }
    DescribeClientQuotasResponse {
        error_message: Some(Default::default()),
        entries: Some(entries),
        ..Default::default()
    }
}

fn described(entity: &Entity) -> Vec<EntityData> {
    let parts = entity.parts().map(|(of_type, name)| EntityData {
        entity_type: of_type.name().into(),
        entity_name: name.get().map(Into::into),
    });
    parts.collect()
}

/// Changes all entities whose part of the request is right. The error of one does not stop the others.
pub(crate) async fn alter(
    context: Context<Arc<Cluster>>,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut asked = Vec::new();
    for entry in &request.entries {
        asked.push(read(entry).await);
    }
    let mut times: BTreeMap<Entity, usize> = BTreeMap::new();
    for it in asked.iter().flatten() {
        *times.entry(it.entity.clone()).or_default() += 1;
    }
    for it in &mut asked {
        if let Ok(Alteration { entity, .. }) = it
            && times[entity] > 1
        {
            *it = Err(AlterationError::DuplicateEntity(entity.clone()));
        }
    }
    let alterations: Vec<_> = asked.iter().flatten().cloned().collect();
    let changed = match alterations.is_empty() || request.validate_only {
        true => Ok(()),
        false => context.parts.change(TIMEOUT_MS, |image| Ok(quotas::alter(image, &alterations))).await,
    };
    let entries = request.entries.into_iter().zip(asked).map(|(entry, asked)| {
        let refused = asked.err().map(|error| Explained::new(ErrorCode::InvalidRequest, error.to_string()));
        let error = refused.or_else(|| changed.clone().err());
        ResponseEntryData {
            error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
            error_message: error.map(|error| error.message.into()),
            entity: entry.entity,
        }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}

async fn read(entry: &RequestEntryData) -> Result<Alteration, AlterationError> {
    let parts = entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref()));
    let entity = Entity::new(parts)?;
    if let Some(host) = entity.part(EntityType::Ip).and_then(|name| name.get())
        && addresses_of(host).await.is_empty()
    {
        return Err(AlterationError::UnknownHost(host.to_owned()));
    }
    let values = entry.ops.iter().map(|it| (&*it.key, (!it.remove).then_some(it.value)));
    Alteration::new(entity, values)
}
