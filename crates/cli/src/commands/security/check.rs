//! `milena security check`: which ports a broker opens with its settings, what clients can do there, and what to
//! change.

use std::time::SystemTime;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_commands::security::init::random_text;
use milena_config::BrokerConfig;
use milena_config::load::Loaded;
use milena_tls::Settings;
use milena_tool_common::output::{self, Align, Format, Table, complain};
use milena_tool_common::outside;
use serde::Serialize;

use crate::broker_settings::{self, SettingsArgs};
use crate::container;
use crate::exposure::Node;
use crate::exposure::{Finding, ListenerCertificate, Port, Severity, findings, in_force};
use crate::kafka::broker_process::BrokerProcess;

/// Exit code if strangers can read or change data.
const OPEN: u8 = 2;

/// Arguments of `milena security check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(Debug, Serialize)]
struct Report {
    ports: Vec<Port>,
    findings: Vec<Finding>,
}

impl CheckArgs {
    pub fn run(self) -> Outcome {
        let report = Report::of(&load(self.settings).map_err(Failure::new)?)?;
        output::print(self.format, &report, tables)?;
        match report.findings.first().map(|finding| finding.level) {
            None => Ok(()),
            Some(Severity::Warning) => Err(Failure::Reported),
            Some(Severity::Open) => Err(Failure::ReportedAs(OPEN)),
        }
    }
}

/// Without flags, loads the settings of the broker that runs here, because a start script may have given it other
/// settings than this command sees. Outside the image, variables of this command count as flags.
fn load(flags: SettingsArgs) -> Result<Loaded, String> {
    let is_in_container = container::is_in_image() || container::is_here();
    let has_variables =
        || outside::variables().any(|(name, _)| name.starts_with("KAFKA_") && name != "KAFKA_OPTS");
    if !flags.is_empty() {
        return flags.load();
    }
    let is_meant = |it: &BrokerProcess| is_in_container || it.script_arguments.is_some() || !has_variables();
    let mut running: Vec<_> = BrokerProcess::all().filter(is_meant).collect();
    match running.pop() {
        Some(broker) if running.is_empty() => {
            complain!("note: these are the settings of the running broker, process {}", broker.pid);
            return broker.load();
        }
        Some(_) => return Err("several brokers run here; give the flags of one, such as --config".to_owned()),
        None if is_in_container => {
            complain!("warning: this user sees no running broker; what a start script sets is not checked");
        }
        None => {}
    }
    if is_in_container { broker_settings::of_container(outside::variables().collect()) } else { flags.load() }
}

impl Report {
    fn of(loaded: &Loaded) -> Outcome<Self> {
        let config = &loaded.broker;
        let refused = |error: &dyn std::error::Error| Failure::new(error.to_string());
        let node_port = milena_broker::check_security(config).map_err(|error| refused(&error))?;
        let node_port = node_port.map(|expected| in_force(config, expected));
        let jaas_file = config.jaas_file().map(|file| match outside::read_settings(file) {
            Ok(text) => Ok((file, text)),
            Err(error) => Err(Failure::new(format!("cannot read {file}: {error}"))),
        });
        let jaas_file = jaas_file.transpose()?;
        let encrypted = config.listeners().bind.iter().filter(|listener| listener.protocol.is_tls());
        let mut names: Vec<&str> = encrypted.map(|listener| listener.name.as_str()).collect();
        if config.http_security().eq_ignore_ascii_case("SSL") {
            names.push("http");
        }
        let certificates =
            names.into_iter().map(|listener| read_certificate(config, listener)).collect::<Result<_, _>>();
        let node = Node {
            config,
            node_port,
            first_user: loaded.first_user.as_ref(),
            jaas_file: jaas_file.as_ref().map(|(name, text)| (*name, text.as_str())),
            certificates: certificates.map_err(|error| refused(&error))?,
            now: SystemTime::now(),
            new_secret: &|| random_text().unwrap_or_else(|_| "SECRET".to_owned()),
        };
        Ok(Self { ports: Port::all(config, node_port), findings: findings(&node) })
    }
}

/// Reads the certificate of an encrypted listener.
fn read_certificate(config: &BrokerConfig, listener: &str) -> Result<ListenerCertificate, milena_tls::Error> {
    let find = |key: &str| config.of_listener(listener, key);
    let settings = Settings::collect(|key| find(key).map(|(name, value)| (name, value.to_owned())));
    let server = settings.server()?;
    // Without a host the machine's own name is advertised, which only the broker's machine knows.
    let advertised = config.listeners().advertised_for(listener).map(|it| it.host.clone());
    let missing_hosts =
        advertised.into_iter().filter(|host| !host.is_empty() && !server.is_for(host)).collect();
    Ok(ListenerCertificate { listener: listener.to_owned(), certificate: server.certificate, missing_hosts })
}

fn tables(report: &Report) -> Vec<Table> {
    let mut ports = Table::new([
        ("PORT", Align::Left),
        ("ADDRESS", Align::Left),
        ("REACHED-FROM", Align::Left),
        ("ENCRYPTED", Align::Left),
        ("LETS-IN", Align::Left),
        ("OTHERS-CAN", Align::Left),
    ]);
    for port in &report.ports {
        ports.row([
            port.name.clone(),
            port.address.clone(),
            if port.local { "this machine" } else { "other machines" }.to_owned(),
            if port.encrypted { "yes" } else { "no" }.to_owned(),
            port.admits.to_owned(),
            port.anonymous_access.description().to_owned(),
        ]);
    }
    if report.findings.is_empty() {
        return vec![ports];
    }
    let mut findings = Table::new([("LEVEL", Align::Left), ("FINDING", Align::Left)]);
    for Finding { level, problem, add, hint } in &report.findings {
        let level = if *level == Severity::Open { "open" } else { "warning" };
        findings.row([level.to_owned(), problem.clone()]);
        add.iter().for_each(|line| findings.row(["add".to_owned(), line.clone()]));
        hint.iter().for_each(|hint| findings.row(["hint".to_owned(), (*hint).to_owned()]));
    }
    vec![ports, findings]
}
