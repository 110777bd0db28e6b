//! `milena security user`: users that log in with a password.

use clap::{Args, Subcommand};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::users::{self, Change};
use milena_security::{DEFAULT_ITERATIONS, ScramHash};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use serde::Serialize;

use super::password::PasswordArgs;
use crate::each::Each;

/// What to do with users.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List users with their mechanisms.
    List(ListArgs),
    /// Create a user, or give a user a new password. It holds for SCRAM-SHA-256 and SCRAM-SHA-512.
    Add(AddArgs),
    /// Delete a user. Its connections are closed within seconds.
    Remove(RemoveArgs),
}

impl UserCommand {
    pub async fn run(self) -> Outcome {
        match self {
            Self::List(it) => it.run().await,
            Self::Add(it) => it.run().await,
            Self::Remove(it) => it.run().await,
        }
    }
}

/// Arguments of `milena security user list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Listed {
    user: String,
    mechanisms: Vec<&'static str>,
}

impl ListArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let listed = |(user, credentials): users::User| Listed {
            user,
            mechanisms: credentials.iter().map(|(hash, _)| hash.mechanism()).collect(),
        };
        let users: Vec<Listed> = users::describe(&client, &[]).await?.into_iter().map(listed).collect();
        output::print(self.format, &users, |users| {
            let mut table = Table::new([("USER", Align::Left), ("MECHANISMS", Align::Left)]);
            users.iter().for_each(|it| table.row([it.user.clone(), it.mechanisms.join(",")]));
            vec![table]
        })
    }
}

/// Arguments of `milena security user add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name of the user.
    #[arg(id = "subject", value_name = "USER")]
    user: String,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl AddArgs {
    async fn run(self) -> Outcome {
        let password = self.password.read(&self.user)?;
        let client = self.connection.open().await?;
        let set = |hash| Change::Set { hash, iterations: DEFAULT_ITERATIONS, password: password.clone() };
        users::alter(&client, &self.user, &ScramHash::ALL.map(set)).await?;
        Each::new().done(&format!("user {} can log in with the new password", self.user))
    }
}

/// Arguments of `milena security user remove`.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Name of the user.
    #[arg(id = "subject", value_name = "USER")]
    user: String,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl RemoveArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let found = users::describe(&client, std::slice::from_ref(&self.user)).await?;
        let Some((_, credentials)) = found.first() else {
            return Err(Failure::new(format!("there is no user {}", self.user))
                .hint("`milena security user list` shows which users there are"));
        };
        let changes: Vec<Change> = credentials.iter().map(|(hash, _)| Change::Remove(*hash)).collect();
        users::alter(&client, &self.user, &changes).await?;
        Each::new().done(&format!("user {} deleted; entries for it in access control lists stay", self.user))
    }
}
