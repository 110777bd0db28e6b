//! `milena health`

use std::time::Duration;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{counted, time, topics};
use milena_client::{Client, ClientOptions};
use milena_tool_common::readiness;
use milena_tool_common::security::SecurityArgs;

use crate::each::Each;

/// Says whether a broker answers and knows its controller: exit code 0, else 1. For container health checks.
///
/// With --ready it asks the broker of this machine or container instead whether it is ready: in the cluster, and in sync with
/// all that it should hold.
#[derive(Debug, Args)]
pub struct HealthArgs {
    /// Print nothing.
    #[arg(short, long)]
    quiet: bool,
    /// Fail if a partition has no leader.
    #[arg(long)]
    partitions: bool,
    /// Ask this machine's broker at its milena.http.listener whether it is ready.
    #[arg(long, conflicts_with = "partitions")]
    ready: bool,
    /// Where --ready asks: what milena.http.listener says.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "KAFKA_MILENA_HTTP_LISTENER",
        default_value = "127.0.0.1:9644"
    )]
    http_listener: String,
    /// Brokers to ask, separated by commas.
    #[arg(
        short = 'b',
        long,
        value_name = "HOST:PORT",
        env = "MILENA_BOOTSTRAP_SERVERS",
        default_value = "localhost:9092"
    )]
    bootstrap_server: String,
    /// The longest wait for the answer.
    #[arg(long, value_name = "SPAN", default_value = "5s", value_parser = time::parse_span)]
    timeout: Duration,
    #[command(flatten)]
    security: SecurityArgs,
}

impl HealthArgs {
    pub async fn run(self) -> Outcome {
        if self.ready {
            let message = readiness::ask(&self.http_listener, self.timeout).await?;
            return if self.quiet { Ok(()) } else { Each::new().done(&message) };
        }
        let options = ClientOptions {
            client_id: "milena-health".to_owned(),
            security: self.security.read()?,
            connect_timeout: self.timeout,
            request_timeout: self.timeout,
            deadline: self.timeout,
            ..ClientOptions::default()
        };
        let checked = tokio::time::timeout(self.timeout, self.check(options)).await;
        let late = || Failure::new(format!("no answer within {:?}", self.timeout));
        let message = checked.unwrap_or_else(|_| Err(late()))?;
        if self.quiet { Ok(()) } else { Each::new().done(&message) }
    }

    async fn check(&self, options: ClientOptions) -> Outcome<String> {
        let bootstrap = std::slice::from_ref(&self.bootstrap_server);
        let client = Client::connect(bootstrap, options).await?;
        client.check_bootstrap().await?;
        let metadata = client.metadata();
        let unhealthy = |what: &str| Err(Failure::new(format!("unhealthy: {what}")));
        if metadata.controller.is_none() {
            return unhealthy("no controller is known");
        }
        if metadata.brokers.is_empty() {
            return unhealthy("no broker is alive");
        }
        if self.partitions {
            let topics = topics::list(&client).await?;
            let offline =
                topics.iter().flat_map(|it| &it.partitions).filter(|it| it.leader.is_none()).count();
            if offline > 0 {
                return unhealthy(&format!("{offline} partitions have no leader"));
            }
        }
        Ok(format!("healthy: {}", counted(metadata.brokers.len(), "broker")))
    }
}
