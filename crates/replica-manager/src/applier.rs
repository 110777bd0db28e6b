//! Applies committed metadata to this broker: opens, configures and removes partitions, then publishes the image to
//! request handlers.
//!
//! Disk work runs here and not in the Raft state machine, so that a slow disk delays changes of topics but not
//! elections.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_cluster::Committed;
use milena_config::tables::RETIRED_TOPIC_SETTINGS;
use milena_config::{BrokerConfig, Layer, TopicConfig, agreement};
use milena_group::TopicId;
use milena_host::Instant;
use milena_host::waiting::block_on;
use milena_log::recovery::{Others, Policy, Step};
use milena_log::{Error, LastShutdown, Reason};
use milena_metadata::decide::{broker_files, omitted};
use milena_metadata::{BrokerId, Delta, Image, Partition, PartitionChanged, Resource, Topic};
use milena_partition::Lives;
use milena_replica::{lives, origin};
use milena_replica::{owner_of, step_while_open};
use milena_server_common::settings::Settings;
use milena_server_common::task::{self, Task};
use milena_server_common::view::View;
use milena_wire::Uuid;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};

use super::applier_queue::{ApplierQueue, ApplierTask};
use crate::data_dirs::DataDirs;
use crate::in_parallel::{in_background, in_parallel};
use crate::partitions::{Loss, Partitions};
use crate::replica::{RemoteReader, Replica};
use crate::replication::{Fetchers, IsrQueue, PartitionKey};

/// Interval between attempts to open partitions whose opening failed with a temporary error.
const OPEN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// From this many new partitions on, several threads create them.
const CREATE_IN_PARALLEL: usize = 256;

/// From this many new partitions on, one sync of the whole data directory makes their directories durable. It also
/// waits for all other writes to that disk, so for fewer partitions each first append syncs its own directory.
const SYNC_TOGETHER: usize = 32;

/// Keeps the open partitions and the published view in step with the committed image.
pub struct Applier {
    pub broker: BrokerId,
    /// The committed metadata.
    pub committed: Committed,
    /// The metadata that this broker has applied.
    pub view: Arc<View>,
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    pub settings: Arc<Settings>,
    /// Fetch the partitions that this broker follows.
    pub fetchers: Arc<Fetchers>,
    /// Queue of led partitions whose ISR may have to change.
    pub isr: Arc<IsrQueue>,
    /// Reads from tiered storage; `None` on a broker without a store.
    pub remote: Option<Arc<dyn RemoteReader>>,
    /// Partitions that could not be opened because of a temporary error: a full disk, or no free file descriptors.
    pub unopened: Mutex<BTreeSet<PartitionKey>>,
    /// Partitions whose log was found damaged and was left unchanged.
    pub damaged: Mutex<BTreeSet<(Uuid, i32)>>,
}

fn log_shared_settings(before: &BrokerConfig, now: &BrokerConfig) {
    for setting in agreement::rows().map(|it| it.name) {
        let [old, new] =
            [before, now].map(|it| it.layer(Layer::Static).get(setting).map_or("unset", String::as_str));
        if old != new {
            info!(
                event = "setting",
                setting, old, new, "this broker follows the files of the cluster's brokers"
            );
        }
    }
}

impl Applier {
    /// Returns whether the cluster's values of shared settings have changed.
    fn apply_settings(&self, image: &Image) -> bool {
        let has_changed = self.settings.apply(image, self.broker);
        self.fetchers.set_count(self.settings.broker().num_replica_fetchers() as u32);
        for it in has_changed.then(|| broker_files::differences(image)).into_iter().flatten() {
            if it.in_force.is_some() {
                warn!(
                    setting = it.name,
                    "the brokers' files differ; a value changes when all brokers have it"
                );
            }
        }
        has_changed
    }

    /// Applies everything committed so far, opening logs on several threads. Returns the partitions with a damaged log.
    pub fn start(&self) -> BTreeSet<(Uuid, i32)> {
        let image = self.committed.image();
        self.apply_settings(&image);
        self.data_dirs.write_at(image.level());
        self.data_dirs.follow_names(&image);
        let delta = Delta::between(&self.view.image(), &image);
        let lives = lives(&image);
        in_parallel(&delta.partitions, |change| self.apply_partition(&image, &lives, change));
        // After a crash no directory is known to be durable.
        if self.data_dirs.all().iter().any(|dir| dir.last_shutdown() != LastShutdown::Clean) {
            self.make_durable(&delta);
        }
        self.view.publish(image);
        let data_dirs = Arc::clone(&self.data_dirs);
        in_background(move || data_dirs.clear_leftovers());
        std::mem::take(&mut *self.damaged.lock().unwrap())
    }

    /// Follows the committed image until `shutdown`. It awaits `topics_deleted` before it applies the next image.
    pub async fn run(
        self: Arc<Self>,
        topics_deleted: impl Fn(Vec<TopicId>) -> Task,
        shutdown: CancellationToken,
    ) {
        let mut queue = ApplierQueue::new(self.committed.changes(), OPEN_RETRY_INTERVAL);
        loop {
            let task = tokio::select! {
                () = shutdown.cancelled() => None,
                task = queue.next(self.has_unopened()) => task,
            };
            let Some(task) = task else { return };
            let applier = Arc::clone(&self);
            let apply = task::blocking(move || match task {
                ApplierTask::Apply => applier.apply(),
                ApplierTask::RetryUnopened => {
                    applier.retry_unopened();
                    Vec::new()
                }
            });
            let deleted = apply.await.unwrap_or_default();
            // A log found damaged after the start: another replica may take over as leader.
            for (topic, index) in std::mem::take(&mut *self.damaged.lock().unwrap()) {
                self.partitions.mark_lost(topic, index, Loss::InThisRun);
            }
            if !deleted.is_empty() {
                topics_deleted(deleted).await;
            }
        }
    }

    fn has_unopened(&self) -> bool {
        !self.unopened.lock().unwrap().is_empty()
    }

    /// Tries again to open partitions that could not be opened and still exist.
    fn retry_unopened(&self) {
        if !self.data_dirs.have_space() {
            return;
        }
        let waiting = self.unopened.lock().unwrap().clone();
        let image = self.view.image();
        let lives = lives(&image);
        self.data_dirs.follow_names(&image);
        for key in waiting {
            let PartitionKey { topic: id, index } = key;
            let topic = image.stored_topic(id);
            let after = topic
                .and_then(|topic| topic.partition(index))
                .filter(|it| it.replicas.contains(&self.broker));
            if let (Some(topic), Some(after)) = (topic, after) {
                let (name, after) = (Arc::clone(&topic.name), Arc::clone(after));
                let change = PartitionChanged { name, topic: id, index, before: None, after };
                self.apply_partition(&image, &lives, &change);
                if self.partitions.get(id, index).is_none() {
                    continue;
                }
                info!(topic = %change.name, partition = index, "partition online");
            }
            self.unopened.lock().unwrap().remove(&key);
            self.partitions.open_errors.lock().unwrap().remove(&key);
        }
    }

    /// Applies the difference between the published image and the committed one. Returns the deleted topics.
    fn apply(self: Arc<Self>) -> Vec<TopicId> {
        let began = Instant::now();
        let image = self.committed.image();
        let delta = Delta::between(&self.view.image(), &image);
        // Before the roles: a new leader compares its log with the tier.
        for (topic, index) in image.tiers().changed_since(self.view.image().tiers()) {
            if let Some(replica) = self.partitions.get(topic, index) {
                replica.set_tier(image.stored_pointer(topic, index).cloned());
            }
        }
        if delta.is_empty() {
            self.view.publish(image);
            return Vec::new();
        }
        let before = Arc::clone(&self.settings.broker());
        let concerns_settings = !(delta.configs.is_empty() && delta.brokers.is_empty());
        let has_new_defaults = concerns_settings && self.apply_settings(&image);
        if has_new_defaults {
            log_shared_settings(&before, &self.settings.broker());
        }
        if delta.features {
            self.data_dirs.write_at(image.level());
            for replica in self.partitions.all() {
                replica.begin_summary();
                replica.see_level(image.level());
            }
        }
        // A deleted topic goes first: a topic created again under its name needs the directory names.
        let mut removed_dirs = Vec::new();
        for topic in &delta.deleted {
            removed_dirs.extend(self.drop_topic(topic));
        }
        let renamed = Vec::from_iter(delta.renamed.iter().flat_map(|id| self.partitions.of_topic(*id)));
        let successors =
            Vec::from_iter(renamed.iter().map(|it| (it, block_on(&Handle::current(), it.successor.lock()))));
        if !delta.renamed.is_empty() {
            delta.renamed.iter().for_each(|id| self.release_topic(*id));
            self.data_dirs.follow_names(&image);
        }
        delta.partitions.iter().for_each(|change| self.partitions.changes.count(self.broker, change));
        let lives = lives(&image);
        if !delta.brokers.is_empty() {
            self.partitions.all().iter().for_each(|replica| replica.see_brokers(&lives));
        }
        let apply = |change: &&PartitionChanged| self.apply_partition(&image, &lives, change);
        let (new, changed): (Vec<_>, Vec<_>) =
            delta.partitions.iter().partition(|change| change.before.is_none());
        removed_dirs.extend(changed.iter().filter_map(apply));
        match new.len() < CREATE_IN_PARALLEL {
            true => removed_dirs.extend(new.iter().filter_map(apply)),
            false => removed_dirs.extend(in_parallel(&new, apply).into_iter().flatten()),
        }
        let defaults = has_new_defaults.then_some(Resource::ALL_BROKERS);
        delta.configs.iter().chain(&defaults).for_each(|resource| self.configure(&image, resource));
        for (replica, mut successor) in successors {
            *successor = self.partitions.get(replica.topic_id, replica.index);
        }
        self.make_durable(&delta);
        self.data_dirs.removals.fetch_add(removed_dirs.len(), Ordering::Relaxed);
        self.view.publish(image);
        debug!(
            index = self.view.image().index(),
            partitions = delta.partitions.len(),
            elapsed_us = began.elapsed().as_micros(),
            "metadata applied"
        );
        if !removed_dirs.is_empty() {
            let data_dirs = Arc::clone(&self.data_dirs);
            in_background(move || {
                removed_dirs.iter().for_each(|path| data_dirs.remove(path));
                data_dirs.removals.fetch_sub(removed_dirs.len(), Ordering::Relaxed);
            });
        }
        delta.deleted.iter().map(|topic| TopicId(topic.id.0)).collect()
    }

    /// Makes the directories of many new partitions durable in the background. Otherwise the first record of each
    /// partition would wait for a sync: for a topic of a thousand partitions, or transaction markers in as many.
    fn make_durable(&self, delta: &Delta) {
        let new = delta.partitions.iter().filter(|change| change.before.is_none());
        let replicas: Vec<_> =
            new.filter_map(|change| self.partitions.get(change.topic, change.index)).collect();
        if replicas.len() < SYNC_TOGETHER {
            return;
        }
        let data_dirs = Arc::clone(&self.data_dirs);
        in_background(move || data_dirs.make_durable(&replicas));
    }

    /// Closes the replicas of a topic that has another name. The changes of its partitions open them again.
    fn release_topic(&self, id: Uuid) {
        for replica in self.partitions.of_topic(id) {
            self.fetchers.stop(PartitionKey::of(&replica));
            if replica.has_failed() || self.data_dirs.of(&replica).has_failed() {
                self.partitions.mark_lost(id, replica.index, Loss::InThisRun);
                self.data_dirs.of(&replica).give_up(&replica);
                replica.abandon();
            }
            self.data_dirs.release(&replica);
        }
        self.partitions.remove_replicas(id);
    }

    fn drop_topic(&self, topic: &Topic) -> Vec<PathBuf> {
        info!(topic = %topic.name, id = %topic.id, "topic deleted");
        let replicas = self.partitions.remove_topic(topic.id);
        replicas.iter().for_each(|it| self.fetchers.stop(PartitionKey::of(it)));
        let abandoned = replicas.iter().filter(|it| it.abandon().is_some());
        let mut removed_dirs: Vec<_> =
            abandoned.filter_map(|it| self.data_dirs.rename_deleted(it, Reason::Request)).collect();
        let unopened = topic.iter().filter_map(|(index, _)| {
            self.data_dirs.drop_unopened(&topic.name, topic.id, index, Reason::Request)
        });
        removed_dirs.extend(unopened);
        removed_dirs
    }

    /// Applies the change of one partition; the order of the steps matters. Returns the directory to remove if this
    /// broker is no longer a replica.
    fn apply_partition(&self, image: &Image, lives: &Lives, change: &PartitionChanged) -> Option<PathBuf> {
        let key = PartitionKey { topic: change.topic, index: change.index };
        let leads = change.after.leader == Some(self.broker);
        let is_replica = change.after.replicas.contains(&self.broker);
        // Fetching stops before this broker leads: a leader never fetches its own partition.
        if leads || !is_replica {
            self.fetchers.stop(key);
        }
        if !is_replica {
            return self.drop_partition(change);
        }
        if change.after.is_lost(self.broker) {
            self.partitions.mark_lost(change.topic, change.index, Loss::InMetadata);
        } else if was_lost(self.broker, change)
            && self.partitions.restore_lost(change.topic, change.index, leads)
        {
            self.data_dirs.forget_lost(&change.name, change.index);
        }
        let replica = match self.partitions.get(change.topic, change.index) {
            Some(replica) if self.is_handed_over(&replica, &change.after) => {
                self.partitions.remove(change.topic, change.index);
                self.data_dirs.of(&replica).give_up(&replica);
                replica.abandon();
                self.open_partition(image, lives, change)?
            }
            Some(replica) => replica,
            // The directory of this replica has failed. It must not be created anew in another directory: there it
            // would be empty.
            None if self.partitions.is_lost(change.topic, change.index) => {
                self.fetchers.stop(key);
                return None;
            }
            None => self.open_partition(image, lives, change)?,
        };
        if let Some(topic) = image.stored_topic(change.topic) {
            replica.set_origin(origin(image, topic, change.index));
        }
        let transition = replica.apply(&change.after);
        match change.after.leader {
            Some(leader) if leader != self.broker => self.fetchers.follow(&replica, leader, transition),
            _ => self.fetchers.stop(key),
        }
        None
    }

    /// Whether another broker has taken over a partition whose log is damaged here, so that this replica can be copied
    /// anew. That needs a new leader epoch. A leader remembers how far each follower fetched, and might admit a
    /// follower to the ISR for a log that it no longer has.
    fn is_handed_over(&self, replica: &Replica, after: &Partition) -> bool {
        let step = || step_while_open(self.settings.broker().log_damage(), self.broker, after, Others::Have);
        replica.needs_copy()
            && replica.end().is_some_and(|(epoch, _)| epoch < after.leader_epoch)
            && step() == Step::SetAside
    }

    /// Opens the log of a partition, or creates it. The replica has no role yet.
    fn open_partition(
        &self,
        image: &Image,
        lives: &Lives,
        change: &PartitionChanged,
    ) -> Option<Arc<Replica>> {
        // The partitions of a topic share their settings. If this image changes them, all get the new ones afterwards.
        let config = self.partitions.config_of(change.topic);
        let config = config.unwrap_or_else(|| Arc::new(self.topic_config(image, change.topic, &change.name)));
        let settings = self.settings.broker();
        let mut owner = owner_of(settings.log_damage(), self.broker, &change.after);
        if was_lost(self.broker, change) && change.after.leader == Some(self.broker) {
            // An operator elected this replica although it lacks records.
            owner.policy = Policy::Cut;
        }
        let (name, cordoned) = ((&*change.name, change.topic, change.index), settings.cordoned_log_dirs());
        let tier = image.stored_pointer(change.topic, change.index).cloned();
        match self.data_dirs.open_partition(name, &config, tier.as_deref(), owner, cordoned) {
            Ok(opened) => {
                let replica = Arc::new(Replica::new(
                    (Arc::clone(&change.name), change.topic, change.index),
                    self.broker.0,
                    config,
                    opened,
                    Arc::clone(&self.isr),
                    (tier, self.remote.clone()),
                ));
                replica.see_brokers(lives);
                replica.see_level(image.level());
                self.partitions.insert(Arc::clone(&replica));
                Some(replica)
            }
            Err(error) if self.data_dirs.is_of_lost(&error) => {
                error!(topic = %change.name, partition = change.index, %error, "partition offline: its data directory has failed");
                self.partitions.mark_lost(change.topic, change.index, Loss::InThisRun);
                None
            }
            // Only this partition goes offline.
            Err(error) => {
                // Damage is permanent. A change of the metadata tries again: once another broker leads, this copy may
                // be replaced.
                let may_pass = !matches!(error, Error::Damaged { .. } | Error::Offline { .. });
                if matches!(error, Error::Damaged { .. }) {
                    self.damaged.lock().unwrap().insert((change.topic, change.index));
                }
                let key = PartitionKey { topic: change.topic, index: change.index };
                let mut unopened = self.unopened.lock().unwrap();
                let is_known = match may_pass {
                    true => !unopened.insert(key),
                    false => unopened.remove(&key) | matches!(error, Error::Offline { .. }),
                };
                drop(unopened);
                match may_pass && is_known {
                    true => self.partitions.open_errors.lock().unwrap().insert(key, error.to_string()),
                    false => self.partitions.open_errors.lock().unwrap().remove(&key),
                };
                if !is_known {
                    error!(topic = %change.name, partition = change.index, %error, "partition offline");
                }
                None
            }
        }
    }

    /// Stops serving a partition that a reassignment took from this broker.
    fn drop_partition(&self, change: &PartitionChanged) -> Option<PathBuf> {
        let Some(replica) = self.partitions.remove(change.topic, change.index) else {
            return self.data_dirs.drop_unopened(&change.name, change.topic, change.index, Reason::Moved);
        };
        info!(topic = %replica.topic, partition = replica.index, "this broker is no longer a replica");
        replica.abandon()?;
        self.data_dirs.rename_deleted(&replica, Reason::Moved)
    }

    /// Applies changed settings to the topics that they concern.
    fn configure(&self, image: &Image, resource: &Resource) {
        match resource {
            Resource::Topic(name) if name != omitted::NOTES => {
                let overrides = image.overrides(resource);
                for setting in
                    RETIRED_TOPIC_SETTINGS.iter().filter(|setting| overrides.contains_key(**setting))
                {
                    warn!(topic = name, setting, "setting was removed in Kafka 4.0 and has no effect");
                }
                if let Some(topic) = image.topic(name) {
                    self.configure_topic(image, topic);
                }
            }
            // Broker settings contain the defaults of topics.
            Resource::Broker(_) | Resource::Topic(_) => {
                image.stored_topics().for_each(|topic| self.configure_topic(image, topic))
            }
            Resource::ClientMetrics(_) | Resource::Group(_) => {}
        }
    }

    fn configure_topic(&self, image: &Image, topic: &Topic) {
        let config = Arc::new(self.topic_config(image, topic.id, &topic.name));
        self.partitions.of_topic(topic.id).iter().for_each(|replica| replica.configure(Arc::clone(&config)));
    }

    fn topic_config(&self, image: &Image, id: Uuid, name: &str) -> TopicConfig {
        let own = image.overrides(&Resource::Topic(name.to_owned()));
        let mut overrides =
            omitted::keep_records(image, &self.settings.broker(), id, &own).map_or(own, Arc::new);
        // Their logs stay empty, and would reserve gigabytes.
        if milena_metadata::names::is_internal(name) {
            Arc::make_mut(&mut overrides).insert("preallocate".to_owned(), "false".to_owned());
        }
        let config = TopicConfig::resolve(&overrides, &self.settings.broker());
        if config.schema_rules().is_some() {
            self.partitions.has_schema_rules.get_or_init(|| ());
        }
        config
    }
}

fn was_lost(me: BrokerId, change: &PartitionChanged) -> bool {
    change.before.as_ref().is_some_and(|before| before.is_lost(me))
}
