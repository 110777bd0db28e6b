//! Carries out `milena backup verify`, without a cluster.

use milena_config::{BrokerConfig, Layer};
use milena_metadata::Image;
use milena_reports::tiers::{RestoreOptions, Verified};
use milena_server_common::clock;
use milena_tier::survey::Survey;
use milena_tier::{TierError, keys};

/// Plans a restore and checks its objects. `config` has the credentials. See [`Survey::check_objects`] for the rest.
pub async fn verify_backup(
    config: &BrokerConfig,
    options: &RestoreOptions,
    is_deep: bool,
    progress: &dyn Fn(u64, u64),
) -> Result<Verified, TierError> {
    let (from, mut settings) = (options.from.trim_end_matches('/'), config.layer(Layer::Static).clone());
    let address = from.rsplit_once('/').filter(|(_, last)| keys::id(last).is_some()).map_or(from, |it| it.0);
    settings.insert("milena.tier.store".to_owned(), address.to_owned());
    let opened = BrokerConfig::new(settings)
        .map_err(|it| it.to_string())
        .and_then(|it| milena_object_store::open(&it)?.ok_or_else(|| "--from is empty".to_owned()));
    let (store, now_ms) = (opened.map_err(TierError::Refused)?, clock::unix_ms());
    let mut survey = Survey::read((&store, &store.address), options, &Image::default(), now_ms).await?;
    survey.check_objects(&store, is_deep, progress).await?;
    Ok(Verified {
        store_id: keys::text(survey.restore.source),
        age_seconds: (now_ms - survey.restore.backup.time_ms()) as f64 / 1_000.0,
        restored: survey.report(&survey.plan(crate::schemas::items(&survey).await?.1)),
        backups_ms: survey.times_ms,
        problems: survey.faults.into_iter().map(|it| it.1).collect(),
    })
}
