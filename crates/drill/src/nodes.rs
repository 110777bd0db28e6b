//! The broker processes: started by this program, or part of an existing cluster.

use std::ffi::OsStr;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_config::BrokerConfig;
use milena_tool_common::platform;
use milena_tool_common::security::SecurityArgs;
use rustix::process::Signal;

use crate::access::Access;
use crate::port::Port;
use crate::system::{self, wait_until};

/// The longest time that a process may take to end after a signal that asks it to.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// A broker's process.
pub struct Node {
    pub id: i32,
    launch: Launch,
    child: Option<Child>,
}

enum Launch {
    /// A child of ours. The lines of its latest start begin at the byte `log_start`.
    Own { command: Box<Command>, log: PathBuf, log_start: usize },
    /// Started by a shell command, with its process id in a file.
    Foreign { pid_file: PathBuf, start: Option<String> },
}

/// All brokers of a cluster.
pub struct Nodes {
    /// By id.
    pub list: Vec<Node>,
    /// For clients.
    pub access: Access,
    /// By id; empty for brokers that ran already.
    pub places: Vec<Place>,
}

/// Where a broker of this binary runs.
pub struct Place {
    /// The prefix of its command, which ends in `exec`.
    pub wrapper: Vec<String>,
    pub host: String,
    pub client_port: Port,
    /// Where it listens if a proxy has `client_port`.
    pub inner_port: Option<Port>,
    pub peer_port: Port,
    pub data_dir: PathBuf,
    pub log: PathBuf,
    /// Settings of this broker alone, each as `name=value`.
    pub settings: Vec<String>,
}

impl Place {
    /// The address for Kafka's clients.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.client_port)
    }

    /// The address at which the broker listens for them.
    pub fn listener(&self) -> String {
        format!("{}:{}", self.host, self.inner_port.as_ref().unwrap_or(&self.client_port))
    }

    /// The settings of broker `id`, which has the place with that number. They count from 1.
    pub fn settings_of(id: i32, places: &[Self]) -> Vec<String> {
        let (place, peer) = (&places[id as usize - 1], |it: &Self| format!("{}:{}", it.host, it.peer_port));
        let voters: Vec<String> = (1..).zip(places).map(|(id, it)| format!("{id}@{}", peer(it))).collect();
        let settings = [
            format!("node.id={id}"),
            "process.roles=broker,controller".to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("listeners=PLAINTEXT://{},CONTROLLER://{}", place.listener(), peer(place)),
            format!("advertised.listeners=PLAINTEXT://{}", place.address()),
        ];
        [&settings[..], &place.settings].concat()
    }
}

/// Whether a broker with these settings needs a proof for other nodes. It reports wrong settings by itself.
fn checks_clients(settings: &[String]) -> bool {
    let pairs = settings.iter().filter_map(|it| it.split_once('='));
    let config = BrokerConfig::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
    config.is_ok_and(|it| it.checks_clients())
}

impl Nodes {
    /// Starts a broker of this binary at each place, with the command that `adjust` has seen. They are not waited for,
    /// and end with the calling thread.
    pub fn start(
        places: Vec<Place>,
        settings: &[String],
        adjust: impl Fn(&mut Command) -> Outcome,
    ) -> Outcome<Self> {
        let (program, mut list) = (platform::own_program()?, Vec::new());
        let secret = milena_random::uuid().to_string();
        for (id, place) in (1..).zip(&places) {
            let mut words = place.wrapper.iter().map(OsStr::new).chain([program.as_os_str()]);
            let mut command = Command::new(words.next().expect("the program is one of them"));
            command.args(words).arg("serve").arg("--data-dir").arg(&place.data_dir);
            let pairs = [Place::settings_of(id, &places), settings.to_vec()].concat();
            for pair in &pairs {
                command.args(["--set", pair]);
            }
            let log = File::options().create(true).append(true).open(&place.log)?;
            command.stdin(Stdio::null()).stderr(log.try_clone()?).stdout(log);
            platform::end_with_this_thread(&mut command);
            adjust(&mut command)?;
            if checks_clients(&pairs) {
                // Other users can read a command line. A secret among the settings wins.
                command.env("KAFKA_MILENA_PEER_SECRET", &secret);
            }
            let launch = Launch::Own { command: Box::new(command), log: place.log.clone(), log_start: 0 };
            let mut node = Node { id, launch, child: None };
            node.start()?;
            list.push(node);
        }
        let access = Access { bootstrap: places.iter().map(Place::address).collect(), ..Access::default() };
        Ok(Self { list, access, places })
    }

    /// Lets clients log in as `security` says, if these `settings` give the brokers another protocol. Otherwise a login
    /// in the environment is meant for another cluster.
    pub fn log_in(&mut self, settings: &[String], security: &SecurityArgs) -> Outcome {
        if settings.iter().any(|pair| pair.starts_with("listener.security.protocol.map=")) {
            self.access.security = security.read()?;
        }
        Ok(())
    }

    /// Brokers that run already. `{id}` in both templates stands for the node id.
    pub fn foreign(ids: &[i32], access: Access, pid_file: &str, start: Option<&str>) -> Self {
        let fill = |template: &str, id: i32| template.replace("{id}", &id.to_string());
        let node = |id: i32| Node {
            id,
            launch: Launch::Foreign {
                pid_file: fill(pid_file, id).into(),
                start: start.map(|template| fill(template, id)),
            },
            child: None,
        };
        Self { list: ids.iter().map(|id| node(*id)).collect(), access, places: Vec::new() }
    }

    /// The broker with this id.
    pub fn node(&mut self, id: i32) -> Outcome<&mut Node> {
        let ids: Vec<i32> = self.list.iter().map(|it| it.id).collect();
        let found = self.list.iter_mut().find(|it| it.id == id);
        found.ok_or_else(|| Failure::new(format!("broker {id} is not one of this drill's: {ids:?}")))
    }
}

impl Node {
    /// Starts the process. A foreign one has started when its command has ended.
    pub fn start(&mut self) -> Outcome {
        match &mut self.launch {
            Launch::Own { command, log, log_start } => {
                *log_start = std::fs::metadata(log).map_or(0, |it| it.len() as usize);
                self.child = Some(command.spawn()?);
                Ok(())
            }
            Launch::Foreign { start: Some(start), .. } => system::run("sh", &["-c", start]),
            Launch::Foreign { start: None, .. } => {
                Err(Failure::new("there is no command to start a broker again").hint("give --start-command"))
            }
        }
    }

    /// Its process id.
    pub fn pid(&self) -> Outcome<u32> {
        match (&self.launch, &self.child) {
            (Launch::Own { .. }, Some(child)) => Ok(child.id()),
            (Launch::Own { .. }, None) => Err(Failure::new(format!("broker {} was not started", self.id))),
            (Launch::Foreign { pid_file, .. }, _) => {
                let text = std::fs::read_to_string(pid_file)
                    .map_err(|error| Failure::new(format!("cannot read {}: {error}", pid_file.display())))?;
                let pid = text.trim().parse();
                pid.map_err(|_| Failure::new(format!("{} holds no process id", pid_file.display())))
            }
        }
    }

    /// Whether the process runs.
    pub fn is_alive(&mut self) -> bool {
        match &mut self.child {
            Some(child) => matches!(child.try_wait(), Ok(None)),
            None => self.pid().is_ok_and(system::is_alive),
        }
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        system::signal(self.pid()?, signal)
    }

    /// Waits until the process has ended.
    pub async fn ended(&mut self) -> Outcome {
        match wait_until(STOP_TIMEOUT, || !self.is_alive()).await {
            true => Ok(()),
            false => Err(Failure::new(format!(
                "broker {} has not ended within {} s",
                self.id,
                STOP_TIMEOUT.as_secs()
            ))),
        }
    }

    /// The last lines since its latest start; empty for a broker that ran already.
    pub fn log_tail(&self) -> String {
        let Launch::Own { log, log_start, .. } = &self.launch else { return String::new() };
        let bytes = std::fs::read(log).unwrap_or_default();
        let text = String::from_utf8_lossy(bytes.get(*log_start..).unwrap_or_default());
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(8)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The id of a process that was waited for may be another one's by now.
        if let Some(child) = &mut self.child
            && matches!(child.try_wait(), Ok(None))
        {
            // Send SIGCONT first: a stopped process that is killed keeps its mount busy a little longer.
            let _ = system::signal(child.id(), Signal::CONT);
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
