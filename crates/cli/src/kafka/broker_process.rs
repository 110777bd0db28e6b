//! Finds the brokers that run on this machine, and what they were started with.

use std::ffi::OsString;

use clap::{Args, Command, FromArgMatches};
use milena_config::load::Loaded;
use milena_tool_common::{outside, platform};

use super::command_line;
use super::server_start::{self, Call};
use crate::broker_settings::{self, SettingsArgs};
use crate::container;
use crate::serve::ServeArgs;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct BrokerProcess {
    pub pid: u32,
    /// Its flags. The path of its file is resolved against its working directory.
    pub flags: SettingsArgs,
    /// The arguments of the container's start script, if that has started it.
    pub script_arguments: Option<Vec<String>>,
}

impl BrokerProcess {
    /// The brokers that run this program and that this user may inspect.
    pub fn all() -> impl Iterator<Item = Self> {
        platform::processes_of_this_program().filter_map(|pid| {
            let mut broker = Self { pid, ..Self::of(&platform::command_line(pid))? };
            if let (Some(file), Some(cwd)) = (&mut broker.flags.config, platform::working_directory(pid)) {
                *file = cwd.join(&*file);
            }
            Some(broker)
        })
    }

    /// Loads its settings as a start would now. Changes into its working directory, because they may contain relative
    /// paths.
    pub fn load(self) -> Result<Loaded, String> {
        let pid = self.pid;
        let unreadable = |error| format!("cannot read the environment of the broker, process {pid}: {error}");
        let mut variables = outside::variables_of(pid).map_err(unreadable)?;
        if let Some(directory) = platform::working_directory(pid) {
            std::env::set_current_dir(directory).map_err(unreadable)?;
        }
        let Some(arguments) = self.script_arguments else { return self.flags.load_with(variables) };
        let pairs = arguments.iter().filter_map(|it| it.split_once('='));
        variables.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        broker_settings::of_container(variables)
    }

    /// The broker that this command line runs, if it runs one.
    fn of(words: &[OsString]) -> Option<Self> {
        let called = words.first()?;
        let rest = |from: usize| -> Vec<String> {
            words[from..].iter().map(|word| word.to_string_lossy().into_owned()).collect()
        };
        if container::is_start_script(called) {
            return Some(Self { script_arguments: Some(rest(1)), ..Self::default() });
        }
        for (at, word) in words.iter().enumerate().take(2) {
            let arguments = rest(at + 1);
            let arguments = match command_line::tool_name(word) {
                Some(server_start::NAME) => &arguments[..],
                Some(command_line::RUN_CLASS) => {
                    let (class, rest) = command_line::class(&arguments)?;
                    command_line::simple_name(class).filter(|it| *it == server_start::CLASS)?;
                    rest
                }
                _ => continue,
            };
            let call = Call::parse(arguments)?;
            let flags = SettingsArgs {
                config: Some(call.file.into()),
                set: call.overrides,
                ..SettingsArgs::default()
            };
            return Some(Self { flags, ..Self::default() });
        }
        words.get(1).filter(|word| *word == "serve")?;
        let matches =
            ServeArgs::augment_args(Command::new("serve")).try_get_matches_from(&words[1..]).ok()?;
        Some(Self { flags: SettingsArgs::from_arg_matches(&matches).ok()?, ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_known_by_their_command_lines() {
        let of = |line: &str| BrokerProcess::of(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        let with = |file: &str, set: Option<&str>| {
            let flags = SettingsArgs {
                config: Some(file.into()),
                set: set.into_iter().map(str::to_owned).collect(),
                ..SettingsArgs::default()
            };
            Some(BrokerProcess { flags, ..BrokerProcess::default() })
        };
        assert_eq!(
            of("/opt/kafka/bin/kafka-server-start.sh config/a.properties"),
            with("config/a.properties", None)
        );
        assert_eq!(
            of("milena kafka-server-start a.properties --override x=y"),
            with("a.properties", Some("x=y"))
        );
        assert_eq!(
            of("kafka-run-class.sh -name kafkaServer -loggc kafka.Kafka a.properties"),
            with("a.properties", None)
        );
        assert_eq!(of("kafka-run-class.sh kafka.admin.TopicCommand a.properties"), None);
        assert_eq!(of("milena serve --set node.id=3 --config b"), with("b", Some("node.id=3")));
        assert_eq!(of("milena serve --config=b"), with("b", None));
        assert_eq!(of("milena serve"), Some(BrokerProcess::default()));
        assert_eq!(of("/etc/kafka/docker/run A=b").unwrap().script_arguments, Some(vec!["A=b".to_owned()]));
        assert_eq!(of("milena topic list"), None);
        assert_eq!(of("milena"), None);
    }
}
