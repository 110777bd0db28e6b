//! Configurations of topics, brokers, groups and client metrics.

use std::collections::HashMap;

use milena_client::{Client, Error, Target};
use milena_wire::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use milena_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use milena_wire::list_config_resources::ListConfigResourcesRequest;
use tokio::task::JoinSet;

use super::{check, live_brokers};

/// What a configuration belongs to. The discriminants are the protocol's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    Topic = 2,
    /// A broker; the empty name means the defaults of all brokers.
    Broker = 4,
    /// A broker's log levels.
    BrokerLogger = 8,
    /// A subscription to client metrics.
    ClientMetrics = 16,
    Group = 32,
}

/// One configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    /// Value; `None` if it has none or is secret.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: Source,
    /// Whether it can only be set in the broker's file.
    pub read_only: bool,
    /// Whether its value is secret.
    pub sensitive: bool,
    /// All sources that define it, the effective one first.
    pub synonyms: Vec<Synonym>,
    /// Its documentation, if that was requested.
    pub documentation: Option<String>,
}

/// One of the places that define a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    pub value: Option<String>,
    /// The place.
    pub source: Source,
}

/// Where a value comes from, by the protocol's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source(pub i8);

impl Source {
    /// Of the topic itself.
    pub const TOPIC: Source = Source(1);
    /// Of the broker, set at run time.
    pub const DYNAMIC_BROKER: Source = Source(2);
    /// Of all brokers, set at run time.
    pub const DYNAMIC_DEFAULT_BROKER: Source = Source(3);
    pub const DEFAULT: Source = Source(5);
    /// Of a client metrics subscription.
    pub const CLIENT_METRICS: Source = Source(7);
    pub const GROUP: Source = Source(8);

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self.0 {
            1 => "DYNAMIC_TOPIC_CONFIG",
            2 => "DYNAMIC_BROKER_CONFIG",
            3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            4 => "STATIC_BROKER_CONFIG",
            5 => "DEFAULT_CONFIG",
            6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
            7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
            8 => "DYNAMIC_GROUP_CONFIG",
            _ => "UNKNOWN",
        }
    }
}

/// A change of one configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Set(String, String),
    /// Goes back to the default.
    Unset(String),
    /// Adds members to a list.
    Append(String, String),
    /// Takes members from a list.
    Subtract(String, String),
}

impl Change {
    pub fn name(&self) -> &str {
        match self {
            Self::Set(name, _) | Self::Unset(name) | Self::Append(name, _) | Self::Subtract(name, _) => name,
        }
    }
}

/// The configurations of each of `names`, in that order; each may fail on its own.
pub async fn describe(
    client: &Client,
    kind: Kind,
    names: &[String],
    documented: bool,
) -> Result<Vec<Result<Vec<Entry>, Error>>, Error> {
    describe_keys(client, kind, names, None, documented).await
}

/// As [`describe`]. With `keys`, only those configurations, and without their synonyms.
pub async fn describe_keys(
    client: &Client,
    kind: Kind,
    names: &[String],
    keys: Option<&[&str]>,
    documented: bool,
) -> Result<Vec<Result<Vec<Entry>, Error>>, Error> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: kind as i8,
        resource_name: name.into(),
        configuration_keys: keys.map(|keys| keys.iter().map(|&key| key.into()).collect()),
    };
    let request = DescribeConfigsRequest {
        resources: names.iter().map(resource).collect(),
        include_synonyms: keys.is_none(),
        include_documentation: documented,
    };
    let answer = client.send_to(target(client, kind, names), request).await?;
    let results: HashMap<&str, _> = answer.results.iter().map(|it| (&*it.resource_name, it)).collect();
    let entries = |name: &String| {
        let what = || format!("describe {}", configuration_of(name));
        let result = results.get(name.as_str());
        let result = result.ok_or_else(|| Error::refused(what(), -1, Some("no answer for it".to_owned())))?;
        check(what, result.error_code, result.error_message.as_deref())?;
        Ok(result.configs.iter().map(entry).collect())
    };
    Ok(names.iter().map(entries).collect())
}

/// The settings of the broker that answers first. The metadata names a broker for some seconds after its end.
pub async fn of_any_broker(client: &Client) -> Result<Vec<Entry>, Error> {
    let ask = |id: i32| {
        let client = client.clone();
        async move { describe(&client, Kind::Broker, &[id.to_string()], false).await?.remove(0) }
    };
    let mut asked = JoinSet::from_iter(live_brokers(client).into_iter().map(ask));
    let mut answer = Ok(Vec::new());
    while let Some(next) = asked.join_next().await {
        answer = next.expect("the task is not cancelled");
        if answer.is_ok() {
            break;
        }
    }
    answer
}

/// The broker to ask: a broker's own configuration comes from that broker, all others from any.
fn target(client: &Client, kind: Kind, names: &[String]) -> Target<'static> {
    let id = names.first().and_then(|name| name.parse().ok());
    match (kind, id) {
        (Kind::Broker | Kind::BrokerLogger, Some(id)) if client.metadata().brokers.contains_key(&id) => {
            Target::Broker(id)
        }
        _ => Target::Any,
    }
}

fn entry(it: &DescribeConfigsResourceResult) -> Entry {
    let text = |text: &Option<milena_wire::Text>| text.as_deref().map(str::to_owned);
    Entry {
        name: it.name.to_string(),
        value: text(&it.value),
        source: Source(it.config_source),
        read_only: it.read_only,
        sensitive: it.is_sensitive,
        synonyms: it
            .synonyms
            .iter()
            .map(|it| Synonym {
                name: it.name.to_string(),
                value: text(&it.value),
                source: Source(it.source),
            })
            .collect(),
        documentation: text(&it.documentation),
    }
}

/// Applies `changes` to one resource: all of them or none.
pub async fn alter(client: &Client, kind: Kind, name: &str, changes: &[Change]) -> Result<(), Error> {
    let config = |change: &Change| {
        let (name, operation, value) = match change {
            Change::Set(name, value) => (name, 0, Some(value)),
            Change::Unset(name) => (name, 1, None),
            Change::Append(name, value) => (name, 2, Some(value)),
            Change::Subtract(name, value) => (name, 3, Some(value)),
        };
        AlterableConfig { name: name.into(), config_operation: operation, value: value.map(Into::into) }
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind as i8,
            resource_name: name.into(),
            configs: changes.iter().map(config).collect(),
        }],
        validate_only: false,
    };
    let answer = client.send_to(target(client, kind, &[name.to_owned()]), request).await?;
    answer.responses.iter().try_for_each(|it| {
        let what = || format!("alter {}", configuration_of(name));
        check(what, it.error_code, it.error_message.as_deref())
    })
}

/// Names of resources of `kind` that have configurations of their own.
pub async fn resources(client: &Client, kind: Kind) -> Result<Vec<String>, Error> {
    let request = ListConfigResourcesRequest { resource_types: vec![kind as i8] };
    let answer = client.send_to(Target::Any, request).await?;
    check(|| "list resources with configurations".to_owned(), answer.error_code, None)?;
    let mine = answer.config_resources.into_iter().filter(|it| it.resource_type == kind as i8);
    Ok(mine.map(|it| it.resource_name.to_string()).collect())
}

/// The defaults of all brokers have an empty name.
fn configuration_of(name: &str) -> String {
    if name.is_empty() {
        "the default configuration".to_owned()
    } else {
        format!("the configuration of {name}")
    }
}

/// Whether a topic of Milena with these settings acknowledges records before they are on disk.
pub fn caches(settings: &[Entry]) -> bool {
    let is = |name, value| {
        settings
            .iter()
            .any(|it| it.name == name && it.value.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(value)))
    };
    is("milena.write.caching", "true") && !is("flush.messages", "1")
}
