//! Names of subjects. `:.CONTEXT:NAME` is a subject in a context; those of the default context have no prefix.

use crate::{Code, Refusal};

pub const DEFAULT: &str = ".";
/// The scope whose config and mode hold for all contexts.
pub const GLOBAL: &str = ":.__GLOBAL:";
/// Begins a prefix that matches in all contexts.
pub const ANY_CONTEXT: &str = ":*:";
/// Stands between the former subject and the id, in the subject of a version that a failback has given up.
pub(crate) const GIVEN_UP: &str = ".given-up-";
const MAX_BYTES: usize = 1_024;

/// Context and name.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|it| it.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT, subject),
    }
}

/// The stored form of a subject, which lies in `context` unless it names one.
pub fn within(context: &str, subject: &str) -> String {
    let (mut context, mut name) = if subject.starts_with(":.") { split(subject) } else { (context, subject) };
    while context == DEFAULT && name.starts_with(":.") {
        (context, name) = split(name);
    }
    if context == DEFAULT { name.to_owned() } else { format!(":{context}:{name}") }
}

/// The name of a context as users write it: `a`, `.a` or `:.a:`.
pub fn context_named(name: &str) -> String {
    let name = name.trim_matches(':');
    format!(".{}", name.strip_prefix('.').unwrap_or(name))
}

/// The topic whose ACLs hold for a subject.
pub(crate) fn topic(subject: &str) -> &str {
    let given_up = subject.rsplit_once(GIVEN_UP).filter(|(_, id)| id.parse::<u32>().is_ok());
    let subject = given_up.map_or(subject, |(former, _)| former);
    subject.strip_suffix("-value").or(subject.strip_suffix("-key")).unwrap_or(subject)
}

pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    let wanted = prefix.strip_prefix(ANY_CONTEXT).map_or_else(|| split(prefix), |it| (context, it));
    context == wanted.0 && name.starts_with(wanted.1)
}

/// Checks a subject that gets a version.
pub(crate) fn check(subject: &str) -> Result<(), Refusal> {
    match split(subject).1.is_empty() || subject.starts_with(GLOBAL) {
        true => Err(invalid(subject, "it needs a name, and cannot be in the context .__GLOBAL")),
        false => check_scope(subject),
    }
}

/// Checks a subject or context that gets a config or a mode.
pub(crate) fn check_scope(scope: &str) -> Result<(), Refusal> {
    match () {
        () if scope.len() > MAX_BYTES => Err(invalid(scope, "it is longer than 1,024 bytes")),
        () if scope.contains(char::is_control) => Err(invalid(scope, "it has a control character")),
        () if ["__GLOBAL", "__EMPTY"].contains(&split(scope).1) || scope.starts_with(ANY_CONTEXT) => {
            Err(invalid(scope, "the name is reserved"))
        }
        () => Ok(()),
    }
}

fn invalid(subject: &str, why: &str) -> Refusal {
    Code::InvalidSubject.because(format!("The specified subject '{subject:.100}' is not valid: {why}"))
}
