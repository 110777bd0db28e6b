//! A replica's part in a restore over a [namesake](crate::namesakes): it knows its clients, and can refuse writes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use milena_host::Instant;
use milena_replica::{Acks, Appended, ProduceRefusal, ValidBatch};
use milena_reports::merge::{ClientRole, HeldPartition, NamesakeClient};
use milena_server_common::view::View;

use super::{OpenReplica, Replica, now};
use crate::client_link::ClientLink;

/// Each new entry removes those of closed connections, so the limit of connections bounds it.
pub(super) type Clients = Mutex<BTreeMap<(SocketAddr, ClientRole), Weak<ClientLink>>>;

/// Refuses writes. Only the next leader epoch ends it, so the metadata tells whether it is in force, and no clock does.
pub(super) struct Hold {
    leader_epoch: i32,
    /// The producers that may write until their next marker.
    pub(super) finishing: Vec<(i64, i16)>,
    wanted_until: Instant,
}

impl Replica {
    /// Remembers a client if the topic is a namesake.
    pub fn note_client(
        &self,
        view: &View,
        (peer, link): (SocketAddr, &Arc<ClientLink>),
        role: impl FnOnce() -> ClientRole,
    ) {
        if self.clients.get().is_none() {
            let image = view.image();
            // A new replica is here before its image is published.
            if image.topic_by_id(self.topic_id).is_some() {
                let is_namesake = image.deletions().iter().any(|(it, _)| *it.name == *self.topic);
                self.clients.get_or_init(|| is_namesake.then(Box::default));
            }
        }
        let Some(Some(clients)) = self.clients.get() else { return };
        let mut clients = clients.lock().unwrap();
        if clients.insert((peer, role()), Arc::downgrade(link)).is_none() {
            clients.retain(|_, it| it.strong_count() > 0);
        }
    }

    /// The remembered clients that are still connected.
    pub fn clients(&self) -> Vec<NamesakeClient> {
        Vec::from_iter(self.links().into_iter().map(|(peer, role, link)| NamesakeClient {
            id: link.id.get().cloned().unwrap_or_default(),
            host: peer.ip().to_canonical().to_string(),
            software: link.software.get().cloned().unwrap_or_default(),
            role,
        }))
    }

    /// Ends the connections of the remembered producers. That makes even an idle one refresh its metadata.
    pub fn disconnect_producers(&self) {
        self.links().iter().filter(|it| it.1 != ClientRole::Consumer).for_each(|it| it.2.end());
    }

    /// Begins or renews a hold, if this replica leads. Also returns whether the hold is new.
    pub fn hold(
        &self,
        finishing: &[(i64, i16)],
        wanted_until: Instant,
        broker_epoch: i64,
    ) -> Option<(HeldPartition, bool)> {
        self.with_open(|replica| {
            let (is_new, state) = (replica.hold().is_none(), &replica.state);
            let leader_epoch = state.is_leader().then(|| state.leader_epoch().0)?;
            let open = state.producers().into_iter().filter(|it| it.current_transaction_first_offset.0 >= 0);
            let open = open.map(|it| (it.producer_id.0, it.epoch.0)).collect();
            let end = (state.last_stable_offset() == state.log_end()).then(|| state.log_end().0);
            replica.hold = Some(Box::new(Hold { leader_epoch, finishing: finishing.to_vec(), wanted_until }));
            Some((HeldPartition { index: self.index, leader_epoch, broker_epoch, end, open }, is_new))
        })?
    }

    /// The leader epoch of the hold in force, and until when that hold is wanted.
    pub fn hold_in_force(&self) -> Option<(i32, Instant)> {
        self.with_open(|open| open.hold().map(|it| (it.leader_epoch, it.wanted_until)))?
    }

    /// Appends records of a namesake to the deleted topic. Await [`Replica::settled`] afterwards.
    pub fn append_acknowledged(self: &Arc<Self>, batch: Bytes) -> Result<Appended, ProduceRefusal> {
        let admitted =
            self.with(|state| state.admit(batch, Acks::All, now())).ok_or(ProduceRefusal::Closed)??;
        self.append_valid(admitted.validate_acknowledged()?, None)
    }

    fn links(&self) -> Vec<(SocketAddr, ClientRole, Arc<ClientLink>)> {
        let Some(Some(clients)) = self.clients.get() else { return Vec::new() };
        clients
            .lock()
            .unwrap()
            .iter()
            .filter_map(|((peer, role), it)| Some((*peer, *role, it.upgrade()?)))
            .collect()
    }
}

impl OpenReplica {
    /// A repeated batch passes: its producer would otherwise send it to the restored topic, which gets a copy too.
    pub(super) fn check_hold(&mut self, batch: &ValidBatch) -> Result<(), ProduceRefusal> {
        let Some(hold) = self.hold() else { return Ok(()) };
        let header = batch.header();
        if hold.finishing.contains(&(header.producer_id.0, header.producer_epoch.0))
            || self.state.has_batch(header)
        {
            return Ok(());
        }
        self.state.will_be_retried(Some(header), now());
        Err(ProduceRefusal::Closed)
    }

    fn hold(&self) -> Option<&Hold> {
        self.hold.as_deref().filter(|it| it.leader_epoch == self.state.leader_epoch().0)
    }
}
