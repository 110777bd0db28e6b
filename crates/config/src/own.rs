//! What holds for all settings below `milena.`. Kafka stores unknown names for plug-ins; a misspelt one of these would
//! look like a guard and be none.

use std::borrow::Cow;

use crate::amounts::Amount;
use crate::load::suggestion;
use crate::tables::resources::group::GROUP;
use crate::{BrokerConfig, ConfigType, DEFAULT_MIN_ISR, Invalid, Layer, Overrides, Setting};
use crate::{budgets, of_listener, tables};

const PREFIX: &str = "milena.";
const PEER_SECURITY: &str = "milena.peer.security";
/// The balancer reads these from the cluster's metadata alone.
pub(crate) const BROKER_LISTS: [&str; 2] = ["milena.balance.drain.brokers", "milena.balance.fill.brokers"];
/// Limit of the names that are compared with the known ones.
pub(crate) const LONGEST_NAME: usize = 128;

/// A value as it is stored: sizes and times are written so that every release reads them. Kafka's settings stay as they are.
///
/// # Errors
/// If a size or a time cannot be read. [`Setting::parse`] checks the rest.
pub fn stored<'a>(name: &str, text: &'a str) -> Result<Cow<'a, str>, Invalid> {
    let refuse = |reason: String| Err(Invalid::value(name, text.trim(), reason));
    if name == DEFAULT_MIN_ISR && !text.trim().parse().is_ok_and(|it: i32| it >= 1) {
        return refuse("Value must be at least 1".to_owned());
    }
    let row = tables::broker(name).map(|(.., row)| row).or_else(|| of_resource(name).map(|it| it.0));
    let Some((row, amount)) = row.zip(Amount::of(name)).filter(|_| name.starts_with(PREFIX)) else {
        return Ok(text.into());
    };
    if row.kind == ConfigType::List {
        return Ok(budgets::stored(name, amount, text));
    }
    match amount.parse(text) {
        _ if row.kind.parse(name, text).is_ok() => Ok(text.into()),
        Some(number) if row.kind == ConfigType::Int && number > i32::MAX.into() => {
            refuse(format!("Value must be no more than {}", i32::MAX))
        }
        Some(number) => Ok(number.to_string().into()),
        None => refuse(format!("Not a number of type {}; expected {}", row.kind.name(), amount.examples())),
    }
}

impl BrokerConfig {
    /// A sentence for each setting below `milena.` that this broker was started with, and that is not in force.
    pub fn ineffective_at_start(&self) -> Vec<String> {
        let sentence = |(name, text): (&String, &String)| why_void(name, text, false);
        self.layer(Layer::Static).iter().filter_map(sentence).collect()
    }
}

/// Why a value that was given at run time is not in force, as a sentence. It is for all brokers if `cluster`.
pub fn why_ineffective(name: &str, text: &str, cluster: bool) -> Option<String> {
    // The nodes compare this stored text as it is.
    if name == PEER_SECURITY && text != text.trim() {
        return Some(format!("{name} is ignored if its value has blanks"));
    }
    why_void(name, text, cluster)
}

fn why_void(name: &str, text: &str, cluster: bool) -> Option<String> {
    if !cluster && BROKER_LISTS.contains(&name) && !text.trim().is_empty() {
        return Some(format!("{name} is ignored unless it is set at run time for all brokers"));
    }
    why_unread(name).or_else(|| Some(budgets::void_entries(name, text).next()?.1))
}

/// Writes the sizes and times of a broker's start as numbers.
pub(crate) fn adopt(settings: &mut Overrides) -> Result<(), Invalid> {
    // A variable such as MILENA_PEER_SECRET is no mistake if the setting takes its value from there.
    let given = Vec::from_iter(settings.keys().cloned());
    let is_given = |meant: &str| given.iter().any(|it| it == meant);
    settings.retain(|name, _| !name.starts_with("MILENA_") || !spelt_otherwise(name).is_some_and(is_given));
    for (name, text) in settings.iter_mut().filter(|(name, _)| tables::broker(name).is_some()) {
        *text = stored(name, text)?.into_owned();
    }
    Ok(())
}

/// A sentence about a name that is meant as one of Milena's, and that no broker reads.
pub(crate) fn why_unread(name: &str) -> Option<String> {
    if tables::broker(name).is_some() {
        return None;
    }
    let advice = if let Some(rest) = name.strip_prefix(of_listener::PREFIX) {
        let own = &rest[rest.find(".milena.")? + 1..];
        match tables::broker(own) {
            Some(_) if of_listener::is_read(own) => return None,
            Some(_) => format!("; a listener has no value of its own, so set {own} without the prefix"),
            None => suggestion(own),
        }
    } else if let Some((_, kind)) = of_resource(name).filter(|_| name.starts_with(PREFIX)) {
        format!("; set it on a {kind}")
    } else if let Some(meant) = spelt_otherwise(name) {
        let variable = meant.to_uppercase().replace('.', "_");
        format!("; did you mean {meant}, or the variable KAFKA_{variable}?")
    } else {
        let is_near =
            |row: &Setting| row.name.starts_with(PREFIX) && strsim::levenshtein(name, row.name) <= 2;
        let is_own = name.trim().to_lowercase().starts_with(PREFIX)
            || (name.len() <= LONGEST_NAME && tables::BROKER.iter().flat_map(|it| it.1).any(is_near));
        is_own.then(|| suggestion(name))?
    };
    Some(format!("{name} is not a setting of this broker and is ignored{advice}"))
}

/// The setting of Milena whose name this is in capitals, with other separators, or without `milena.`.
pub(crate) fn spelt_otherwise(name: &str) -> Option<&'static str> {
    let name = name.trim().to_lowercase().replace(['_', '-'], ".");
    let name = name.strip_prefix("kafka.").unwrap_or(&name);
    let shortened = || tables::broker(&format!("{PREFIX}{name}")).filter(|_| name.contains('.'));
    let row = tables::broker(name).or_else(shortened)?.2;
    row.name.starts_with(PREFIX).then_some(row.name)
}

/// The setting of topics or groups, and which of the two.
fn of_resource(name: &str) -> Option<(&'static Setting, &'static str)> {
    let of_groups = || GROUP.iter().find(|row| row.name == name).map(|row| (row, "group"));
    tables::topic(name).map(|row| (row, "topic")).or_else(of_groups)
}
