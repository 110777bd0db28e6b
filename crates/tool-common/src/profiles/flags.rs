//! Gives `--profile` to every command that connects to a cluster. A profile replaces the defaults of the other flags, so
//! flags and variables win over it.

use std::ffi::{OsStr, OsString};

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use milena_admin::failure::Outcome;

use super::{Profile, Profiles};
use crate::output::printable;

/// The ids of arguments.
const BOOTSTRAP: &str = "bootstrap_server";
const PROFILE: &str = "profile";

/// A command line, with the values of its profile.
pub struct Parsed {
    /// Its arguments.
    pub matches: ArgMatches,
    /// The cluster in words, if a profile applies.
    pub cluster: Option<String>,
    /// Whether a flag or variable has replaced the profile's addresses.
    pub is_redirected: bool,
}

/// Adds the flag to `command` and all commands below it.
pub fn add_to(command: Command) -> Command {
    let flag =
        Arg::new(PROFILE).long(PROFILE).value_name("NAME").env("MILENA_PROFILE").help_heading("Connection");
    let command = match connects(&command) {
        true => command.arg(flag.help("The cluster of this profile; see `milena profile`")),
        false => command,
    };
    command.mut_subcommands(add_to)
}

/// Parses `arguments`, the program's name first. Like clap, it ends the process if they are wrong or ask for help.
pub fn parse(command: Command, arguments: &[OsString]) -> Outcome<Parsed> {
    let mut command = add_to(command);
    let matches = command.clone().get_matches_from(arguments);
    let mut last = &matches;
    while let Some((_, below)) = last.subcommand() {
        last = below;
    }
    let Some((name, profile)) = chosen(last)? else {
        return Ok(Parsed { matches, cluster: None, is_redirected: false });
    };
    let given = last.get_one::<String>(BOOTSTRAP).filter(|_| is_given(last, BOOTSTRAP));
    let cluster = match given {
        Some(given) => format!("{given} (-b or MILENA_BOOTSTRAP_SERVERS wins over profile {name})"),
        None => format!("{} (profile {name})", profile.bootstrap_server),
    };
    for (id, value) in defaults(&profile, |id| is_given(last, id)) {
        // clap keeps defaults for as long as the program runs.
        command = with_default(command, id, Box::leak(Box::<OsStr>::from(value)));
    }
    let (cluster, is_redirected) = (Some(printable(&cluster)), given.is_some());
    Ok(Parsed { matches: command.get_matches_from(arguments), cluster, is_redirected })
}

/// The current profile is not for a command that names a cluster: its login must not go to another one.
fn chosen(matches: &ArgMatches) -> Outcome<Option<(String, Profile)>> {
    if !matches.ids().any(|it| it == BOOTSTRAP) {
        return Ok(None);
    }
    // An empty name, as from an unset variable of a script, is refused: it must not mean the current profile.
    let named = matches.get_one::<String>(PROFILE);
    if named.is_none() && is_given(matches, BOOTSTRAP) {
        return Ok(None);
    }
    let profiles = Profiles::load()?;
    let Some(name) = named.or(profiles.current.as_ref()) else { return Ok(None) };
    Ok(Some((name.clone(), profiles.get(name)?.clone())))
}

/// The values of a profile by the ids of their arguments, without those that would undo a given one.
fn defaults(profile: &Profile, is_given: impl Fn(&str) -> bool) -> Vec<(&'static str, &OsStr)> {
    let mut values = vec![(BOOTSTRAP, profile.bootstrap_server.as_ref())];
    // The other flags win over such a file.
    if !is_given("command_config") {
        let security = &profile.security;
        let password_file = security.password_file.as_ref().filter(|_| !is_given("user"));
        let files = [
            ("command_config", security.command_config.as_ref()),
            ("ca", security.ca.as_ref()),
            ("password_file", password_file),
        ];
        values.extend(files.into_iter().filter_map(|(id, path)| Some((id, path?.as_os_str()))));
        values.extend(security.user.as_ref().map(|user| ("user", user.as_ref())));
    }
    values
}

fn with_default(command: Command, id: &'static str, value: &'static OsStr) -> Command {
    let command = match connects(&command) {
        true => command.mut_args(|it| if it.get_id() == id { it.default_value(value) } else { it }),
        false => command,
    };
    command.mut_subcommands(|below| with_default(below, id, value))
}

fn connects(command: &Command) -> bool {
    command.get_arguments().any(|it| it.get_id() == BOOTSTRAP)
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id).is_some_and(|it| it != ValueSource::DefaultValue)
}
