//! Compares the brokers' files in the settings that must agree, and gives the cluster one value of each shared setting.
//!
//! A value changes when all registered brokers have the new one. So a broker that comes with another file changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use milena_config::{Agreement, BrokerConfig, Overrides, agreement};
use milena_wire::Uuid;

use crate::records::ConfigSet;
use crate::{BrokerId, Image, Record, Resource};

/// The values are stored as the settings of this topic, each under its owner and its name. No client sees a hidden name.
const NOTES: &str = "~files";
/// The owner of the values that held before the last registration. The other owners are the brokers' ids.
const CLUSTER: &str = "cluster";
/// Each owner has this name too. That of a broker has its incarnation, so a process of an earlier release has no file.
const STAMP: &str = "noted";
const AUTHORIZER: &str = "authorizer.class.name";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// A setting in which brokers differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub name: &'static str,
    /// The brokers by their value; `None` stands for the default.
    pub values: BTreeMap<Option<String>, Vec<BrokerId>>,
    /// The value that all obey meanwhile, if they obey one.
    pub in_force: Option<Option<String>>,
}

impl Difference {
    /// The value that all brokers should get. That never turns a protection off, even if most brokers lack it.
    pub fn advised(&self) -> Option<&str> {
        let protects = |value: &Option<String>| match self.name {
            AUTHORIZER => value.is_some(),
            ALLOW_EVERYONE => value.is_none(),
            _ => false,
        };
        let rank =
            |value: &Option<String>, count| (protects(value), count, self.in_force.as_ref() == Some(value));
        self.values.iter().max_by_key(|(value, ids)| rank(value, ids.len()))?.0.as_deref()
    }
}

/// The settings of a node with the cluster's values of the shared ones. A dedicated controller keeps its own.
pub fn shared(image: &Image, config: &BrokerConfig) -> BrokerConfig {
    let (mut files, own) = (Files::of(image), config.marked_in_file());
    if config.roles().broker {
        files.brokers.insert(BrokerId(config.node_id()), Some(own.clone()));
    }
    config.with_shared(&files.in_force().filter(|_| config.roles().broker).unwrap_or(own))
}

/// The records that go with the registration of a broker.
pub fn note(image: &Image, config: &BrokerConfig, id: BrokerId, incarnation: Uuid) -> Vec<Record> {
    let (files, stored) = (Files::of(image), image.overrides(&notes()));
    // Without topics there is nothing to keep, so the first broker of a new cluster does not overrule the others.
    let before = files.in_force().filter(|_| image.stored_topics().next().is_some());
    let is_other =
        |owner: &str| owner.parse().is_ok_and(|it| it != id.0 && files.brokers.contains_key(&BrokerId(it)));
    let mut next = Overrides::clone(&stored);
    next.retain(|key, _| key.split_once(' ').is_some_and(|(owner, _)| is_other(owner)));
    for (owner, values) in [(CLUSTER.to_owned(), before), (id.to_string(), Some(config.marked_in_file()))] {
        let stamp =
            (STAMP.to_owned(), if owner == CLUSTER { String::new() } else { incarnation.to_string() });
        let values = values.into_iter().flat_map(|it| it.into_iter().chain([stamp.clone()]));
        next.extend(values.map(|(name, value)| (format!("{owner} {name}"), value)));
    }
    let changed =
        BTreeSet::from_iter(stored.keys().chain(next.keys()).filter(|it| stored.get(*it) != next.get(*it)));
    let set = |name: &String| {
        ConfigSet { resource: notes(), name: name.clone(), value: next.get(name).cloned() }.into()
    };
    changed.into_iter().map(set).collect()
}

/// Compares the brokers whose files are known. A value that was set at run time counts in place of the file's.
pub fn differences(image: &Image) -> Vec<Difference> {
    let (files, of_all) = (Files::of(image), image.overrides(&Resource::ALL_BROKERS));
    let in_force = files.in_force();
    let known = Vec::from_iter(files.brokers.iter().filter_map(|(id, file)| {
        Some((*id, file.as_ref()?, image.overrides(&Resource::Broker(id.to_string()))))
    }));
    let difference = |row: &'static milena_config::Setting| {
        let (mut values, mut is_altered) = (BTreeMap::<_, Vec<_>>::new(), false);
        let needs_authorizer = [ALLOW_EVERYONE, "super.users"].contains(&row.name);
        for (id, file, own) in known.iter().filter(|it| !needs_authorizer || it.1.contains_key(AUTHORIZER)) {
            let altered = own.get(row.name).or(of_all.get(row.name));
            is_altered |= altered.is_some();
            let value = altered.map_or_else(|| file.get(row.name).cloned(), |it| agreement::spelled(row, it));
            values.entry(value).or_default().push(*id);
        }
        let in_force = in_force.as_ref().filter(|_| row.agreement == Agreement::Shared && !is_altered);
        (values.len() > 1).then(|| Difference {
            name: row.name,
            values,
            in_force: in_force.map(|it| it.get(row.name).cloned()),
        })
    };
    agreement::rows().filter_map(difference).collect()
}

struct Files {
    /// All registered brokers; `None` for one of an earlier release.
    brokers: BTreeMap<BrokerId, Option<Overrides>>,
    before: Option<Overrides>,
}

impl Files {
    fn of(image: &Image) -> Self {
        let (stored, mut owners) = (image.overrides(&notes()), BTreeMap::<_, Overrides>::new());
        for (key, value) in stored.iter() {
            let Some((owner, name)) = key.split_once(' ') else { continue };
            owners.entry(owner).or_default().insert(name.to_owned(), value.clone());
        }
        let mut take = |owner: &str, stamp: &str| {
            let mut values = owners.remove(owner)?;
            (values.remove(STAMP)? == stamp).then_some(values)
        };
        let brokers =
            image.brokers().map(|it| (it.id, take(&it.id.to_string(), &it.incarnation.to_string())));
        Self { brokers: brokers.collect(), before: take(CLUSTER, "") }
    }

    /// The cluster's values; `None` unless all files are known. Where the brokers have never agreed, most of them decide.
    fn in_force(&self) -> Option<Overrides> {
        let files = self
            .brokers
            .values()
            .map(Option::as_ref)
            .collect::<Option<Vec<_>>>()
            .filter(|it| !it.is_empty())?;
        let value = |name: &str| {
            let count = |value| files.iter().filter(|it| it.get(name) == value).count();
            // Of equals, the last wins: that of the lowest id.
            let usual = files.iter().rev().map(|it| it.get(name)).max_by_key(|it| count(*it))?;
            match &self.before {
                Some(before) if count(usual) < files.len() => before.get(name).cloned(),
                _ => usual.cloned(),
            }
        };
        let names = BTreeSet::from_iter(files.iter().copied().chain(&self.before).flat_map(Overrides::keys));
        Some(names.into_iter().filter_map(|name| Some((name.clone(), value(name)?))).collect())
    }
}

fn notes() -> Resource {
    Resource::Topic(NOTES.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Broker;
    use crate::records::TopicCreated;

    const HOURS: &str = "log.retention.hours";

    fn config(id: i32, hours: &str) -> BrokerConfig {
        BrokerConfig::new(
            [("node.id".to_owned(), id.to_string()), (HOURS.to_owned(), hours.to_owned())].into(),
        )
        .unwrap()
    }

    /// Without `hours`, the broker is of an earlier release.
    fn start(image: &Image, id: i32, hours: Option<&str>) -> Image {
        let (index, incarnation) = (image.index() + 1, Uuid([image.index() as u8 + 1; 16]));
        let mut records = vec![Record::BrokerRegistered(Broker {
            id: BrokerId(id),
            epoch: crate::BrokerEpoch(0),
            incarnation,
            endpoints: Vec::new(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
            peer_address: String::new(),
            broker_only: false,
        })];
        records
            .extend(hours.into_iter().flat_map(|it| note(image, &config(id, it), BrokerId(id), incarnation)));
        image.with(index, &records)
    }

    /// Starts these brokers in turn. Returns the hours that each obeys after its start, and what is advised at the end.
    fn run(has_topic: bool, starts: &[(i32, Option<&str>)]) -> (Vec<i32>, Vec<Option<String>>) {
        let topic = Record::TopicCreated(TopicCreated { id: Uuid([9; 16]), name: "orders".to_owned() });
        let (mut image, mut obeyed) =
            (Image::default().with(1, &[topic][..usize::from(has_topic)]), Vec::new());
        for &(id, hours) in starts {
            image = start(&image, id, hours);
            obeyed.extend(hours.map(|it| shared(&image, &config(id, it)).log_retention_hours()));
        }
        (obeyed, differences(&image).iter().map(|it| it.advised().map(str::to_owned)).collect())
    }

    #[test]
    fn value_changes_when_all_brokers_have_it() {
        let (long, short) = (Some("-1"), Some("1"));
        let grows = [(1, long), (2, short), (3, short), (2, short)];
        assert_eq!(run(true, &grows), (vec![-1; 4], vec![Some("1".to_owned())]));
        let rolls = [(1, long), (2, long), (1, short), (2, short), (3, long)];
        assert_eq!(run(true, &rolls), (vec![-1, -1, -1, 1, 1], vec![Some("1".to_owned())]));
        assert_eq!(
            run(true, &[(1, long), (1, Some("168")), (2, Some(" 168"))]),
            (vec![-1, 168, 168], vec![])
        );
    }

    #[test]
    fn most_brokers_decide_where_they_have_never_agreed() {
        let (long, short) = (Some("-1"), Some("1"));
        assert_eq!(run(false, &[(1, short), (2, long), (3, long), (1, short)]).0, [1, 1, -1, -1]);
        // Each obeys its own file while one runs an earlier release.
        let upgrade = [
            (1, None),
            (2, None),
            (3, None),
            (1, short),
            (2, long),
            (3, long),
            (1, short),
            (2, None),
            (1, short),
        ];
        assert_eq!(run(true, &upgrade).0, [1, -1, -1, -1, 1]);
    }
}
