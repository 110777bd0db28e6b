//! Reads which topics a source has, and their settings.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::Target;
use milena_config::SchemaRules;
use milena_metadata::Resource;
use milena_metadata::decide::mirrors::settings::{self, Chosen, SourceSetting};
use milena_metadata::decide::mirrors::source::{SourceTopic, SourceTopics};
use milena_metadata::mirror::{Durability, Mirror, NameFilter};
use milena_mirror::is_provider_topic;
use milena_server_common::clock;
use milena_wire::Uuid;
use milena_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

use super::deletions::Deletions;
use super::{Layout, Source};
use crate::MirrorManager;
use crate::error::MirrorError;

/// Kafka's codes for the resource type of topics, and for a value that was set on a topic.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
/// Topics whose settings are asked for at once.
const TOPICS_PER_REQUEST: usize = 200;
/// For how long settings count as current.
const SETTINGS_KEPT_MS: i64 = 5_000;

/// What is remembered from one survey to the next.
#[derive(Default)]
pub(crate) struct Catalog {
    /// By name and id, with the time of the answer.
    settings: BTreeMap<(String, Uuid), (Chosen, i64)>,
    /// The guards that each copy has from the source.
    guards: BTreeMap<(String, Uuid), BTreeSet<String>>,
    deletions: Deletions,
}

/// The topics of a source at one moment.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) layout: Layout,
    pub(crate) topics: SourceTopics,
    /// Sentences about what is not copied.
    pub(crate) left_out: Vec<String>,
    /// A partition of its offsets topic has no leader, so that no broker lists the groups in it.
    pub(crate) lacks_coordinator: bool,
    /// All topics are gone after an outage, so their copies may be the only ones.
    pub(crate) may_have_lost_all: bool,
}

impl Catalog {
    /// Makes the next survey read all settings.
    pub(crate) fn forget_settings(&mut self) {
        self.settings.clear();
    }

    pub(crate) async fn survey(
        &mut self,
        manager: &MirrorManager,
        source: &Source,
        mirror: &Mirror,
    ) -> Result<Survey, MirrorError> {
        let mut survey = Survey { layout: source.layout(None).await?, ..Survey::default() };
        survey.lacks_coordinator = (survey.layout.0.get(milena_metadata::names::OFFSETS))
            .is_some_and(|topic| topic.partitions.iter().any(|it| it.leader_id < 0));
        let is_included = |name: &str| mirror.topics.included.iter().any(|it| NameFilter::fits(it, name));
        let providers = survey
            .layout
            .0
            .keys()
            .filter(|name| is_provider_topic(name) && is_included(name) && !mirror.copies_topic(name));
        survey
            .left_out
            .extend(providers.map(|name| format!("topic {name}: the source's provider writes it")));
        survey.layout.0.retain(|name, topic| !topic.is_internal && mirror.copies_topic(name));
        self.deletions.find(source, &manager.image(), mirror, &mut survey).await?;
        let described =
            survey.layout.0.iter().filter(|(_, it)| it.error_code == 0 && !it.partitions.is_empty());
        let keys: BTreeSet<_> = described.map(|(name, it)| (name.clone(), it.topic_id)).collect();
        self.read_settings(manager, source, &keys).await?;
        let mut reasons = BTreeMap::<(String, &str), Vec<&str>>::new();
        let (image, mut guards) = (manager.image(), std::mem::take(&mut self.guards));
        for key @ (name, id) in &keys {
            let mut partitions: Vec<_> = survey.layout.0[name].partitions.iter().collect();
            partitions.sort_by_key(|it| it.partition_index);
            let chosen = self.settings.get(key).map(|(chosen, _)| chosen);
            chosen
                .iter()
                .flat_map(|it| &it.left_out)
                .for_each(|(setting, why)| reasons.entry((setting.clone(), why)).or_default().push(name));
            let (mut overrides, mut followed) =
                (chosen.map(|it| it.overrides.clone()), guards.remove(key).unwrap_or_default());
            if let Some(theirs) = &mut overrides {
                let ours = image.overrides(&Resource::Topic(name.clone()));
                for own in settings::keep_own_guards(theirs, &ours, &mut followed) {
                    reasons.entry((own, "only this cluster has it, and it stays")).or_default().push(name);
                }
            }
            self.guards.extend((!followed.is_empty()).then(|| (key.clone(), followed)));
            // A partition that is being moved has more.
            let replicas = partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0);
            survey.topics.topics.push(SourceTopic {
                durability: Durability { replicas, min_isr: chosen.map_or(0, |it| it.min_isr).min(replicas) },
                name: name.clone(),
                id: *id,
                leader_epochs: partitions.iter().map(|it| it.leader_epoch).collect(),
                overrides,
            });
        }
        survey.left_out.extend(reasons.into_iter().map(|((setting, why), topics)| match topics[..] {
            [topic] => format!("setting {setting} of topic {topic}: {why}"),
            _ => format!("setting {setting} of {} topics, such as {}: {why}", topics.len(), topics[0]),
        }));
        Ok(survey)
    }

    async fn read_settings(
        &mut self,
        manager: &MirrorManager,
        source: &Source,
        topics: &BTreeSet<(String, Uuid)>,
    ) -> Result<(), MirrorError> {
        let now_ms = clock::monotonic_ms();
        self.settings
            .retain(|key, (_, read_ms)| topics.contains(key) && now_ms - *read_ms < SETTINGS_KEPT_MS);
        let due: Vec<_> = topics.iter().filter(|key| !self.settings.contains_key(key)).collect();
        for topics in due.chunks(TOPICS_PER_REQUEST) {
            let resource = |(name, _): &&(String, Uuid)| DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: name.as_str().into(),
                configuration_keys: None,
            };
            let request = DescribeConfigsRequest {
                resources: topics.iter().map(resource).collect(),
                ..Default::default()
            };
            let answer = source.ask(Target::Any, request, i16::MAX).await?;
            let has_rules = answer
                .results
                .iter()
                .flat_map(|it| &it.configs)
                .any(|it| it.config_source == SET_ON_TOPIC && SchemaRules::has_setting(&it.name));
            // Without the schemas of a separate registry, the rules would refuse every producer.
            let lacks_schemas =
                has_rules && !manager.image().registry().is_formed && !source.has_registry().await?;
            let config = manager.cluster.settings.broker();
            for result in answer.results.iter().filter(|it| it.error_code == 0) {
                let Some(key) = topics.iter().find(|(name, _)| result.resource_name == **name) else {
                    continue;
                };
                let settings = result.configs.iter().map(|it| SourceSetting {
                    name: it.name.to_string(),
                    value: it.value.as_ref().map(ToString::to_string),
                    is_set: it.config_source == SET_ON_TOPIC,
                });
                let settings = Vec::from_iter(settings);
                let mut chosen = settings::choose(&settings, &config).with_minimum(&settings, &config);
                for it in settings.iter().filter(|it| lacks_schemas && SchemaRules::has_setting(&it.name)) {
                    let why = "it is copied once this cluster has schemas; run `milena schema import`";
                    chosen
                        .left_out
                        .extend(chosen.overrides.remove(&it.name).map(|_| (it.name.clone(), why.to_owned())));
                }
                self.settings.insert((*key).clone(), (chosen, now_ms));
            }
        }
        Ok(())
    }
}
