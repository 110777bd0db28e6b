//! Adds the services of this crate to a listener's routes.
//!
//! These functions are not generic, so tonic's code for the services is compiled here and not in the calling crate.

use crate::balance::{Balancing, balance_service};
use crate::control::{Controlled, control_service};
use crate::identity::Identity;
use crate::liveness::Liveness;
use crate::routes::Routes;
use crate::service::raft_service;
use crate::share::{Leading, Storing, share_partitions_service, share_state_service};
use crate::transactions::{Transactional, transactions_service};
use milena_quorum::Inbound;
use std::sync::{Arc, OnceLock};
use tokio_util::sync::CancellationToken;

impl Routes {
    /// Adds [`balance_service`].
    pub fn add_balance(&self, identity: Identity, node: Arc<dyn Balancing>) {
        self.add(balance_service(identity, node));
    }

    /// Adds [`control_service`].
    pub fn add_control(&self, identity: Arc<OnceLock<Identity>>, node: Arc<dyn Controlled>) {
        self.add(control_service(identity, node));
    }

    /// Adds [`Liveness::service`].
    pub fn add_liveness(&self, liveness: &Liveness, closing: CancellationToken) {
        self.add(liveness.service(closing));
    }

    /// Adds [`raft_service`].
    pub fn add_raft(&self, identity: Identity, inbound: Inbound, closing: CancellationToken) {
        self.add(raft_service(identity, inbound, closing));
    }

    /// Adds [`share_partitions_service`].
    pub fn add_share_partitions(&self, identity: Identity, broker: Arc<dyn Leading>) {
        self.add(share_partitions_service(identity, broker));
    }

    /// Adds [`share_state_service`].
    pub fn add_share_state(&self, identity: Identity, node: Arc<dyn Storing>) {
        self.add(share_state_service(identity, node));
    }

    /// Adds [`transactions_service`].
    pub fn add_transactions(&self, identity: Identity, broker: Arc<dyn Transactional>) {
        self.add(transactions_service(identity, broker));
    }
}
