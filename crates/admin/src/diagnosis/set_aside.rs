//! Finds the records that brokers have taken out of their logs and still keep, from their events.

use std::collections::BTreeMap;

use milena_reports::TimelineEvent;

use super::examination::Examination;
use super::findings::{Area, Diagnosis};
use crate::counted;

/// The kinds of event that the check needs, and for how long a broker keeps such records.
pub(super) const KINDS: [&str; 2] = ["truncation", "election"];
pub(super) const KEPT_MS: i64 = 7 * 86_400_000;

pub(super) fn check(found: &Examination, out: &mut Diagnosis) {
    let mut kept = BTreeMap::<i32, Vec<&String>>::new();
    for (nth, event) in found.events.iter().enumerate() {
        if let Some(file) =
            event.details.get("set_aside").filter(|it| is_loss(found, &found.events[..nth], it))
        {
            kept.entry(event.node).or_default().push(file);
        } else if let Some(file) = event.details.get("expired") {
            kept.entry(event.node).or_default().retain(|it| *it != file);
        }
    }
    for (id, files) in kept {
        let Some(first) = files.iter().min() else { continue };
        let problem = format!(
            "broker {id} keeps records that its partitions have lost in {}, for a week at most; milena cluster events \
             --kind truncation names all",
            counted(files.len(), "file")
        );
        let fix = format!(
            "milena kafka-dump-log --print-data-log --files {first}, on that broker; then delete the file"
        );
        out.add(Area::Disk, "records-set-aside", problem, &fix);
    }
}

/// After an ordinary failover the former leader also sets records aside, but those were never committed.
fn is_loss(found: &Examination, earlier: &[TimelineEvent], file: &str) -> bool {
    let Some((topic, index)) = file.rsplit('/').nth(1).and_then(|it| it.rsplit_once('-')) else {
        return true;
    };
    let is_unclean = |it: &TimelineEvent| {
        it.cause.as_ref().is_some_and(|it| it.starts_with("unclean election"))
            && index.parse().is_ok_and(|index| it.concerns(topic, index))
    };
    found.topics.iter().any(|it| it.name == topic)
        && (file.ends_with(".lost") || earlier.iter().any(is_unclean))
}
