//! `milena profile`

use clap::{Args, Subcommand};
use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::output::{self, Align, Format, Table, complain, say};
use milena_tool_common::profiles::{Profile, Profiles};
use milena_tool_common::security::SecurityArgs;
use serde::Serialize;

const NAME_BYTES: usize = 64;

/// Names for your clusters: add, use, list, remove.
#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// Keep the addresses and the login of a cluster under a name.
    Add(AddArgs),
    /// Choose the cluster of all commands that name none.
    Use {
        /// Name of the profile.
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile: commands go to localhost:9092.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the profiles.
    #[command(visible_alias = "ls")]
    List {
        /// How the result is printed.
        #[arg(long, value_enum, default_value_t)]
        format: Format,
    },
    /// Forget a profile. Its cluster is not touched.
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the profile.
        name: String,
    },
}

/// Arguments of `milena profile add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name of the profile.
    #[arg(value_parser = name)]
    name: String,
    /// Brokers to ask first, separated by commas.
    #[arg(short = 'b', long = "bootstrap-server", visible_alias = "brokers", value_name = "HOST:PORT",
          env = "MILENA_BOOTSTRAP_SERVERS", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    addresses: String,
    /// Replace a profile of this name.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    security: SecurityArgs,
}

impl ProfileCommand {
    pub fn run(self) -> Outcome {
        let message = match self {
            Self::Add(it) => it.add()?,
            Self::Use { name, .. } => Profiles::change(|all| choose(all, name))?,
            Self::Remove { name } => Profiles::change(|all| remove(all, &name))?,
            Self::List { format } => return list(&Profiles::load()?, format),
        };
        say(format_args!("{message}"))
    }
}

impl AddArgs {
    fn add(self) -> Outcome<String> {
        let Self { name, addresses, replace, security } = self;
        // A file that is missing is reported now.
        security.read()?;
        let profile = Profile { bootstrap_server: addresses, security: security.with_absolute_paths()? };
        Profiles::change(|all| match all.profiles.insert(name.clone(), profile) {
            None => Ok(format!(
                "profile {name} added; choose it with --profile {name} or `milena profile use {name}`"
            )),
            Some(_) if replace => Ok(format!("profile {name} replaced")),
            Some(_) => Err(Failure::new(format!("profile {name} exists already")).hint("add --replace")),
        })
    }
}

fn choose(all: &mut Profiles, name: Option<String>) -> Outcome<String> {
    let message = match &name {
        Some(name) => format!("profile {name} is in use: {}", all.get(name)?.bootstrap_server),
        None => "no profile is in use".to_owned(),
    };
    all.current = name;
    warn_of_variables();
    Ok(message)
}

fn remove(all: &mut Profiles, name: &str) -> Outcome<String> {
    all.get(name)?;
    all.profiles.remove(name);
    Ok(match all.current.take_if(|it| it == name) {
        Some(_) => format!("profile {name} removed; no profile is in use"),
        None => format!("profile {name} removed"),
    })
}

#[derive(Debug, Serialize)]
struct Listed<'a> {
    name: &'a str,
    current: bool,
    #[serde(flatten)]
    profile: &'a Profile,
}

fn list(all: &Profiles, format: Format) -> Outcome {
    let listed = all.profiles.iter().map(|(name, profile)| Listed {
        name,
        current: all.current.as_ref() == Some(name),
        profile,
    });
    output::print(format, &listed.collect::<Vec<_>>(), |listed| {
        let mut table = Table::new(["CURRENT", "NAME", "BROKERS", "USER"].map(|it| (it, Align::Left)));
        for Listed { name, current, profile } in listed {
            let (mark, user) =
                (if *current { "*" } else { " " }, profile.security.user().unwrap_or_default());
            table.row([mark, name, &profile.bootstrap_server, user].map(str::to_owned));
        }
        vec![table]
    })?;
    if let Some(current) = &all.current {
        all.get(current)
            .map_err(|failure| failure.at("the current profile").hint("run `milena profile use`"))?;
        warn_of_variables();
    }
    Ok(())
}

fn warn_of_variables() {
    let is_set = |name: &&str| std::env::var_os(name).is_some();
    if let Some(name) = ["MILENA_BOOTSTRAP_SERVERS", "MILENA_PROFILE"].into_iter().find(is_set) {
        complain!("warning: {name} is set, and wins over the current profile");
    }
}

fn name(text: &str) -> Result<String, String> {
    let is_allowed = |it: char| it.is_alphanumeric() || "._-".contains(it);
    match (1..=NAME_BYTES).contains(&text.len()) && text.chars().all(is_allowed) {
        true => Ok(text.to_owned()),
        false => Err(format!("a name has 1 to {NAME_BYTES} letters, digits, '.', '_' or '-'")),
    }
}
