//! Variables for one listener or mechanism whose name contains an underscore or a hyphen.
//!
//! By the rules of the images, `KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_512_SASL_JAAS_CONFIG` has dots in `sasl_ssl` and in
//! `scram-sha-512`, and means nothing. Many files have such names, and bitnami's image understands some of them.

use crate::of_listener::PREFIX;
use crate::{Overrides, listeners, tables};

/// The mechanism names that can come between a listener's name and a key.
const MECHANISMS: [&str; 5] = ["", "plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer."];

/// Renames the settings of `variables` that fit exactly one listener, mechanism and key. Returns a warning for each.
pub(crate) fn rename(settings: &mut Overrides, variables: &Overrides) -> Vec<String> {
    let listeners = listeners::named(settings).into_keys();
    let prefixes: Vec<_> =
        listeners.flat_map(|name| MECHANISMS.map(|it| format!("{PREFIX}{name}.{it}"))).collect();
    let mut warnings = Vec::new();
    for given in variables.keys() {
        let meaning = |prefix: &String| {
            let (_, _, key) = tables::broker(with_dots(given).strip_prefix(&with_dots(prefix))?)?;
            Some(format!("{prefix}{}", key.name))
        };
        if let [meant] = &prefixes.iter().filter_map(meaning).collect::<Vec<_>>()[..]
            && !settings.contains_key(meant)
            && let Some(value) = settings.remove(given)
        {
            let variable = meant.replace('_', "__").replace('-', "___").replace('.', "_").to_uppercase();
            warnings.push(format!("{given} is read as {meant}; the variable for that is KAFKA_{variable}"));
            settings.insert(meant.clone(), value);
        }
    }
    warnings
}

/// A name as it arrives from a variable in which every separator is one underscore.
pub(crate) fn with_dots(name: &str) -> String {
    name.replace(['_', '-'], ".")
}
