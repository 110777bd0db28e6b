//! Checks of mirrors: whether a failover to this cluster would have everything.

use milena_reports::mirrors::{MirrorStatus, Supervision, TopicStatus};
use milena_reports::readiness::{LAG_SECONDS, USER};

use super::findings::Area::{Cluster, Network};
use super::findings::Diagnosis;
use crate::mirrors::{MirrorLag, is_copying, is_mirrored, lost_ranges, stalls, state};
use crate::some_of;

impl Diagnosis {
    /// Adds the findings about these mirrors.
    pub fn check_mirrors(&mut self, mirrors: &[MirrorStatus]) {
        for mirror in mirrors {
            topics(mirror, self);
            lag(mirror, self);
            match &mirror.supervision {
                Some(supervision) => source(mirror, supervision, self),
                None if mirror.state == state::PROMOTED => {}
                None => {
                    self.unchecked.push(format!("mirror {}: the coordinator has not answered", mirror.name))
                }
            }
        }
    }
}

fn topics(mirror: &MirrorStatus, out: &mut Diagnosis) {
    let name = &mirror.name;
    let mut report = |check, what: &str, matches: fn(&TopicStatus) -> bool, fix: Option<&str>| {
        let found: Vec<_> = mirror.topics.iter().filter(|it| matches(it)).collect();
        let Some(first) = found.first() else { return };
        let names = some_of(found.iter().map(|it| &it.name));
        let problem = format!("mirror {name} {what} {names}; {}: {}", first.name, first.reason);
        out.add(Cluster, check, problem, fix.unwrap_or(&first.remedy));
    };
    report("mirror-failed", "cannot follow", |it| it.state == state::FAILED, None);
    let fix = "move the producers that still write to the source, and send those records again";
    report("mirror-late-records", "has promoted", |it| it.has_late_records, Some(fix));
    let lost: Vec<_> = mirror.topics.iter().filter(|it| is_mirrored(it)).flat_map(lost_ranges).collect();
    if !lost.is_empty() {
        let problem = format!(
            "the source of mirror {name} deleted records before they were copied: {}",
            some_of(&lost)
        );
        let fix =
            format!("raise the retention at the source; then milena mirror resume {name} --accept-loss");
        out.add(Cluster, "mirror-lost-records", problem, &fix);
    }
}

fn lag(mirror: &MirrorStatus, out: &mut Diagnosis) {
    let name = &mirror.name;
    let (mut behind, mut paused) = (Vec::new(), Vec::new());
    for topic in &mirror.topics {
        let known = topic.partitions.iter().filter_map(|it| it.progress.as_ref()?.lag_seconds);
        match known.reduce(f64::max).filter(|seconds| *seconds > LAG_SECONDS) {
            _ if topic.state == state::PAUSED => paused.push(topic.name.clone()),
            Some(seconds) if is_copying(topic) => {
                let records = MirrorLag::of(&topic.partitions).records_text();
                behind.push(format!("{} ({seconds:.0} s, {records})", topic.name));
            }
            _ => {}
        }
    }
    if !paused.is_empty() {
        let problem = format!(
            "mirror {name} copies neither records nor offsets of paused topics: {}",
            some_of(&paused)
        );
        out.add(Cluster, "mirror-paused", problem, &format!("milena mirror resume {name}"));
    }
    if !behind.is_empty() {
        let problem =
            format!("mirror {name} is behind, and a failover would lose records: {}", some_of(&behind));
        let fix = match mirror.bytes_per_second {
            0 => format!("milena mirror status {name} --partitions"),
            _ => format!("raise its rate limit: milena mirror update {name} --rate BYTES"),
        };
        out.add(Cluster, "mirror-lag", problem, &fix);
    }
}

fn source(mirror: &MirrorStatus, supervision: &Supervision, out: &mut Diagnosis) {
    let name = &mirror.name;
    let status = format!("milena mirror status {name}");
    let users =
        some_of(supervision.left_out.iter().filter_map(|it| it.strip_prefix(USER)?.split(": ").next()));
    if !users.is_empty() {
        let problem = format!("after a failover of mirror {name} these users could not log in: {users}");
        out.add(Cluster, "mirror-users", problem, "create them here; no Kafka gives out its passwords");
    }
    if let Some(error) = &supervision.error {
        let seconds = supervision.error_seconds;
        let problem = format!("mirror {name} has not followed its source for {seconds:.0} s: {error}");
        let fix = format!(
            "repair the source, or milena mirror update {name}; if it is lost, milena mirror failover {name}"
        );
        return out.add(Network, "mirror-source", problem, &fix);
    }
    if let Some(stall) = mirror.topics.iter().flat_map(stalls).next() {
        out.add(Network, "mirror-stalled", format!("mirror {name} does not copy {stall}"), &status);
    }
    if let Some(age) = supervision.offsets_age_seconds.filter(|age| *age > LAG_SECONDS) {
        let cause =
            supervision.offsets_wait_for.as_ref().map(|it| format!("; newer ones wait for the copy of {it}"));
        let problem =
            format!("the offsets of groups in mirror {name} are {age:.0} s old{}", cause.unwrap_or_default());
        out.add(Cluster, "mirror-offsets", problem, &status);
    } else if let Some(partition) =
        supervision.offsets_wait_for.as_ref().filter(|_| supervision.offsets_wait_seconds > LAG_SECONDS)
    {
        let problem =
            format!("groups may have no offsets in mirror {name} yet; they wait for the copy of {partition}");
        out.add(Cluster, "mirror-offsets", problem, &status);
    }
    if !supervision.groups_on_both_sides.is_empty() {
        let groups = some_of(&supervision.groups_on_both_sides);
        let problem = format!(
            "groups are used here and at the source of mirror {name}, and process records twice: {groups}"
        );
        let fix =
            "stop their consumers on one side; a group that is deleted here takes the source's offsets again";
        out.add(Cluster, "mirror-groups", problem, fix);
    }
}

#[cfg(test)]
mod tests {
    use milena_reports::mirrors::{PartitionProgress, PartitionStatus};

    use super::*;

    fn healthy() -> MirrorStatus {
        let partitions = vec![PartitionStatus { progress: Some(Default::default()), ..Default::default() }];
        let topic = TopicStatus { state: state::MIRRORING.to_owned(), partitions, ..Default::default() };
        MirrorStatus { supervision: Some(Default::default()), topics: vec![topic], ..Default::default() }
    }

    fn progress(mirror: &mut MirrorStatus) -> &mut PartitionProgress {
        mirror.topics[0].partitions[0].progress.as_mut().unwrap()
    }

    fn supervision(mirror: &mut MirrorStatus) -> &mut Supervision {
        mirror.supervision.as_mut().unwrap()
    }

    #[test]
    fn each_fault_of_a_mirror_has_its_finding_and_no_other() {
        type Damage = fn(&mut MirrorStatus);
        let cases: &[(&str, Damage)] = &[
            ("", |_| ()),
            ("mirror-failed", |it| it.topics[0].state = state::FAILED.to_owned()),
            ("mirror-paused", |it| it.topics[0].state = state::PAUSED.to_owned()),
            ("mirror-late-records", |it| it.topics[0].has_late_records = true),
            ("mirror-lost-records", |it| it.topics[0].partitions[0].lost = vec![[0, 9]]),
            ("", |it| progress(it).lag_seconds = Some(60.0)),
            ("mirror-lag", |it| progress(it).lag_seconds = Some(61.0)),
            ("mirror-stalled", |it| progress(it).error = Some(String::new())),
            ("mirror-stalled", |it| it.topics[0].partitions[0].progress = None),
            ("mirror-source", |it| supervision(it).error = Some(String::new())),
            ("", |it| supervision(it).offsets_age_seconds = Some(60.0)),
            ("mirror-offsets", |it| supervision(it).offsets_age_seconds = Some(61.0)),
            ("mirror-offsets", |it| {
                supervision(it).offsets_wait_for = Some("t-0".to_owned());
                supervision(it).offsets_wait_seconds = 61.0;
            }),
            ("mirror-groups", |it| supervision(it).groups_on_both_sides = vec![String::new()]),
            ("mirror-users", |it| supervision(it).left_out = vec![format!("{USER}shop: create it")]),
            ("unchecked", |it| it.supervision = None),
        ];
        for (at, (want, damage)) in cases.iter().enumerate() {
            let (mut mirror, mut found) =
                (healthy(), Diagnosis { findings: Vec::new(), unchecked: Vec::new() });
            damage(&mut mirror);
            found.check_mirrors(&[mirror]);
            let checks =
                found.findings.iter().map(|it| it.check).chain(found.unchecked.iter().map(|_| "unchecked"));
            assert_eq!(checks.collect::<Vec<_>>().join(","), *want, "case {at}");
        }
    }
}
