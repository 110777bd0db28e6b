//! `kafka-features`, whose flags are those of a parser with sub-commands.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use milena_client::{BrokerVersions, Client, Target};
use milena_metadata::decide::features::{Feature, SUPPORTED};
use milena_metadata::records::{METADATA_4_4, METADATA_VERSION, SHARE_VERSION};
use milena_tool_common::output::{self, complain};
use milena_tool_common::runtime::block_on;
use milena_wire::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use crate::common::exception::Exception;
use crate::common::options::Refusal;
use crate::common::{java, tool};

/// The release of Kafka whose metadata a new cluster has, and whose features.
pub const RELEASE: &str = "4.4-IV2";

/// The levels of `metadata.version` that Milena knows, ascending, with Kafka's names.
const RELEASES: [(i16, &str); 4] = [(30, "4.3-IV0"), (31, "4.4-IV0"), (32, "4.4-IV1"), (33, RELEASE)];

/// This tool manages feature flags in Kafka.
#[derive(Debug, Parser)]
#[command(name = "kafka-features", disable_help_subcommand = true)]
struct Arguments {
    /// A comma-separated list of host:port pairs to use for establishing the connection to the Kafka cluster.
    #[arg(long)]
    bootstrap_server: String,
    /// Property file containing configs to be passed to Admin Client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Describes the current active feature flags.
    Describe,
    /// Upgrade one or more feature flags.
    Upgrade(Levels),
    /// Downgrade one or more feature flags.
    Downgrade {
        #[command(flatten)]
        levels: Levels,
        /// Perform this downgrade even if it may irreversibly destroy metadata.
        #[arg(long)]
        r#unsafe: bool,
    },
    /// Disable one or more feature flags. This is the same as downgrading the version to zero.
    Disable {
        /// A feature flag to disable; may be repeated.
        #[arg(long)]
        feature: Vec<String>,
        /// Disable this feature flag even if it may irreversibly destroy metadata.
        #[arg(long)]
        r#unsafe: bool,
        /// Perform a dry-run of this disable operation.
        #[arg(long)]
        dry_run: bool,
    },
    /// Look up the corresponding features for a given metadata version.
    VersionMapping {
        /// The release version to use for the corresponding feature mapping.
        // The default is that of earlier releases, whose scripts must print the same.
        #[arg(long, default_value = RELEASES[0].1)]
        release_version: String,
    },
    /// Look up dependencies for a given feature version.
    FeatureDependencies {
        /// The feature and version to look up dependencies for, in feature=version format; may be repeated.
        #[arg(long, required = true)]
        feature: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct Levels {
    /// The release version to update all features to.
    #[arg(long, visible_alias = "metadata", conflicts_with = "feature")]
    release_version: Option<String>,
    /// A feature change we should perform, in feature=level format; may be repeated.
    #[arg(long)]
    feature: Vec<String>,
    /// Validate this change, but do not perform it.
    #[arg(long)]
    dry_run: bool,
}

/// Kafka's codes for the way that levels may move (KIP-778).
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

fn downgrade(is_unsafe: bool) -> i8 {
    if is_unsafe { UNSAFE_DOWNGRADE } else { SAFE_DOWNGRADE }
}

pub fn main(arguments: &[String]) -> ExitCode {
    let arguments: Arguments = match tool::parse("kafka-features", arguments) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    tool::end(block_on(arguments.run()), |exception| complain!("{}", exception.message()))
}

impl Arguments {
    async fn connect(&self, call: &str) -> Result<Client, Refusal> {
        let properties = match &self.command_config {
            Some(path) => java::load_properties(path)?,
            None => Default::default(),
        };
        tool::connect_to(&self.bootstrap_server, &properties, "adminclient-1", call).await
    }

    async fn run(self) -> Result<(), Refusal> {
        match &self.command {
            Command::Describe => describe(&self.connect("describeFeatures").await?).await,
            Command::Upgrade(levels) => {
                self.update("upgrade", levels.wanted(|feature| feature.initial > 0)?, UPGRADE, levels.dry_run)
                    .await
            }
            Command::Downgrade { levels, r#unsafe } => {
                self.update("downgrade", levels.wanted(|_| true)?, downgrade(*r#unsafe), levels.dry_run).await
            }
            Command::Disable { feature, r#unsafe, dry_run } => {
                let wanted = once(feature.iter().map(|feature| (feature.clone(), 0)))?;
                self.update("disable", wanted, downgrade(*r#unsafe), *dry_run).await
            }
            Command::VersionMapping { release_version } => version_mapping(release_version),
            Command::FeatureDependencies { feature } => dependencies(feature),
        }
    }

    async fn update(
        &self,
        verb: &str,
        wanted: BTreeMap<String, i16>,
        upgrade_type: i8,
        validate_only: bool,
    ) -> Result<(), Refusal> {
        if wanted.is_empty() {
            return Err(Exception::terse(format!("You must specify at least one feature to {verb}")).into());
        }
        let client = self.connect("updateFeatures").await?;
        let update = |(name, level): (&String, &i16)| FeatureUpdateKey {
            feature: name.as_str().into(),
            max_version_level: *level,
            upgrade_type,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            feature_updates: wanted.iter().map(update).collect(),
            validate_only,
            ..Default::default()
        };
        let answer = client.send_to(Target::Controller, request).await?;
        let mut out = output::stdout();
        for (name, level) in &wanted {
            let to = if verb == "disable" { String::new() } else { format!(" to {level}") };
            if answer.error_code == 0 {
                let can = if validate_only { "can be" } else { "was" };
                writeln!(out, "{name} {can} {verb}d{to}.")?;
            } else {
                let can = if validate_only { "Can not" } else { "Could not" };
                let reason = Exception::of_code(answer.error_code, answer.error_message.as_deref());
                writeln!(out, "{can} {verb} {name}{to}. {}", reason.message())?;
            }
        }
        out.flush()?;
        match answer.error_code {
            0 => Ok(()),
            _ => Err(Exception::terse(format!("{0} out of {0} operation(s) failed.", wanted.len())).into()),
        }
    }
}

impl Levels {
    /// The requested levels. For a whole release, only those that pass `counts`.
    fn wanted(&self, counts: impl Fn(&Feature) -> bool) -> Result<BTreeMap<String, i16>, Exception> {
        match &self.release_version {
            Some(release) => {
                let metadata = metadata_version(release)?;
                let features = SUPPORTED.iter().filter(|it| counts(it));
                Ok(features.map(|it| (it.name.to_owned(), level_with(it, metadata))).collect())
            }
            None => {
                once(self.feature.iter().map(|text| name_and_level(text)).collect::<Result<Vec<_>, _>>()?)
            }
        }
    }
}

/// Refuses a feature that is named twice.
fn once(wanted: impl IntoIterator<Item = (String, i16)>) -> Result<BTreeMap<String, i16>, Exception> {
    let mut levels = BTreeMap::new();
    for (name, level) in wanted {
        if levels.insert(name.clone(), level).is_some() {
            return Err(Exception::terse(format!("Feature {name} was specified more than once.")));
        }
    }
    Ok(levels)
}

fn name_and_level(text: &str) -> Result<(String, i16), Exception> {
    let wrong =
        |reason: String| Exception::terse(format!("Can't parse feature=level string {text}: {reason}"));
    let (name, level) = text.split_once('=').ok_or_else(|| wrong("equals sign not found.".to_owned()))?;
    let level = level.trim();
    let number = level.parse().map_err(|_| wrong(format!("unable to parse {level} as a short.")))?;
    Ok((name.trim().to_owned(), number))
}

/// The `metadata.version` of a release. `4.4` means the last one of that release.
fn metadata_version(release: &str) -> Result<i16, Exception> {
    let is_meant = |name: &str| name == release || name.split('-').next() == Some(release);
    RELEASES.iter().rfind(|(_, name)| is_meant(name)).map(|(level, _)| *level).ok_or_else(|| {
        let names = RELEASES.map(|(_, name)| name).join(", ");
        Exception::terse(format!(
            "Unknown metadata.version {release}. Supported metadata.version are {names}"
        ))
    })
}

/// The level of a feature that belongs to a `metadata.version`.
fn level_with(feature: &Feature, metadata: i16) -> i16 {
    match feature.name {
        METADATA_VERSION => metadata,
        SHARE_VERSION if metadata < METADATA_4_4 => 1,
        _ => feature.initial,
    }
}

/// A level as it is printed. A level of `metadata.version` is printed as a release.
fn level(feature: &str, level: i16) -> String {
    let release = RELEASES.iter().find(|(known, _)| feature == METADATA_VERSION && *known == level);
    release.map_or_else(|| level.to_string(), |(_, name)| (*name).to_owned())
}

async fn describe(client: &Client) -> Result<(), Refusal> {
    let request = BrokerVersions::request();
    let answer = client.send_to(Target::Any, request).await?;
    let mut features = answer.supported_features;
    features.sort_by(|one, other| one.name.cmp(&other.name));
    let epoch = match answer.finalized_features_epoch {
        ..0 => "-".to_owned(),
        epoch => epoch.to_string(),
    };
    let mut out = output::stdout();
    for it in features {
        let finalized = answer.finalized_features.iter().find(|other| other.name == it.name);
        writeln!(
            out,
            "Feature: {:40}  SupportedMinVersion: {:15}  SupportedMaxVersion: {:15}  FinalizedVersionLevel: {:15}  Epoch: {epoch}",
            it.name.to_string(),
            level(&it.name, it.min_version),
            level(&it.name, it.max_version),
            level(&it.name, finalized.map_or(0, |it| it.max_version_level)),
        )?;
    }
    Ok(out.flush()?)
}

/// The levels with which a cluster of this release begins.
fn version_mapping(release: &str) -> Result<(), Refusal> {
    let metadata = metadata_version(release)?;
    let mut out = output::stdout();
    writeln!(out, "{METADATA_VERSION}={metadata} ({})", level(METADATA_VERSION, metadata))?;
    for it in SUPPORTED.iter().filter(|it| it.name != METADATA_VERSION) {
        writeln!(out, "{}={}", it.name, level_with(it, metadata))?;
    }
    Ok(out.flush()?)
}

/// No level that this release runs at depends on one that it might not have.
fn dependencies(features: &[String]) -> Result<(), Refusal> {
    let mut out = output::stdout();
    for text in features {
        let (name, wanted) = name_and_level(text)?;
        let known = SUPPORTED.iter().find(|it| it.name == name);
        let known = known.ok_or_else(|| Exception::terse(format!("Unknown feature: {name}")))?;
        if !(known.min..=known.max).contains(&wanted) {
            return Err(Exception::terse(format!("No feature:{name} with feature level {wanted}")).into());
        }
        let release =
            if name == METADATA_VERSION { format!(" ({})", level(&name, wanted)) } else { String::new() };
        writeln!(out, "{name}={wanted}{release} has no dependencies.")?;
    }
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(line: &str) -> Result<BTreeMap<String, i16>, String> {
        let line = format!("kafka-features --bootstrap-server b:1 upgrade {line}");
        let arguments = Arguments::try_parse_from(line.split(' ').filter(|it| !it.is_empty())).unwrap();
        let Command::Upgrade(levels) = arguments.command else { panic!("an upgrade was parsed") };
        levels.wanted(|feature| feature.initial > 0).map_err(|error| error.message().to_owned())
    }

    #[test]
    fn levels_are_named_one_by_one_or_by_release() {
        let levels =
            |list: &[(&str, i16)]| Ok(list.iter().map(|(name, it)| ((*name).to_owned(), *it)).collect());
        assert_eq!(wanted("--feature a=1 --feature b=2"), levels(&[("a", 1), ("b", 2)]));
        assert_eq!(wanted("--release-version 4.3").unwrap()[METADATA_VERSION], 30);
        assert_eq!(wanted("--release-version 4.3").unwrap()[SHARE_VERSION], 1);
        let newest = wanted("--release-version 4.4").unwrap();
        assert!(SUPPORTED.iter().all(|it| newest[it.name] == it.initial), "{newest:?}");
        assert_eq!(wanted("--metadata 4.3-IV0"), wanted("--release-version 4.3"));
        for (line, want) in [
            ("--feature a=1 --feature a=2", "Feature a was specified more than once."),
            ("--feature a", "Can't parse feature=level string a: equals sign not found."),
            ("--feature a=x", "Can't parse feature=level string a=x: unable to parse x as a short."),
            (
                "--release-version 3.9",
                "Unknown metadata.version 3.9. Supported metadata.version are 4.3-IV0, 4.4-IV0, 4.4-IV1, 4.4-IV2",
            ),
        ] {
            assert_eq!(wanted(line), Err(want.to_owned()), "{line}");
        }
    }
}
