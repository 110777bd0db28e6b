//! Gives `--profile` to every command that connects to a cluster. A profile replaces the defaults of the other flags, so
//! flags and variables win over it. So does a client's file that names another cluster.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use milena_admin::failure::{Failure, Outcome};

use super::{Profile, Profiles};
use crate::output::printable;
use crate::security;

/// The ids of arguments.
const BOOTSTRAP: &str = "bootstrap_server";
const FILE: &str = "command_config";
const PROFILE: &str = "profile";
/// `milena health --ready` asks the broker of this machine.
const THIS_MACHINE: &str = "ready";

/// A command line, with the values of its profile.
pub struct Parsed {
    /// Its arguments.
    pub matches: ArgMatches,
    /// The cluster in words, if a file names it, or if a profile applies or could be taken to.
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
    let choice = choose(&matches, last)?;
    if let Some((path, addresses)) = named_by_file(&matches, last, choice.as_ref())? {
        let cluster = Some(printable(&format!("{addresses} (file {})", path.display())));
        let addresses: &'static str = addresses.leak();
        let matches = with_default(command, BOOTSTRAP, OsStr::new(addresses)).get_matches_from(arguments);
        return Ok(Parsed { matches, cluster, is_redirected: false });
    }
    let Some(Choice { name, profile }) = choice else {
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

/// The client's file and its addresses, if they replace those of the current profile or the default. Fails if the user
/// has also named another cluster, unless with `-b`.
fn named_by_file<'a>(
    first: &ArgMatches,
    last: &'a ArgMatches,
    choice: Option<&Choice>,
) -> Outcome<Option<(&'a Path, String)>> {
    if !has(last, BOOTSTRAP) || is_typed(last, BOOTSTRAP) || is_typed(last, THIS_MACHINE) {
        return Ok(None);
    }
    let Ok(Some(path)) = last.try_get_one::<PathBuf>(FILE) else { return Ok(None) };
    let variable = last.get_one::<String>(BOOTSTRAP).filter(|_| is_given(last, BOOTSTRAP));
    // The two variables rank as their flags do.
    if variable.is_some() && !is_typed(last, FILE) {
        return Ok(None);
    }
    let Some(addresses) = security::addresses_in(path)? else { return Ok(None) };
    let (source, others) = match (variable, choice) {
        (Some(others), _) => ("MILENA_BOOTSTRAP_SERVERS".to_owned(), others),
        (_, Some(Choice { name, profile: Some(profile) })) if has(first, PROFILE) || has(last, PROFILE) => {
            (format!("profile {name}"), &profile.bootstrap_server)
        }
        _ => return Ok(Some((path.as_path(), addresses))),
    };
    if others.split(',').any(|other| addresses.split(',').any(|it| it == other.trim())) {
        return Ok(None);
    }
    Err(Failure::new(format!("{} names {addresses}, but {source} names {others}", path.display()))
        .hint("choose the cluster with -b HOST:PORT"))
}

/// The values of a profile by the ids of their arguments, without those that would undo a given one.
fn defaults(profile: &Profile, is_given: impl Fn(&str) -> bool) -> Vec<(&'static str, &OsStr)> {
    let mut values = vec![(BOOTSTRAP, profile.bootstrap_server.as_ref())];
    // The other flags win over such a file.
    if !is_given(FILE) {
        let security = &profile.security;
        let password_file = security.password_file.as_ref().filter(|_| !is_given("user"));
        let files = [
            (FILE, security.command_config.as_ref()),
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

fn is_typed(matches: &ArgMatches, id: &str) -> bool {
    has(matches, id) && matches.value_source(id) == Some(ValueSource::CommandLine)
}

fn has(matches: &ArgMatches, id: &str) -> bool {
    matches.ids().any(|it| it == id)
}
