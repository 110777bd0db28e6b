//! Writes responses to a connection without copying them together.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// Limit of the slices per write call.
const SLICES: usize = 64;

/// Writes all slices, as many per call as the stream accepts. Whenever the socket's buffer is full, `waits` gets the
/// number of remaining bytes. Fails if the client reads nothing at all for `max_wait`; a slow client is no error.
pub(crate) async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    mut slices: VecDeque<Bytes>,
    max_wait: Duration,
    mut waits: impl FnMut(usize),
) -> std::io::Result<()> {
    if slices.is_empty() {
        return Ok(());
    }
    while !slices.is_empty() {
        let mut written = {
            let mut write = pin!(write_some(stream, &slices));
            match futures_util::poll!(&mut write) {
                Poll::Ready(written) => written?,
                Poll::Pending => {
                    waits(slices.iter().map(Bytes::len).sum());
                    tokio::time::timeout(max_wait, write).await??
                }
            }
        };
        if written == 0 && slices.iter().any(|slice| !slice.is_empty()) {
            return Err(std::io::ErrorKind::WriteZero.into());
        }
        while let Some(slice) = slices.front_mut() {
            if slice.len() > written {
                slice.advance(written);
                break;
            }
            written -= slice.len();
            slices.pop_front();
        }
    }
    // An encrypted stream may still hold the last bytes; an unencrypted one is ready at once.
    let mut flush = pin!(stream.flush());
    match futures_util::poll!(&mut flush) {
        Poll::Ready(flushed) => flushed,
        Poll::Pending => tokio::time::timeout(max_wait, flush).await?,
    }
}

/// Writes as much as the kernel accepts now, at least one byte.
async fn write_some(
    stream: &mut (impl AsyncWrite + Unpin),
    slices: &VecDeque<Bytes>,
) -> std::io::Result<usize> {
    if slices.len() == 1 {
        return stream.write(&slices[0]).await;
    }
    let mut views = [IoSlice::new(&[]); SLICES];
    let count = slices.len().min(SLICES);
    for (view, slice) in views.iter_mut().zip(slices) {
        *view = IoSlice::new(slice);
    }
    stream.write_vectored(&views[..count]).await
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn client_that_reads_nothing_is_disconnected_and_a_slow_one_is_not() {
        const TIMEOUT: Duration = Duration::from_secs(600);
        let answer = || VecDeque::from([Bytes::from(vec![0; 300]), Bytes::from(vec![1; 700])]);
        let (mut broker, client) = tokio::io::duplex(100);
        let mut left = Vec::new();
        let written = write_all(&mut broker, answer(), TIMEOUT, |bytes| left.push(bytes)).await;
        assert_eq!(written.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
        assert_eq!(left, [900]);
        drop(client);

        let (mut broker, mut client) = tokio::io::duplex(100);
        let reading = async {
            for _ in 0..10 {
                tokio::time::sleep(TIMEOUT - Duration::from_secs(1)).await;
                client.read_exact(&mut [0; 100]).await.unwrap();
            }
        };
        let mut left = Vec::new();
        let written = write_all(&mut broker, answer(), TIMEOUT, |bytes| left.push(bytes));
        assert!(tokio::join!(written, reading).0.is_ok());
        assert_eq!(left, [900, 800, 700, 600, 500, 400, 300, 200, 100]);
    }
}
