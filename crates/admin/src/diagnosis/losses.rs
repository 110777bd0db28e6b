//! Reports the records that retention has taken from groups, or is about to take.

use std::collections::{BTreeMap, BTreeSet};

use super::examination::Examination;
use super::findings::{Area, Diagnosis};
use crate::{counted, some_of, time};

pub(super) fn check(found: &Examination, out: &mut Diagnosis) {
    let reports = || found.hosts.values().map(|it| &it.report.storage);
    let mut missed = BTreeMap::<_, i64>::new();
    reports()
        .flat_map(|it| &it.missed_records)
        .for_each(|(group, count)| *missed.entry(group).or_default() += count);
    if !missed.is_empty() {
        let groups =
            missed.iter().map(|(group, count)| format!("{group} ({})", counted(*count as usize, "record")));
        let problem =
            format!("groups have missed records, because their next ones were deleted: {}", some_of(groups));
        let fix = "`milena cluster events --kind missed` has the offsets; `milena group reset-offsets GROUP --to start` \
                   goes back to the first record that is left; delete a group that is not used";
        out.add(Area::Cluster, "missed-records", problem, fix);
    }

    let (mut at_risk, mut named) =
        (Vec::from_iter(reports().flat_map(|it| &it.seconds_until_loss)), BTreeSet::new());
    at_risk.sort_by_key(|(group, seconds)| (*seconds, group));
    at_risk.retain(|(group, _)| named.insert(group));
    if !at_risk.is_empty() {
        let groups = at_risk.iter().map(|(group, seconds)| {
            format!("{group} (in {})", counted(seconds.div_ceil(60) as usize, "minute"))
        });
        let problem = format!("retention will overtake groups at their present pace: {}", some_of(groups));
        let fix = "start or add consumers, raise the topic's retention, or delete a group that is not used";
        out.add(Area::Cluster, "retention-overtakes", problem, fix);
    }

    for (topic, setting, until_ms) in BTreeSet::from_iter(reports().flat_map(|it| &it.omitted_settings)) {
        let until = time::rfc3339(*until_ms);
        let problem = format!(
            "an AlterConfigs has left out {setting} of topic {topic}; the records that it kept go after {until}"
        );
        let fix = format!(
            "milena topic alter {topic} --set {setting}; to let them go now, set the value that you want"
        );
        out.add(Area::Settings, "omitted-setting", problem, &fix);
    }
}
