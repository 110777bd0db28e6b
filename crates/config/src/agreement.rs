//! The settings that the brokers of a cluster must agree on. The table marks them.

use crate::{Agreement, Overrides, Setting, tables};

/// Stating the default of these has an effect of its own.
const STATED: [&str; 3] = ["default.replication.factor", "min.insync.replicas", "num.partitions"];
/// A mixture of old and new values of these could remove what either keeps.
const FAMILIES: [&[&str]; 2] = [
    &[
        "log.cleaner.delete.retention.ms",
        "log.cleaner.max.compaction.lag.ms",
        "log.cleaner.min.compaction.lag.ms",
        "log.cleanup.policy",
        "log.retention.bytes",
        "log.retention.hours",
        "log.retention.minutes",
        "log.retention.ms",
    ],
    &["log.roll.hours", "log.roll.ms"],
];

/// Those of `settings` that change only together with `name`, and that itself.
pub fn family(settings: &Overrides, name: &str) -> Overrides {
    let alone = [name];
    let names = FAMILIES.into_iter().find(|it| it.contains(&name)).unwrap_or(&alone);
    names.iter().filter_map(|it| Some(((*it).to_owned(), settings.get(*it)?.clone()))).collect()
}

/// The rows that are not free.
pub fn rows() -> impl Iterator<Item = &'static Setting> {
    tables::BROKER.iter().flat_map(|(_, rows)| *rows).filter(|it| it.agreement != Agreement::Free)
}

/// Those of `settings` that must agree and are not at their defaults.
pub fn marked(settings: &Overrides) -> Overrides {
    let stated = |row: &Setting| Some((row.name.to_owned(), spelled(row, settings.get(row.name)?)?));
    rows().filter_map(stated).collect()
}

/// One text for all spellings of a value; `None` for the default.
pub fn spelled(row: &Setting, text: &str) -> Option<String> {
    let spell = |value| match value {
        crate::Value::Boolean(it) => Some(it.to_string()),
        crate::Value::Long(it) => Some(it.to_string()),
        crate::Value::List(mut members) => {
            // The first assignor is the default one.
            if !row.name.ends_with(".assignors") {
                members.sort();
            }
            Some(members.join(","))
        }
        crate::Value::Text(it) => Some(it),
        crate::Value::Double(it) => Some(it.to_string()),
        crate::Value::Null => None,
    };
    let text = spell(row.parse(text).ok()?)?;
    (STATED.contains(&row.name) || text != spell(row.default_value()).unwrap_or_default()).then_some(text)
}
