//! Tests of the crate, a file per noun.

mod altering;
mod budgets;
mod checks;
mod describing;
mod listening;
mod loading;
mod older_names;
mod own;
mod quorum;
mod resolving;
mod rows;

use crate::{BrokerConfig, Overrides};

fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

/// A broker started with these settings.
fn broker(pairs: &[(&str, &str)]) -> BrokerConfig {
    BrokerConfig::new(overrides(pairs)).expect("settings are acceptable")
}
