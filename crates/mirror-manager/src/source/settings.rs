//! Reads a source's quotas and the settings of its groups, and its users.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::Target;
use milena_config::GroupConfig;
use milena_metadata::mirror::{Mirror, Setting};
use milena_metadata::records::{ConfigSet, QuotaSet};
use milena_metadata::{Command, Image, Record, Resource};
use milena_quotas::{Entity, Limit, QuotaKind};
use milena_reports::words::some_of;
use milena_transfer::{Kind, Part};
use milena_wire::ApiKey;
use milena_wire::describe_client_quotas::DescribeClientQuotasRequest;
use milena_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use milena_wire::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use milena_wire::list_config_resources::ListConfigResourcesRequest;

use super::{Source, SourceGroups, check};
use crate::error::MirrorError;

/// Kafka's codes for the resource type of groups, and for a value that was set on a group.
const GROUP: i8 = 32;
const SET_ON_GROUP: i8 = 8;
/// Groups whose settings are asked for at once.
const GROUPS_PER_REQUEST: usize = 200;

/// The codes of the SCRAM mechanisms that each user has a password for.
pub(crate) type Users = BTreeMap<String, Vec<i8>>;
/// Quotas and settings of groups with their values.
pub(crate) type Settings = BTreeMap<Setting, String>;

/// What a source has told of them.
#[derive(Default)]
pub(crate) struct SourceSettings {
    pub(crate) values: Settings,
    /// Why a kind is incomplete.
    pub(crate) unreadable: BTreeMap<Kind, String>,
    pub(crate) left_out: Vec<(Kind, String)>,
}

/// Those that a cluster has.
pub(crate) fn all_in(image: &Image) -> Settings {
    let records = [Kind::Quotas, Kind::GroupSettings].into_iter().flat_map(|it| it.records(image));
    Settings::from_iter(records.filter_map(|record| match record {
        Record::QuotaSet(it) => Some((Setting::Quota(it.entity, it.kind), it.limit?.get().to_string())),
        Record::ConfigSet(it) => Some((Setting::OfGroup(it.resource.name().to_owned(), it.name), it.value?)),
        _ => None,
    }))
}

pub(crate) fn kind_of(setting: &Setting) -> Kind {
    match setting {
        Setting::Quota(..) => Kind::Quotas,
        Setting::OfGroup(..) => Kind::GroupSettings,
    }
}

/// `None` if the cluster of `image` cannot have this value.
pub(crate) fn record(setting: &Setting, value: Option<String>, image: &Image) -> Option<Record> {
    let record = match (setting.clone(), value) {
        (Setting::Quota(entity, kind), None) => QuotaSet { entity, kind, limit: None }.into(),
        (Setting::Quota(entity, kind), Some(value)) => {
            QuotaSet { entity, kind, limit: Some(Limit::new(kind, value.parse().ok()?).ok()?) }.into()
        }
        (Setting::OfGroup(group, name), value) => {
            GroupConfig::validate(&value.iter().map(|it| (name.clone(), it.clone())).collect()).ok()?;
            ConfigSet { resource: Resource::Group(group), name, value }.into()
        }
    };
    Command::on(image, vec![record]).ok()?.records.pop()
}

/// A phrase for the operator.
pub(crate) fn left_out(setting: &Setting, why: &str) -> (Kind, String) {
    let what = match setting {
        Setting::Quota(entity, kind) => format!(
            "quota {} of {}",
            kind.name(),
            some_of(entity.parts().map(|(of, name)| format!(
                "{} {}",
                of.name(),
                name.get().unwrap_or("<default>")
            )))
        ),
        Setting::OfGroup(group, name) => format!("setting {name} of group {group}"),
    };
    (kind_of(setting), format!("{what}: {why}"))
}

impl SourceSettings {
    /// Reads them for the cluster of `image`.
    pub(crate) async fn read(source: &Source, mirror: &Mirror, groups: &SourceGroups, image: &Image) -> Self {
        let mut found = Self::default();
        let read = [
            (Kind::Quotas, found.read_quotas(source, mirror).await),
            (Kind::GroupSettings, found.read_groups(source, mirror, groups).await),
        ];
        found
            .unreadable
            .extend(read.into_iter().filter_map(|(kind, result)| Some((kind, result.err()?.to_string()))));
        let invalid =
            found.values.extract_if(.., |it, value| record(it, Some(value.clone()), image).is_none());
        found.left_out.extend(invalid.map(|(it, _)| left_out(&it, "this cluster does not accept it")));
        found
    }

    pub(crate) fn part(&self, kind: Kind) -> Part {
        self.unreadable.get(&kind).cloned().map_or_else(
            || Part::Read(self.values.keys().filter(|it| kind_of(it) == kind).count()),
            Part::Unreadable,
        )
    }

    async fn read_quotas(&mut self, source: &Source, mirror: &Mirror) -> Result<(), MirrorError> {
        let answer = source.ask(Target::Any, DescribeClientQuotasRequest::default(), i16::MAX).await?;
        check(|| "them without DescribeConfigs on its cluster".to_owned(), answer.error_code)?;
        for entry in answer.entries.iter().flatten() {
            let entity =
                Entity::new(entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref()))).ok();
            // It would hold for the clients of this cluster's own topics too.
            let is_too_wide =
                entry.entity.iter().all(|it| it.entity_name.is_none()) && mirror.topics.included != ["*"];
            for it in &entry.values {
                match entity
                    .clone()
                    .zip(QuotaKind::from_name(&it.key))
                    .map(|(entity, kind)| Setting::Quota(entity, kind))
                {
                    Some(quota) if is_too_wide => {
                        self.left_out.push(left_out(&quota, "a mirror with --topics copies no default"))
                    }
                    Some(quota) => _ = self.values.insert(quota, it.value.to_string()),
                    None => self
                        .left_out
                        .push((Kind::Quotas, format!("quota {}: Milena has no such quota", it.key))),
                }
            }
        }
        Ok(())
    }

    async fn read_groups(
        &mut self,
        source: &Source,
        mirror: &Mirror,
        groups: &SourceGroups,
    ) -> Result<(), MirrorError> {
        let versions = source.client.versions(Target::Any).await?;
        // Groups have settings from Apache Kafka 4.0 on.
        if versions.highest(ApiKey::ConsumerGroupHeartbeat, i16::MAX) < Some(1) {
            return Ok(());
        }
        let mut names = BTreeSet::from_iter(groups.groups.keys().cloned());
        if versions.highest(ApiKey::ListConfigResources, i16::MAX) >= Some(1) {
            let answer = source
                .ask(Target::Any, ListConfigResourcesRequest { resource_types: vec![GROUP] }, i16::MAX)
                .await?;
            if answer.error_code == 0 {
                names = answer
                    .config_resources
                    .iter()
                    .map(|it| it.resource_name.to_string())
                    .filter(|it| mirror.groups.matches(it))
                    .collect();
            }
        }
        let resource = |name: &String| DescribeConfigsResource {
            resource_type: GROUP,
            resource_name: name.as_str().into(),
            configuration_keys: None,
        };
        let mut outcome = Ok(());
        for names in Vec::from_iter(names).chunks(GROUPS_PER_REQUEST) {
            let request = DescribeConfigsRequest {
                resources: names.iter().map(resource).collect(),
                ..Default::default()
            };
            for result in source.ask(Target::Any, request, i16::MAX).await?.results {
                let group = result.resource_name.to_string();
                outcome =
                    outcome.and(check(|| format!("DescribeConfigs on group {group}"), result.error_code));
                let set = result.configs.iter().filter(|it| it.config_source == SET_ON_GROUP);
                self.values.extend(set.filter_map(|it| {
                    Some((
                        Setting::OfGroup(group.clone(), it.name.to_string()),
                        it.value.as_ref()?.to_string(),
                    ))
                }));
            }
        }
        outcome
    }
}

impl Source {
    /// Its users with passwords.
    pub(crate) async fn users(&self) -> Result<Users, MirrorError> {
        let answer =
            self.ask(Target::Any, DescribeUserScramCredentialsRequest { users: None }, i16::MAX).await?;
        check(|| "its users".to_owned(), answer.error_code)?;
        let users = answer.results.iter();
        Ok(users
            .map(|it| (it.user.to_string(), it.credential_infos.iter().map(|it| it.mechanism).collect()))
            .collect())
    }
}
