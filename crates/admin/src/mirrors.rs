//! Mirrors: checks, creates, describes and changes them, and sums up how far they are behind.

use milena_client::{Client, Error, Target};
use milena_reports::ReportQuery;
use milena_reports::mirrors::{
    Failback, MirrorChange, MirrorCheck, MirrorRequest, MirrorStatus, NewMirror, PartitionStatus, TopicStatus,
};
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::failure::{Failure, Outcome};

/// The states of a topic, as brokers name them.
pub mod state {
    /// Its leaders copy, or wait for the source.
    pub const MIRRORING: &str = "mirroring";
    /// An operator has stopped the copying.
    pub const PAUSED: &str = "paused";
    /// It needs an operator's decision.
    pub const FAILED: &str = "failed";
    /// Its leaders copy the last records.
    pub const PROMOTING: &str = "promoting";
    /// It is an ordinary topic.
    pub const PROMOTED: &str = "promoted";
    /// It was deleted in this cluster.
    pub const DELETED: &str = "deleted";
}

/// How far some partitions are behind their source.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct MirrorLag {
    /// The sum of those that are known; `None` if none is.
    pub records: Option<i64>,
    /// False if `records` is a lower bound: a leader or the source does not answer, or nothing is copied.
    pub is_current: bool,
    /// The age of the oldest copy; `None` unless it is known for all.
    pub seconds: Option<f64>,
}

impl MirrorLag {
    /// The lag of these partitions together.
    pub fn of(partitions: &[PartitionStatus]) -> Self {
        let all = || partitions.iter().map(|it| it.progress.as_ref());
        Self {
            records: all().flatten().filter_map(|it| it.lag_records()).reduce(i64::saturating_add),
            is_current: all().all(|it| it.is_some_and(|it| it.is_current)),
            seconds: all().try_fold(0.0, |oldest: f64, it| Some(oldest.max(it?.lag_seconds?))),
        }
    }

    /// The records in a sentence.
    pub fn records_text(&self) -> String {
        let bound = if self.is_current { "" } else { "at least " };
        self.records.map_or("an unknown number of records".to_owned(), |records| {
            format!("{bound}{}", crate::counted(records as usize, "record"))
        })
    }
}

/// Whether a topic exists and refuses producers.
pub fn is_mirrored(topic: &TopicStatus) -> bool {
    ![state::PROMOTED, state::DELETED].contains(&topic.state.as_str())
}

/// Whether the leaders of a topic fetch from the source.
pub fn is_copying(topic: &TopicStatus) -> bool {
    [state::MIRRORING, state::PROMOTING].contains(&topic.state.as_str())
}

/// The age of the groups' offsets in these topics of a mirror. It is not known for a paused or failed topic, whose offsets
/// are not copied.
pub fn offsets_age<'a>(
    mirror: &MirrorStatus,
    mut topics: impl Iterator<Item = &'a TopicStatus>,
) -> Option<f64> {
    mirror
        .supervision
        .as_ref()?
        .offsets_age_seconds
        .filter(|_| topics.all(|it| is_copying(it) || !is_mirrored(it)))
}

/// The offsets that the source deleted before they were copied, such as `0 to 9 of orders-2`.
pub fn lost_ranges(topic: &TopicStatus) -> Vec<String> {
    let ranges = topic.partitions.iter().flat_map(|it| it.lost.iter().map(|range| (it.index, range)));
    ranges.map(|(index, [first, last])| format!("{first} to {last} of {}-{index}", topic.name)).collect()
}

/// Why partitions of a topic that should be copied are not; one sentence for each cause.
pub fn stalls(topic: &TopicStatus) -> Vec<String> {
    let mut causes = Vec::<(&str, Vec<String>)>::new();
    for partition in topic.partitions.iter().filter(|_| is_copying(topic)) {
        let cause =
            partition.progress.as_ref().map_or(Some("no leader has answered"), |it| it.error.as_deref());
        let Some(cause) = cause else { continue };
        let name = format!("{}-{}", topic.name, partition.index);
        match causes.iter_mut().find(|(known, _)| *known == cause) {
            Some((_, names)) => names.push(name),
            None => causes.push((cause, vec![name])),
        }
    }
    let sentence = |(cause, names): (&str, Vec<String>)| format!("{}: {cause}", crate::some_of(&names));
    causes.into_iter().map(sentence).collect()
}

/// A sentence about a mirror that an operator should read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorNote {
    /// The name of a topic, or a word such as `source`.
    pub about: String,
    /// The sentence.
    pub text: String,
}

/// Everything about a mirror that is not a number: errors, what waits, reasons, remedies, and what is left out.
pub fn notes(mirror: &MirrorStatus) -> Vec<MirrorNote> {
    let mut notes = Vec::new();
    let mut add = |about: &str, text: String| notes.push(MirrorNote { about: about.to_owned(), text });
    match mirror.failover_obstacles().as_deref() {
        Some([]) => {
            add("ready", "yes: a failover now would lose only the lag, and can be consistent".to_owned())
        }
        obstacles => obstacles.into_iter().flatten().for_each(|why| add("ready", format!("no: {why}"))),
    }
    let known = mirror.supervision.clone().unwrap_or_default();
    if mirror.supervision.is_none() && mirror.state != state::PROMOTED {
        add(
            "source",
            "the coordinator has not answered; the state of source and offsets is unknown".to_owned(),
        );
    }
    if let Some(error) = &known.error {
        add("source", format!("not followed for {:.0} s: {error}", known.error_seconds));
    }
    if let Some(obstacle) = known.promotion_waits_for {
        add("promotion", format!("it waits: {obstacle}"));
    }
    if mirror.is_failing_over {
        add("failover", "the leaders go back to the consistent point; `resume` cancels that".to_owned());
    }
    if let Some(why) = known.no_consistent_point.filter(|_| mirror.no_consistent_point.is_some()) {
        add("failover", format!("it would repeat transactions, since there is no consistent point: {why}"));
    }
    if mirror.copied_acls > 0
        && !mirror.copies_acls
        && mirror.topics.iter().any(|it| it.state == state::MIRRORING)
    {
        add(
            "ACLs",
            format!(
                "a promotion has ended their copying; `milena mirror update {} --acls` goes on",
                mirror.name
            ),
        );
    }
    if let Some(partition) = known.offsets_wait_for {
        add("offsets", format!("newer offsets of groups wait for the copy of {partition}"));
    }
    if !known.groups_on_both_sides.is_empty() {
        let groups = crate::some_of(&known.groups_on_both_sides);
        add(
            "offsets",
            format!("groups are used here and at the source, and their offsets are not copied: {groups}"),
        );
    }
    for topic in &mirror.topics {
        let lost = lost_ranges(topic).into_iter();
        let lost =
            lost.map(|range| format!("lost: the source deleted the offsets {range} before they were copied"));
        // While the source is away, every partition has the same error.
        let stalls = stalls(topic).into_iter().filter(|_| known.error.is_none());
        let all = [topic.reason.clone()].into_iter().chain(lost).chain(stalls).chain([topic.remedy.clone()]);
        all.filter(|text| !text.is_empty()).for_each(|text| add(&topic.name, text));
    }
    known.left_out.into_iter().for_each(|text| add("left-out", text));
    notes
}

/// What a mirror would copy. It changes nothing.
pub async fn check(client: &Client, mirror: NewMirror) -> Outcome<MirrorCheck> {
    supported(ask(client, "check the mirror", MirrorRequest::Check(mirror)).await?)
}

/// Creates a mirror, unless the answer has problems.
pub async fn create(client: &Client, mirror: NewMirror) -> Outcome<MirrorCheck> {
    order(client, &format!("create mirror {}", mirror.name), MirrorRequest::Create(mirror)).await
}

/// Replaces topics by copies, unless the answer has problems.
pub async fn fail_back(client: &Client, failback: Failback) -> Outcome<MirrorCheck> {
    order(client, &format!("create mirror {}", failback.mirror.name), MirrorRequest::Failback(failback)).await
}

/// Changes a mirror, and returns the names of the topics that have changed.
pub async fn change(client: &Client, name: &str, change: MirrorChange) -> Outcome<Vec<String>> {
    order(client, &format!("change mirror {name}"), MirrorRequest::Change(name.to_owned(), change)).await
}

/// All mirrors. An earlier release and another Kafka have none.
pub async fn list(client: &Client) -> Result<Vec<MirrorStatus>, Error> {
    Ok(ask(client, "list the mirrors", MirrorRequest::Status(None)).await?.unwrap_or_default())
}

/// The mirror with this name, or all.
pub async fn status(client: &Client, name: Option<&str>) -> Outcome<Vec<MirrorStatus>> {
    supported(ask(client, "describe the mirror", MirrorRequest::Status(name.map(str::to_owned))).await?)
}

/// One mirror.
pub async fn describe(client: &Client, name: &str) -> Outcome<MirrorStatus> {
    status(client, Some(name)).await?.pop().ok_or_else(|| Failure::new(format!("there is no mirror {name}")))
}

/// Asks a question, which may be repeated.
async fn ask<T: DeserializeOwned>(
    client: &Client,
    what: &str,
    request: MirrorRequest,
) -> Result<Option<T>, Error> {
    read(what, &client.send_to(Target::Any, wrapped(request)).await?)
}

/// Sends a change once: a second `resync` could delete what the first has copied anew.
async fn order<T: DeserializeOwned>(client: &Client, what: &str, request: MirrorRequest) -> Outcome<T> {
    let unsure = "the change may have been made; `milena mirror status` shows it";
    let answer = client.send_once(Target::Any, wrapped(request), i16::MAX).await;
    let answer = answer.map_err(|error| Failure::from(error).hint(unsure))?;
    match read(what, &answer) {
        Err(error) if error.code() == Some(ErrorCode::RequestTimedOut) => {
            Err(Failure::from(error).hint(unsure))
        }
        // The broker's text has the remedy; the usual hint for its code would be about something else.
        answer => supported(answer.map_err(|error| Failure::new(error.to_string()))?),
    }
}

fn wrapped(request: MirrorRequest) -> DescribeClusterRequest {
    let query = serde_json::to_vec(&ReportQuery::Mirror(Box::new(request))).expect("only names are keys");
    DescribeClusterRequest { report_query: query.into(), ..Default::default() }
}

/// `None` if the broker does not know the request.
fn read<T: DeserializeOwned>(what: &str, answer: &DescribeClusterResponse) -> Result<Option<T>, Error> {
    crate::check(|| what.to_owned(), answer.error_code, answer.error_message.as_deref())?;
    let unreadable = |error: serde_json::Error| {
        Error::refused(what.to_owned(), ErrorCode::UnknownServerError.code(), Some(error.to_string()))
    };
    let report = Some(&answer.report).filter(|it| !it.is_empty());
    report.map(|it| serde_json::from_slice(it).map_err(unreadable)).transpose()
}

fn supported<T>(answer: Option<T>) -> Outcome<T> {
    answer.ok_or_else(|| {
        Failure::new("the broker has no mirrors: it runs an earlier release of Milena, or another Kafka")
            .hint("--bootstrap-server names the cluster that gets the copy, and --source the one that is copied")
    })
}

#[cfg(test)]
mod tests {
    use milena_reports::mirrors::PartitionProgress;

    use super::*;

    fn behind(records: i64, seconds: f64, is_current: bool) -> PartitionStatus {
        let (source_end, lag_seconds) = (Some(records), Some(seconds));
        let progress = PartitionProgress { source_end, lag_seconds, is_current, ..Default::default() };
        PartitionStatus { progress: Some(progress), ..Default::default() }
    }

    #[test]
    fn unknown_lag_is_not_zero() {
        let silent = PartitionStatus::default;
        for (partitions, records, seconds) in [
            (vec![behind(3, 1.0, true), behind(4, 2.5, true)], "7 records", Some(2.5)),
            (vec![behind(0, 0.0, true), behind(0, 9.0, false)], "at least 0 records", Some(9.0)),
            (vec![behind(1, 0.0, true), silent()], "at least 1 record", None),
            (vec![silent()], "an unknown number of records", None),
        ] {
            let lag = MirrorLag::of(&partitions);
            assert_eq!((lag.records_text().as_str(), lag.seconds), (records, seconds));
        }
    }
}
