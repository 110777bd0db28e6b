//! Reads the lines that tell `milena dev` what to do with its nodes.

use std::io::{self, BufRead, Read};

use milena_admin::failure::{Failure, Outcome};
use milena_config::text;
use milena_tool_common::output::printable;
use milena_tool_common::platform;
use tokio::sync::mpsc;

/// All kinds of lines, for people.
pub const USAGE: &str = "kill N, stop N, start N, pause N, resume N, or leader TOPIC PARTITION";
/// More than any right line has: the name of a topic has at most 249 bytes.
const LINE_BYTES: usize = 1024;

/// What is done to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
}

/// One line.
#[derive(Debug, PartialEq, Eq)]
pub enum Order {
    Node(Action, i32),
    Leader { topic: String, partition: i32 },
}

impl Order {
    pub fn parse(line: &str) -> Outcome<Self> {
        let wrong = || Failure::new(format!("cannot read '{}': write {USAGE}", printable(line)));
        let number = |word: &str| word.parse::<i32>().map_err(|_| wrong());
        let words: Vec<&str> = line.trim_start_matches('\u{feff}').split_whitespace().collect();
        let verb = words.first().ok_or_else(wrong)?.to_ascii_lowercase();
        let (action, id) = match (verb.as_str(), &words[1..]) {
            ("leader", [topic, partition]) => {
                return Ok(Self::Leader { topic: (*topic).to_owned(), partition: number(partition)? });
            }
            ("kill", [id]) => (Action::Kill, id),
            ("stop", [id]) => (Action::Stop, id),
            ("start", [id]) => (Action::Start, id),
            ("pause", [id]) => (Action::Pause, id),
            ("resume", [id]) => (Action::Resume, id),
            _ => return Err(wrong()),
        };
        Ok(Self::Node(action, number(id)?))
    }
}

/// The lines of standard input, and `None` at its end.
pub fn lines() -> mpsc::Receiver<Option<String>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        loop {
            platform::await_terminal_line();
            let line = next_line(&mut io::stdin().lock());
            let is_last = line.is_none();
            if sender.blocking_send(line).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

/// A line that is too long is replaced by a wrong one.
fn next_line(input: &mut impl BufRead) -> Option<String> {
    let mut line = Vec::new();
    input.by_ref().take(LINE_BYTES as u64).read_until(b'\n', &mut line).ok().filter(|bytes| *bytes > 0)?;
    if line.len() == LINE_BYTES && !line.ends_with(b"\n") {
        input.skip_until(b'\n').ok()?;
        return Some(format!("(a line of more than {LINE_BYTES} bytes)"));
    }
    Some(text::decode(line))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn lines_are_read_as_people_type_them() {
        let leader = Order::Leader { topic: "Orders".to_owned(), partition: 0 };
        for (line, want) in [
            ("kill 1", Some(Order::Node(Action::Kill, 1))),
            ("\u{feff} Resume\t2\r\n", Some(Order::Node(Action::Resume, 2))),
            ("LEADER Orders 0", Some(leader)),
            ("", None),
            ("kill", None),
            ("kill 1 2", None),
            ("kill one", None),
            ("restart 1", None),
        ] {
            assert_eq!(Order::parse(line).ok(), want, "{line:?}");
        }
    }

    proptest! {
        #[test]
        fn every_line_gets_one_verdict_of_one_line(lines in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..3000), 0..5)) {
            let without_end = |line: &Vec<u8>| line.iter().copied().filter(|it| *it != b'\n').chain([b'\n']).collect::<Vec<_>>();
            let mut input = io::Cursor::new(lines.iter().flat_map(without_end).collect::<Vec<_>>());
            let read: Vec<String> = std::iter::from_fn(|| next_line(&mut input)).collect();
            prop_assert_eq!(read.len(), lines.len());
            for line in read {
                if let Err(Failure::Said { what, .. }) = Order::parse(&line) {
                    prop_assert!(!what.contains(char::is_control));
                }
            }
        }
    }
}
