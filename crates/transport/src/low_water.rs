//! Lets the kernel collect the bytes of a large message before it wakes the reader (`SO_RCVLOWAT`).
//!
//! Clients write each TLS record of 16 KiB by itself. A broker that is faster than its client would wake up for every
//! one, which costs more than decrypting it.

use std::io;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::platform;

/// The largest TLS record with its header. Up to this much of the expected bytes may have left the socket already.
const RECORD: usize = 5 + 16 * 1024 + 2 * 1024;
/// Limit of the mark, so that most of a message is decrypted while the rest arrives.
const HIGHEST: usize = 512 * 1024;
/// Longest time that bytes below the mark stay unread. Otherwise a slow client would seem idle.
const MAX_WAIT: Duration = Duration::from_millis(250);

/// The number of unread bytes at which a socket becomes readable.
#[derive(Debug)]
pub(crate) struct LowWaterMark {
    /// Decrypted bytes that the other end has yet to deliver.
    pub(crate) expected: usize,
    /// The value that the socket has.
    mark: usize,
    /// Runs from the first wait for a raised mark until the next read.
    timer: Option<Pin<Box<Sleep>>>,
}

impl LowWaterMark {
    pub(crate) fn new() -> Self {
        Self { expected: 0, mark: 1, timer: None }
    }

    /// To be called before every wait for the socket. If the mark falls to the bytes that have arrived, Linux reports
    /// the socket as readable at once (since 4.18).
    pub(crate) fn adjust(&mut self, socket: &TcpStream, context: &mut Context<'_>) -> io::Result<()> {
        let mut mark = self.expected.saturating_sub(RECORD).min(HIGHEST);
        if !platform::CAN_RAISE_LOW_WATER || mark < RECORD || self.is_overdue(context) {
            mark = 1;
        }
        if mark != self.mark {
            platform::set_receive_low_water(socket, mark as libc::c_int)?;
            self.mark = mark;
        }
        Ok(())
    }

    /// Bytes were read from the socket.
    pub(crate) fn has_read(&mut self) {
        self.timer = None;
    }

    fn is_overdue(&mut self, context: &mut Context<'_>) -> bool {
        self.timer.get_or_insert_with(|| Box::pin(sleep(MAX_WAIT))).as_mut().poll(context).is_ready()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use tokio::io::AsyncWriteExt;

    use super::*;

    /// The mark at which the socket becomes readable. `expected` holds before and after the bytes are sent.
    async fn readable_at(expected: [usize; 2], sent: usize) -> usize {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let server = listener.accept().await.unwrap().0;
        // tokio takes a new socket for readable until a read has failed.
        assert_eq!(server.try_read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let mut low_water = LowWaterMark { expected: expected[0], ..LowWaterMark::new() };
        poll_fn(|context| Poll::Ready(low_water.adjust(&server, context))).await.unwrap();
        client.write_all(&vec![0; sent]).await.unwrap();
        low_water.expected = expected[1];
        let readable = poll_fn(|context| {
            let readable = server.poll_read_ready(context);
            if readable.is_pending() {
                low_water.adjust(&server, context)?;
            }
            readable
        });
        readable.await.unwrap();
        low_water.mark
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "the mark is raised on Linux only")]
    async fn reader_wakes_for_most_of_the_expected_bytes_or_after_a_while() {
        for (expected, sent, want) in [
            ([0; 2], 1, 1),
            ([2 * RECORD - 1; 2], RECORD, 1),
            ([2 * RECORD; 2], RECORD, RECORD),
            // Too few bytes: they are read when the time is over.
            ([2 * RECORD; 2], RECORD - 1, 1),
            ([usize::MAX, 2 * RECORD], RECORD, RECORD),
        ] {
            assert_eq!(readable_at(expected, sent).await, want, "expected={expected:?} sent={sent}");
        }
    }
}
