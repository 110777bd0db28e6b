//! Lines of standard input, read on a thread of their own so that sending continues while a person types.

use std::io::{self, BufRead, Write};

use milena_config::text::{Unit, byte_order_mark};
use tokio::sync::mpsc;

/// Lines that may wait to be sent.
const WAITING: usize = 4096;

/// Lines as they come, without their line break.
pub struct Lines {
    incoming: mpsc::Receiver<io::Result<Vec<u8>>>,
}

impl Lines {
    /// Reads standard input; prints `prompt` before each line.
    pub fn of_stdin(prompt: Option<&'static str>) -> Self {
        let (outgoing, incoming) = mpsc::channel(WAITING);
        std::thread::spawn(move || {
            let mut stdin = Input { bytes: io::stdin().lock(), unit: None, begun: false };
            loop {
                if let Some(prompt) = prompt {
                    let mut stdout = io::stdout();
                    let _ = write!(stdout, "{prompt}").and_then(|()| stdout.flush());
                }
                let line = match stdin.line() {
                    Ok(line) if line.is_empty() => break,
                    Ok(line) => Ok(without_break(line)),
                    Err(error) => Err(error),
                };
                let failed = line.is_err();
                if outgoing.blocking_send(line).is_err() || failed {
                    break;
                }
            }
        });
        Lines { incoming }
    }

    /// The next line; `None` after the last. May be dropped without losing a line.
    pub async fn next(&mut self) -> Option<io::Result<Vec<u8>>> {
        self.incoming.recv().await
    }
}

/// The input without a leading byte-order mark. UTF-16, as the shells of Windows write it, is converted to UTF-8.
struct Input<R> {
    bytes: R,
    unit: Option<Unit>,
    begun: bool,
}

impl<R: BufRead> Input<R> {
    /// The next line with its line break; empty at the end.
    fn line(&mut self) -> io::Result<Vec<u8>> {
        if !self.begun {
            let (mark, unit) = byte_order_mark(self.bytes.fill_buf()?);
            self.bytes.consume(mark);
            (self.unit, self.begun) = (unit, true);
        }
        let mut line = Vec::new();
        let Some(unit) = self.unit else {
            self.bytes.read_until(b'\n', &mut line)?;
            return Ok(line);
        };
        let mut units = Vec::new();
        while units.last() != Some(&u16::from(b'\n')) {
            let mut pair = [0; 2];
            match self.bytes.read_exact(&mut pair) {
                Ok(()) => units.push(unit(pair)),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                Err(error) => return Err(error),
            }
        }
        Ok(String::from_utf16_lossy(&units).into_bytes())
    }
}

/// Drops `\n` or `\r\n`.
fn without_break(mut line: Vec<u8>) -> Vec<u8> {
    if line.last() == Some(&b'\n') {
        line.pop();
        if line.last() == Some(&b'\r') {
            line.pop();
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_dropped_and_utf16_becomes_utf8() {
        let lines = |bytes: &[u8]| {
            let mut input = Input { bytes, unit: None, begun: false };
            std::iter::from_fn(move || Some(input.line().unwrap()).filter(|it| !it.is_empty()))
                .collect::<Vec<_>>()
        };
        let utf16 = |unit: fn(u16) -> [u8; 2]| {
            "\u{feff}ü\u{a0a}\r\nb".encode_utf16().flat_map(unit).collect::<Vec<_>>()
        };
        let want = ["ü\u{a0a}\r\n".as_bytes(), b"b"];
        for bytes in [
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            "\u{feff}ü\u{a0a}\r\nb".into(),
            "ü\u{a0a}\r\nb".into(),
        ] {
            assert_eq!(lines(&bytes), want, "{bytes:?}");
        }
        assert_eq!(lines(b"\xff\n\xef\xbb\xbf"), [&b"\xff\n"[..], b"\xef\xbb\xbf"]);
    }

    #[test]
    fn line_breaks_of_both_kinds_are_dropped() {
        for (line, want) in [("a\n", "a"), ("a\r\n", "a"), ("a", "a"), ("a\r", "a\r"), ("\n", "")] {
            assert_eq!(without_break(line.into()), want.as_bytes(), "{line:?}");
        }
    }
}
