//! `process.roles`: whether a node hosts partitions, votes on metadata, or both.

use std::collections::BTreeSet;

use crate::listeners::Listeners;
use crate::quorum::Quorum;
use crate::{BrokerConfig, StartError};

/// The roles of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    /// Hosts partitions and serves clients.
    pub broker: bool,
    /// May vote on metadata and lead the quorum.
    pub controller: bool,
}

impl Roles {
    /// A broker that may also be a voter. This is the default without `process.roles`.
    pub(crate) const BOTH: Self = Self { broker: true, controller: true };

    pub(crate) fn of(config: &BrokerConfig) -> Self {
        let has = |role: &str| config.process_roles().iter().any(|it| it == role);
        match (has("broker"), has("controller")) {
            (false, false) => Self::BOTH,
            (broker, controller) => Self { broker, controller },
        }
    }

    /// Checks, with Kafka's error message, that a controller is one of the voters, if they are listed.
    ///
    /// Nodes without explicit roles are exempt: the list decides whether they vote. So is a node with both roles once
    /// it belongs to a cluster, because the quorum's log then defines the voters.
    pub fn check_new_node(self, config: &BrokerConfig) -> Result<(), StartError> {
        let (voters, id) = (&config.quorum().voters, config.node_id());
        let is_asked = self.controller && config.is_set("process.roles");
        if !is_asked || voters.is_empty() || config.quorum().voter(id).is_some() {
            return Ok(());
        }
        let set: Vec<String> = voters.iter().map(|voter| voter.id.to_string()).collect();
        Err(StartError::Roles(format!(
            "If process.roles contains the 'controller' role, the node id {id} must be included in the set of voters \
             controller.quorum.voters=Set({})",
            set.join(",")
        )))
    }

    /// Applies Kafka's checks and error messages to nodes with one role. Nodes with both are checked through their
    /// listeners, and by [`Roles::check_new_node`].
    pub(crate) fn check(
        self,
        config: &BrokerConfig,
        listeners: &Listeners,
        quorum: &Quorum,
    ) -> Result<(), StartError> {
        let id = config.node_id();
        let voters: BTreeSet<i32> = quorum.voters.iter().map(|voter| voter.id).collect();
        let set = || voters.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        let refuse = |reason: String| Err(StartError::Roles(reason));
        match self {
            Self { broker: false, .. } if listeners.controller.is_empty() => refuse(
                "controller.listener.names must contain at least one value appearing in the 'listeners' \
                 configuration when running the KRaft controller role"
                    .to_owned(),
            ),
            Self { broker: false, .. } if !listeners.bind.is_empty() => refuse(
                "The listeners config must only contain KRaft controller listeners from controller.listener.names \
                 when process.roles=controller"
                    .to_owned(),
            ),
            Self { broker: false, .. } => self.check_new_node(config),
            Self { controller: false, .. } if !listeners.controller.is_empty() => refuse(
                "controller.listener.names must not contain a value appearing in the 'listeners' configuration when \
                 running KRaft with just the broker role"
                    .to_owned(),
            ),
            Self { controller: false, .. } if voters.contains(&id) => refuse(format!(
                "If process.roles contains just the 'broker' role, the node id {id} must not be included in the set \
                 of voters controller.quorum.voters=Set({})",
                set()
            )),
            Self { controller: false, .. } if voters.is_empty() && quorum.bootstrap_servers.is_empty() => {
                refuse(
                    "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of \
                     bootstrap controllers or controller.quorum.voters must contain a parseable set of controllers."
                        .to_owned(),
                )
            }
            _ => Ok(()),
        }
    }
}
