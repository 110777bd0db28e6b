//! `docs/reference/settings.md`, written from the tables.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::altered::{is_of_key_store, is_read_at_start};
use crate::tables::{self, resources, topic::TOPIC};
use crate::{Agreement, Effect, Scope, Setting};

const HEAD: &str = "\
# Settings

<!-- Generated from crates/config/src/tables: UPDATE_DOCS=1 tests/run cargo -p milena-config -->

Settings have Kafka's names, and a single node needs none. They come from [three sources](#where-settings-come-from).
`milena config alter` changes those of topics and groups at run time, and a broker's settings that are marked with †.
Those with ‡ or § [must agree](../cluster.md#settings-that-must-agree) in a cluster.

Each section explains the settings that are Milena's own or differ from Kafka's. It then lists the others as
`name=default`; a name alone has no default. `milena config describe broker 1 --all --documentation --format json`
explains these too.
";

/// Beginnings of the names whose meaning a user of Apache Kafka does not know, or would expect to be another.
const EXPLAINED: &str = "milena. confluent. redpanda. rsm.config.storage.s3.storage.class \
    rsm.config.storage.aws.checksum listeners node.id process.roles controller.quorum. broker.heartbeat.interval.ms \
    broker.session.timeout.ms inter.broker.listener.name default.replication.factor min.insync.replicas \
    replica.selector.class leader.imbalance.check.interval.seconds offsets.topic.num.partitions \
    offsets.topic.replication.factor group.coordinator.rebalance.protocols group.consumer.heartbeat.interval.ms \
    group.share.heartbeat.interval.ms transaction.state.log.replication.factor transaction.state.log.min.isr \
    sasl.mechanism.inter.broker.protocol ssl.keystore.location ssl.truststore.location authorizer.class.name \
    sasl.oauthbearer.allow.unverified.issuer sasl.oauthbearer.jwks.endpoint.url \
    remote.log.storage.system.enable remote.log.storage.manager.class.name \
    remote.log.manager.copier.thread.pool.size";

const REFUSED: &str = "
## Refused

Any value but the default stops the start: the setting protects data, and could not do so here.

";

const LATER: &str = "
## Accepted, without effect yet

The broker checks and shows these, but does not obey them. It names those that are set when it starts.

";

const ACCEPTED: &str = "
## Accepted, with nothing to change

Existing files may hold these. The broker names those that are set when it starts, and goes on without them.

";

const SOURCES: &str = "
`message.format.version` and `message.downconversion.enable`, topic settings up to Kafka 3.x, change nothing.

## Where settings come from

| source | form |
|---|---|
| `--set` | `--set num.partitions=3`; wins over both others |
| environment | `KAFKA_NUM_PARTITIONS=3` or `KAFKA_CFG_NUM_PARTITIONS=3`; two underscores mean one, three mean a hyphen |
| `--config FILE` | a properties file, as Kafka's `server.properties` |

The broker warns of unknown names and ignores them, also of `listener.name.<listener>.*` for a listener that it does not
have. It reads such a name with capitals as if it were in lower case, with a warning; Kafka ignores it.

An unknown name below `milena.` is refused at run time. At the start it causes a warning and a finding of `milena doctor`.

Settings below `milena.` that end in `.bytes` or `.ms` take units, and store the number. Kafka's settings take none.

| | examples |
|---|---|
| powers of 1,024 | `512Mi`, `200GiB`, `1.5Ti` |
| powers of 1,000 | `512M`, `200GB`, `1.5TB` |
| times | `500ms`, `30s`, `1h30m`, `7d`, `2w` |

Backslashes in a variable are read as in a properties file, as Kafka's images do: `\\\\` is one backslash, and `\\n` a line
end. The values of `--set` and the variables for `milena.*` are taken as they are.

A properties file is UTF-8, or UTF-16 with a byte-order mark, and its lines may end as on any system. A comment may also
be in Latin-1. A key or value in another encoding is refused with its line, and so is a variable that is not UTF-8.
A comment needs a line of its own: ` #` after a value is part of the value, and the broker warns of it.

## Secrets outside of the file

`config.providers` and `config.providers.<name>.class` name providers as in Kafka, and `${name:path:key}` stands for a
value that a provider reads. There are `EnvVarConfigProvider`, `FileConfigProvider` and `DirectoryConfigProvider` of
`org.apache.kafka.common.config.provider`, with their parameters `allowlist.pattern` and `allowed.paths`:

```properties
config.providers=file
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
ssl.keystore.password=${file:/run/secrets/kafka.properties:keystore}
```

The broker does not start if a value begins with a variable that has no value. The tools read the files of
`--command-config` in the same way.
";

/// The whole page: first the settings with an effect, then those that are refused or only accepted.
pub fn render() -> String {
    let mut page = HEAD.to_owned();
    for (title, rows) in sections() {
        obeyed(&mut page, title, rows);
    }
    without_effect(&mut page);
    page.push_str(SOURCES);
    page
}

fn sections() -> impl Iterator<Item = (&'static str, &'static [Setting])> {
    let others = [
        ("Groups", resources::group::GROUP),
        ("Clients' metrics", resources::client_metrics::CLIENT_METRICS),
    ];
    [("Topics", TOPIC)].into_iter().chain(tables::BROKER).chain(others)
}

/// The rows that have an effect; no heading where there are none.
fn obeyed(page: &mut String, title: &str, rows: &[Setting]) {
    let (explained, others): (Vec<_>, Vec<_>) = rows
        .iter()
        .filter(|row| row.effect == Effect::Now)
        .partition(|row| EXPLAINED.split(' ').any(|it| row.name.starts_with(it)));
    if explained.is_empty() && others.is_empty() {
        return;
    }
    let _ = writeln!(page, "\n## {title}");
    if !explained.is_empty() {
        page.push('\n');
    }
    for row in explained {
        let _ = writeln!(page, "- {}: {}", with_default(row), row.doc());
    }
    if !others.is_empty() {
        let _ = writeln!(page, "\n{}", Vec::from_iter(others.into_iter().map(with_default)).join(",\n"));
    }
}

fn without_effect(page: &mut String) {
    let (mut refused, mut later, mut accepted) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
    for row in sections().flat_map(|(_, rows)| rows) {
        let names: &mut Vec<_> = match row.effect {
            Effect::Now => continue,
            Effect::Refused(why) => refused.entry(why).or_default(),
            Effect::Accepted(why) => accepted.entry(why).or_default(),
            Effect::Later => &mut later,
        };
        names.push(format!("`{}`", row.name));
    }
    let by_reason = |names: BTreeMap<&str, Vec<String>>| {
        String::from_iter(names.iter().map(|(why, names)| format!("- {why}: {}\n", names.join(", "))))
    };
    page.extend([
        REFUSED,
        &by_reason(refused),
        LATER,
        &later.join(",\n"),
        "\n",
        ACCEPTED,
        &by_reason(accepted),
    ]);
}

fn with_default(row: &Setting) -> String {
    let is_obeyed = !is_read_at_start(row.name) || is_of_key_store(row.name);
    let mark =
        if is_obeyed && matches!(row.scope, Scope::PerBroker | Scope::ClusterWide) { "†" } else { "" };
    let agreement = match row.agreement {
        Agreement::Free => "",
        Agreement::Shared => "‡",
        Agreement::Compared => "§",
    };
    match row.default {
        None | Some("") => format!("`{}`{mark}{agreement}", row.name),
        Some(default) => format!("`{}={default}`{mark}{agreement}", row.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_explained_name_is_that_of_a_setting() {
        let is_known = |it: &str| sections().flat_map(|(_, rows)| rows).any(|row| row.name.starts_with(it));
        assert_eq!(EXPLAINED.split(' ').find(|it| it.is_empty() || !is_known(it)), None);
    }
}
