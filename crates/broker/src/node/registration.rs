//! Registers a process as the broker with its id, and creates the cluster metadata if there is none (KIP-631).

use std::time::Duration;

use milena_cluster::liveness::Liveness;
use milena_cluster::{ChangeError, Controller, Explained, Members, raft_status};
use milena_config::BrokerConfig;
use milena_controller::levels;
use milena_log::MetaProperties;
use milena_metadata::decide::brokers::{self, Kept, Registration};
use milena_metadata::decide::{broker_files, downtime, longest_log, lost_ends, placement, protection};
use milena_metadata::{BrokerEpoch, BrokerId, Endpoint, Image, Refusal, Topic};
use milena_quorum::GroupHandle;
use milena_replica_manager::data_dirs::DataDirs;
use milena_server_common::clock;
use milena_wire::Uuid;
use tokio::time::Instant;
use tracing::warn;

use crate::node::formation::{JoinService, duplicate_node};
use crate::node::member::Member;

/// Pause before a step of the start is tried again.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Longest wait until the state of all other brokers is known: longer than the time after which a silent one counts as
/// dead.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The end of a node's attempts to register. It moves while the node catches up with its Raft groups.
pub(crate) struct Deadline<'a> {
    pub(crate) at: Instant,
    max_wait: Duration,
    members: &'a Members,
    steps: u64,
}

impl<'a> Deadline<'a> {
    pub(crate) fn new(config: &BrokerConfig, members: &'a Members) -> Self {
        let max_wait = Duration::from_millis(config.initial_broker_registration_timeout_ms().max(1) as u64);
        Self { at: Instant::now() + max_wait, max_wait, members, steps: 0 }
    }

    pub(crate) fn has_passed(&mut self) -> bool {
        let steps = self.members.groups.iter().map(GroupHandle::catch_up_steps).sum();
        if std::mem::replace(&mut self.steps, steps) < steps {
            self.at = Instant::now() + self.max_wait;
        }
        Instant::now() >= self.at
    }
}

pub(crate) struct BrokerRegistration<'a> {
    pub(crate) config: &'a BrokerConfig,
    pub(crate) meta: &'a MetaProperties,
    pub(crate) incarnation: Uuid,
    pub(crate) endpoints: &'a [Endpoint],
    /// This node as other nodes see it; `None` if there are no peers.
    pub(crate) join_service: Option<&'a JoinService>,
    pub(crate) data_dirs: &'a DataDirs,
    /// State of the other brokers; `None` if there are no peers.
    pub(crate) liveness: Option<Liveness>,
    /// The members of the quorums.
    pub(crate) members: &'a Members,
}

impl<'a> BrokerRegistration<'a> {
    pub(crate) fn new(
        config: &'a BrokerConfig,
        meta: &'a MetaProperties,
        endpoints: &'a [Endpoint],
        data_dirs: &'a DataDirs,
        members: &'a Members,
    ) -> Self {
        let (join_service, liveness) = (None, None);
        Self {
            config,
            meta,
            incarnation: milena_random::uuid(),
            endpoints,
            join_service,
            data_dirs,
            liveness,
            members,
        }
    }

    fn id(&self) -> BrokerId {
        BrokerId(self.meta.node_id)
    }

    fn directory(&self) -> Option<Uuid> {
        self.meta.directory_id.parse().ok()
    }

    fn has_other_directory(&self, image: &Image) -> bool {
        image.directory_of(self.id()).is_some_and(|registered| Some(registered) != self.directory())
    }

    fn is_voter(&self) -> bool {
        self.members.groups.iter().any(|group| group.status().voters.contains(&group.node_id()))
    }

    /// Whether any log may be shorter than in the last run.
    fn doubts_logs(&self, image: &Image) -> bool {
        let is_kept = image.broker(self.id()).is_some_and(|it| self.data_dirs.kept(it).covers(it));
        !is_kept || self.data_dirs.has_copy() || self.config.log_damage() == "cut"
    }

    /// The other unfenced brokers whose processes have ended.
    async fn gone(&self, image: &Image) -> Vec<(BrokerId, Uuid)> {
        let Some(liveness) = &self.liveness else { return Vec::new() };
        liveness.gone(image, LIVENESS_TIMEOUT).await
    }

    /// Whether the brokers that are gone may have ended together with this one's predecessor, before a controller could
    /// fence them.
    fn fences_gone(&self, image: &Image) -> bool {
        // The brokers of a copy's original must lead nothing here: followers would fetch from them.
        let is_copy = self
            .join_service
            .is_some_and(|own| image.live_brokers().any(|it| own.is_former(&it.peer_address)));
        is_copy || image.broker(self.id()).is_some_and(|before| !before.fenced)
    }

    fn request(&self, image: &Image, gone: &[(BrokerId, Uuid)]) -> Registration {
        let before = image.broker(self.id());
        let is_alone = image.brokers().all(|broker| broker.id == self.id());
        let registered = before.and_then(|broker| broker.log_dirs.first().copied());
        Registration {
            id: self.id(),
            incarnation: self.incarnation,
            cluster_id: Some(self.meta.cluster_id.clone()),
            kept: match before {
                // Without other brokers, no replica has more than this log.
                Some(before) if is_alone => Kept { epoch: Some(before.epoch), ..Kept::default() },
                // Records that will be cut off may have been acknowledged.
                Some(_) if self.config.log_damage() == "cut" => Kept::default(),
                Some(before) => self.data_dirs.kept(before),
                None => Kept::default(),
            },
            // This process has the registered directory, and no other one runs at the registered address.
            predecessor_is_gone: registered.is_some() && registered == self.directory(),
            gone: gone.to_vec(),
            endpoints: self.endpoints.to_vec(),
            rack: self.config.rack().map(str::to_owned),
            log_dirs: self.data_dirs.ids(),
            absent: match self.has_other_directory(image) && self.is_voter() {
                true => self.data_dirs.absent_after_rejoin(image, self.id()),
                false => self.data_dirs.absent(image, self.id()),
            },
            peer_address: self.join_service.map(|it| it.address.clone()).unwrap_or_default(),
            broker_only: !self.config.roles().controller,
        }
    }

    /// Registers the broker, at first as fenced. Repeats a failed registration until the configured time-out: a quorum
    /// may have to form, or a predecessor on another machine to be declared dead.
    pub(crate) async fn register(&self, controller: &Controller) -> Result<BrokerEpoch, Explained> {
        let mut deadline = Deadline::new(self.config, self.members);
        let mut logged = false;
        if let Err(error) = self.data_dirs.mark_registering(self.incarnation) {
            warn!(%error, "a crash before this broker knows of its registration will count as unclean");
        }
        loop {
            let refused = match self.try_to_register(controller, deadline.at).await {
                Ok(epoch) => return Ok(epoch),
                Err(ChangeError::Refused(
                    refusal @ (Refusal::OtherCluster { .. } | Refusal::BelowFloor(_)),
                )) => {
                    return Err((&refusal).into());
                }
                Err(refused) => refused,
            };
            let is_late = match refused {
                ChangeError::Refused(_) => Instant::now() >= deadline.at,
                _ => deadline.has_passed(),
            };
            if is_late {
                return Err(refused.into());
            }
            if !logged {
                warn!(reason = %refused, "not registered yet; trying again");
                logged = true;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_to_register(
        &self,
        controller: &Controller,
        deadline: Instant,
    ) -> Result<BrokerEpoch, ChangeError<Refusal>> {
        controller.catch_up(deadline).await.map_err(ChangeError::Unknown)?;
        levels::format(self.members, controller, self.config, &self.meta.cluster_id).await?;
        if !milena_import::decide::steps::admits_brokers(&controller.image()) {
            let why =
                "the other nodes are importing an Apache Kafka, and this node's directories are not imported";
            return Err(ChangeError::Unknown(why.to_owned()));
        }
        // Only then does this node know whether it votes there.
        if self.has_other_directory(&controller.image()) {
            let catching_up = raft_status::catch_up(&self.members.groups[1], self.members.peers.as_ref());
            if !tokio::time::timeout_at(deadline, catching_up).await.unwrap_or_default() {
                return Err(ChangeError::Unknown("the Raft group coordination is not read yet".to_owned()));
            }
        }
        let checked = controller.image();
        if let Some(own) = self.join_service
            && is_held_by_another(own, &checked, self.id()).await
        {
            return Err(ChangeError::Refused(Refusal::DuplicateRegistration));
        }
        let gone = self.gone(&checked).await;
        let fenced = if self.fences_gone(&checked) { &gone[..] } else { &[] };
        let register = |image: &Image| {
            let [then, now] = [&*checked, image].map(|it| it.broker(self.id()).map(|it| &it.peer_address));
            if then != now {
                return Err(Refusal::DuplicateRegistration);
            }
            // The registration elects leaders, and unclean elections may have been switched off at run time.
            let config = broker_files::shared(image, self.config)
                .with_dynamic(&image.overrides(&milena_metadata::Resource::ALL_BROKERS), &Default::default());
            let mut registration = brokers::register(image, &config, &self.request(image, fenced))?;
            longest_log::compare_after_crash(image, self.id(), &mut registration);
            let doubts_all = self.doubts_logs(image);
            let doubts = |topic: &Topic, index| doubts_all || !self.data_dirs.has_found(&topic.name, index);
            let others = registration.records.len();
            lost_ends::recover_doubtful(image, self.id(), doubts, &mut registration);
            if self.data_dirs.has_copy() {
                lost_ends::skip_epochs(image, &mut registration.records[others..]);
            }
            let is_alone =
                image.live_brokers().all(|it| it.id == self.id() || gone.contains(&(it.id, it.incarnation)));
            if is_alone && !registration.records.is_empty() {
                downtime::skip_epochs(image, clock::unix_ms(), &mut registration);
            }
            registration.records.extend(broker_files::note(image, self.config, self.id(), self.incarnation));
            registration.records.extend(protection::keep_retention(image, self.config, self.id()));
            let is_cordoned =
                self.data_dirs.of_partitions().iter().all(|it| it.is_among(self.config.cordoned_log_dirs()));
            registration.records.extend(placement::note_cordon(image, self.id(), is_cordoned));
            Ok(registration)
        };
        controller.change(register).await?;
        let image = controller.image();
        let registered = image.broker(self.id()).filter(|broker| broker.incarnation == self.incarnation);
        let superseded = || ChangeError::Refused(Refusal::DuplicateRegistration);
        registered.map(|broker| broker.epoch).ok_or_else(superseded)
    }
}

/// Whether another process runs at the address with which broker `id` is registered.
async fn is_held_by_another(own: &JoinService, image: &Image, id: BrokerId) -> bool {
    let Some(registered) = image.broker(id) else { return false };
    duplicate_node::check_move(own, own.node, &registered.peer_address, &own.address).await.is_err()
}

/// Waits until another process has taken the registration of this running broker, and has ended. Returns what happened.
pub(crate) async fn taken_and_free(member: &Member) -> String {
    let Some(peering) = &member.peering else { return std::future::pending().await };
    let (own, committed, id) = (&peering.join_service, &member.quorum.committed, member.broker());
    let mut changes = committed.changes();
    loop {
        let image = committed.image();
        match image.broker(id).filter(|it| it.incarnation != own.incarnation) {
            None => {
                drop(image);
                changes.changed().await.expect("`committed` has the sender");
            }
            Some(_) if is_held_by_another(own, &image, id).await => tokio::time::sleep(RETRY_PAUSE).await,
            Some(other) => {
                return format!(
                    "a process at {} has registered as broker {id}, and no longer answers",
                    other.peer_address
                );
            }
        }
    }
}

/// Renews the time from which a [downtime] would count.
pub(crate) async fn note_running(controller: Controller) {
    loop {
        tokio::time::sleep(Duration::from_millis(downtime::INTERVAL_MS as u64 / 4)).await;
        let note = |image: &Image| Ok::<_, Refusal>(downtime::note_running(image, clock::unix_ms()));
        // After a failure the next round does it.
        let _ = controller.change(note).await;
    }
}
