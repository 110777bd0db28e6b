//! Decides whether a broker serves its clients, lets them wait, or sends them to other brokers.
//!
//! A broker that was paused or isolated, or whose disk hangs, may have been replaced. It must not return responses that
//! contradict its successors, and its clients must not stay with it. On the other hand, a quorum that only answers late
//! must not drive clients away.

use std::time::Duration;

/// What a broker knows about its own state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// It may act as leader or coordinator: its lease is valid, or a quorum has just confirmed it.
    pub confirmed: bool,
    /// How long clients have waited for a confirmation.
    pub waited: Duration,
    /// How long clients may wait for it.
    pub patience: Duration,
    /// It is fenced according to the metadata.
    pub fenced: bool,
    /// A disk has completed no operation for `milena.disk.stall.timeout.ms`.
    pub disk_stalled: bool,
    /// The cluster has other brokers, but this one has no contact to any.
    pub cut_off: bool,
}

/// How clients are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clients {
    /// Their requests are answered.
    Served,
    /// Their requests wait, because a confirmation may arrive at any moment.
    Held,
    /// They must find another broker.
    SentAway,
}

impl Position {
    /// How clients are treated in this state.
    pub fn clients(&self) -> Clients {
        match self {
            Self { confirmed: true, .. } => Clients::Served,
            Self { fenced: true, .. } | Self { disk_stalled: true, .. } | Self { cut_off: true, .. } => {
                Clients::SentAway
            }
            Self { waited, patience, .. } if waited < patience => Clients::Held,
            _ => Clients::SentAway,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_served_held_or_sent_away_by_what_the_broker_knows_of_itself() {
        const PATIENCE: Duration = Duration::from_secs(1);
        let fresh = Position { patience: PATIENCE, ..Position::default() };
        let late = Position { waited: PATIENCE, ..fresh };
        for (position, confirmed, unconfirmed) in [
            (fresh, Clients::Served, Clients::Held),
            (late, Clients::Served, Clients::SentAway),
            (Position { fenced: true, ..fresh }, Clients::Served, Clients::SentAway),
            (Position { disk_stalled: true, ..fresh }, Clients::Served, Clients::SentAway),
            (Position { cut_off: true, ..fresh }, Clients::Served, Clients::SentAway),
        ] {
            assert_eq!(Position { confirmed: true, ..position }.clients(), confirmed, "{position:?}");
            assert_eq!(position.clients(), unconfirmed, "{position:?}");
        }
    }
}
