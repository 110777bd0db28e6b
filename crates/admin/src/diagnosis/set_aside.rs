//! Reports the files with records that brokers have taken out of their logs.

use milena_reports::TimelineEvent;

use super::examination::{Examination, UNCLEAN_ELECTION, value_of};
use super::findings::{Area, Diagnosis};
use crate::counted;

/// A replica truncates when it returns, which may be long after the election.
const LONGEST_ABSENCE_MS: i64 = 7 * 86_400_000;

pub(super) fn check(found: &Examination, out: &mut Diagnosis) {
    for (id, host) in &found.hosts {
        let all = host.report.storage.files_aside.iter();
        let files = Vec::from_iter(
            all.filter(|(topic, index, file)| file.ends_with(".lost") || may_lose(found, topic, *index)),
        );
        let Some((.., first)) = files.iter().min() else { continue };
        let problem = format!(
            "broker {id} keeps records that its partitions have lost in {}, for a week at most",
            counted(files.len(), "file")
        );
        let fix = format!(
            "milena kafka-dump-log --print-data-log --files {first}, on that broker; then delete the file"
        );
        out.add(Area::Disk, "records-set-aside", problem, &fix);
    }
}

/// A leader that has crashed does not know which of its last records were committed. Only an unclean election loses any.
fn may_lose(found: &Examination, topic: &str, index: i32) -> bool {
    value_of(found.topic_settings.get(topic), UNCLEAN_ELECTION) == Some("true")
        || found.events.iter().any(|it| is_unclean_election(it) && it.concerns(topic, index))
}

pub(super) fn is_unclean_election(event: &TimelineEvent) -> bool {
    event.cause.as_ref().is_some_and(|it| it.starts_with("unclean election"))
}

/// From when on an election may explain a `.diverged` file; `None` if there is no such file.
pub(super) fn elections_since_ms(found: &Examination) -> Option<i64> {
    let files = found.hosts.values().flat_map(|it| &it.report.storage.files_aside);
    let made_ms = |file: &str| file.strip_suffix(".diverged")?.rsplit('.').next()?.parse::<i64>().ok();
    files.filter_map(|(.., file)| made_ms(file)).min().map(|it| it.saturating_sub(LONGEST_ABSENCE_MS))
}
