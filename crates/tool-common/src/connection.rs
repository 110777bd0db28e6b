//! Flags for reaching a cluster, the same for every command.

use std::time::Duration;

use milena_admin::failure::Outcome;
use milena_admin::time;
use milena_client::{Client, ClientOptions};

use crate::output::complain;
use crate::security::SecurityArgs;

/// Which cluster, and how long to try.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionArgs {
    /// Brokers to ask first, separated by commas; they name the others.
    #[arg(
        short = 'b',
        long,
        visible_alias = "brokers",
        value_name = "HOST:PORT",
        env = "MILENA_BOOTSTRAP_SERVERS",
        default_value = "localhost:9092"
    )]
    pub bootstrap_server: String,
    /// The longest time that a request may take, with all that is tried again.
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = time::parse_span)]
    pub timeout: Duration,
    /// Encryption and login.
    #[command(flatten)]
    pub security: SecurityArgs,
}

impl ConnectionArgs {
    /// Connects; fails at once if no broker listens.
    pub async fn open(&self) -> Outcome<Client> {
        let options = ClientOptions {
            connect_timeout: self.timeout,
            request_timeout: self.timeout,
            deadline: self.timeout,
            security: self.security.read()?,
            on_misadvertised: |error| complain!("warning: {error}"),
            ..ClientOptions::default()
        };
        let client = Client::connect(std::slice::from_ref(&self.bootstrap_server), options).await?;
        client.check_bootstrap().await?;
        Ok(client)
    }
}
