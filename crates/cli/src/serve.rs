//! `milena serve`: reads the settings, starts the broker, waits for a signal.

use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use milena_broker::{LogLevels, Server, with_all_broker_crates};
use milena_config::load::Loaded;
use milena_tool_common::output::complain;
use milena_tool_common::platform;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info, warn};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, reload};

use crate::broker_settings::{self, SettingsArgs};
use crate::{console, exposure, log_output, rest};

/// Runs a broker in the foreground.
///
/// Without arguments it listens on localhost:9092 and keeps its data in ./milena-data. Settings have Kafka's
/// names; they come from a properties file, from KAFKA_* variables and from --set, the latter winning.
#[derive(Debug, clap::Args)]
pub struct ServeArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// How log lines are written.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
}

/// Form of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Time, level, target, message, fields.
    Text,
    /// One JSON object a line.
    Json,
}

/// The log filter unless `MILENA_LOG` or `RUST_LOG` is set. Libraries log only what needs attention. openraft warns of
/// every message that does not get through, several times a second while a node is down.
const DEFAULT_LOG: &str = "info,openraft=error,sled=warn,h2=warn,tonic=warn";

/// Part of every filter, unless that names this module. openraft warns of each heartbeat that a learner does not need and
/// does not get.
const QUIET_HEARTBEATS: &str = "openraft::core::heartbeat=error";

/// Runs the broker until SIGTERM, SIGINT, SIGHUP, or a fault that it cannot survive.
pub fn run(args: ServeArgs) -> ExitCode {
    start_logging(args.log_format);
    start(args.settings.load())
}

/// Runs the broker as a container's process: from the mounted file, if there is one, and these variables.
pub fn run_in_container(environment: Vec<(String, String)>) -> ExitCode {
    start_logging(LogFormat::Text);
    start(broker_settings::of_container(environment))
}

/// Runs the broker as `kafka-server-start` does: from a properties file, and `name=value` pairs that win over it.
pub fn run_with_file(file: &Path, overrides: Vec<String>) -> ExitCode {
    let settings = SettingsArgs { config: Some(file.to_owned()), set: overrides, ..SettingsArgs::default() };
    run(ServeArgs { settings, log_format: LogFormat::Text })
}

fn start(loaded: Result<Loaded, String>) -> ExitCode {
    raise_open_files_limit();
    let code = match loaded {
        Ok(loaded) => serve(loaded),
        Err(message) => {
            error!("{message}");
            failure(message)
        }
    };
    log_output::flush();
    code
}

/// Raises the limit of open files to what an administrator allows, as a JVM does: the 1,024 of a shell are few for
/// connections and segments.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: platform::most_open_files(limit), ..limit });
    if let Err(error) = raised {
        warn!(%error, current = limit.current, "the limit of open files stays as it is");
    }
}

/// Writes log lines to standard output from now on. Those that are events reach the timeline whatever the filter is.
pub fn start_logging(format: LogFormat) {
    let filter = std::env::var("MILENA_LOG").ok().or_else(rust_log);
    let text = format!("{QUIET_HEARTBEATS},{}", filter.unwrap_or_else(default_log));
    let (filter, handle) = reload::Layer::new(EnvFilter::new(with_all_broker_crates(&text)));
    LogLevels::install(
        &text,
        with_all_broker_crates,
        Box::new(move |text| drop(handle.reload(EnvFilter::new(text)))),
    );
    // A report of a failed write would go to standard error, and panic if that fails too.
    let lines = tracing_subscriber::fmt::layer().log_internal_errors(false).with_writer(log_output::start());
    let lines = match format {
        LogFormat::Text => lines.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stdout())).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let events = filter_fn(milena_broker::is_event).with_max_level_hint(LevelFilter::DEBUG);
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(TimelineLayer.with_filter(events))
        .init();
}

/// Writes only the audit log from now on, to standard error.
pub fn start_audit_log() {
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(std::io::stderr);
    tracing_subscriber::registry()
        .with(lines.with_filter(filter_fn(|it| it.target() == milena_reports::AUDIT_LOG)))
        .init();
}

/// `RUST_LOG` may be meant for another program. It then only adds to the usual levels.
fn rust_log() -> Option<String> {
    let filter = std::env::var("RUST_LOG").ok().filter(|it| !it.trim().is_empty())?;
    let is_ours =
        |it: &str| it.starts_with("milena") || (!it.is_empty() && it.parse::<LevelFilter>().is_ok());
    if filter.split(',').map(str::trim).any(is_ours) {
        return Some(filter);
    }
    complain!(
        "hint: RUST_LOG={filter} has no level for Milena, so the usual ones apply; MILENA_LOG sets others"
    );
    Some(format!("{},{filter}", default_log()))
}

/// Repeats the reason of a failure on standard error, if a filter may have hidden its log line.
fn failure(reason: impl Display) -> ExitCode {
    if ["MILENA_LOG", "RUST_LOG"].iter().any(|name| std::env::var_os(name).is_some()) {
        complain!("error: {reason}");
    }
    ExitCode::FAILURE
}

struct TimelineLayer;

impl<S: tracing::Subscriber> Layer<S> for TimelineLayer {
    fn on_event(&self, line: &tracing::Event<'_>, _context: Context<'_, S>) {
        milena_broker::note_log_line(line);
    }
}

/// The usual levels, with all requests or decisions of the authorizer if the variable of Kafka's images asks for them.
fn default_log() -> String {
    let loggers =
        std::env::var("KAFKA_LOG4J_LOGGERS").unwrap_or_default().to_lowercase().replace("=trace", "=debug");
    let asked = ["kafka.authorizer.logger=debug", "kafka.request.logger=debug"].into_iter();
    asked
        .filter(|it| loggers.contains(it))
        .fold(DEFAULT_LOG.to_owned(), |levels, it| format!("{levels},{it}"))
}

fn serve(loaded: Loaded) -> ExitCode {
    loaded.warnings.iter().for_each(|warning| warn!("{warning}"));
    let open = exposure::open_to_everyone(&loaded.broker);
    if !open.is_empty() {
        let listeners = open.join(",");
        warn!(
            listeners,
            "everyone who reaches these listeners can do everything; `milena security check` says what to change"
        );
    }
    // Raft has a thread of its own, so that no amount of traffic can cost this broker a leadership.
    let (control, data) = match (
        runtime("control", 1, milena_broker::urgent_thread),
        runtime("data", milena_broker::cores(), || ()),
    ) {
        (Ok(control), Ok(data)) => (control, data),
        (Err(error), _) | (_, Err(error)) => {
            error!("cannot start threads: {error}");
            return failure(error);
        }
    };
    // Without replication a request is a single task, and the scheduler would only add to its cost.
    if loaded.broker.scheduler_enable() && loaded.broker.quorum().names_others(loaded.broker.node_id()) {
        milena_scheduler::start(data.handle(), control.handle());
    }
    milena_broker::restart_with(restart);
    let handle = control.handle().clone();
    let code = data.block_on(async move {
        // With a handler, a write beyond the limit of file sizes fails and does not end the process.
        let _too_large = signal(SignalKind::from_raw(Signal::XFSZ.as_raw()));
        // One listener for both waits: a signal between two listeners would be lost.
        let mut stop = std::pin::pin!(stop_signal());
        let config = loaded.broker.clone();
        // A node may wait for others before it has started.
        let started = tokio::select! {
            started = Server::start(loaded, &handle) => started,
            name = &mut stop => {
                info!(signal = name, "stopped before the broker had started");
                return ExitCode::SUCCESS;
            }
        };
        let mut running = match started {
            Ok(running) => running,
            Err(error) => {
                error!("{error}");
                return failure(error);
            }
        };
        // `milena dev` takes an answer of the port for records as the sign that all pages are there.
        console::add_to(&running, config.clone());
        rest::add_to(&mut running, &config);
        announce(&running);
        let granted = async {
            let name = stop.await;
            info!(signal = name, event = "node", "stopping");
            tokio::select! {
                () = running.request_stop() => {}
                name = stop_signal() => warn!(signal = name, event = "node", "the node stops without a grant"),
            }
        };
        let code = tokio::select! {
            () = granted => ExitCode::SUCCESS,
            reason = running.failed() => {
                error!(reason, event = "node", "the node has failed and stops");
                failure(reason)
            }
        };
        running.stop().await;
        code
    });
    data.shutdown_background();
    control.shutdown_background();
    code
}

/// Replaces this process by a new one with the same id and arguments, so that a supervisor sees no exit.
fn restart() -> std::io::Error {
    log_output::flush();
    let mut arguments = std::env::args_os();
    match platform::own_program() {
        Ok(program) => {
            Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments).exec()
        }
        Err(error) => error,
    }
}

fn announce(server: &Server) {
    for endpoint in server.endpoints() {
        info!(
            listener = endpoint.listener,
            advertised = format!("{}:{}", endpoint.host, endpoint.port),
            "clients connect here"
        );
    }
    let (node, cluster_id, data) = (server.node_id(), server.cluster_id(), server.data_dir().display());
    // Testcontainers waits for this line where it expects a Kafka with ZooKeeper.
    if server.is_broker() && crate::container::is_in_image() {
        info!("[KafkaServer id={node}] started");
    }
    match server.is_broker() {
        true => info!(broker = node, cluster_id, %data, "Kafka Server started"),
        false => info!(controller = node, cluster_id, %data, "Kafka Server started"),
    }
}

fn runtime(name: &str, threads: usize, begin: fn()) -> std::io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name(name).on_thread_start(begin).enable_all().build()
}

async fn stop_signal() -> &'static str {
    let mut hangup = platform::hangup_ends_process().then(|| signal(SignalKind::hangup()).ok()).flatten();
    match (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) {
        (Ok(mut terminate), Ok(mut interrupt)) => tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
            Some(()) = async { hangup.as_mut()?.recv().await } => "SIGHUP",
        },
        // Without handlers the signals end the process by themselves.
        _ => std::future::pending().await,
    }
}
