//! `milena security explain`: decides as the broker does, with its settings and the cluster's access control lists.

use std::net::{IpAddr, Ipv4Addr};

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{acls, configs, live_brokers, reports};
use milena_client::{Client, Target};
use milena_metadata::records::{METADATA_4_4, METADATA_VERSION};
use milena_reports::{HostReport, ReportQuery};
use milena_security::{
    Acls, Authorizer, CLUSTER_NAME, Client as LoggedIn, FilterFields, Operation, Principal, ResourceType,
    Rule, super_users,
};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use serde::Serialize;

/// Arguments of `milena security explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Name of the user, or a principal such as User:CN=app.
    #[arg(id = "subject", value_name = "USER")]
    user: String,
    /// What the user wants to do: read, write, create, delete, alter, describe, ...
    #[arg(value_name = "OPERATION")]
    operation: String,
    /// With what: `cluster`, or a kind and a name such as topic:orders, group:billing, transactional-id:payments.
    #[arg(value_name = "RESOURCE")]
    resource: String,
    /// Address of the client. Without it, entries for single addresses and networks do not count.
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    /// A group in the user's token; may be repeated. Without it, entries for groups do not count.
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Explained {
    allowed: bool,
    reason: String,
}

impl ExplainArgs {
    async fn run_with(&self, client: &Client) -> Outcome<Explained> {
        let operation: Operation =
            self.operation.replace('-', "_").parse().map_err(|_| unknown(&self.operation, Operation::ALL))?;
        let (kind, name) = resource(&self.resource)?;
        // The service accounts of Kubernetes are users with colons in their names.
        let principal = match self.user.contains(':') && !self.user.starts_with("system:") {
            true => self.user.parse().expect("a principal has a colon"),
            false => Principal::user(&self.user),
        };
        let principal =
            principal.in_groups(self.groups.iter().map(|it| it.strip_prefix("Group:").unwrap_or(it)));
        let settings = Settings::of(client).await?;
        if settings.class.is_empty() {
            let reason = "authorizer.class.name is not set: every client may do everything".to_owned();
            return Ok(Explained { allowed: true, reason });
        }
        let (users, _) = super_users(&settings.super_users)
            .map_err(|error| Failure::new(format!("super.users: {error}")))?;
        let authorizer = Authorizer::new(users, settings.allows_without_entries);
        let mut entries = Acls::default();
        entries.match_ranges(
            client.versions(Target::Any).await?.finalized(METADATA_VERSION) >= Some(METADATA_4_4),
        );
        for entry in acls::find(client, FilterFields::ALL).await? {
            entries.insert(entry);
        }
        let answers = reports::ask::<HostReport>(client, &live_brokers(client), &ReportQuery::Host).await;
        let unknown =
            answers.values().find_map(|it| it.as_ref().err().filter(|it| *it != reports::UNKNOWN_QUERY));
        if let Some(why) = unknown.filter(|_| answers.values().all(Result::is_err)) {
            return Err(Failure::new(format!("no broker has said who the first user is: {why}. Try again")));
        }
        if let Some(name) = answers.values().flatten().find_map(|it| it.first_user.as_ref()) {
            entries.set_first_user(&Principal::user(name));
        }
        let host = self.host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let rule = authorizer.decide(&entries, &LoggedIn { principal, host }, operation, kind, name);
        let mut reason = reason(rule);
        let is_of_group = matches!(rule, Rule::MatchingAcl(acl) if acl.principal.is_group());
        if let Some(why) = answers
            .values()
            .flatten()
            .find_map(|it| it.tokens.ignores_groups.as_ref())
            .filter(|_| is_of_group)
        {
            reason = format!("{reason}, but {why}");
        }
        Ok(Explained { allowed: rule.allows(), reason })
    }

    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let explained = self.run_with(&client).await?;
        output::print(self.format, &explained, |it| {
            let mut table = Table::new([("DECISION", Align::Left), ("REASON", Align::Left)]);
            let decision = if it.allowed { "allowed" } else { "denied" };
            table.row([decision.to_owned(), it.reason.clone()]);
            vec![table]
        })
    }
}

fn unknown(text: &str, known: &[Operation]) -> Failure {
    let names: Vec<_> = known.iter().map(|it| it.name().to_lowercase()).collect();
    Failure::new(format!("'{text}' is no operation")).hint(format!("there are {}", names.join(", ")))
}

/// Reads `topic:orders`; the cluster needs no name.
fn resource(text: &str) -> Outcome<(ResourceType, &str)> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    match kind.replace('-', "_").parse() {
        Ok(ResourceType::Cluster) if ["", CLUSTER_NAME].contains(&name) => {
            Ok((ResourceType::Cluster, CLUSTER_NAME))
        }
        Ok(kind) if kind != ResourceType::Cluster && !name.is_empty() => Ok((kind, name)),
        _ => Err(Failure::new(format!("'{text}' is no resource"))
            .hint("write cluster, topic:NAME, group:NAME, transactional-id:NAME or user:NAME")),
    }
}

fn reason(rule: Rule<'_>) -> String {
    match rule {
        Rule::SuperUser => "the setting super.users names the user".to_owned(),
        Rule::DefaultAllow => {
            "no entry is for this resource, and allow.everyone.if.no.acl.found is set".to_owned()
        }
        Rule::DefaultDeny => "no entry allows it".to_owned(),
        Rule::MatchingAcl(acl) => format!(
            "{} {} on {} {} ({}) for {} from {}",
            acl.permission,
            acl.operation,
            acl.resource.kind,
            acl.resource.name,
            acl.resource.pattern.name().to_lowercase(),
            acl.principal,
            acl.host
        ),
    }
}

/// The settings by which the broker decides.
struct Settings {
    class: String,
    super_users: String,
    allows_without_entries: bool,
}

impl Settings {
    async fn of(client: &Client) -> Outcome<Self> {
        let entries = configs::of_any_broker(client).await?;
        let find = |name: &str| {
            let entry = entries.iter().find(|entry| entry.name == name);
            entry.and_then(|entry| entry.value.clone()).unwrap_or_default()
        };
        Ok(Self {
            class: find("authorizer.class.name"),
            super_users: find("super.users"),
            allows_without_entries: find("allow.everyone.if.no.acl.found") == "true",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_a_kind_and_a_name() {
        for (text, want) in [
            ("topic:a:b", Some((ResourceType::Topic, "a:b"))),
            ("cluster", Some((ResourceType::Cluster, CLUSTER_NAME))),
            ("transactional-id:x", Some((ResourceType::TransactionalId, "x"))),
            ("topic", None),
            ("cluster:x", None),
            ("orders:x", None),
        ] {
            assert_eq!(resource(text).ok(), want, "{text}");
        }
    }
}
