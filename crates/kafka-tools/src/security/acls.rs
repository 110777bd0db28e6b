//! `kafka-acls`

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::process::ExitCode;

use milena_admin::acls;
use milena_client::Error;
use milena_security::{Acl, AclFields, FilterFields};
use milena_tool_common::output;

use super::acl_flags::{self, Entry, Resources};
use crate::common::exception::Exception;
use crate::common::options::{Flag, Options, Refusal, switch, value};
use crate::common::tool::{self, Spec, When};

pub const FLAGS: &[Flag] = &[
    value("bootstrap-server", "server to connect to", "The broker to connect to."),
    value("bootstrap-controller", "controller to connect to", "The controller to connect to."),
    value("command-config", "command config property file", "A properties file for the client."),
    switch("add", "Add ACLs."),
    switch("remove", "Remove ACLs."),
    switch("list", "List ACLs, of the named resources or all."),
    value("topic", "topic", "A topic; '*' means all."),
    value("group", "group", "A consumer group; '*' means all."),
    switch("cluster", "The cluster."),
    value("transactional-id", "transactional-id", "A transactional id; '*' means all."),
    value("delegation-token", "delegation-token", "A delegation token; '*' means all."),
    value("user-principal", "user-principal", "A user whose delegation tokens are concerned."),
    value(
        "resource-pattern-type",
        "ANY|MATCH|LITERAL|PREFIXED",
        "How names are meant: literal (the default) or prefixed. To list and remove also any (every type with exactly \
         this name) and match (all that applies to this name).",
    ),
    value("operation", "operation", "What is allowed or denied, such as Read; All is the default."),
    value("allow-principal", "allow-principal", "Whom to allow it, such as User:alice; User:* is everybody."),
    value("deny-principal", "deny-principal", "Whom to deny it. What is denied cannot be allowed."),
    value("allow-host", "allow-host", "The address from which it is allowed; '*' is the default."),
    value("deny-host", "deny-host", "The address from which it is denied; '*' is the default."),
    value("principal", "principal", "With --list: only entries for this principal."),
    switch("producer", "What a producer needs: Write, Describe and Create on the topics."),
    switch("consumer", "What a consumer needs: Read and Describe on the topics, Read on the groups."),
    switch("idempotent", "With --producer: IdempotentWrite on the cluster, for brokers before Kafka 3.0."),
    switch("force", "Remove without asking."),
];

const SPEC: Spec = Spec { intro: "This tool helps to manage acls on kafka.", flags: FLAGS, throw };

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, |options| async move { work(&options).await })
}

fn throw(exception: &Exception, when: When) -> ExitCode {
    if when == When::Parsing {
        return tool::usage(&SPEC, exception.message());
    }
    // A closed standard output must not hide the exit code.
    let message = exception.message();
    let _ = writeln!(io::stdout(), "Error while executing ACL command: {message}\n{exception}\n");
    ExitCode::FAILURE
}

fn check(options: &Options) -> Result<(), Refusal> {
    let refuse = |message: &str| Err(Refusal::Usage(message.to_owned()));
    match options.count(&["bootstrap-server", "bootstrap-controller"]) {
        0 => return refuse("One of --bootstrap-server or --bootstrap-controller must be specified"),
        1 => {}
        _ => return refuse("Only one of --bootstrap-server or --bootstrap-controller must be specified"),
    }
    if options.has("bootstrap-controller") {
        return refuse("This tool speaks to brokers only: use --bootstrap-server");
    }
    if options.count(&["add", "remove", "list"]) != 1 {
        return refuse("Command must include exactly one action: --list, --add, --remove. ");
    }
    let of_entries = ["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"];
    options.exclude("list", &of_entries)?;
    for role in ["producer", "consumer"] {
        options.exclude(role, &["operation", "deny-principal", "deny-host"])?;
    }
    if options.has("principal") && !options.has("list") {
        return refuse("The --principal option is only available if --list is set");
    }
    if options.has("producer") && !options.has("topic") {
        return refuse("With --producer you must specify a --topic");
    }
    if options.has("idempotent") && !options.has("producer") {
        return refuse("The --idempotent option is only available if --producer is set");
    }
    let is_named = options.has("topic") && options.has("group");
    let has_others = !options.has("producer") && options.count(&["cluster", "transactional-id"]) > 0;
    if options.has("consumer") && (!is_named || has_others) {
        return refuse(
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option \
             should be specified.",
        );
    }
    Ok(())
}

async fn work(options: &Options) -> Result<(), Refusal> {
    if options.has("add") {
        add(options).await
    } else if options.has("remove") {
        remove(options).await
    } else {
        list(options).await
    }
}

fn failed(error: Error) -> Refusal {
    Exception::from(error).in_future().into()
}

async fn add(options: &Options) -> Result<(), Refusal> {
    let wanted = acl_flags::entries(options)?;
    if let Some(resources) = wanted.keys().find(|it| !it.pattern.is_specific()) {
        let pattern = resources.pattern.name();
        return Err(Refusal::Usage(format!(
            "A '--resource-pattern-type' value of '{pattern}' is not valid when adding acls."
        )));
    }
    if wanted.values().any(BTreeSet::is_empty) {
        return Err(Refusal::Usage(
            "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs."
                .to_owned(),
        ));
    }
    let client = tool::connect(options, "adminclient-1", "describeAcls").await?;
    let mut out = output::stdout();
    for (resources, entries) in &wanted {
        let existing = acls::find(&client, resources.filter()).await.map_err(failed)?;
        let mut new = Vec::new();
        for entry in entries {
            let acl = acl(resources, entry)?;
            match existing.contains(&acl) {
                true => writeln!(out, "Acl (pattern={resources}, entry={entry}) already exists.")?,
                false => new.push((entry, acl)),
            }
        }
        if !new.is_empty() {
            let lines = lines(new.iter().map(|(entry, _)| *entry));
            writeln!(out, "Adding ACLs for resource `{resources}`: \n {lines}\n")?;
            // Flushes the printed lines first, because the broker may refuse.
            out.flush()?;
            let new: Vec<Acl> = new.into_iter().map(|(_, acl)| acl).collect();
            acls::create(&client, &new).await.map_err(failed)?;
        }
    }
    Ok(out.flush()?)
}

fn acl(resources: &Resources, entry: &Entry) -> Result<Acl, Exception> {
    let fields = AclFields {
        resource_type: resources.kind.code(),
        resource_name: &resources.name,
        pattern_type: resources.pattern as i8,
        principal: &entry.principal,
        host: &entry.host,
        operation: entry.operation.code(),
        permission_type: entry.permission.code(),
    };
    Acl::new(fields)
        .map_err(|error| Exception::kafka("InvalidRequestException", error.to_string()).in_future())
}

/// Each entry behind a tab.
fn lines<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    entries.into_iter().map(|entry| format!("\t{entry}")).collect::<Vec<_>>().join("\n")
}

async fn remove(options: &Options) -> Result<(), Refusal> {
    let wanted = acl_flags::entries(options)?;
    let client = tool::connect(options, "adminclient-1", "deleteAcls").await?;
    for (resources, entries) in &wanted {
        let question = match entries.is_empty() {
            true => {
                format!("Are you sure you want to delete all ACLs for resource filter `{resources}`? (y/n)")
            }
            false => format!(
                "Are you sure you want to remove ACLs: \n {}\n from resource filter `{resources}`? (y/n)",
                lines(entries)
            ),
        };
        if !options.has("force") && !is_confirmed(&question)? {
            continue;
        }
        let filters: Vec<FilterFields<'_>> = match entries.is_empty() {
            true => vec![resources.filter()],
            false => entries.iter().map(|entry| entry.filter(resources)).collect(),
        };
        acls::delete(&client, &filters).await.map_err(failed)?;
    }
    Ok(())
}

fn is_confirmed(question: &str) -> Result<bool, Refusal> {
    let mut out = output::stdout();
    writeln!(out, "{question}")?;
    out.flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer.trim_end().eq_ignore_ascii_case("y"))
}

async fn list(options: &Options) -> Result<(), Refusal> {
    let resources = acl_flags::resources(options)?;
    let principals = acl_flags::principals(options, "principal")?;
    let client = tool::connect(options, "adminclient-1", "describeAcls").await?;
    let mut found = BTreeSet::new();
    for filter in resources.iter().map(Resources::filter) {
        found.extend(acls::find(&client, filter).await.map_err(failed)?);
    }
    if resources.is_empty() {
        found.extend(acls::find(&client, FilterFields::ALL).await.map_err(failed)?);
    }
    let mut out = output::stdout();
    if principals.is_empty() {
        print(&mut out, &found, |_| true)?;
    }
    for principal in principals {
        writeln!(out, "ACLs for principal `{principal}`")?;
        print(&mut out, &found, |acl| acl.principal.as_str() == principal)?;
    }
    Ok(out.flush()?)
}

fn print(out: &mut impl Write, acls: &BTreeSet<Acl>, is_wanted: impl Fn(&Acl) -> bool) -> io::Result<()> {
    let mut by_resource: BTreeMap<_, Vec<Entry>> = BTreeMap::new();
    for acl in acls.iter().filter(|acl| is_wanted(acl)) {
        by_resource.entry(&acl.resource).or_default().push(Entry {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission: acl.permission,
        });
    }
    for (resource, entries) in by_resource {
        let milena_security::ResourcePattern { kind, pattern, name } = resource;
        writeln!(
            out,
            "Current ACLs for resource `ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})`:\n{}\n",
            lines(&entries)
        )?;
    }
    Ok(())
}
