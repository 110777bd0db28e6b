//! Heartbeats as fast as they are answered: stable groups of one member, each on a connection to its coordinator.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use milena_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_wire::heartbeat::HeartbeatRequest;
use milena_wire::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_wire::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use serde_json::json;

use crate::commits::coordinator;
use crate::connection::{request, Connection};
use crate::coordinator::{
    BACKOFF, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, PATIENCE,
};
use crate::{on_threads, own_cpu_seconds, Fallible, Options, Outcome};

/// Of JoinGroup, SyncGroup and Heartbeat: the last in which a member gets its id with its first join.
const CLASSIC_VERSION: i16 = 3;
const CONSUMER_VERSION: i16 = 1;
const SESSION_MS: i32 = 45_000;

pub fn beat(bootstrap: &str, topic: &str, options: &Options) -> Outcome {
    let lasting = Duration::from_secs(options.number("seconds", 5)?);
    let in_flight = options.number("in-flight", 8)?;
    let connections = options.number("connections", 32)?;
    let join = match options.text("group-protocol", "classic") {
        "classic" => join_classic,
        "consumer" => join_consumer,
        other => return Err(format!("group-protocol={other}: neither classic nor consumer").into()),
    };
    let members = on_threads(connections, |number| {
        let (group, deadline) = (format!("{topic}-group-{number}"), Instant::now() + PATIENCE);
        while Instant::now() < deadline {
            if let Some(member) = join(coordinator(bootstrap, &group)?, &group, topic)? {
                return Ok(Mutex::new(member));
            }
            std::thread::sleep(BACKOFF);
        }
        Err(format!("{group}: the coordinator is not ready").into())
    })?;
    let (began, cpu) = (Instant::now(), own_cpu_seconds());
    let answered = on_threads(connections, |number| {
        let member = &mut *members[number].lock().map_err(|_| "a thread panicked")?;
        let (frames, mut answered) = (member.heartbeat.repeat(in_flight), 0);
        while began.elapsed() < lasting {
            member.connection.send(&frames)?;
            for _ in 0..in_flight {
                match (member.receive)(&mut member.connection)? {
                    0 => answered += 1,
                    error => return Err(format!("heartbeat: error {error}").into()),
                }
            }
        }
        Ok(answered)
    })?;
    Ok(json!({
        "heartbeats": answered.iter().sum::<u64>(), "seconds": began.elapsed().as_secs_f64(),
        "client_cpu_seconds": own_cpu_seconds() - cpu,
    }))
}

struct Member {
    connection: Connection,
    /// The frame of a heartbeat that changes nothing.
    heartbeat: Vec<u8>,
    /// Reads the error code of the next answer.
    receive: fn(&mut Connection) -> Fallible<i16>,
}

/// Whether a request has succeeded; false if it is to be repeated.
fn is_accepted(error: i16) -> Fallible<bool> {
    match error {
        0 => Ok(true),
        COORDINATOR_LOAD_IN_PROGRESS | COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR => Ok(false),
        error => Err(format!("joining: error {error}").into()),
    }
}

fn join_classic(mut connection: Connection, group: &str, _topic: &str) -> Fallible<Option<Member>> {
    let join = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: SESSION_MS,
        protocol_type: "bench".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "bench".into(), ..Default::default() }],
        ..Default::default()
    };
    let joined = connection.ask(&join, CLASSIC_VERSION)?;
    if !is_accepted(joined.error_code)? {
        return Ok(None);
    }
    let (generation_id, member_id) = (joined.generation_id, joined.member_id);
    let sync = SyncGroupRequest {
        group_id: group.into(),
        generation_id,
        member_id: member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment { member_id: member_id.clone(), ..Default::default() }],
        ..Default::default()
    };
    if !is_accepted(connection.ask(&sync, CLASSIC_VERSION)?.error_code)? {
        return Ok(None);
    }
    let heartbeat =
        HeartbeatRequest { group_id: group.into(), generation_id, member_id, ..Default::default() };
    Ok(Some(Member {
        connection,
        heartbeat: request(&heartbeat, CLASSIC_VERSION)?,
        receive: |it| Ok(it.receive::<HeartbeatRequest>(CLASSIC_VERSION)?.error_code),
    }))
}

/// KIP-848. The member's epoch is final once it has been given partitions.
fn join_consumer(mut connection: Connection, group: &str, topic: &str) -> Fallible<Option<Member>> {
    let mut heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: format!("{group}-member").into(),
        ..Default::default()
    };
    let join = ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: SESSION_MS,
        subscribed_topic_names: Some(vec![topic.into()]),
        topic_partitions: Some(Vec::new()),
        ..heartbeat.clone()
    };
    let deadline = Instant::now() + PATIENCE;
    let mut answer = connection.ask(&join, CONSUMER_VERSION)?;
    while is_accepted(answer.error_code)? && Instant::now() < deadline {
        heartbeat.member_epoch = answer.member_epoch;
        if answer.assignment.is_some_and(|it| !it.topic_partitions.is_empty()) {
            return Ok(Some(Member {
                connection,
                heartbeat: request(&heartbeat, CONSUMER_VERSION)?,
                receive: |it| Ok(it.receive::<ConsumerGroupHeartbeatRequest>(CONSUMER_VERSION)?.error_code),
            }));
        }
        std::thread::sleep(BACKOFF);
        answer = connection.ask(&heartbeat, CONSUMER_VERSION)?;
    }
    Ok(None)
}
