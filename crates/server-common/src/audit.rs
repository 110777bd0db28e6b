//! The audit log: what the authorizer decides, and which client changes what.

mod acts;
mod records;

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use milena_host::Instant;
use milena_reports::AUDIT_LOG as TARGET;
use milena_security::{Client, Operation, ResourceType, Rule};
use tracing::{debug, info};

pub use acts::{Act, Actor, Line};

/// Time in which equal denials are one line: a client that retries must not fill the disk.
const INTERVAL: Duration = Duration::from_secs(10);
/// Limit of the denials that are remembered. At the limit all are forgotten, so that a new one is always logged.
const MOST: usize = 1_024;
/// Limit of the characters of a resource's name in a line. Clients choose these names.
const NAME_LENGTH: usize = 256;

/// What a client wants to do.
#[derive(Clone, Copy)]
pub struct AccessRequest<'a> {
    /// Name of the API.
    pub request: &'a str,
    /// What the client wants to do.
    pub operation: Operation,
    pub kind: ResourceType,
    /// The name of the resource.
    pub name: &'a str,
}

/// Writes decisions. Remembers when each denial was last written, and how often it was left out since.
#[derive(Default)]
pub(crate) struct DecisionLog(Mutex<HashMap<String, (Instant, u64)>>);

impl DecisionLog {
    pub(crate) fn write(&self, client: &Client, action: AccessRequest<'_>, rule: Rule<'_>) {
        if rule.allows() {
            debug!(target: TARGET, "{}", decision(client, action, rule));
            return;
        }
        let line = decision(client, action, rule);
        if let Some(left_out) = self.due(&line, Instant::now()) {
            info!(target: TARGET, repeated = (left_out > 0).then_some(left_out), "{line}");
            let Client { principal, host } = client;
            let (operation, kind, name) = (action.operation.name(), action.kind.title(), action.name);
            let text = on_one_line(&format!("{principal} may not {operation} {kind} {name:.NAME_LENGTH$}"));
            debug!(event = "denied", cause = %rule, %host, "{text}");
        }
    }

    /// How often the line was left out, if it is to be written now.
    fn due(&self, line: &str, now: Instant) -> Option<u64> {
        let mut written = self.0.lock().unwrap();
        if let Some((_, left_out)) = written.get_mut(line).filter(|(at, _)| now - *at < INTERVAL) {
            *left_out += 1;
            return None;
        }
        if written.len() >= MOST {
            written.clear();
        }
        Some(written.insert(line.to_owned(), (now, 0)).map_or(0, |(_, left_out)| left_out))
    }
}

/// In Apache Kafka's words: other programs read these lines.
fn decision(client: &Client, action: AccessRequest<'_>, rule: Rule<'_>) -> String {
    let (principal, host) = (&client.principal, client.host.to_canonical());
    let AccessRequest { request, operation, kind, name } = action;
    let (operation, kind) = (operation.name(), kind.title());
    let allowed = if rule.allows() { "Allowed" } else { "Denied" };
    on_one_line(&format!(
        "Principal = {principal} is {allowed} operation = {operation} from host = {host} on resource = \
         {kind}:LITERAL:{name:.NAME_LENGTH$} for request = {request} with resourceRefCount = 1 based on rule {rule}"
    ))
}

/// Escapes control characters, so that a name cannot forge a line.
fn on_one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() { line.extend(character.escape_debug()) } else { line.push(character) }
    }
    line
}

#[cfg(test)]
mod tests {
    use milena_security::Principal;

    use super::*;

    #[test]
    fn decision_is_one_line_in_kafkas_words() {
        let client = Client { principal: Principal::user("a\nb"), host: "::ffff:10.0.0.7".parse().unwrap() };
        let action = AccessRequest {
            request: "Fetch",
            operation: Operation::Read,
            kind: ResourceType::Topic,
            name: "c\rd",
        };
        assert_eq!(
            decision(&client, action, Rule::DefaultDeny),
            "Principal = User:a\\nb is Denied operation = READ from host = 10.0.0.7 on resource = Topic:LITERAL:c\\rd \
             for request = Fetch with resourceRefCount = 1 based on rule DefaultDeny"
        );
    }

    #[test]
    fn equal_denials_are_counted_and_new_ones_are_always_written() {
        let (log, start) = (DecisionLog::default(), Instant::now());
        for (line, seconds, want) in
            [("a", 0, Some(0)), ("a", 1, None), ("b", 1, Some(0)), ("a", 9, None), ("a", 10, Some(2))]
        {
            assert_eq!(log.due(line, start + Duration::from_secs(seconds)), want, "{line} at {seconds}");
        }
        assert!((0..2 * MOST).all(|line| log.due(&line.to_string(), start) == Some(0)));
        assert!(log.0.lock().unwrap().len() <= MOST);
    }
}
