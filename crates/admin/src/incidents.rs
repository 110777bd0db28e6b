//! Joins the events of a broker's departure or return into one entry in words. Pure.

use milena_reports::TimelineEvent;

use crate::counted;

/// Longest time between a change of the metadata and what nodes have noted about its cause.
const EVIDENCE_MS: i64 = 5_000;

/// An event, or several that belong together.
#[derive(Debug, Clone, PartialEq)]
pub struct Incident {
    /// What happened.
    pub summary: TimelineEvent,
    /// The events that it combines, oldest first; empty for a single event.
    pub parts: Vec<TimelineEvent>,
}

/// The change that the others belong to.
struct Anchor {
    at: usize,
    broker: String,
    is_return: bool,
}

/// Each of `events` is in one incident. Both are oldest first.
pub fn of(events: &[TimelineEvent]) -> Vec<Incident> {
    let anchors: Vec<_> = events.iter().enumerate().filter_map(|(at, event)| anchor(at, event)).collect();
    let mut parts = vec![Vec::new(); events.len()];
    for (at, event) in events.iter().enumerate() {
        let own = anchors.iter().find(|it| it.at == at);
        let owner = own.or_else(|| owner(event, &anchors, events));
        parts[owner.map_or(at, |it| it.at)].push(event.clone());
    }
    let incident = |(event, parts): (&TimelineEvent, Vec<_>)| match parts.len() {
        0 => None,
        1 => Some(Incident { summary: event.clone(), parts: Vec::new() }),
        _ => Some(Incident { summary: summary(event, &parts), parts }),
    };
    events.iter().zip(parts).filter_map(incident).collect()
}

fn anchor(at: usize, event: &TimelineEvent) -> Option<Anchor> {
    event.metadata_index.filter(|_| event.kind == "fencing")?;
    let (broker, change) = event.message.strip_prefix("broker ")?.split_once(' ')?;
    Some(Anchor { at, broker: broker.to_owned(), is_return: change == "is unfenced" })
}

fn owner<'a>(event: &TimelineEvent, anchors: &'a [Anchor], events: &[TimelineEvent]) -> Option<&'a Anchor> {
    let distance = |it: &&Anchor| (events[it.at].time_ms - event.time_ms).abs();
    let Some(index) = event.metadata_index else {
        let is_about = |it: &&Anchor| match event.kind.as_str() {
            "fencing" => ["node", "broker"].iter().any(|name| event.details.get(*name) == Some(&it.broker)),
            // The votes that follow the end of a controller.
            kind => kind == "quorum",
        };
        let near = anchors.iter().filter(|it| !it.is_return && distance(it) <= EVIDENCE_MS);
        return near.filter(is_about).min_by_key(distance);
    };
    let index_of = |it: &Anchor| events[it.at].metadata_index;
    let mut in_same_command = anchors.iter().filter(|it| index_of(it) == Some(index));
    let names = |it: &&Anchor| {
        let words = format!("broker {} ", it.broker);
        event.cause.iter().chain([&event.message]).any(|text| text.starts_with(&words))
    };
    if let Some(anchor) = in_same_command.clone().find(names).or(in_same_command.next()) {
        return Some(anchor);
    }
    // A broker that has returned joins the ISRs as it catches up.
    let broker = event.message.strip_prefix("broker ")?.strip_suffix(" joined the ISR")?;
    let latest = anchors.iter().rfind(|it| it.broker == broker && index_of(it) < Some(index))?;
    Some(latest).filter(|it| it.is_return && distance(it) <= 60 * EVIDENCE_MS)
}

fn summary(anchor: &TimelineEvent, parts: &[TimelineEvent]) -> TimelineEvent {
    let partitions = |is_wanted: &dyn Fn(&TimelineEvent) -> bool| {
        let counts = parts
            .iter()
            .filter(|it| is_wanted(it))
            .filter_map(|it| it.details.get("count")?.parse::<usize>().ok());
        Some(counts.sum()).filter(|count| *count > 0).map(|count| counted(count, "partition"))
    };
    let is_election =
        |it: &TimelineEvent, to_none| it.kind == "election" && it.message.ends_with(" to none") == to_none;
    let with_message = |message: &str| parts.iter().find(|it| it.message == message);
    let evidence =
        with_message("broker fenced").or(with_message("broker found dead")).and_then(|it| it.cause.clone());
    let sentences = [
        evidence,
        with_message("this broker is the controller")
            .map(|it| format!("node {} became the controller", it.node)),
        partitions(&|it| is_election(it, false)).map(|count| format!("{count} got a new leader")),
        partitions(&|it| is_election(it, true)).map(|count| format!("{count} went offline")),
        partitions(&|it| it.message.ends_with(" left the ISR"))
            .map(|count| format!("it left the ISR of {count}")),
        partitions(&|it| it.message.ends_with(" joined the ISR"))
            .map(|count| format!("it joined the ISR of {count}")),
    ];
    let cause = sentences.into_iter().flatten().collect::<Vec<_>>().join("; ");
    TimelineEvent { cause: Some(cause).filter(|it| !it.is_empty()), ..anchor.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(
        time_ms: i64,
        index: Option<u64>,
        kind: &str,
        message: &str,
        detail: (&str, &str),
    ) -> TimelineEvent {
        TimelineEvent {
            time_ms,
            kind: kind.to_owned(),
            message: message.to_owned(),
            cause: index.is_none().then(|| "connection refused".to_owned()),
            metadata_index: index,
            details: [(detail.0.to_owned(), detail.1.to_owned())].into(),
            ..TimelineEvent::default()
        }
    }

    #[test]
    fn death_and_return_are_one_entry_each_and_other_events_stay() {
        let events = [
            event(0, None, "fencing", "broker found dead", ("node", "3")),
            event(60_000, None, "fencing", "broker found dead", ("node", "3")),
            event(60_001, None, "fencing", "broker found dead", ("node", "2")),
            event(60_020, Some(22), "fencing", "broker 3 is fenced", ("", "")),
            event(60_020, Some(22), "election", "leader changed from broker 3 to broker 1", ("count", "13")),
            event(60_020, Some(22), "election", "leader changed from broker 3 to none", ("count", "1")),
            event(60_020, Some(22), "isr", "broker 3 left the ISR", ("count", "40")),
            event(60_021, None, "fencing", "broker fenced", ("broker", "3")),
            event(61_000, Some(23), "topic", "topic t created", ("", "")),
            event(70_000, Some(24), "fencing", "broker 3 is unfenced", ("", "")),
            event(70_100, Some(25), "isr", "broker 3 joined the ISR", ("count", "30")),
            event(70_200, Some(26), "isr", "broker 3 joined the ISR", ("count", "10")),
            event(70_300, Some(27), "isr", "broker 2 joined the ISR", ("count", "1")),
        ];
        let found = of(&events);
        assert_eq!(found.iter().map(|it| it.parts.len()).collect::<Vec<_>>(), [0, 0, 6, 0, 3, 0]);
        assert_eq!(
            found[2].summary.cause.as_deref().unwrap(),
            "connection refused; 13 partitions got a new leader; 1 partition went offline; it left the ISR of 40 partitions"
        );
        assert_eq!(found[4].summary.cause.as_deref().unwrap(), "it joined the ISR of 40 partitions");
    }
}
