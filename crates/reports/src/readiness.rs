//! Answers "could I fail over now?" for the command line, the console and the metric alike.

use crate::mirrors::{MirrorStatus, PartitionStatus, Supervision};
use crate::words::listed;

/// Records and offsets that are older than this are behind.
pub const LAG_SECONDS: f64 = 60.0;
/// Ends a sentence of [`Supervision::left_out`] about something that applications would miss.
pub const NEEDED: &str = " (needed for a failover)";
/// Begins such a sentence about a user.
pub const USER: &str = "user ";
/// The reason of a topic that has never had all records of its source.
pub const FIRST_COPY: &str = "its first copy is not complete";

impl MirrorStatus {
    /// Why a consistent failover would be refused, or would cost more than a short lag. What is unknown counts. `None`
    /// once the mirror has ended.
    pub fn failover_obstacles(&self) -> Option<Vec<String>> {
        if self.state == "promoted" {
            return None;
        }
        let mut all = match &self.supervision {
            Some(it) => it.obstacles(),
            None => vec!["the coordinator has not answered".to_owned()],
        };
        all.extend((self.state == "paused").then(|| "the mirror is paused".to_owned()));
        all.extend(self.no_consistent_point.iter().map(|why| format!("there is no consistent point: {why}")));
        let topics = self.topics.iter().filter_map(|it| {
            let fault = match it.state.as_str() {
                "promoted" => return None,
                "mirroring" | "promoting" if it.reason == FIRST_COPY => "first copy",
                "mirroring" | "promoting" => it.partitions.iter().find_map(fault_of)?,
                other => other,
            };
            Some(format!("{} ({fault})", it.name))
        });
        all.extend(listed(topics).map(|names| format!("topics may lack records: {names}")));
        Some(all)
    }
}

impl Supervision {
    fn obstacles(&self) -> Vec<String> {
        let source = self.error.as_ref().map(|_| {
            "the source is not followed, so the loss is unknown; if it is lost, fail over all the same"
                .to_owned()
        });
        let offsets = match self.offsets_age_seconds {
            Some(age) => (age > LAG_SECONDS).then(|| format!("the offsets of groups are {age:.0} s old")),
            None => Some("the offsets of groups are of unknown age, or missing".to_owned()),
        };
        let acls = self.acls_error.as_ref().map(|why| format!("the ACLs are incomplete: {why}"));
        let needed = self.left_out.iter().filter_map(|it| it.strip_suffix(NEEDED)?.split(": ").next());
        let lacking = listed(needed).map(|names| format!("not copied: {names}"));
        [source, offsets, acls, lacking].into_iter().flatten().collect()
    }
}

fn fault_of(partition: &PartitionStatus) -> Option<&'static str> {
    match partition.progress.as_ref().filter(|it| it.is_current).and_then(|it| it.lag_seconds) {
        _ if !partition.lost.is_empty() => Some("lost records"),
        Some(seconds) => (seconds > LAG_SECONDS).then_some("behind"),
        None => Some("unknown lag"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirrors::{PartitionProgress, TopicStatus};

    fn partition(seconds: f64, is_current: bool) -> PartitionStatus {
        let progress = PartitionProgress { is_current, lag_seconds: Some(seconds), ..Default::default() };
        PartitionStatus { progress: Some(progress), ..Default::default() }
    }

    fn known(mirror: &mut MirrorStatus) -> &mut Supervision {
        mirror.supervision.get_or_insert_default()
    }

    #[test]
    fn each_fault_is_one_obstacle() {
        type Damage = fn(&mut MirrorStatus);
        let cases: &[(&str, Damage)] = &[
            ("", |it| known(it).left_out.push("setting x: it is unknown".to_owned())),
            ("not copied: user a", |it| known(it).left_out.push(format!("user a: create it{NEEDED}"))),
            ("has not answered", |it| it.supervision = None),
            ("all the same", |it| known(it).error = Some(String::new())),
            ("61 s old", |it| known(it).offsets_age_seconds = Some(61.0)),
            ("or missing", |it| known(it).offsets_age_seconds = None),
            ("incomplete: x", |it| known(it).acls_error = Some("x".to_owned())),
            ("point: x", |it| it.no_consistent_point = Some("x".to_owned())),
            ("(failed)", |it| it.topics[0].state = "failed".to_owned()),
            ("(first copy)", |it| it.topics[0].reason = FIRST_COPY.to_owned()),
            ("(behind)", |it| it.topics[0].partitions.push(partition(61.0, true))),
            ("(unknown lag)", |it| it.topics[0].partitions.push(partition(0.0, false))),
            ("(lost records)", |it| it.topics[0].partitions[0].lost.push([0, 1])),
        ];
        for (want, damage) in cases {
            let partitions = vec![partition(60.0, true)];
            let topic = TopicStatus { state: "mirroring".to_owned(), partitions, ..Default::default() };
            let mut mirror = MirrorStatus { topics: vec![topic], ..Default::default() };
            known(&mut mirror).offsets_age_seconds = Some(60.0);
            damage(&mut mirror);
            let found = mirror.failover_obstacles().unwrap();
            assert!(
                found.len() == usize::from(!want.is_empty()) && found.concat().ends_with(want),
                "{want}: {found:?}"
            );
        }
    }
}
