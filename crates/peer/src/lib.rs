//! Communication between brokers over gRPC: the listener for other nodes, and the connections to them.
//!
//! [`serve`] runs the listener with the services of a [`Routes`]. One of them is [`raft_service`], which passes
//! requests to [`milena_quorum::Inbound`]. [`Peers`] is the client side and implements [`milena_quorum::Network`].
//! Calls contain the cluster id and the ids of both nodes, so that a wrong address reaches neither another cluster nor
//! another node.
//!
//! Calls return boxed futures: rustc compiles the body of an `async fn` in the crate that awaits it, and with it much of
//! tonic and hyper.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod addresses;
pub mod balance;
mod control;
mod control_calls;
mod descriptor;
mod executor;
pub mod history;
mod identity;
mod line;
pub mod listings;
pub mod liveness;
pub mod mirror;
mod network;
mod own_services;
mod peer_stream;
mod platform;
mod purpose;
mod reach;
pub mod registry;
pub mod replica;
mod routes;
pub mod security;
mod service;
pub mod share;
pub mod transactions;
mod zone;

/// Code generated from `proto/`, with one module per file.
#[allow(unused_qualifications, clippy::all)]
mod generated {
    /// The service of `proto/raft.proto`; its messages are in crate `quorum`.
    pub(crate) mod raft {
        include!("generated/milena.raft.rs");
    }
    /// `proto/replica.proto`.
    pub(crate) mod replica {
        include!("generated/milena.replica.rs");
    }

    /// `proto/balance.proto`.
    pub(crate) mod balance {
        include!("generated/milena.balance.rs");
    }

    /// `proto/registry.proto`.
    pub(crate) mod registry {
        include!("generated/milena.registry.rs");
    }
    /// `proto/mirror.proto`.
    pub(crate) mod mirror {
        include!("generated/milena.mirror.rs");
    }

    /// `proto/liveness.proto`.
    pub(crate) mod liveness {
        include!("generated/milena.liveness.rs");
    }

    pub(crate) mod control {
        include!("generated/milena.control.rs");
    }

    /// `proto/listings.proto`.
    pub mod listings {
        include!("generated/milena.listings.rs");
    }

    /// `proto/zone.proto`.
    pub(crate) mod zone {
        include!("generated/milena.zone.rs");
    }

    /// `proto/share.proto`.
    pub(crate) mod share {
        include!("generated/milena.share.rs");
    }

    /// `proto/transactions.proto`.
    pub(crate) mod transactions {
        include!("generated/milena.transactions.rs");
    }
}

/// Messages of `proto/control.proto`.
pub mod message {
    pub use crate::generated::control::{
        Applied, ChangeMembersRequest, ChangeMembersResponse, FormerAddressesResponse, HelloRequest,
        HelloResponse, MemberStatus, NotLeader, Peer, ProposeRequest, ProposeResponse, ReadIndexRequest,
        ReadIndexResponse, ReadmitRequest, ReadmitResponse, Stage, StatusRequest, StatusResponse,
        StopRequest, StopResponse, change_members_request, change_members_response, propose_response,
        read_index_response,
    };
}

pub use addresses::Addresses;
pub use control::{Controlled, control_service};
pub use identity::Identity;
pub use network::{PeerConfig, Peers};
pub use reach::is_listening;
pub use routes::Routes;
pub use security::PeerSecurity;
pub use service::{ServeError, raft_service, serve, serve_on};
/// For implementing [`Controlled`].
pub use tonic::async_trait;

/// Longest message in bytes, in both directions: a command with its envelope.
pub const MAX_MESSAGE: usize = milena_quorum::MAX_COMMAND + (1 << 20);
