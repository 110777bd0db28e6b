//! The cluster's metadata at one moment.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use milena_config::Overrides;
use milena_levels::Level;
use milena_quotas::Quotas;
use milena_security::{Acls, DelegationToken, ScramCredential, ScramHash, Secret};
use milena_state_machine::Changes;
use milena_state_machine::Founding;
use milena_wire::Uuid;

use crate::decide::lost_ends::LostEnd;
use crate::decide::replacements::Replacement;
use crate::deleted_epochs::DeletedEpochs;
use crate::deletion::Deletion;
use crate::mirror::Mirrors;
use crate::tier::Tiers;
use crate::{Broker, BrokerId, DedicatedController, Partition, PublicTopicId, Record, Resource, names};

/// All metadata at one moment. Cloning costs a few reference counts; a changed copy shares what did not change.
///
/// An image never changes while a reader holds it. [`crate::Delta`] gives the difference between two images.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Image {
    pub(crate) index: u64,
    pub(crate) cluster_id: Option<Arc<str>>,
    pub(crate) brokers: OrdMap<BrokerId, Arc<Broker>>,
    pub(crate) controllers: OrdMap<BrokerId, Arc<DedicatedController>>,
    pub(crate) topics: OrdMap<[u8; 16], Topic>,
    pub(crate) names: OrdMap<Arc<str>, Uuid>,
    pub(crate) collisions: OrdMap<Arc<str>, Arc<str>>,
    pub(crate) configs: OrdMap<Resource, Arc<Overrides>>,
    pub(crate) features: OrdMap<Arc<str>, i16>,
    pub(crate) next_producer_id: i64,
    pub(crate) acls: Acls,
    pub(crate) users: OrdMap<(Arc<str>, ScramHash), Arc<ScramCredential>>,
    pub(crate) secret: Option<Secret>,
    pub(crate) quotas: Quotas,
    pub(crate) delegation_tokens: OrdMap<Arc<str>, Arc<DelegationToken>>,
    pub(crate) mirrors: Mirrors,
    pub(crate) tiers: Tiers,
    pub(crate) registry: crate::registry::RegistryStage,
    pub(crate) import_notes: OrdMap<Arc<str>, Arc<str>>,
    pub(crate) imported_coordinator_epoch: Option<i32>,
    pub(crate) founding: Option<Founding>,
    pub(crate) late_founders: OrdSet<BrokerId>,
    pub(crate) lost_ends: OrdMap<(Uuid, i32), LostEnd>,
    pub(crate) replacements: OrdMap<Uuid, Replacement>,
    pub(crate) deleted_epochs: DeletedEpochs,
    pub(crate) deletions: OrdMap<Uuid, Arc<Deletion>>,
    /// Stored and public ids of topics that have had another name, in both directions.
    pub(crate) exchanged_ids: OrdMap<Uuid, Uuid>,
}

/// A topic of an [`Image`].
#[derive(Debug, Clone, PartialEq)]
pub struct Topic {
    pub name: Arc<str>,
    /// Its id; a topic created again under the same name has another one (KIP-516). Clients get [`Image::to_public`].
    pub id: Uuid,
    /// Its partitions by number, without gaps.
    pub partitions: Vector<Arc<Partition>>,
}

impl Topic {
    /// The record of partition `index`.
    pub fn partition(&self, index: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// The partitions with their numbers.
    pub fn iter(&self) -> impl Iterator<Item = (i32, &Arc<Partition>)> {
        (0..).zip(self.partitions.iter())
    }

    /// The number of replicas of its first partition, which counts as the topic's replication factor.
    pub fn replication_factor(&self) -> usize {
        self.partitions.front().map_or(0, |partition| match partition.moving {
            // Clients do not expect the additional replica of a move that they did not ask for.
            Some(_) => partition.target().len(),
            None => partition.replicas.len(),
        })
    }

    /// Whether clients may not write to it.
    pub fn is_internal(&self) -> bool {
        names::is_internal(&self.name)
    }
}

impl Image {
    /// The id of the directory with a node's metadata log.
    pub fn directory_of(&self, id: BrokerId) -> Option<Uuid> {
        self.broker(id)
            .and_then(|it| it.log_dirs.first().copied())
            .or_else(|| Some(self.controller(id)?.directory))
    }

    /// Index of the last command that changed this state; 0 before the first. Commands carry it, so that one decided
    /// on another state does nothing.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The cluster's id, once it was formatted.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// All registered brokers by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// All nodes that are registered as dedicated controllers, by id.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<DedicatedController>> {
        self.controllers.values()
    }

    /// The node with this id, if it is a dedicated controller.
    pub fn controller(&self, id: BrokerId) -> Option<&Arc<DedicatedController>> {
        self.controllers.get(&id)
    }

    /// Brokers that are not fenced. Clients see only these.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers.values().filter(|broker| !broker.fenced)
    }

    /// Whether the broker may lead and enter an ISR.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// All topics in the order of their names.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.names.values().filter_map(|id| self.topic_by_id(*id))
    }

    /// All topics in the order of their names, from the first one that is not before `name`.
    pub fn topics_from<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Topic> {
        self.names.range(Arc::<str>::from(name)..).filter_map(|(_, id)| self.topic_by_id(*id))
    }

    pub fn topic_count(&self) -> usize {
        self.names.len()
    }

    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topic_by_id(*self.names.get(name)?)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Topic> {
        self.stored_topic(id).filter(|_| !self.deletions.contains_key(&id))
    }

    /// The id of a topic in requests and responses. It differs from the stored id after a restore under another name:
    /// clients that still have the former id would write to this topic when they mean the former name.
    pub fn to_public(&self, stored_id: Uuid) -> PublicTopicId {
        PublicTopicId(self.exchanged_ids.get(&stored_id).copied().unwrap_or(stored_id))
    }

    /// The inverse of [`Self::to_public`]. A former id gives one that no topic has.
    pub fn to_stored(&self, id: PublicTopicId) -> Uuid {
        self.exchanged_ids.get(&id.0).copied().unwrap_or(id.0)
    }

    /// The topic that a request means by this id.
    pub fn public_topic(&self, id: PublicTopicId) -> Option<&Topic> {
        self.topic_by_id(self.to_stored(id))
    }

    /// Whether a topic has had another name, even if it has its first one again.
    pub fn was_renamed(&self, stored_id: Uuid) -> bool {
        self.exchanged_ids.contains_key(&stored_id)
    }

    /// The partition `index` of the topic `id`.
    pub fn partition(&self, id: Uuid, index: i32) -> Option<&Arc<Partition>> {
        self.topic_by_id(id)?.partition(index)
    }

    /// The settings that were overridden on a resource; empty for one without.
    pub fn overrides(&self, resource: &Resource) -> Arc<Overrides> {
        self.configs.get(resource).cloned().unwrap_or_default()
    }

    /// All resources with overrides, but for hidden topics.
    pub fn resources(&self) -> impl Iterator<Item = &Resource> {
        self.configs.keys().filter(|it| !matches!(it, Resource::Topic(name) if names::is_hidden(name)))
    }

    /// Finalized features with their levels, in the order of their names.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (&**name, *level))
    }

    /// The level of a feature; 0 when it is not finalized.
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The level that the cluster writes at.
    pub fn level(&self) -> Level {
        Level::of_feature(self.feature(milena_levels::FEATURE))
    }

    /// First producer id that is not yet given out.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// The access control lists.
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// A user's stored credential for a SCRAM mechanism.
    pub fn credential(&self, user: &str, hash: ScramHash) -> Option<&Arc<ScramCredential>> {
        self.users.get(&(user.into(), hash))
    }

    /// All users with a password, once for each mechanism.
    pub fn users(&self) -> impl Iterator<Item = (&str, ScramHash, &ScramCredential)> {
        self.users.iter().map(|((user, hash), credential)| (&**user, *hash, &**credential))
    }

    /// The secret that all brokers share; none before there are users.
    pub fn secret(&self) -> Option<&Secret> {
        self.secret.as_ref()
    }

    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub fn delegation_token(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.delegation_tokens.get(id)
    }

    /// All delegation tokens, in the order of their ids. Some may have expired.
    pub fn delegation_tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.delegation_tokens.values()
    }

    /// Every partition of every topic, by topic id and number.
    pub(crate) fn all_partitions(&self) -> impl Iterator<Item = (Uuid, i32, &Arc<Partition>)> {
        self.topics
            .values()
            .flat_map(|topic| topic.iter().map(|(index, partition)| (topic.id, index, partition)))
    }

    /// The image as it will be once these records are committed at `index`. Its own [`Image::index`] stays as it is, since
    /// a command must carry the one that it was decided on.
    pub fn with(&self, index: u64, records: &[Record]) -> Image {
        let mut next = self.clone();
        for record in records {
            let mut record = record.clone();
            record.committed(index);
            record.replay(&mut next, &mut Changes::ignored());
        }
        next
    }
}
