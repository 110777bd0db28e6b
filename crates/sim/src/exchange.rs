//! Replication in single steps, for the simulations of one partition.

use milena_replica::{
    FollowStep, Follower, FollowerRead, Now, Position, PositionResult, Read, Replica, Response,
};

use crate::random::Random;

/// Where a follower's exchange with its leader stands.
#[derive(Debug, Default)]
pub(crate) enum Exchange {
    #[default]
    Idle,
    /// This broker has accepted the position, and answers it when there is something to send.
    Accepted(usize, Position),
    /// The response is on its way.
    Answered(Response),
}

impl Exchange {
    /// The next step between the follower `at` and the broker that it takes for its leader.
    pub fn step(self, mut replicas: Vec<&mut Replica>, at: usize, random: &mut Random, now: Now) -> Self {
        match self {
            Self::Idle => {
                let Some(position) = replicas[at].position() else { return self };
                let leader = replicas[at].state().leadership().leader as usize;
                match replicas[leader].take_position(
                    &Follower { broker: at as i32, broker_epoch: 1 },
                    &position,
                    now,
                ) {
                    PositionResult::Accepted { .. } => Self::Accepted(leader, position),
                    PositionResult::Refused(response) => Self::Answered(response),
                }
            }
            Self::Accepted(leader, position) => {
                let response = FollowerRead::new(position, random.below(400)).complete(replicas[leader]);
                let is_news = response.ends_position() || response.has_newer_offsets(&position);
                if is_news { Self::Answered(response) } else { self }
            }
            Self::Answered(response) => {
                while replicas[at].follow(&response, now) == FollowStep::LowerRecoveryPoint {}
                Self::Idle
            }
        }
    }
}
