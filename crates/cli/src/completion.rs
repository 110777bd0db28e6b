//! Shell completions: scripts for bash, zsh and fish, which ask this binary what can follow.

use std::io::Write;

use clap::Command;
use clap_complete::env::{CompleteEnv, Shells};
use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::output;

/// Variable by which the scripts ask for completions.
const VARIABLE: &str = "MILENA_COMPLETE";

/// Answers the shell and ends the process, if a shell has called it for completions.
pub fn answer_shell(commands: fn() -> Command) {
    CompleteEnv::with_factory(commands).var(VARIABLE).complete();
}

/// Shells with completions.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Shell {
    /// `milena completions bash > /etc/bash_completion.d/milena`
    Bash,
    /// `milena completions zsh > "${fpath[1]}/_milena"`
    Zsh,
    /// `milena completions fish > ~/.config/fish/completions/milena.fish`
    Fish,
}

/// Prints the completion script of a shell.
#[derive(Debug, clap::Args)]
pub struct CompletionsArgs {
    /// The shell.
    #[arg(value_enum)]
    shell: Shell,
}

impl CompletionsArgs {
    pub fn run(self) -> Outcome {
        let name = match self.shell {
            Shell::Bash => "bash",
            Shell::Zsh => "zsh",
            Shell::Fish => "fish",
        };
        let shells = Shells::builtins();
        let shell =
            shells.completer(name).ok_or_else(|| Failure::new(format!("no completions for {name}")))?;
        let mut out = output::stdout();
        shell.write_registration(VARIABLE, "milena", "milena", "milena", &mut out)?;
        Ok(out.flush()?)
    }
}
