//! `kafka-configs`

use std::collections::BTreeSet;
use std::io::Write;
use std::process::ExitCode;

use milena_admin::configs::{self, Change, Entry, Kind, Source};
use milena_admin::{groups, live_brokers, topics};
use milena_client::Client;
use milena_tool_common::output::{self, complain};

use super::config_changes::{changes, confirm};
use super::config_entity::{self, Entity};
use super::{quota_configs, user_configs};
use crate::common::exception::Exception;
use crate::common::java;
use crate::common::options::{Flag, Options, Refusal, switch, value};
use crate::common::tool::{self, Spec, When};

pub const FLAGS: &[Flag] = &[
    value("bootstrap-server", "server to connect to", "The broker to connect to."),
    value("bootstrap-controller", "controller to connect to", "The controller to connect to."),
    value("command-config", "command config property file", "A properties file for the client."),
    switch("alter", "Change configurations."),
    switch("describe", "Show configurations."),
    switch("all", "Show inherited and default configurations too."),
    value(
        "entity-type",
        "type",
        "topics, brokers, groups, client-metrics, broker-loggers, users, clients or ips.",
    ),
    value("entity-name", "name", "Name of the entity."),
    switch("entity-default", "The defaults of the type."),
    value(
        "add-config",
        "k1=v1,k2=[v1,v2]",
        "Configurations to set; brackets group values that contain commas.",
    ),
    value("add-config-file", "file", "A properties file of configurations to set."),
    value("delete-config", "k1,k2", "Configurations to set back to their defaults."),
    value("topic", "name", "A topic."),
    value("client", "id", "A client id."),
    switch("client-defaults", "The defaults of all clients."),
    value("user", "name", "A user."),
    switch("user-defaults", "The defaults of all users."),
    value("broker", "id", "A broker."),
    switch("broker-defaults", "The defaults of all brokers."),
    value("broker-logger", "id", "The log levels of a broker."),
    switch("ip-defaults", "The defaults of all addresses."),
    value("ip", "address", "An address."),
    value("group", "id", "A group."),
    value("client-metrics", "name", "A client metrics subscription."),
];

const SPEC: Spec = Spec {
    intro: "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, \
            client-metrics or group",
    flags: FLAGS,
    throw,
};

pub fn main(arguments: &[String]) -> ExitCode {
    let line = without_passwords(arguments);
    tool::run(&SPEC, arguments, check, |options| async move {
        work(&options).await.inspect_err(|refusal| {
            if let Refusal::Exception(exception) = refusal
                && !is_terse(exception)
            {
                complain!("Error while executing config command with args '{line}'");
            }
        })
    })
}

/// The command line for an error message.
fn without_passwords(arguments: &[String]) -> String {
    let hidden = |argument: &String| match argument.split_once("password=") {
        Some((before, _)) => format!("{before}password=[hidden]"),
        None => argument.clone(),
    };
    arguments.iter().map(hidden).collect::<Vec<_>>().join(" ")
}

/// Exceptions that the tool prints as their message alone.
fn is_terse(exception: &Exception) -> bool {
    let class = exception.class();
    class == "java.lang.IllegalArgumentException"
        || class.starts_with("joptsimple.")
        || exception.is("InvalidConfigurationException")
        || exception.is("UnsupportedVersionException")
}

fn throw(exception: &Exception, _: When) -> ExitCode {
    match is_terse(exception) {
        true => complain!("{}", exception.message()),
        false => complain!("{exception}"),
    }
    ExitCode::FAILURE
}

fn check(options: &Options) -> Result<(), Refusal> {
    if options.count(&["alter", "describe"]) != 1 {
        let message = "Command must include exactly one action: --describe, --alter";
        return Err(Refusal::Usage(message.to_owned()));
    }
    options.exclude("describe", &["add-config", "delete-config"])?;
    if options.count(&["bootstrap-server", "bootstrap-controller"]) == 0 {
        let message = "Either --bootstrap-server or --bootstrap-controller must be specified.";
        return Err(Exception::illegal_argument(message).into());
    }
    if options.has("bootstrap-controller") {
        let message = "This tool speaks to brokers only: use --bootstrap-server";
        return Err(Exception::illegal_argument(message).into());
    }
    config_entity::check(options, &Entity::of(options))
        .map_err(|message| Exception::illegal_argument(message).into())
}

async fn work(options: &Options) -> Result<(), Refusal> {
    let entity = Entity::of(options);
    if options.has("alter") && entity.types.len() != entity.names.len() {
        let message = "An entity name must be specified for every entity type";
        return Err(Exception::illegal_argument(message).into());
    }
    if entity.types == ["users"] {
        return user_configs::run(options, &entity).await;
    }
    if ["users", "clients", "ips"].contains(&entity.types[0].as_str()) {
        return quota_configs::run(options, &entity).await;
    }
    let kind = entity.kind()?;
    if options.has("alter") {
        let changes = changes(options)?;
        let client = tool::connect(options, "adminclient-1", "incrementalAlterConfigs").await?;
        alter(&client, kind, &entity, &changes).await
    } else {
        let client = tool::connect(options, "adminclient-1", "describeConfigs").await?;
        describe(&client, kind, &entity, options.has("all")).await
    }
}

async fn alter(client: &Client, kind: Kind, entity: &Entity, changes: &[Change]) -> Result<(), Refusal> {
    let name = &entity.names[0];
    // Scripts get only what Apache's tool prints.
    if std::io::IsTerminal::is_terminal(&std::io::stderr())
        && let Some(warning) = milena_admin::retention::warning(client, kind, name, changes).await
    {
        milena_tool_common::output::complain!("WARNING: {warning}");
    }
    configs::alter(client, kind, name, changes).await.map_err(|error| Exception::from(error).in_future())?;
    confirm(entity)
}

async fn describe(client: &Client, kind: Kind, entity: &Entity, all: bool) -> Result<(), Refusal> {
    let mut out = output::stdout();
    let names = match entity.names.first() {
        Some(name) if all || exists(client, kind, name).await? => vec![name.clone()],
        Some(name) => {
            let one = entity.one();
            writeln!(out, "The {one} '{name}' doesn't exist and doesn't have dynamic config.")?;
            return Ok(out.flush()?);
        }
        None => everything(client, kind).await?,
    };
    for name in names {
        match name.is_empty() {
            true => writeln!(out, "Default configs for {} in the cluster are:", entity.types[0])?,
            false => writeln!(
                out,
                "{} configs for {} {name} are:",
                if all { "All" } else { "Dynamic" },
                entity.one()
            )?,
        }
        let described = configs::describe(client, kind, std::slice::from_ref(&name), false).await?;
        for described in described {
            let mut entries = described.map_err(|error| Exception::from(error).in_future())?;
            entries.sort_by(|one, other| one.name.cmp(&other.name));
            let own = own_source(kind, &name);
            for entry in entries.iter().filter(|it| all || own.is_none_or(|own| it.source == own)) {
                writeln!(out, "{}", line(entry))?;
            }
        }
    }
    Ok(out.flush()?)
}

/// Source of the configurations that belong to the entity itself.
fn own_source(kind: Kind, name: &str) -> Option<Source> {
    match kind {
        Kind::Topic => Some(Source::TOPIC),
        Kind::Broker if name.is_empty() => Some(Source::DYNAMIC_DEFAULT_BROKER),
        Kind::Broker => Some(Source::DYNAMIC_BROKER),
        Kind::BrokerLogger => None,
        Kind::ClientMetrics => Some(Source::CLIENT_METRICS),
        Kind::Group => Some(Source::GROUP),
    }
}

fn line(entry: &Entry) -> String {
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonyms: Vec<String> = entry
        .synonyms
        .iter()
        .map(|it| format!("{}:{}={}", it.source.name(), it.name, text(&it.value)))
        .collect();
    format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        entry.name,
        text(&entry.value),
        entry.sensitive,
        synonyms.join(", ")
    )
}

async fn exists(client: &Client, kind: Kind, name: &str) -> Result<bool, Refusal> {
    Ok(match kind {
        Kind::Topic => topics::list(client).await?.iter().any(|it| it.name == name),
        Kind::Broker | Kind::BrokerLogger => {
            name.is_empty() || live_brokers(client).iter().any(|id| id.to_string() == name)
        }
        Kind::ClientMetrics | Kind::Group => everything(client, kind).await?.iter().any(|it| it == name),
    })
}

/// Every entity of a kind, in Apache's order.
async fn everything(client: &Client, kind: Kind) -> Result<Vec<String>, Refusal> {
    Ok(match kind {
        Kind::Topic => {
            let names = topics::list(client).await?.into_iter().map(|it| it.name).collect();
            java::hash_order(names, |name| name)
        }
        Kind::Broker | Kind::BrokerLogger => {
            let ids = live_brokers(client).into_iter().map(|id| id.to_string());
            ids.chain([String::new()]).collect()
        }
        Kind::ClientMetrics => configs::resources(client, kind).await?,
        Kind::Group => {
            let listed = groups::list(client, &[], &[]).await?.into_iter().map(|it| it.id);
            let configured = configs::resources(client, kind).await?;
            listed.chain(configured).collect::<BTreeSet<_>>().into_iter().collect()
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_hide_passwords() {
        let arguments = ["--add-config", "SCRAM-SHA-256=[iterations=1,password=a=b]", "--alter"];
        assert_eq!(
            without_passwords(&arguments.map(str::to_owned)),
            "--add-config SCRAM-SHA-256=[iterations=1,password=[hidden] --alter"
        );
    }
}
