//! The `spec` of a KafkaTopic. The broker judges names and values of the settings.

use std::collections::BTreeMap;

use milena_config::tables::RETIRED_TOPIC_SETTINGS;

use super::yaml::Node;
use crate::findings::{Place, Remark};

pub(super) const FIELDS: [&str; 4] = ["topicName", "partitions", "replicas", "config"];
/// Kafka 4 has one setting for each side in its place.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

#[derive(Debug, Clone)]
pub struct Topic {
    /// Of its name.
    pub place: Place,
    /// `None`: a new topic gets the brokers' default, and an existing one stays as it is.
    pub partitions: Option<(i32, Place)>,
    /// `None` means what it does for `partitions`.
    pub replicas: Option<(i16, Place)>,
    pub config: BTreeMap<String, (String, Place)>,
}

impl Topic {
    pub(super) fn read(name: &Node, spec: Option<&Node>, warnings: &mut Vec<Remark>) -> Result<Self, Remark> {
        let spec = spec.map(|it| it.allow_only(&FIELDS)).transpose()?;
        let field = |name| spec.and_then(|it| it.given(name));
        Ok(Self {
            place: name.place.clone(),
            partitions: field("partitions").map(count).transpose()?,
            replicas: field("replicas").map(count).transpose()?,
            config: field("config")
                .filter(|it| !it.is_null())
                .map(|it| config(it, warnings))
                .transpose()?
                .unwrap_or_default(),
        })
    }

    /// Whether both ask for the same, in whichever lines.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let content = |it: &Self| {
            let config: Vec<_> = it.config.iter().map(|(name, it)| (name.clone(), it.0.clone())).collect();
            (it.partitions.as_ref().map(|it| it.0), it.replicas.as_ref().map(|it| it.0), config)
        };
        content(self) == content(other)
    }
}

fn count<T: TryFrom<i64>>(field: &Node) -> Result<(T, Place), Remark> {
    let text = field.scalar()?;
    match text.parse::<i64>() {
        Ok(number @ 1..) => match number.try_into() {
            Ok(number) => Ok((number, field.place.clone())),
            Err(_) => Err(field.mistake(&format!("cannot be as large as {number}"))),
        },
        _ => Err(field.mistake(&format!("must be a whole number from 1 up, not {text:?}"))),
    }
}

fn config(map: &Node, warnings: &mut Vec<Remark>) -> Result<BTreeMap<String, (String, Place)>, Remark> {
    let mut config = BTreeMap::new();
    for field in map.entries()? {
        let value = match field.list() {
            Ok(members) => members.iter().map(Node::scalar).collect::<Result<Vec<_>, _>>()?.join(","),
            Err(_) => field.scalar()?,
        };
        if RETIRED_TOPIC_SETTINGS.contains(&&*field.name) {
            warnings.push(field.mistake("is skipped: it has no effect since Kafka 4"));
        } else if &*field.name == TIMESTAMP_DIFFERENCE {
            let sides = ["before", "after"].map(|side| format!("message.timestamp.{side}.max.ms"));
            warnings.push(
                field.mistake(&format!("is gone since Kafka 4; it is applied as {}", sides.join(" and "))),
            );
            for side in sides {
                config.entry(side).or_insert_with(|| (value.clone(), field.place.clone()));
            }
        } else {
            config.insert(field.name.to_string(), (value, field.place.clone()));
        }
    }
    Ok(config)
}
