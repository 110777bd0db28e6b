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
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// A setting in which brokers differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub name: &'static str,
    /// The brokers by their value; `None` stands for the default.
    pub values: BTreeMap<Option<String>, Vec<BrokerId>>,
    /// What all obey meanwhile of its [`agreement::family`], if they obey one value.
    pub in_force: Option<Overrides>,
}

impl Difference {
    /// The value that all brokers should get. That turns no protection off and replaces no value in force, even if most
    /// brokers have another.
    pub fn advised(&self) -> Option<&str> {
        let protects = |value: &Option<String>| match self.name {
            AUTHORIZER => value.is_some(),
            ALLOW_EVERYONE => value.is_none(),
            _ => false,
        };
        let is_in_force = |value: &Option<String>| {
            self.in_force.as_ref().is_some_and(|it| it.get(self.name) == value.as_ref())
        };
        let rank = |value, count| (protects(value), is_in_force(value), count);
        self.values.iter().max_by_key(|(value, ids)| rank(value, ids.len()))?.0.as_deref()
    }
}

/// The settings of a node with the cluster's values of the shared ones.
pub fn shared(image: &Image, config: &BrokerConfig) -> BrokerConfig {
    let (mut files, mut own) = (Files::of(image), config.marked_in_file());
    if config.roles().broker {
        files.brokers.insert(BrokerId(config.node_id()), Some(own.clone()));
    }
    let Some(mut values) = files.in_force() else { return config.with_shared(&own) };
    if !config.roles().broker {
        // A dedicated controller's file counts where the brokers state nothing, but no loss that they do not show.
        own.retain(|name, _| name != UNCLEAN_ELECTION && agreement::family(&values, name).is_empty());
        values.extend(own);
    }
    config.with_shared(&values)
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
            is_altered |= [&**own, &*of_all].iter().any(|it| !agreement::family(it, row.name).is_empty());
            let value = altered.map_or_else(|| file.get(row.name).cloned(), |it| agreement::spelled(row, it));
            values.entry(value).or_default().push(*id);
        }
        let in_force = in_force.as_ref().filter(|_| row.agreement == Agreement::Shared && !is_altered);
        (values.len() > 1).then(|| Difference {
            name: row.name,
            values,
            in_force: in_force.map(|it| agreement::family(it, row.name)),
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
        let family = |name: &String| {
            let each = Vec::from_iter(files.iter().map(|it| agreement::family(it, name)));
            let count = |values| each.iter().filter(|it| *it == values).count();
            // Of equals, the last wins: that of the lowest id.
            let usual = each.iter().rev().max_by_key(|it| count(*it))?;
            match &self.before {
                Some(before) if count(usual) < files.len() => Some(agreement::family(before, name)),
                _ => Some(usual.clone()),
            }
        };
        let names = BTreeSet::from_iter(files.iter().copied().chain(&self.before).flat_map(Overrides::keys));
        Some(names.into_iter().filter_map(family).flatten().collect())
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

    /// `hours` may name another setting before an equals sign.
    fn config(id: i32, hours: &str) -> BrokerConfig {
        let (name, value) = hours.split_once('=').unwrap_or(("log.retention.hours", hours));
        BrokerConfig::new(
            [("node.id".to_owned(), id.to_string()), (name.to_owned(), value.to_owned())].into(),
        )
        .unwrap()
    }

    /// Without `hours`, the broker is of an earlier release.
    fn start(image: &Image, step: u8, id: i32, hours: Option<&str>) -> Image {
        let (index, incarnation) = (step.into(), Uuid([step; 16]));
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
    fn run(has_topic: bool, starts: &[(i32, Option<&str>)]) -> (Vec<i64>, Vec<Option<String>>) {
        let topic = Record::TopicCreated(TopicCreated { id: Uuid([9; 16]), name: "orders".to_owned() });
        let (mut image, mut obeyed) =
            (Image::default().with(1, &[topic][..usize::from(has_topic)]), Vec::new());
        for (step, &(id, hours)) in (2..).zip(starts) {
            image = start(&image, step, id, hours);
            obeyed
                .extend(hours.map(|it| shared(&image, &config(id, it)).retention_ms().div_euclid(3_600_000)));
        }
        (obeyed, differences(&image).iter().map(|it| it.advised().map(str::to_owned)).collect())
    }

    #[test]
    fn value_changes_when_all_brokers_have_it() {
        let (long, short) = (Some("-1"), Some("1"));
        let grows = [(1, long), (2, short), (3, short), (2, short)];
        assert_eq!(run(true, &grows), (vec![-1; 4], vec![Some("-1".to_owned())]));
        let for_ever = Some("log.retention.ms=-1");
        let other_unit =
            [(1, for_ever), (2, for_ever), (1, Some("8760")), (2, Some("87600")), (2, Some("8760"))];
        assert_eq!(run(true, &other_unit).0, [-1, -1, -1, -1, 8760]);
        let rolls = [(1, long), (2, long), (1, short), (2, short), (3, long)];
        assert_eq!(run(true, &rolls), (vec![-1, -1, -1, 1, 1], vec![Some("1".to_owned())]));
        assert_eq!(
            run(true, &[(1, long), (1, Some("168")), (2, Some(" 168"))]),
            (vec![-1, 168, 168], vec![])
        );
    }

    #[test]
    fn dedicated_controller_obeys_the_brokers_and_risks_no_records_by_its_own_file() {
        let image = start(&Image::default(), 1, 1, Some("milena.balance.enable=false"));
        let file = "node.id=9 process.roles=controller controller.quorum.voters=9@a:9093 listeners=CONTROLLER://:9093 \
                    controller.listener.names=CONTROLLER unclean.leader.election.enable=true auto.leader.rebalance.enable=false";
        let pairs =
            file.split(' ').filter_map(|it| it.split_once('=')).map(|it| (it.0.to_owned(), it.1.to_owned()));
        let config = shared(&image, &BrokerConfig::new(pairs.collect()).unwrap());
        assert_eq!(
            [
                config.balance_enable(),
                config.unclean_leader_election_enable(),
                config.auto_leader_rebalance_enable()
            ],
            [false; 3]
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
