//! Reads a new password: from a file, from standard input, or from a person at a terminal. Never from the command line,
//! which other users of the machine can see.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use milena_admin::failure::{Failure, Outcome};
use milena_security::Secret;
use milena_tool_common::outside;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// Where the password comes from.
#[derive(Debug, clap::Args)]
pub struct PasswordArgs {
    /// File that contains the new password. Without it the password is read from standard input, or asked for at a terminal.
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
}

impl PasswordArgs {
    /// Reads the new password of `user`.
    pub fn read(&self, user: &str) -> Outcome<Secret> {
        let password = match &self.new_password_file {
            Some(file) => of_file(file)?,
            None => ask(user)?,
        };
        Ok(password.as_str().into())
    }
}

/// Reads the new password in a file.
pub fn of_file(file: &Path) -> Outcome<String> {
    let text = outside::read_text(file)
        .map_err(|error| Failure::new(format!("cannot read {}: {error}", file.display())))?;
    without_line_end(&text)
}

/// Reads the new password of `user` from standard input. At a terminal it is asked for, twice.
pub fn ask(user: &str) -> Outcome<String> {
    without_line_end(&if io::stdin().is_terminal() { ask_twice(user)? } else { line()? })
}

fn without_line_end(text: &str) -> Outcome<String> {
    match milena_config::text::secret(text) {
        "" => Err(Failure::new("the password is empty")),
        password => Ok(password.to_owned()),
    }
}

fn line() -> Outcome<String> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line)
}

fn ask_twice(user: &str) -> Outcome<String> {
    let hidden = Hidden::begin()?;
    let password = answer(&format!("New password of {user}: "))?;
    let again = answer("The same again: ")?;
    drop(hidden);
    match password == again {
        true => Ok(password),
        false => Err(Failure::new("the passwords differ")),
    }
}

fn answer(question: &str) -> Outcome<String> {
    let mut terminal = io::stderr();
    write!(terminal, "{question}")?;
    terminal.flush()?;
    let answer = line()?;
    // The line end that was typed is hidden, too.
    writeln!(terminal)?;
    Ok(answer)
}

/// A terminal that does not show what is typed, until this is dropped.
struct Hidden(Termios);

impl Hidden {
    fn begin() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Flush, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // There is no other way to get the terminal back.
        let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &self.0);
    }
}
