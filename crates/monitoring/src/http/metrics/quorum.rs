//! Metrics of the metadata quorum (Kafka's RaftMetrics), and of the changes that this node asks it for.

use milena_host::Instant;
use milena_quorum::GroupHandle;
use milena_server_common::latencies::{RequestLatency, mean};
use milena_server_common::recent::Rates;

use crate::http::exposition::{Kind, Page};
use crate::http::requests::quantiles;

pub(in crate::http) fn render(page: &mut Page, raft: &GroupHandle, changes: &RequestLatency, rates: &Rates) {
    let status = raft.status();
    let end = |index: Option<u64>| index.map_or(0, |index| index + 1);
    let name = |metric: &str| format!("kafka_server_raftmetrics_{metric}");
    let leader = status.leader.map_or(-1, |id| id.0 as i64);
    page.gauge(&name("current_leader"), "Id of the controller; -1 while there is none.", leader);
    page.gauge(&name("current_epoch"), "Its term.", status.term);
    page.gauge(&name("log_end_offset"), "Next index of this broker's metadata log.", end(status.last_index));
    page.gauge(&name("high_watermark"), "Next index to be committed.", end(status.committed_index));
    page.gauge(&name("number_of_voters"), "Voters of the quorum.", status.voters.len());
    let state = match () {
        () if status.leader == Some(raft.node_id()) => "leader",
        () if status.learners.contains(&raft.node_id()) => "observer",
        () if status.leader.is_none() => "candidate",
        () => "follower",
    };
    let help = "1 for the state that this broker is in.";
    page.family(&name("current_state"), Kind::Gauge, help)
        .sample(&[("state", &state), ("current_state", &state)], 1);
    let now = Instant::now();
    let rate = rates.of("metadata log", end(status.last_index), now);
    for (metric, help, applies) in [
        (
            "append_records_rate",
            "Entries per second that this node wrote as the controller.",
            state == "leader",
        ),
        ("fetch_records_rate", "Entries per second that it got from the controller.", state != "leader"),
    ] {
        page.known_gauge(&name(metric), help, rate.map(|rate| if applies { rate } else { 0.0 }));
    }
    let Some([waiting, deciding, commit, ..]) = changes.summary(now).map(|it| it.parts) else { return };
    let help = "Milliseconds until a change of this node was committed, in the last minute.";
    page.gauge(&name("commit_latency_avg"), help, format_args!("{:.3}", mean(&commit) * 1000.0));
    for (metric, help, times) in [
        ("eventqueuetimems", "Milliseconds that such a change waited for earlier ones.", waiting),
        ("eventqueueprocessingtimems", "Milliseconds that its decision took.", deciding),
    ] {
        let name = format!("kafka_controller_controllereventmanager_{metric}");
        quantiles(&mut page.family(&name, Kind::Gauge, help), &[], &times);
    }
}
