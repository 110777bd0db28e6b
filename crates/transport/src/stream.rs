//! An open connection.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::platform;
use crate::read_ahead::ReadAhead;
use crate::simulated::{Control, Pipe, Simulated};

/// Bytes that are encrypted before they are written. With rustls' 64 KiB a fetch of 1 MiB takes 16 writes.
const WRITE_BUFFER: usize = 512 * 1024;
/// What a packet of the simulated network carries.
const ETHERNET_BYTES: usize = 1_448;

/// A connection, ready for the bytes of a protocol.
#[derive(Debug)]
pub struct Stream(Kind);

#[derive(Debug)]
enum Kind {
    Plain(TcpStream),
    /// Boxed, so that unencrypted connections do not carry its size.
    Tls(Box<TlsStream<ReadAhead>>),
    Simulated(Simulated),
}

impl Stream {
    /// An unencrypted connection. It sends written data at once: Milena writes whole messages, and waiting to fill a
    /// packet would only delay them.
    pub(crate) fn plain(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self(Kind::Plain(stream)))
    }

    pub(crate) fn simulated(pipe: Arc<dyn Pipe>) -> Self {
        Self(Kind::Simulated(Simulated(pipe)))
    }

    /// The server's end of an encrypted connection, after the handshake.
    pub(crate) async fn accept_tls(stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let stream = TlsAcceptor::from(config)
            .accept_with(ReadAhead::new(stream), |tls| tls.set_buffer_limit(Some(WRITE_BUFFER)))
            .await?;
        Ok(Self(Kind::Tls(Box::new(stream.into()))))
    }

    /// Encrypts a connection that this process has opened to `host`. Nothing may have been sent on it.
    pub async fn encrypt(self, config: Arc<ClientConfig>, host: &str) -> io::Result<Self> {
        let Kind::Plain(stream) = self.0 else { return Err(io::ErrorKind::AlreadyExists.into()) };
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(config).connect(host, ReadAhead::new(stream)).await?;
        Ok(Self(Kind::Tls(Box::new(stream.into()))))
    }

    /// The certificate that the other end has shown and that was found valid.
    pub fn peer_certificate(&self) -> Option<&CertificateDer<'static>> {
        match &self.0 {
            Kind::Plain(_) | Kind::Simulated(_) => None,
            Kind::Tls(stream) => stream.get_ref().1.peer_certificates()?.first(),
        }
    }

    /// Bytes that only the two ends of this encrypted connection know; `None` if it is not encrypted. What proves a secret
    /// together with them is worth nothing on another connection.
    pub fn keying_material(&self, label: &[u8]) -> Option<[u8; 32]> {
        let Kind::Tls(stream) = &self.0 else { return None };
        let material = match &**stream {
            TlsStream::Client(stream) => stream.get_ref().1.export_keying_material([0; 32], label, None),
            TlsStream::Server(stream) => stream.get_ref().1.export_keying_material([0; 32], label, None),
        };
        material.ok()
    }

    /// Tells the other end of an encrypted connection that its end is no accident: some clients log an error otherwise.
    /// Does not wait for a client that reads nothing.
    pub fn announce_end(&mut self) {
        if let Kind::Tls(stream) = &mut self.0 {
            let _ = stream.shutdown().now_or_never();
        }
    }

    /// Says that the caller cannot go on before it has read this many further bytes, which an encrypted connection then
    /// reads in larger pieces. It holds until the next call, so it must be repeated after every read.
    pub fn expect_bytes(&mut self, bytes: usize) {
        if let Kind::Tls(stream) = &mut self.0 {
            stream.get_mut().0.low_water.expected = bytes;
        }
    }

    /// The address at the other end.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket().map_or_else(|pipe| Ok(pipe.peer()), TcpStream::peer_addr)
    }

    /// Lets the kernel detect that the other machine is gone, even while nothing is sent.
    pub fn set_keepalive(&self) -> io::Result<()> {
        self.socket().map_or(Ok(()), |it| SockRef::from(it).set_keepalive(true))
    }

    /// Lets the kernel probe the other machine after each `interval` without data, and end the connection after three
    /// probes without an answer. Unlike a message, a probe wakes no thread.
    pub fn probe_every(&self, interval: Duration) -> io::Result<()> {
        let probes = TcpKeepalive::new().with_time(interval).with_interval(interval).with_retries(3);
        self.control(Control::ProbeEvery(interval), |it| SockRef::from(it).set_tcp_keepalive(&probes))
    }

    /// While little data is under way, a lost packet is sent again every 200 ms, instead of after pauses that double.
    pub fn retransmit_steadily(&self) -> io::Result<()> {
        self.control(Control::RetransmitSteadily, platform::set_linear_timeouts)
    }

    /// The most bytes that one packet carries.
    pub fn packet_bytes(&self) -> io::Result<usize> {
        self.socket().map_or(Ok(ETHERNET_BYTES), |it| SockRef::from(it).tcp_mss().map(|it| it as usize))
    }

    /// Ends the connection if sent data is not acknowledged within `limit`. Only Linux can; other systems use
    /// their own, longer limit.
    pub fn set_user_timeout(&self, limit: Duration) -> io::Result<()> {
        self.control(Control::UserTimeout(limit), |it| platform::set_user_timeout(it, limit))
    }

    fn control(&self, simulated: Control, real: impl FnOnce(&TcpStream) -> io::Result<()>) -> io::Result<()> {
        self.socket().inspect_err(|pipe| pipe.control(simulated)).map_or(Ok(()), real)
    }

    fn socket(&self) -> Result<&TcpStream, &dyn Pipe> {
        match &self.0 {
            Kind::Plain(stream) => Ok(stream),
            Kind::Tls(stream) => Ok(&stream.get_ref().0.socket),
            Kind::Simulated(stream) => Err(&*stream.0),
        }
    }
}

/// Calls a method of the kind of stream that it is.
macro_rules! forward {
    ($stream:expr, $method:ident($($argument:expr),*)) => {
        match &mut $stream.get_mut().0 {
            Kind::Plain(stream) => Pin::new(stream).$method($($argument),*),
            Kind::Tls(stream) => Pin::new(stream.as_mut()).$method($($argument),*),
            Kind::Simulated(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        forward!(self, poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        forward!(self, poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        forward!(self, poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            Kind::Plain(stream) => stream.is_write_vectored(),
            Kind::Tls(stream) => stream.is_write_vectored(),
            Kind::Simulated(_) => true,
        }
    }

    /// Sends what an encrypted connection still holds; an unencrypted one holds nothing.
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self, poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self, poll_shutdown(context))
    }
}
