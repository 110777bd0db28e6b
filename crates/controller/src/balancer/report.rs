//! The balancer's report, as `milena cluster balance` receives it.

use std::collections::VecDeque;

use milena_balance::{BrokerState, BrokerSummary, History, Move, Plan, Policy, Wait, forecast};
use milena_metadata::decide::moves::MoveStep;
use milena_metadata::{BrokerId, Image, names};
use milena_wire::Text;
use milena_wire::describe_cluster::{BalanceBroker, BalanceMove, BalanceReport};

/// Most moves of each stage in a report.
const MAX_MOVES: usize = 200;
/// Most partitions that one sentence names.
const MAX_NAMED: usize = 3;

pub(super) fn of(
    image: &Image,
    history: &History,
    past: &VecDeque<Move>,
    policy: &Policy,
    also_drained: &[BrokerId],
) -> BalanceReport {
    let plan = forecast(image, history, policy, also_drained);
    let is_changing_leaders = plan.moves.iter().any(|it| it.step == MoveStep::Elect);
    // One dominant partition keeps its leader busy for ever.
    let waits_for_nothing = plan.waiting.iter().all(|it| matches!(it, Wait::Busy { .. }));
    let state = if !policy.is_enabled {
        "off"
    } else if policy.is_paused {
        "paused"
    } else if !plan.running.is_empty() || is_changing_leaders {
        "moving"
    } else if waits_for_nothing && plan.stuck.is_empty() && plan.moves.is_empty() && plan.filled.is_empty() {
        "balanced"
    } else {
        "waiting"
    };
    let running = plan.running.iter().take(MAX_MOVES).map(|it| listed("running", it));
    let planned = plan.moves.iter().filter(|it| it.step != MoveStep::Elect).take(MAX_MOVES);
    let moves = past
        .iter()
        .map(|it| listed("past", it))
        .chain(running)
        .chain(planned.map(|it| listed("planned", it)));
    BalanceReport {
        state: state.into(),
        waiting: plan.waiting.iter().map(|wait| wait.to_string().into()).collect(),
        brokers: plan.brokers.iter().map(|it| broker(image, history, &plan, it)).collect(),
        moves: moves.collect(),
    }
}

fn broker(image: &Image, history: &History, plan: &Plan, broker: &BrokerSummary) -> BalanceBroker {
    let (state, stays) = match broker.state {
        BrokerState::Up => ("up", true),
        BrokerState::Filling => ("filling", true),
        BrokerState::Down if broker.is_full() => ("full", false),
        BrokerState::Down => ("down", false),
        BrokerState::Dead => ("dead", false),
        BrokerState::Draining if broker.replicas == 0 => ("drained", false),
        BrokerState::Draining => ("draining", false),
    };
    let stuck = plan.stuck.iter().filter(|((id, _), _)| *id == broker.id);
    let obstacles = stuck.map(|((_, why), partitions)| {
        let purge = "; `milena topic delete NAME --purge --only-deleted` gives up the deleted topic NAME~ID";
        let hint = if partitions.iter().any(|it| names::is_hidden(it)) { purge } else { "" };
        Text::from(format!("{}: {why}{hint}", named(partitions)))
    });
    BalanceBroker {
        broker_id: broker.id.0,
        state: state.into(),
        replicas: broker.replicas as i32,
        leaders: broker.leaders as i32,
        size_bytes: broker.size_bytes as i64,
        disk_percent: broker.disk_use.map_or(-1, |used| (100.0 * used).round() as i32),
        leader_rate: broker.leader_rate as i64,
        copy_rate: broker.disk_use.map_or(0, |_| history.copy_rate(broker.id) as i64),
        obstacles: obstacles.collect(),
        may_vote: stays && image.broker(broker.id).is_some_and(|it| !it.broker_only),
    }
}

fn named(partitions: &[String]) -> String {
    match partitions.len().saturating_sub(MAX_NAMED) {
        0 => partitions.join(", "),
        more => format!("{} and {more} more", partitions[..MAX_NAMED].join(", ")),
    }
}

fn listed(stage: &str, it: &Move) -> BalanceMove {
    BalanceMove {
        stage: stage.into(),
        step: it.step.name().into(),
        topic: (&*it.topic).into(),
        partition: it.index,
        from_broker: it.from.0,
        to_broker: it.to.0,
        size_bytes: it.bytes as i64,
        cause: it.cause.name().into(),
        why: it.why.as_str().into(),
    }
}
