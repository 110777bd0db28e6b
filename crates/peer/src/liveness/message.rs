//! Converts heartbeats to and from the messages of `proto/liveness.proto`.

use crate::generated::liveness::{self as proto, observed};
use milena_liveness::{
    Cause, DeathReport, DiskState, Echo, Evidence, Grant, Heartbeat, HeartbeatBody, Incarnation, LogEnd,
    Observed, PeerState, Relay, RelayPosition, Wants,
};
use milena_quorum::{GroupId, NodeId};
use std::time::Duration;

/// Most groups and deaths in a heartbeat.
const MOST: usize = 64;

/// `None` if the message names no process.
pub(super) fn decode(beat: proto::Beat) -> Option<Heartbeat> {
    let echo = |echo: proto::Echo| {
        let incarnation = incarnation_from(&echo.incarnation)?;
        Some(Echo { incarnation, sent: duration(echo.sent_us), held: duration(echo.held_us) })
    };
    let position = |it: proto::RelayPosition| RelayPosition { term: it.term, version: it.version };
    let relay = |it: proto::Relay| {
        let nodes = it.nodes.iter().map(observed_from).collect();
        Some(Relay { since: it.since, position: position(it.position?), nodes })
    };
    let proto::Beat { broker_epoch, applied, wants, disk_still_ms, disk_full, disk, .. } = beat;
    Some(Heartbeat {
        incarnation: incarnation_from(&beat.incarnation)?,
        body: HeartbeatBody {
            broker_epoch,
            applied,
            wants: wants_from(wants),
            disk_still_ms,
            disk_full,
            disk: disk_from(disk),
        },
        sent: duration(beat.sent_us),
        echo: beat.echo.and_then(echo),
        grant: beat.grant.map(|it| Grant { term: it.term, remaining: duration(it.remaining_us) }),
        ends: ends_from(beat.ends),
        deaths: death_reports_from(beat.sightings).collect(),
        relay: beat.relay.and_then(relay),
        relay_position: beat.relay_position.map(position).unwrap_or_default(),
    })
}

pub(super) fn encode(beat: &Heartbeat) -> proto::Beat {
    let position = |it: RelayPosition| proto::RelayPosition { term: it.term, version: it.version };
    let HeartbeatBody { broker_epoch, applied, wants, disk_still_ms, disk_full, disk } = beat.body;
    let deaths = beat.deaths.iter().take(MOST);
    proto::Beat {
        incarnation: incarnation_to(Some(beat.incarnation)),
        broker_epoch,
        applied,
        wants: wants_to(wants),
        disk_still_ms,
        disk_full,
        disk: disk_to(disk),
        sent_us: micros(beat.sent),
        unix_ms: None,
        is_clock_confirmed: false,
        padding: Default::default(),
        echo: beat.echo.map(|it| proto::Echo {
            incarnation: incarnation_to(Some(it.incarnation)),
            sent_us: micros(it.sent),
            held_us: micros(it.held),
        }),
        grant: beat.grant.map(|it| proto::Grant { term: it.term, remaining_us: micros(it.remaining) }),
        ends: ends_to(&beat.ends),
        sightings: deaths.map(|(node, age, report)| death_report_to(*node, *age, report)).collect(),
        relay: beat.relay.as_ref().map(|it| proto::Relay {
            since: it.since,
            position: Some(position(it.position)),
            nodes: it.nodes.iter().map(observed_to).collect(),
        }),
        relay_position: Some(position(beat.relay_position)),
    }
}

fn observed_from(it: &proto::Observed) -> (NodeId, Observed) {
    let state = match it.verdict() {
        observed::Verdict::Unknown => PeerState::Unknown,
        observed::Verdict::Alive => PeerState::Alive,
        observed::Verdict::Refused => PeerState::Dead(Cause::Refused),
        observed::Verdict::Witnesses => PeerState::Dead(Cause::Witnesses(it.witnesses as usize)),
        observed::Verdict::Closed => PeerState::Dead(Cause::Closed),
        observed::Verdict::Silence => PeerState::Dead(Cause::Silence),
    };
    let proto::Observed { broker_epoch, applied, wants, disk_still_ms, disk_full, disk, doubted, .. } = *it;
    let body = HeartbeatBody {
        broker_epoch,
        applied,
        wants: wants_from(wants),
        disk_still_ms,
        disk_full,
        disk: disk_from(disk),
    };
    let session = (it.session_us > 0).then(|| duration(it.session_us));
    (
        NodeId(it.node),
        Observed { incarnation: incarnation_from(&it.incarnation), body, state, doubted, session },
    )
}

fn observed_to((node, it): &(NodeId, Observed)) -> proto::Observed {
    let (state, witnesses) = match it.state {
        PeerState::Unknown => (observed::Verdict::Unknown, 0),
        PeerState::Alive => (observed::Verdict::Alive, 0),
        PeerState::Dead(Cause::Refused) => (observed::Verdict::Refused, 0),
        PeerState::Dead(Cause::Witnesses(count)) => (observed::Verdict::Witnesses, count as u32),
        PeerState::Dead(Cause::Closed) => (observed::Verdict::Closed, 0),
        PeerState::Dead(Cause::Silence) => (observed::Verdict::Silence, 0),
    };
    let HeartbeatBody { broker_epoch, applied, wants, disk_still_ms, disk_full, disk } = it.body;
    proto::Observed {
        node: node.0,
        incarnation: incarnation_to(it.incarnation),
        broker_epoch,
        applied,
        wants: wants_to(wants),
        disk_still_ms,
        disk_full,
        disk: disk_to(disk),
        verdict: state.into(),
        witnesses,
        doubted: it.doubted,
        session_us: it.session.map_or(0, micros),
    }
}

fn incarnation_from(bytes: &[u8]) -> Option<Incarnation> {
    bytes.try_into().ok().map(Incarnation)
}

fn incarnation_to<B: From<Vec<u8>>>(incarnation: Option<Incarnation>) -> B {
    incarnation.map(|incarnation| incarnation.0.to_vec()).unwrap_or_default().into()
}

fn wants_from(code: i32) -> Wants {
    match proto::Wants::try_from(code) {
        Ok(proto::Wants::Unfenced) => Wants::Unfenced,
        Ok(proto::Wants::Shutdown) => Wants::Shutdown,
        Ok(proto::Wants::Fenced) | Err(_) => Wants::Fenced,
    }
}

fn wants_to(wants: Wants) -> i32 {
    let wants = match wants {
        Wants::Fenced => proto::Wants::Fenced,
        Wants::Unfenced => proto::Wants::Unfenced,
        Wants::Shutdown => proto::Wants::Shutdown,
    };
    wants.into()
}

fn disk_from(code: i32) -> DiskState {
    match proto::DiskState::try_from(code) {
        Ok(proto::DiskState::Sound) => DiskState::Sound,
        Ok(proto::DiskState::Paused) => DiskState::Paused,
        Ok(proto::DiskState::Stalled) => DiskState::Stalled,
        Ok(proto::DiskState::Untested) | Err(_) => DiskState::Untested,
    }
}

fn disk_to(disk: DiskState) -> i32 {
    let disk = match disk {
        DiskState::Untested => proto::DiskState::Untested,
        DiskState::Sound => proto::DiskState::Sound,
        DiskState::Paused => proto::DiskState::Paused,
        DiskState::Stalled => proto::DiskState::Stalled,
    };
    disk.into()
}

fn ends_from(ends: Vec<proto::End>) -> Vec<LogEnd> {
    let known = |end: proto::End| {
        let group = GroupId(u8::try_from(end.group).ok()?);
        Some(LogEnd { group, term: end.term, index: end.index })
    };
    ends.into_iter().take(MOST).filter_map(known).collect()
}

fn ends_to(ends: &[LogEnd]) -> Vec<proto::End> {
    let end = |end: &LogEnd| proto::End { group: end.group.0.into(), term: end.term, index: end.index };
    ends.iter().map(end).collect()
}

/// The deaths reported in a heartbeat: node, how long ago, and details.
fn death_reports_from(
    sightings: Vec<proto::Sighting>,
) -> impl Iterator<Item = (NodeId, Duration, DeathReport)> {
    sightings.into_iter().take(MOST).map(|it| {
        let sign = match it.kind() {
            proto::sighting::Kind::None => None,
            proto::sighting::Kind::Closed => Some(Evidence::Closed),
            proto::sighting::Kind::Refused => Some(Evidence::Refused),
        };
        let incarnation = incarnation_from(&it.incarnation);
        let report = DeathReport { incarnation, sign, ends: ends_from(it.ends) };
        (NodeId(it.node), duration(it.age_us), report)
    })
}

fn death_report_to(node: NodeId, age: Duration, report: &DeathReport) -> proto::Sighting {
    let kind = match report.sign {
        None => proto::sighting::Kind::None,
        Some(Evidence::Closed) => proto::sighting::Kind::Closed,
        Some(Evidence::Refused) => proto::sighting::Kind::Refused,
    };
    proto::Sighting {
        node: node.0,
        incarnation: incarnation_to(report.incarnation),
        kind: kind.into(),
        age_us: micros(age),
        ends: ends_to(&report.ends),
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn duration(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_returns_what_was_encoded() {
        let body = HeartbeatBody {
            broker_epoch: 1,
            applied: 2,
            wants: Wants::Shutdown,
            disk_still_ms: 3,
            disk_full: true,
            disk: DiskState::Paused,
        };
        let causes = [Cause::Refused, Cause::Witnesses(2), Cause::Closed, Cause::Silence];
        let states = causes.map(PeerState::Dead).into_iter().chain([PeerState::Alive, PeerState::Unknown]);
        let (incarnation, ends) =
            (Incarnation([4; 16]), vec![LogEnd { group: GroupId::SHARE, term: 5, index: 6 }]);
        let observed = |state| {
            (
                NodeId(7),
                Observed {
                    incarnation: Some(incarnation),
                    body,
                    state,
                    doubted: true,
                    session: Some(duration(19)),
                },
            )
        };
        let report = DeathReport { incarnation: None, sign: Some(Evidence::Closed), ends: ends.clone() };
        let position = RelayPosition { term: 8, version: 9 };
        let whole = Heartbeat {
            incarnation,
            body,
            sent: duration(10),
            echo: Some(Echo { incarnation: Incarnation([11; 16]), sent: duration(12), held: duration(13) }),
            grant: Some(Grant { term: 14, remaining: duration(15) }),
            ends,
            deaths: vec![(NodeId(16), duration(17), report)],
            relay: Some(Relay { since: 18, position, nodes: states.map(observed).collect() }),
            relay_position: RelayPosition::default(),
        };
        let without_relay = Heartbeat { relay: None, ..whole.clone() };
        for beat in [whole, without_relay] {
            assert_eq!(decode(encode(&beat)), Some(beat));
        }
    }
}
