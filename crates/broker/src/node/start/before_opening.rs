//! Checks before a directory is opened, since opening changes it: refuses data of an Apache Kafka, partitions without a
//! metadata log, and a new node that would wait forever or found a cluster of its own by mistake.

use std::collections::BTreeSet;
use std::path::Path;

use milena_config::{BrokerConfig, Layer};
use milena_import::tree::Pending;
use milena_log::apache::{ApacheKafka, METADATA_LOG, partitions_in, topics_in};
use milena_log::fs;
use milena_log::{Error, MetaProperties};

use super::{StartError, holds_log};

/// Checks `dirs`, all directories of this node. Changes nothing in them.
pub(super) fn check(config: &BrokerConfig, dirs: &[&Path]) -> Result<(), StartError> {
    let fs = &*fs::of_host();
    for dir in dirs {
        // Though it may be one of several: the others are of the same cluster.
        if let Err(error @ Error::LaterRelease { .. }) = MetaProperties::read(fs, dir) {
            return Err(StartError::LaterRelease(error));
        }
        let found = ApacheKafka::find(fs, dir).map_err(StartError::data_dir(dir));
        // The directory may be one of several; opening it handles the error.
        if let Ok(Some(apache)) = found {
            let mut topics = BTreeSet::new();
            for dir in dirs {
                topics.extend(topics_in(fs, dir).unwrap_or_default());
            }
            let (dir, found) = (dir.to_path_buf(), describe(&apache, topics.len()));
            let has_migrated =
                dirs.iter().any(|dir| fs.stat(&dir.join(METADATA_LOG)).is_ok_and(|it| it.is_dir));
            return Err(match apache.had_zookeeper && !has_migrated {
                true => StartError::ZooKeeperEra { dir, apache: found },
                false => StartError::ApacheKafka { dir, apache: found },
            });
        }
    }
    if dirs.iter().any(|dir| holds_log(dir)) {
        return Ok(());
    }
    config.roles().check_new_node(config)?;
    // Another node, or an import, may have the metadata of these partitions.
    if config.quorum().names_others(config.node_id()) || Pending::is_in(dirs[0]) {
        return Ok(());
    }
    for dir in dirs {
        if partitions_in(fs, dir).is_ok_and(|count| count > 0) {
            let meta = MetaProperties::read(fs, dir).map_err(StartError::data_dir(dir))?;
            return Err(StartError::partitions_without_metadata(dir, meta));
        }
    }
    match sign_of_other_brokers(config) {
        Some(sign) => Err(StartError::NoVoters { sign }),
        None => Ok(()),
    }
}

/// The setting which shows that the broker expects to find others through ZooKeeper.
fn sign_of_other_brokers(config: &BrokerConfig) -> Option<String> {
    if !config.is_set("zookeeper.connect") || !config.quorum().voters.is_empty() {
        return None;
    }
    let mut signs = config.layer(Layer::Static).iter().filter(|(name, value)| {
        (*name == "broker.id" || name.ends_with(".replication.factor"))
            && value.trim().parse().is_ok_and(|number: i64| number > 1)
    });
    signs.next().map(|(name, value)| format!("{name}={value}"))
}

fn describe(apache: &ApacheKafka, topics: usize) -> String {
    let ApacheKafka { cluster_id, node_id, had_zookeeper } = apache;
    let or_unknown = |value: &Option<String>| value.clone().unwrap_or_else(|| "unknown".to_owned());
    let era = if *had_zookeeper { " that used ZooKeeper" } else { "" };
    let topics = if topics == 1 { "1 topic".to_owned() } else { format!("{topics} topics") };
    format!(
        "an Apache Kafka{era} (cluster {}, node {}, {topics})",
        or_unknown(cluster_id),
        or_unknown(node_id)
    )
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const NODE_ALONE: &[(&str, &str)] = &[];
    const ONE_OF_THREE: &[(&str, &str)] = &[
        ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093"),
        ("milena.peer.listener", "127.0.0.1:0"),
    ];

    /// All paths below `root`, with their file sizes.
    fn everything(root: &Path) -> Vec<(std::path::PathBuf, u64)> {
        let mut found = Vec::new();
        for entry in fs::read_dir(root).unwrap() {
            let entry = entry.unwrap();
            let stat = entry.metadata().unwrap();
            found.push((entry.path(), if stat.is_dir() { 0 } else { stat.len() }));
            if stat.is_dir() {
                found.extend(everything(&entry.path()));
            }
        }
        found.sort();
        found
    }

    #[test]
    fn data_of_others_is_refused_and_nothing_in_it_changes() {
        const KRAFT: &str =
            "#\n#Mon Dec 21 10:00:00 UTC 2026\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\nnode.id=1\nversion=1\n";
        const ZOOKEEPER: &str = "#\nbroker.id=0\ncluster.id=z\nversion=0\n";
        const OURS: &str = "version=1\ncluster.id=c\nnode.id=1\ndirectory.id=d\n";
        let apache = |found: &str| {
            format!(
                "data directory DIR holds {found}; nothing in it was changed. `milena import --check DIR`, with any \
                 other directories of this node, says what Milena would take over, and milena.import=true \
                 (KAFKA_MILENA_IMPORT) does it: see docs/migration.md"
            )
        };
        let zookeeper = "data directory DIR holds an Apache Kafka that used ZooKeeper (cluster z, node 0, 1 topic); nothing \
                         in it was changed. Start Apache Kafka on it again, give this node an empty directory, and follow \
                         that cluster with `milena mirror`: see docs/mirrors.md";
        let gone = "data directory DIR was in use by node 1 of cluster c, and none holds its metadata log; bring back the \
                    directory that does, or empty all of them to begin anew";
        let unknown = "data directory DIR holds partitions, but neither meta.properties nor a metadata log that says whose \
                       they are, so no cluster is founded on it; bring both back, or give an empty directory";
        type Row<'a> = (&'a str, &'a [&'a str], &'a [(&'a str, &'a str)], Option<String>);
        let table: [Row<'_>; 9] = [
            (
                KRAFT,
                &["__cluster_metadata-0", "orders-0", "orders-1", "words-0"],
                NODE_ALONE,
                Some(apache("an Apache Kafka (cluster MkU3OEVBNTcwNTJENDM2Qk, node 1, 2 topics)")),
            ),
            (
                KRAFT,
                &["__cluster_metadata-0", "orders-0"],
                ONE_OF_THREE,
                Some(apache("an Apache Kafka (cluster MkU3OEVBNTcwNTJENDM2Qk, node 1, 1 topic)")),
            ),
            (ZOOKEEPER, &["orders-0"], NODE_ALONE, Some(zookeeper.to_owned())),
            (OURS, &["orders-0"], NODE_ALONE, Some(gone.to_owned())),
            ("", &["orders-0"], NODE_ALONE, Some(unknown.to_owned())),
            ("", &["orders-0"], ONE_OF_THREE, None),
            (OURS, &["orders-0", "raft"], NODE_ALONE, None),
            (OURS, &[], NODE_ALONE, None),
            ("", &[], NODE_ALONE, None),
        ];
        for (meta, folders, settings, want) in table {
            let root = tempfile::tempdir().unwrap();
            let dir = root.path().join("data");
            fs::create_dir(&dir).unwrap();
            if !meta.is_empty() {
                fs::write(dir.join("meta.properties"), meta).unwrap();
            }
            for folder in folders {
                fs::create_dir(dir.join(folder)).unwrap();
                fs::write(dir.join(folder).join("00000000000000000000.log"), "records").unwrap();
            }
            let data_dir = ("log.dirs".to_owned(), dir.display().to_string());
            let settings = settings.iter().map(|(name, value)| (name.to_string(), value.to_string()));
            let config = BrokerConfig::new(settings.chain([data_dir]).collect()).unwrap();
            let before = everything(root.path());
            let refused = check(&config, &[&dir]).err().map(|error| error.to_string());
            assert_eq!(
                refused,
                want.map(|want| want.replace("DIR", &dir.display().to_string())),
                "{folders:?}"
            );
            if refused.is_some() {
                assert!(crate::node::start::open_data_dirs(&config).is_err());
            }
            assert_eq!(everything(root.path()), before, "{folders:?}");
        }
    }

    /// The configured list is used only to form a cluster; later the voters are in the quorum's log.
    #[test]
    fn new_controller_that_is_not_among_the_voters_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let config = |roles: Option<&'static str>, id: &'static str| {
            let settings = [
                ("node.id", id),
                ("controller.quorum.voters", "1@localhost:9093"),
                ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                ("controller.listener.names", "CONTROLLER"),
            ];
            let settings = settings.into_iter().chain(roles.map(|roles| ("process.roles", roles)));
            let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
            BrokerConfig::new(settings.collect()).unwrap()
        };
        let refused =
            |roles, id| check(&config(roles, id), &[root.path()]).err().map(|error| error.to_string());
        let want = "If process.roles contains the 'controller' role, the node id 0 must be included in the set of voters \
                    controller.quorum.voters=Set(1)";
        assert_eq!(refused(Some("broker,controller"), "0").as_deref(), Some(want));
        assert_eq!(refused(Some("broker,controller"), "1"), None);
        assert_eq!(refused(None, "0"), None, "it observes");
        fs::create_dir(root.path().join("raft")).unwrap();
        assert_eq!(refused(Some("broker,controller"), "0"), None, "it is a member");
    }

    #[test]
    fn empty_broker_that_expects_others_from_zookeeper_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let sign = |lines: &str| {
            let pairs = lines.split(' ').filter_map(|it| it.split_once('='));
            let config =
                BrokerConfig::new(pairs.map(|(name, it)| (name.to_owned(), it.to_owned())).collect());
            match check(&config.unwrap(), &[root.path()]) {
                Err(StartError::NoVoters { sign }) => Some(sign),
                other => other.map(|()| None).unwrap(),
            }
        };
        let factor = "offsets.topic.replication.factor=3";
        for (lines, want) in [
            ("zookeeper.connect=z broker.id=2", Some("broker.id=2")),
            (&format!("zookeeper.connect=z broker.id=1 {factor}"), Some(factor)),
            ("zookeeper.connect=z broker.id=1 offsets.topic.replication.factor=1", None),
            ("zookeeper.connect=z broker.id=-1", None),
            ("zookeeper.connect=z broker.id=2 controller.quorum.voters=1@a:1,2@b:1", None),
            ("broker.id=2", None),
        ] {
            assert_eq!(sign(lines).as_deref(), want, "{lines}");
        }
        fs::create_dir(root.path().join("raft")).unwrap();
        assert_eq!(sign("zookeeper.connect=z broker.id=2"), None, "it has data");
    }

    #[test]
    fn topics_are_counted_in_all_directories() {
        let root = tempfile::tempdir().unwrap();
        let dirs = ["a", "b"].map(|name| root.path().join(name));
        for (dir, folders) in dirs.iter().zip([["orders-0", "words-0"], ["__cluster_metadata-0", "words-1"]])
        {
            folders.iter().for_each(|folder| fs::create_dir_all(dir.join(folder)).unwrap());
        }
        let config = BrokerConfig::new(Default::default()).unwrap();
        let refused = check(&config, &[&dirs[0], &dirs[1]]).unwrap_err().to_string();
        let want =
            format!("{} holds an Apache Kafka (cluster unknown, node unknown, 2 topics)", dirs[1].display());
        assert!(refused.contains(&want), "{refused}");
    }
}
