//! ConsumerGroupHeartbeat, and the checks of its fields.

use crate::assign::Assignor;
use crate::epochs::messages::{HeartbeatRefused, JOIN_EPOCH, PAUSE_EPOCH};
use crate::pattern::TopicPattern;
use crate::refusal::Refusal;
use crate::stored::MemberProfile;
use crate::topic::PartitionSet;

/// ConsumerGroupHeartbeat. A field that is `None` has not changed since the member's last heartbeat.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConsumerHeartbeat {
    pub group: String,
    /// Chosen by the client; in version 0 by the broker.
    pub member_id: String,
    /// The member's last epoch, or `JOIN_EPOCH`, `LEAVE_EPOCH` or `PAUSE_EPOCH`.
    pub member_epoch: i32,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// `client.rack`.
    pub rack_id: Option<String>,
    /// From the request's header; empty if null.
    pub client_id: String,
    /// The peer's address with a leading slash.
    pub client_host: String,
    /// The client's principal, such as `User:alice`.
    pub principal: String,
    /// How long the member may take to give partitions up.
    pub rebalance_timeout_ms: Option<i32>,
    /// Subscribed names.
    pub topics: Option<Vec<String>>,
    /// Subscribed regular expression; an empty one removes it.
    pub pattern: Option<TopicPattern>,
    /// `group.remote.assignor`.
    pub assignor: Option<String>,
    /// The partitions that the member has. A list without the revoked ones acknowledges the revocation.
    pub owned: Option<PartitionSet>,
}

impl ConsumerHeartbeat {
    /// Checks that the fields fit together. `is_static` tells whether the group knows an instance id of the member:
    /// franz-go 1.22 leaves with epoch -2 and does not repeat it.
    pub(crate) fn check(
        &self,
        offered: &[Assignor],
        is_static: impl Fn() -> bool,
    ) -> Result<(), HeartbeatRefused> {
        let is_blank = |text: &String| text.trim().is_empty();
        let joins = self.member_epoch == JOIN_EPOCH;
        let faults = [
            (is_blank(&self.member_id), "the member id is empty"),
            (is_blank(&self.group), "GroupId can't be empty."),
            (
                self.instance_id.as_ref().is_some_and(is_blank),
                "the instance id is empty; set group.instance.id or remove it",
            ),
            (self.rack_id.as_ref().is_some_and(is_blank), "the rack is empty; set client.rack or remove it"),
            (
                joins && self.rebalance_timeout_ms.is_none(),
                "a joining member must send its rebalance timeout",
            ),
            (
                joins && self.owned.as_ref().is_none_or(|it| !it.is_empty()),
                "a joining member must send an empty list of partitions",
            ),
            (
                joins && !self.has_subscription(),
                "a joining member must send topic names or a regular expression",
            ),
            (
                self.member_epoch == PAUSE_EPOCH && self.instance_id.is_none() && !is_static(),
                "member epoch -2 needs an instance id",
            ),
            (self.member_epoch < PAUSE_EPOCH, "the member epoch is below -2"),
        ];
        if let Some((_, fault)) = faults.into_iter().find(|(is_so, _)| *is_so) {
            return Err(Refusal::InvalidRequest.because(fault));
        }
        match &self.assignor {
            Some(name) if offered.iter().all(|it| it.name() != name) => {
                let names = offered.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ");
                let message = format!(
                    "ServerAssignor {name:.100} is not supported. Supported assignors: {names}. Set \
                     group.remote.assignor to one of them."
                );
                Err(Refusal::UnsupportedAssignor.because(message))
            }
            _ => Ok(()),
        }
    }

    /// Whether it has all fields. Clients send such a request after every error, as they may have missed an answer.
    pub(crate) fn is_full(&self) -> bool {
        self.rebalance_timeout_ms.is_some() && self.has_subscription() && self.owned.is_some()
    }

    fn has_subscription(&self) -> bool {
        self.topics.is_some() || self.pattern.is_some()
    }

    /// The member's profile after this heartbeat; `None` if it equals `before`.
    pub(crate) fn profile(&self, before: &MemberProfile) -> Option<MemberProfile> {
        let is_unchanged = !self.has_subscription()
            && self.rebalance_timeout_ms.is_none()
            && self.assignor.is_none()
            && self.rack_id.is_none();
        if is_unchanged {
            return None;
        }
        let regex = self.pattern.as_ref().map_or(&*before.regex, TopicPattern::text).to_owned();
        let mut topics = self.topics.as_ref().unwrap_or(&before.topics).clone();
        topics.sort();
        topics.dedup();
        let profile = MemberProfile {
            instance_id: self.instance_id.clone().or_else(|| before.instance_id.clone()),
            rack_id: self.rack_id.clone().or_else(|| before.rack_id.clone()),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            topics,
            principal: if regex.is_empty() { String::new() } else { self.principal.clone() },
            regex,
            assignor: self.assignor.clone().or_else(|| before.assignor.clone()),
            classic: None,
            streams: None,
        };
        (profile != *before).then_some(profile)
    }
}
