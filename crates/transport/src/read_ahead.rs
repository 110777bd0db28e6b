//! Reads many TLS records with one system call. rustls asks for one record at most.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::low_water::LowWaterMark;

/// Size of the buffer.
const AHEAD: usize = 128 * 1024;
/// Bytes that a connection delivers before it gets a buffer: more than a handshake and a login need.
const UNBUFFERED: usize = 1024 * 1024;

/// A socket that holds a buffer only while bytes are waiting, so that idle connections cost no memory.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    pub(crate) socket: TcpStream,
    pub(crate) low_water: LowWaterMark,
    unbuffered_left: usize,
    buffer: Vec<u8>,
    taken: usize,
}

impl ReadAhead {
    pub(crate) fn new(socket: TcpStream) -> Self {
        Self {
            socket,
            low_water: LowWaterMark::new(),
            unbuffered_left: UNBUFFERED,
            buffer: Vec::new(),
            taken: 0,
        }
    }

    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        self.taken = 0;
        loop {
            if self.socket.poll_read_ready(context)?.is_pending() {
                self.low_water.adjust(&self.socket, context)?;
                return Poll::Pending;
            }
            buffer.reserve(AHEAD);
            match self.socket.try_read_buf(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => {
                    self.buffer = buffer;
                    self.low_water.has_read();
                    return Poll::Ready(read.map(drop));
                }
            }
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let wanted = into.remaining();
        if this.unbuffered_left > 0 {
            ready!(Pin::new(&mut this.socket).poll_read(context, into))?;
            this.unbuffered_left = this.unbuffered_left.saturating_sub(wanted - into.remaining());
            return Poll::Ready(Ok(()));
        }
        if this.taken == this.buffer.len() {
            ready!(this.poll_fill(context))?;
        }
        let end = this.buffer.len().min(this.taken + wanted);
        into.put_slice(&this.buffer[this.taken..end]);
        this.taken = end;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn bytes_arrive_in_order_and_an_idle_socket_holds_no_buffer() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut server = ReadAhead::new(listener.accept().await.unwrap().0);
        let sent: Vec<u8> = (0..3 * UNBUFFERED).map(|at| (at % 251) as u8).collect();
        let mut received = vec![0; sent.len()];
        let reading = async {
            for piece in received.chunks_mut(5_000) {
                server.read_exact(piece).await.unwrap();
            }
        };
        tokio::join!(client.write_all(&sent), reading).0.unwrap();
        assert!(received == sent);
        assert!(server.read_u8().now_or_never().is_none());
        assert_eq!(server.buffer.capacity(), 0);
        drop(client);
        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
    }
}
