//! Applies a filter to records that may have schemas.

use std::cell::Cell;

use futures_util::future::LocalBoxFuture;
use milena_admin::record::Consumed;
use milena_filter::{Filter, Shown};
use milena_schema_formats::{Format, RecordPart, Unions};

use crate::{Codec, RegistryError};

impl Codec {
    /// The inner error says why the answer is not known; the outer one is that of a registry which does not answer.
    pub fn matches<'a>(
        &'a mut self,
        filter: &'a Filter,
        consumed: &'a Consumed<'a>,
    ) -> LocalBoxFuture<'a, Result<Result<bool, String>, RegistryError>> {
        Box::pin(async move {
            let Consumed { topic, partition, record, .. } = consumed;
            // The filter cannot wait for the registry, so it runs again with each part that it has asked for.
            let (mut parts, missing) = ([None, None], Cell::new(None));
            loop {
                let answer = filter.matches(topic, *partition, record, &|part| {
                    parts[part as usize].clone().unwrap_or_else(|| {
                        missing.update(|first| first.or(Some(part)));
                        Shown::Undecodable(String::new())
                    })
                });
                let Some(part) = missing.take() else { return Ok(answer) };
                parts[part as usize] = Some(self.show(consumed, part).await?);
            }
        })
    }

    async fn show(&mut self, consumed: &Consumed<'_>, part: RecordPart) -> Result<Shown, RegistryError> {
        // In this style Protobuf has the fields with their default, without which `@.value.paid == false` finds nothing.
        let style = |format| if format == Format::Protobuf { Unions::Wrapped } else { Unions::Plain };
        Ok(match self.decode_in((consumed.topic, &consumed.record), part, &style).await? {
            None => Shown::Bytes,
            Some(Ok((Format::Protobuf, it))) => Shown::Protobuf(it.json),
            Some(Ok((_, it))) => Shown::Json(it.json),
            Some(Err(why)) => Shown::Undecodable(format!("the {} is not decoded: {why}", part.name())),
        })
    }
}
