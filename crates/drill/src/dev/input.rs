//! Reads the lines that tell `milena dev` what to do with its nodes and clients.

use std::io::{self, BufRead, Read};
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::output::printable;
use milena_tool_common::platform;
use tokio::sync::mpsc;

use super::faults::fault::{Fault, Kind, parse_seconds};

/// The lines for nodes, for people.
pub const USAGE: &str = "kill N, stop N, start N, pause N, resume N, or leader TOPIC PARTITION";
/// More than any right line has: the name of a topic has at most 249 bytes.
const LINE_BYTES: usize = 1024;

/// How long `await` waits by default.
const USUAL_WAIT: Duration = Duration::from_secs(60);

/// What is done to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    Cluster(Order),
    Arm(Fault),
    Await(usize, Duration),
    Calm,
    Report,
}

/// A line about nodes.
#[derive(Debug, PartialEq, Eq)]
pub enum Order {
    Node(Action, i32),
    Leader { topic: String, partition: i32 },
}

/// The lines for faults, for people.
pub fn fault_usage() -> String {
    format!("await NUMBER [SECONDS], calm, report, or a fault: {}", Kind::lines())
}

impl Line {
    pub fn parse(line: &str, has_faults: bool) -> Outcome<Self> {
        let more = if has_faults { format!("; or {}", fault_usage()) } else { String::new() };
        let wrong = || Failure::new(format!("cannot read '{}': write {USAGE}{more}", printable(line)));
        let number = |word: &str| word.parse::<i32>().map_err(|_| wrong());
        let text = line.trim_start_matches('\u{feff}').trim_start();
        let words: Vec<&str> = text.split_whitespace().collect();
        let verb = words.first().ok_or_else(wrong)?.to_ascii_lowercase();
        if let Some(kind) = Kind::of_line(&verb) {
            return Fault::parse(kind, &text[verb.len()..]).map(Self::Arm);
        }
        let (action, id) = match (verb.as_str(), &words[1..]) {
            ("leader", [topic, partition]) => {
                return Ok(Self::Cluster(Order::Leader {
                    topic: (*topic).to_owned(),
                    partition: number(partition)?,
                }));
            }
            ("await", [id, seconds @ ..]) if seconds.len() < 2 => {
                let wait = seconds.first().map_or(Ok(USUAL_WAIT), |it| parse_seconds(it))?;
                return Ok(Self::Await(id.parse().map_err(|_| wrong())?, wait));
            }
            ("calm", []) => return Ok(Self::Calm),
            ("report", []) => return Ok(Self::Report),
            ("kill", [id]) => (Action::Kill, id),
            ("stop", [id]) => (Action::Stop, id),
            ("start", [id]) => (Action::Start, id),
            ("pause", [id]) => (Action::Pause, id),
            ("resume", [id]) => (Action::Resume, id),
            _ => return Err(wrong()),
        };
        Ok(Self::Cluster(Order::Node(action, number(id)?)))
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
    Some(String::from_utf8_lossy(&line).into_owned())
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
            assert_eq!(Line::parse(line, false).ok(), want.map(Line::Cluster), "{line:?}");
        }
    }

    #[test]
    fn faults_take_only_the_words_that_mean_something_to_them() {
        let (text, seconds) = (|it: &str| Some(it.to_owned()), Duration::from_secs_f64);
        let lost = Fault { topic: text("Orders"), ..Fault::new(Kind::LoseAck, Duration::ZERO) };
        let slow =
            Fault { group: text("a \"b\""), client: text("x=y"), ..Fault::new(Kind::Slow, seconds(0.5)) };
        for (line, want) in [
            ("\u{feff}Lose-Ack\tTOPIC=Orders\r\n", Some(Line::Arm(lost))),
            (r#"slow group="a \"b\"" seconds=.5 client=x=y"#, Some(Line::Arm(slow))),
            ("refuse-write", Some(Line::Arm(Fault::new(Kind::RefuseWrite, seconds(2.0))))),
            ("await 3", Some(Line::Await(3, USUAL_WAIT))),
            ("await 3 1.5", Some(Line::Await(3, seconds(1.5)))),
            ("await", None),
            ("await 3 0", None),
            ("lose-ack orders", None),
            ("lose-ack group=shop", None),
            ("lose-ack seconds=1", None),
            ("lose-ack topic=", None),
            ("lose-ack topic='orders'", None),
            ("lose-ack topic=a topic=b", None),
            ("slow seconds=NaN", None),
            ("slow seconds=1e9", None),
            ("restart", None),
        ] {
            assert_eq!(Line::parse(line, true).ok(), want, "{line:?}");
        }
    }

    proptest! {
        #[test]
        fn words_of_a_fault_get_a_verdict_of_one_line(line in r#"(slow|evict)( (topic|client|seconds)=("|\\|\PC|[0-9.e ]){0,6}){0,3}"#) {
            if let Err(Failure::Said { what, .. }) = Line::parse(&line, true) {
                prop_assert!(!what.contains(char::is_control));
            }
        }

        #[test]
        fn every_line_gets_one_verdict_of_one_line(lines in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..3000), 0..5)) {
            let without_end = |line: &Vec<u8>| line.iter().copied().filter(|it| *it != b'\n').chain(*b"\n").collect::<Vec<_>>();
            let mut input = io::Cursor::new(lines.iter().flat_map(without_end).collect::<Vec<_>>());
            let read: Vec<String> = std::iter::from_fn(|| next_line(&mut input)).collect();
            prop_assert_eq!(read.len(), lines.len());
            for line in read {
                if let Err(Failure::Said { what, .. }) = Line::parse(&line, true) {
                    prop_assert!(!what.contains(char::is_control));
                }
            }
        }
    }
}
