//! `milena security`: the protection of a cluster. `check` is here because it runs the start code of the broker.

mod check;

use clap::Subcommand;
use milena_admin::failure::Outcome;
use milena_commands::security::explain::ExplainArgs;
use milena_commands::security::init::InitArgs;
use milena_commands::security::user::UserCommand;

/// Protection of a cluster, users and what they may do: init, check, user, explain.
#[derive(Debug, Subcommand)]
pub enum SecurityCommand {
    /// Make certificates, secrets, the first user and settings for a new cluster that only its users can use.
    Init(InitArgs),
    /// List the ports that a broker opens with its settings, who can do what there, and the lines that would protect it.
    ///
    /// It takes the flags and variables of `milena serve` and connects to nothing. Exit code 0: nothing found, 1: warnings, 2:
    /// strangers can read or change data.
    Check(check::CheckArgs),
    /// Users who log in with a password: list, add, remove.
    #[command(subcommand)]
    User(UserCommand),
    /// Say whether a user may do something, and by which entry of the access control lists.
    Explain(ExplainArgs),
}

impl SecurityCommand {
    pub async fn run(self) -> Outcome {
        match self {
            SecurityCommand::Init(it) => it.run(),
            SecurityCommand::Check(it) => it.run(),
            SecurityCommand::User(it) => it.run().await,
            SecurityCommand::Explain(it) => it.run().await,
        }
    }
}
