//! `kafka-delegation-tokens`

use std::io::Write;
use std::process::ExitCode;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use milena_admin::delegation_tokens as tokens;
use milena_admin::delegation_tokens::Token;
use milena_client::Error;
use milena_security::Principal;
use milena_tool_common::output::{self, complain};

use crate::common::exception::Exception;
use crate::common::java::column;
use crate::common::options::{Flag, Options, Refusal, optional, switch, value};
use crate::common::tool::{self, Spec, When};

const FLAGS: &[Flag] = &[
    value("bootstrap-server", "server(s) to use for bootstrapping", "REQUIRED: The server to connect to."),
    value(
        "command-config",
        "command config property file",
        "REQUIRED: A properties file for the client. Only clients that log in get tokens.",
    ),
    switch("create", "Create a token for yourself, or for the owner."),
    switch("renew", "Let a token live longer."),
    switch("expire", "Let a token expire, now or later."),
    switch("describe", "List the tokens of the owners, or all that you may see."),
    optional("owner-principal", "owner", "The owner of a token, such as User:alice."),
    optional("renewer-principal", "renewer", "Who else may renew the token, such as User:bob."),
    value(
        "max-life-time-period",
        "ms",
        "How long the token can be renewed; -1 is the longest that the broker allows.",
    ),
    value(
        "renew-time-period",
        "ms",
        "How long the token lives from now on; -1 is the longest that the broker allows.",
    ),
    value("expiry-time-period", "ms", "How long the token lives from now on; -1 ends it at once."),
    optional("hmac", "hmac", "The HMAC of the token, as it was printed."),
];

const SPEC: Spec = Spec {
    intro: "This tool helps to create, renew, expire, or describe delegation tokens.",
    flags: FLAGS,
    throw,
};

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, work)
}

fn throw(exception: &Exception, _: When) -> ExitCode {
    complain!("{}\n{exception}\n", exception.message());
    ExitCode::FAILURE
}

fn check(options: &Options) -> Result<(), Refusal> {
    if options.count(&["create", "renew", "expire", "describe"]) != 1 {
        let message = "Command must include exactly one action: --create, --renew, --expire or --describe";
        return Err(Refusal::Usage(message.to_owned()));
    }
    options.require(&["bootstrap-server", "command-config"])?;
    for (action, needed) in [
        ("create", &["max-life-time-period"][..]),
        ("renew", &["hmac", "renew-time-period"]),
        ("expire", &["hmac", "expiry-time-period"]),
    ] {
        if options.has(action) {
            options.require(needed)?;
        }
    }
    options.exclude("create", &["hmac", "renew-time-period", "expiry-time-period"])?;
    options.exclude(
        "renew",
        &["renewer-principal", "max-life-time-period", "expiry-time-period", "owner-principal"],
    )?;
    options.exclude("expire", &["max-life-time-period", "renew-time-period", "owner-principal"])?;
    options.exclude("describe", &["renew-time-period", "max-life-time-period", "hmac", "expiry-time-period"])
}

async fn work(options: Options) -> Result<(), Refusal> {
    let client = |call| tool::connect(&options, "adminclient-1", call);
    let number = |name| Ok::<_, Exception>(options.number::<i64>(name)?.unwrap_or(-1));
    let mut out = output::stdout();
    if options.has("create") {
        let (renewers, period_ms) =
            (principals(&options, "renewer-principal")?, number("max-life-time-period")?);
        let named = list(&renewers);
        writeln!(
            out,
            "Calling create token operation with renewers :{named} , max-life-time-period :{period_ms}"
        )?;
        out.flush()?;
        let owners = principals(&options, "owner-principal")?;
        let client = client("createDelegationToken").await?;
        let token = tokens::create(&client, owners.first(), renewers, period_ms).await.map_err(failed)?;
        writeln!(out, "Created delegation token with tokenId : {}", token.id)?;
        print(&mut out, &[token])?;
    } else if options.has("describe") {
        let owners = principals(&options, "owner-principal")?;
        match owners.is_empty() {
            true => writeln!(out, "Calling describe token operation for current user.")?,
            false => writeln!(out, "Calling describe token operation for owners: {}", list(&owners))?,
        }
        out.flush()?;
        let client = client("describeDelegationToken").await?;
        let found = tokens::describe(&client, &owners).await.map_err(failed)?;
        write!(out, "Total number of tokens : {}", found.len())?;
        print(&mut out, &found)?;
    } else {
        let (action, period) = match options.has("renew") {
            true => ("renew", "renew-time-period"),
            false => ("expire", "expiry-time-period"),
        };
        let (hmac, period_ms) = (options.value("hmac")?.unwrap_or_default(), number(period)?);
        let named = if action == "renew" { period } else { "expire-time-period" };
        writeln!(out, "Calling {action} token operation with hmac :{hmac} , {named} :{period_ms}")?;
        out.flush()?;
        let hmac =
            BASE64_STANDARD.decode(hmac).map_err(|error| Exception::illegal_argument(error.to_string()))?;
        let expires_ms = match action {
            "renew" => tokens::renew(&client("renewDelegationToken").await?, hmac, period_ms).await,
            _ => tokens::expire(&client("expireDelegationToken").await?, hmac, period_ms).await,
        };
        let expires = date(expires_ms.map_err(failed)?);
        write!(out, "Completed {action} operation. New expiry date : {expires}")?;
    }
    Ok(out.flush()?)
}

fn failed(error: Error) -> Refusal {
    Exception::from(error).in_future().into()
}

fn principals(options: &Options, flag: &str) -> Result<Vec<Principal>, Exception> {
    let parse = |text: &str| {
        text.trim().parse().map_err(|error: milena_security::InvalidPrincipal| {
            Exception::illegal_argument(error.to_string())
        })
    };
    options.values(flag).map(parse).collect()
}

/// A list as Java prints it.
fn list(principals: &[Principal]) -> String {
    let names: Vec<_> = principals.iter().map(Principal::as_str).collect();
    format!("[{}]", names.join(", "))
}

fn print(out: &mut impl Write, tokens: &[Token]) -> std::io::Result<()> {
    let mut row = |cells: [&str; 8]| {
        let widths = [15, 30, 15, 15, 25, 15, 15, 15];
        let cells: Vec<_> = cells.iter().zip(widths).map(|(cell, width)| column(cell, width)).collect();
        writeln!(out, "\n{}", cells.join(" "))
    };
    row(["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"])?;
    for token in tokens {
        row([
            &token.id,
            &BASE64_STANDARD.encode(&token.hmac),
            token.owner.as_str(),
            token.requester.as_str(),
            &list(&token.renewers),
            &date(token.issued_ms),
            &date(token.expires_ms),
            &date(token.ends_ms),
        ])?;
    }
    Ok(())
}

/// A time in the zone of this machine, to the minute.
fn date(unix_ms: i64) -> String {
    let time = Timestamp::from_millisecond(unix_ms).unwrap_or(Timestamp::MAX);
    time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M").to_string()
}
