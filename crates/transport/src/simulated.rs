//! The seam at which a simulator takes the place of the network. Its connections have no TLS.

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The network as one process sees it. A simulator provides it to a [`milena_host::Host`] in a `Box`.
pub trait Network {
    fn bind(&self, address: SocketAddr) -> io::Result<Arc<dyn Port>>;
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Arc<dyn Pipe>>>;
}

/// A bound port. It closes when it is dropped.
pub trait Port: Debug + Send + Sync {
    fn address(&self) -> SocketAddr;
    fn listen(&self);
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Arc<dyn Pipe>>;
}

/// One end of a connection. It closes when it is dropped.
pub trait Pipe: Debug + Send + Sync {
    fn peer(&self) -> SocketAddr;
    /// With `is_peek` the bytes stay in place.
    fn poll_read(
        &self,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
        is_peek: bool,
    ) -> Poll<io::Result<()>>;
    fn poll_write(&self, context: &mut Context<'_>, pieces: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>>;
    fn control(&self, control: Control);
}

/// What a process tells its kernel about a connection.
#[derive(Debug, Clone, Copy)]
pub enum Control {
    EndWrites,
    EndBoth,
    Reset,
    /// See [`Stream::probe_every`](crate::Stream::probe_every).
    ProbeEvery(Duration),
    /// See [`Stream::retransmit_steadily`](crate::Stream::retransmit_steadily).
    RetransmitSteadily,
    /// See [`Stream::set_user_timeout`](crate::Stream::set_user_timeout).
    UserTimeout(Duration),
}

pub(crate) fn network() -> Option<&'static dyn Network> {
    milena_host::provided::<Box<dyn Network>>().map(|it| &**it)
}

#[derive(Debug)]
pub(crate) struct Simulated(pub(crate) Arc<dyn Pipe>);

impl AsyncRead for Simulated {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.poll_read(context, into, false)
    }
}

impl AsyncWrite for Simulated {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.poll_write(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_write(context, pieces)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.control(Control::EndWrites);
        Poll::Ready(Ok(()))
    }
}
