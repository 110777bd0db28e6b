//! Translates Milena's metadata into Kafka's.
//!
//! Every broker is fenced and no partition has a leader, as in a Kafka that was stopped as a whole. Kafka's controller
//! elects from the in-sync replicas when the brokers register.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use milena_admin::some_of;
use milena_kraft::metadata::{self as kraft, METADATA_VERSION, Metadata, Position};
use milena_metadata::decide::tiers;
use milena_metadata::{BrokerId, Image, Partition, Resource, Topic, names};
use milena_transfer::{Kind, Plan};

use crate::digest::id_of;
use crate::release::Release;
use crate::state::State;

/// The metadata without the internal topics. Adds to `plan` what it cannot translate.
pub(crate) fn translate(state: &State, release: Release, plan: &mut Plan) -> Metadata {
    let image = &*state.image;

    let kept = image.features().filter(|(name, level)| *level > 0 && release.keeps_feature(name));
    let features = kept.chain([(METADATA_VERSION, release.metadata_version())]);
    Metadata {
        // Kafka's broker epochs are offsets, ours are indexes: new ones must be greater.
        position: Position { epoch: 1, end_offset: image.index() as i64 + 1 },
        features: features
            .map(|(name, level)| (name.to_owned(), release.feature_level(name, level)))
            .collect(),
        brokers: image.brokers().map(|it| (it.id.0, broker(it))).collect(),
        topics: topics(state, plan),
        configs: configs(image, release, plan),
        acls: image.acls().iter().zip(0_u64..).map(|(it, n)| (id_of([n.to_be_bytes()]), acl(it))).collect(),
        users: users(image),
        quotas: quotas(image),
        next_producer_id: image.next_producer_id(),
        ..Metadata::default()
    }
}

/// The topics of clients. Milena's `__consumer_offsets` is only a copy for readers, and is written anew.
pub(crate) fn exported_topics(image: &Image) -> impl Iterator<Item = &Topic> {
    image.topics().filter(|topic| !topic.is_internal())
}

fn broker(it: &milena_metadata::Broker) -> kraft::Broker {
    let endpoints = it.endpoints.iter().map(|endpoint| kraft::Endpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    kraft::Broker {
        epoch: it.epoch.0,
        incarnation: it.incarnation,
        endpoints: endpoints.collect(),
        rack: it.rack.clone(),
        fenced: true,
        ..kraft::Broker::default()
    }
}

fn topics(state: &State, plan: &mut Plan) -> BTreeMap<String, kraft::Topic> {
    let (mut topics, mut incomplete) = (BTreeMap::new(), Vec::new());
    for topic in exported_topics(&state.image) {
        let mut partitions = BTreeMap::new();
        for (index, it) in topic.iter() {
            match complete_replicas(it, &state.without) {
                Some(isr) => drop(partitions.insert(index, partition(it, isr))),
                None => incomplete.push(format!("{}-{index}", topic.name)),
            }
        }
        topics.insert(
            topic.name.to_string(),
            kraft::Topic { id: state.image.to_public(topic.id).0, partitions },
        );
    }
    if !incomplete.is_empty() {
        let what = format!("no exported node is known to have all records of {}", some_of(incomplete));
        let remedy =
            "start Milena and let them get a leader (`milena doctor` says how), or delete their topics";
        plan.refuse(Kind::Topics, format!("{what}; {remedy}"));
    }
    topics
}

/// The replicas that hold all acknowledged records, but those in `without`; `None` if there is none.
fn complete_replicas(it: &Partition, without: &BTreeSet<i32>) -> Option<Vec<i32>> {
    let only = if it.replicas.len() == 1 && it.lost().is_empty() { &it.replicas[..] } else { &[] };
    let present =
        |list: &[BrokerId]| ids(list).into_iter().filter(|id| !without.contains(id)).collect::<Vec<_>>();
    [&it.isr[..], &it.elr, only].into_iter().map(present).find(|replicas| !replicas.is_empty())
}

fn partition(it: &Partition, isr: Vec<i32>) -> kraft::Partition {
    kraft::Partition {
        replicas: ids(&it.replicas),
        isr,
        removing: ids(&it.removing),
        adding: ids(&it.adding),
        leader: -1,
        leader_epoch: it.leader_epoch.0.saturating_add(1),
        partition_epoch: it.partition_epoch.0.saturating_add(1),
        ..kraft::Partition::default()
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

fn configs(
    image: &Image,
    release: Release,
    plan: &mut Plan,
) -> BTreeMap<(i8, String), BTreeMap<String, String>> {
    let (mut configs, mut left_out) = (BTreeMap::new(), BTreeMap::<_, BTreeSet<_>>::new());
    for resource in image.resources() {
        if matches!(resource, Resource::Topic(name) if names::is_internal(name)) {
            continue;
        }
        let mut overrides = (*image.overrides(resource)).clone();
        // Apache Kafka has no defaults for a single topic.
        if overrides.remove(milena_config::DEFAULT_MIN_ISR).is_some()
            && let Some(first) = image.topic(resource.name()).and_then(|it| it.partition(0))
        {
            overrides.insert("min.insync.replicas".to_owned(), first.min_insync_replicas.to_string());
        }
        let is_tiered = tiers::is_tiered(image, resource.name()) && matches!(resource, Resource::Topic(_));
        overrides.retain(|name, _| {
            let why = match name.as_str() {
                _ if !release.knows_setting(resource, name) => {
                    format!("that Apache Kafka {release} does not have")
                }
                "cordoned.log.dirs" => "that name the old directories".to_owned(),
                // Without a plug-in, Apache Kafka does not start with a tiered topic.
                _ if is_tiered && (name.starts_with("remote.") || name.starts_with("local.")) => {
                    "of tiered topics, which keep all records on the disks there".to_owned()
                }
                _ => return true,
            };
            left_out.entry((Kind::of_settings(resource), why)).or_default().insert(name.clone());
            false
        });
        if !overrides.is_empty() {
            configs.insert((resource.code(), resource.name().to_owned()), overrides);
        }
    }
    for ((kind, why), names) in left_out {
        plan.leave_out(kind, format!("settings {why}: {}", some_of(names)));
    }
    configs
}

fn acl(it: &milena_security::Acl) -> kraft::Acl {
    let fields = it.fields();
    kraft::Acl {
        resource_type: fields.resource_type,
        resource_name: fields.resource_name.to_owned(),
        pattern_type: fields.pattern_type,
        principal: fields.principal.to_owned(),
        host: java_form(fields.host),
        operation: fields.operation,
        permission: fields.permission_type,
    }
}

/// An address as Java prints it. Kafka compares the texts, so an ACL that denies `::1` would deny nothing there.
fn java_form(host: &str) -> String {
    match host.parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(IpAddr::V6(address)) => address.segments().map(|part| format!("{part:x}")).join(":"),
        Ok(address) => address.to_string(),
        Err(_) => host.to_owned(),
    }
}

fn users(image: &Image) -> BTreeMap<(String, i8), kraft::Credential> {
    let users = image.users().map(|(name, hash, it)| {
        let credential = kraft::Credential {
            salt: it.salt.clone(),
            stored_key: it.stored_key.expose().to_vec(),
            server_key: it.server_key.expose().to_vec(),
            iterations: it.iterations as i32,
        };
        ((name.to_owned(), hash.code()), credential)
    });
    users.collect()
}

fn quotas(image: &Image) -> BTreeMap<kraft::QuotaEntity, BTreeMap<String, f64>> {
    let mut quotas = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (entity, kind, limit) in image.quotas().iter() {
        let parts =
            entity.parts().map(|(of_type, name)| (of_type.name().to_owned(), name.get().map(str::to_owned)));
        quotas.entry(parts.collect()).or_default().insert(kind.name().to_owned(), limit.get());
    }
    quotas
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_with_all_records_are_in_sync_in_kafka() {
        let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        for (replicas, isr, elr, without, want) in [
            (&[1, 2, 3][..], &[1, 3][..], &[][..], &[][..], Some(vec![1, 3])),
            (&[1, 2, 3], &[1, 3], &[], &[3], Some(vec![1])),
            (&[1, 2, 3], &[3], &[2], &[], Some(vec![3])),
            (&[1, 2, 3], &[3], &[2], &[3], Some(vec![2])),
            (&[1, 2, 3], &[], &[2, 1], &[], Some(vec![2, 1])),
            (&[1, 2, 3], &[3], &[], &[3], None),
            (&[1, 2, 3], &[], &[], &[], None),
            (&[1], &[], &[], &[], Some(vec![1])),
            (&[1], &[1], &[], &[1], None),
        ] {
            let new = Partition::new(brokers(replicas), brokers(replicas), 2);
            let partition = Partition { isr: brokers(isr), elr: brokers(elr), ..new };
            let found = complete_replicas(&partition, &without.iter().copied().collect());
            assert_eq!(found, want, "isr={isr:?} elr={elr:?} without={without:?}");
        }
    }

    #[test]
    fn hosts_of_acls_get_the_form_that_kafka_compares() {
        for (host, want) in [
            ("*", "*"),
            ("10.0.0.1", "10.0.0.1"),
            ("::1", "0:0:0:0:0:0:0:1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("2001:DB8::a", "2001:db8:0:0:0:0:0:a"),
        ] {
            assert_eq!(java_form(host), want);
        }
    }
}
