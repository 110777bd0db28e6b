//! Gives `--profile` to every command that connects to a cluster. A profile replaces the defaults of the other flags, so
//! flags and variables win over it.

use std::ffi::{OsStr, OsString};

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use milena_admin::failure::{Failure, Outcome};

use super::{Profile, Profiles};
use crate::output::printable;

/// The ids of arguments.
const BOOTSTRAP: &str = "bootstrap_server";
const PROFILE: &str = "profile";
/// `milena health --ready` asks the broker of this machine.
const THIS_MACHINE: &str = "ready";

/// A command line, with the values of its profile.
pub struct Parsed {
    /// Its arguments.
    pub matches: ArgMatches,
    /// The cluster in words, if a profile applies or could be taken to.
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
    // Users of kubectl and rpk write the flag before the command.
    let early =
        command.has_subcommands().then(|| Arg::new(PROFILE).long(PROFILE).value_name("NAME").hide(true));
    let mut command = add_to(command).args(early);
    let matches = command.clone().get_matches_from(arguments);
    let mut last = &matches;
    while let Some((_, below)) = last.subcommand() {
        last = below;
    }
    let Some(Choice { name, profile }) = choose(&matches, last)? else {
        return Ok(Parsed { matches, cluster: None, is_redirected: false });
    };
    let address = last.get_one::<String>(BOOTSTRAP).cloned().unwrap_or_default();
    let cluster = match (&profile, is_given(last, BOOTSTRAP)) {
        (Some(profile), false) => format!("{} (profile {name})", profile.bootstrap_server),
        _ => format!("{address} (-b or MILENA_BOOTSTRAP_SERVERS wins over profile {name})"),
    };
    for (id, value) in profile.iter().flat_map(|it| defaults(it, |id| is_given(last, id))) {
        // clap keeps defaults for as long as the program runs.
        command = with_default(command, id, Box::leak(Box::<OsStr>::from(value)));
    }
    let (cluster, is_redirected) =
        (Some(printable(&cluster)), profile.is_some() && is_given(last, BOOTSTRAP));
    Ok(Parsed { matches: command.get_matches_from(arguments), cluster, is_redirected })
}

/// The profile that the user has chosen.
struct Choice {
    name: String,
    /// `None` if a variable names the cluster instead.
    profile: Option<Profile>,
}

/// Only the flag applies a profile to a command with addresses of its own: a login must not reach another cluster unasked.
fn choose(first: &ArgMatches, last: &ArgMatches) -> Outcome<Option<Choice>> {
    let has = |matches: &ArgMatches, id: &str| matches.ids().any(|it| it == id);
    let is_typed = |matches: &ArgMatches, id| {
        has(matches, id) && matches.value_source(id) == Some(ValueSource::CommandLine)
    };
    let typed = [last, first].into_iter().find(|it| is_typed(it, PROFILE));
    if !has(last, BOOTSTRAP) || is_typed(last, THIS_MACHINE) {
        return typed.map_or(Ok(None), |_| Err(Failure::new("this command takes no --profile")));
    }
    // An empty name, as from an unset variable of a script, is refused: it must not mean the current profile.
    let named = typed.unwrap_or(last).get_one::<String>(PROFILE).cloned();
    if typed.is_none() && is_given(last, BOOTSTRAP) {
        // A variable is easily forgotten.
        let name =
            (!is_typed(last, BOOTSTRAP)).then(|| named.or_else(|| Profiles::load().ok()?.current)).flatten();
        return Ok(name.map(|name| Choice { name, profile: None }));
    }
    let profiles = Profiles::load()?;
    let Some(name) = named.or_else(|| profiles.current.clone()) else { return Ok(None) };
    Ok(Some(Choice { profile: Some(profiles.get(&name)?.clone()), name }))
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
