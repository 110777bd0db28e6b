//! What the program around the console tells it.

use futures_util::future::LocalBoxFuture;
use milena_admin::TopicPartition;
use milena_admin::failure::Outcome;
use milena_admin::group_offsets::OffsetKind;
use milena_client::{Client, ClientOptions, Error};

use crate::schemas::SchemaRegistry;

/// Which cluster the console shows, and to whom.
pub struct ConsoleOptions {
    /// Brokers to ask first, separated by commas.
    pub bootstrap: String,
    /// Makes the options of a new client. Certificates may have been renewed since the last call.
    pub client: Box<dyn Fn() -> Outcome<ClientOptions> + Send + Sync>,
    /// Which browsers are admitted.
    pub admission: Admission,
    /// Whether all actions are refused.
    pub is_read_only: bool,
    /// Names by which browsers may reach the console, besides localhost and IP addresses.
    pub hosts: Vec<String>,
    /// Where programs connect; the listener of `bootstrap` first.
    pub endpoints: Vec<ClientEndpoint>,
    /// Where schemas of records come from.
    pub registry: Option<SchemaRegistry>,
    /// Lists and describes groups.
    pub groups: &'static dyn GroupSource,
}

/// Which browsers are admitted.
pub enum Admission {
    /// Every browser sees names and figures. Records and actions are for loopback, or for all.
    Anonymous {
        /// Whether they are for all.
        trusts_all: bool,
    },
    /// Users of the cluster, with their passwords.
    Users {
        /// Whether PLAIN may be tried after SCRAM.
        allows_plain: bool,
        /// Whether ACLs of a user name a host. Brokers see the console's address, so such a user must be on loopback.
        has_acls_by_host: Box<dyn Fn(&str) -> bool + Send + Sync>,
    },
    /// Browsers that know this token. They act with the console's own credentials.
    Token(String),
    /// No browser, for this reason.
    Closed(String),
}

/// A listener for programs.
#[derive(Debug, Clone)]
pub struct ClientEndpoint {
    pub name: String,
    /// As `host:port`.
    pub address: String,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
    /// A SASL mechanism that it accepts, if it asks for a login.
    pub mechanism: Option<String>,
}

/// An answer of the cluster.
pub type GroupReply<'a, T> = LocalBoxFuture<'a, Result<T, Error>>;

/// Knows the protocols of groups.
pub trait GroupSource: Sync {
    /// All groups, without their members.
    fn list<'a>(&self, client: &'a Client) -> GroupReply<'a, Vec<GroupFacts>>;
    /// One group with its members.
    fn describe<'a>(&self, client: &'a Client, group: &'a str) -> GroupReply<'a, GroupFacts>;
}

/// What the console shows of a group.
#[derive(Debug, Default)]
pub struct GroupFacts {
    pub id: String,
    /// Kafka's name of the state.
    pub state: String,
    /// The type, such as `classic` or `consumer`.
    pub kind: String,
    pub members: Vec<MemberFacts>,
}

impl GroupFacts {
    /// By its state, which a list of groups has too.
    pub(crate) fn has_members(&self) -> bool {
        !matches!(self.state.as_str(), "Empty" | "Dead")
    }

    /// The partitions that its members hold.
    pub(crate) fn assigned(&self) -> impl Iterator<Item = &TopicPartition> {
        self.members.iter().flat_map(|member| &member.assignment)
    }

    pub(crate) fn is_streams(&self) -> bool {
        self.kind == "streams"
    }

    /// The offsets that a group of this type keeps.
    pub(crate) fn offsets(&self) -> OffsetKind {
        if self.kind == "share" { OffsetKind::ShareStart } else { OffsetKind::Committed }
    }
}

/// What it shows of a member.
#[derive(Debug)]
pub struct MemberFacts {
    pub id: String,
    pub client: String,
    /// The client's address.
    pub host: String,
    pub assignment: Vec<TopicPartition>,
}
