//! The sockets of a listener, one for each IP address of its host, and the connections that they accept.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, ToSocketAddrs};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::{AsyncReadExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;

use self::Either::{Real, Simulated};
use crate::Stream;
use crate::simulated::{Control, Pipe, Port, network};

/// Limit of the connections that the kernel completes before they are accepted.
const BACKLOG: i32 = 1_024;
/// Attempts to find a port that is free for IPv4 and IPv6.
const ATTEMPTS: usize = 16;

/// The error of an address on which the process cannot listen.
#[derive(Debug)]
pub struct Refused {
    /// The address that failed, if known.
    pub address: Option<SocketAddr>,
    /// The error of the operating system.
    pub source: io::Error,
}

/// Binds all sockets of `host`, without brackets, to one port; to any free one if `port` is 0. An empty host means all
/// interfaces, with IPv4 and IPv6. Clients cannot connect yet.
pub fn bind(host: &str, port: u16) -> Result<Vec<ServerSocket>, Refused> {
    let mut left = if port == 0 { ATTEMPTS } else { 1 };
    loop {
        left -= 1;
        match bind_once(host, port) {
            Err(refused) if left > 0 && refused.source.kind() == io::ErrorKind::AddrInUse => {}
            done => return done,
        }
    }
}

/// Lets clients connect. Before that their attempts are refused, so that they try another broker.
pub fn listen(socket: &ServerSocket) -> io::Result<()> {
    match &socket.0 {
        Real(socket) => SockRef::from(socket).listen(BACKLOG)?,
        Simulated(port) => port.listen(),
    }
    Ok(())
}

/// A socket of the operating system, or what takes its place in a simulation.
#[derive(Debug)]
enum Either<R, S: ?Sized> {
    Real(R),
    Simulated(Arc<S>),
}

impl<R, S: ?Sized> Either<R, S> {
    fn try_map<T>(self, change: impl FnOnce(R) -> io::Result<T>) -> io::Result<Either<T, S>> {
        match self {
            Real(socket) => change(socket).map(Real),
            Simulated(it) => Ok(Simulated(it)),
        }
    }

    fn as_ref(&self) -> Either<&R, S> {
        match self {
            Real(socket) => Real(socket),
            Simulated(it) => Simulated(Arc::clone(it)),
        }
    }
}

impl<R: From<OwnedFd> + Into<OwnedFd>, S: ?Sized> Either<R, S> {
    fn with_descriptor(self, change: fn(OwnedFd) -> OwnedFd) -> Self {
        match self {
            Real(socket) => Real(change(socket.into()).into()),
            simulated => simulated,
        }
    }
}

/// A socket of [`bind`].
#[derive(Debug)]
pub struct ServerSocket(Either<TcpListener, dyn Port>);

impl ServerSocket {
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Real(socket) => socket.local_addr(),
            Simulated(port) => Ok(port.address()),
        }
    }

    pub fn try_clone(&self) -> io::Result<Self> {
        self.0.as_ref().try_map(TcpListener::try_clone).map(Self)
    }

    /// Replaces the descriptor by the result of `change`.
    pub fn with_descriptor(self, change: fn(OwnedFd) -> OwnedFd) -> Self {
        Self(self.0.with_descriptor(change))
    }
}

impl From<TcpListener> for ServerSocket {
    fn from(socket: TcpListener) -> Self {
        Self(Real(socket))
    }
}

/// Accepts connections on one socket.
#[derive(Debug)]
pub struct Listener(Either<tokio::net::TcpListener, dyn Port>);

impl Listener {
    /// Uses a socket on the current runtime.
    pub fn new(socket: impl Into<ServerSocket>) -> io::Result<Self> {
        socket.into().0.try_map(tokio::net::TcpListener::from_std).map(Self)
    }

    /// The next connection.
    pub async fn accept(&self) -> io::Result<Accepted> {
        match &self.0 {
            Real(socket) => socket.accept().await.map(|(it, peer)| Accepted { stream: Real(it), peer }),
            Simulated(port) => {
                let pipe = poll_fn(|context| port.poll_accept(context)).await;
                Ok(Accepted { peer: pipe.peer(), stream: Simulated(pipe) })
            }
        }
    }
}

/// A connection before its first byte.
#[derive(Debug)]
pub struct Accepted {
    stream: Either<TcpStream, dyn Pipe>,
    peer: SocketAddr,
}

impl Accepted {
    /// The address at the other end.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Whether the other end is on this machine. It need not use a loopback address: to reach a port that is open on
    /// another one alone, it uses that.
    pub fn is_local(&self) -> bool {
        let peer = self.peer.ip();
        peer.to_canonical().is_loopback()
            || matches!(&self.stream, Real(it) if it.local_addr().is_ok_and(|own| own.ip() == peer))
    }

    /// Waits for the first bytes and leaves them in place. Fewer than `bytes` has room for may have arrived; none if the
    /// client has closed the connection.
    pub async fn peek(&self, bytes: &mut [u8]) -> io::Result<usize> {
        match &self.stream {
            Real(stream) => stream.peek(bytes).await,
            Simulated(pipe) => read(&**pipe, bytes, true).await,
        }
    }

    /// Waits for the first byte. If it is `mark`, removes it and returns `true`.
    pub async fn begins_with(&mut self, mark: u8, limit: Duration) -> io::Result<bool> {
        let look = async {
            let mut first = [0];
            let is_marked = self.peek(&mut first).await? == 1 && first[0] == mark;
            if is_marked {
                match &mut self.stream {
                    Real(stream) => stream.read_exact(&mut first).await?,
                    Simulated(pipe) => read(&**pipe, &mut first, false).await?,
                };
            }
            Ok(is_marked)
        };
        timeout(limit, look).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Takes a second descriptor of the socket.
    pub fn ender(&self) -> io::Result<Ender> {
        self.stream.as_ref().try_map(|it| it.as_fd().try_clone_to_owned()).map(Ender)
    }

    /// Ends the connection with a reset, which clients retry. franz-go takes an orderly end before the first response
    /// for a wrong security protocol, and gives up.
    pub fn reset(self) {
        match &self.stream {
            // Fails if the connection has ended already.
            Real(stream) => drop(SockRef::from(stream).set_linger(Some(Duration::ZERO))),
            Simulated(pipe) => pipe.control(Control::Reset),
        }
    }

    /// Prepares the connection for its protocol.
    pub async fn open(self) -> io::Result<Stream> {
        match self.stream {
            Real(stream) => Stream::plain(stream),
            Simulated(pipe) => Ok(Stream::simulated(pipe)),
        }
    }

    /// Agrees on encryption with the client, which may take as long as the client likes.
    pub async fn open_tls(self, config: Arc<ServerConfig>) -> io::Result<Stream> {
        let Real(stream) = self.stream else { return Err(io::ErrorKind::Unsupported.into()) };
        Stream::accept_tls(stream, config).await
    }

    /// Removes the connection from this runtime, so that another one can open it.
    pub fn detach(self) -> io::Result<Detached> {
        Ok(Detached { socket: self.stream.try_map(TcpStream::into_std)?, peer: self.peer })
    }
}

async fn read(pipe: &dyn Pipe, bytes: &mut [u8], is_peek: bool) -> io::Result<usize> {
    let mut into = ReadBuf::new(bytes);
    poll_fn(|context| pipe.poll_read(context, &mut into, is_peek)).await.map(|()| into.filled().len())
}

/// Ends a connection in both directions, regardless of the thread that serves it.
#[derive(Debug)]
pub struct Ender(Either<OwnedFd, dyn Pipe>);

impl Ender {
    pub fn end(&self) {
        match &self.0 {
            // Fails if the connection has ended already.
            Real(socket) => drop(SockRef::from(socket).shutdown(Shutdown::Both)),
            Simulated(pipe) => pipe.control(Control::EndBoth),
        }
    }

    /// Replaces the descriptor by the result of `change`.
    pub fn with_descriptor(self, change: fn(OwnedFd) -> OwnedFd) -> Self {
        Self(self.0.with_descriptor(change))
    }
}

/// An accepted connection on its way to another runtime.
#[derive(Debug)]
pub struct Detached {
    socket: Either<std::net::TcpStream, dyn Pipe>,
    peer: SocketAddr,
}

impl Detached {
    /// Replaces the descriptor by the result of `change`.
    pub fn with_descriptor(self, change: fn(OwnedFd) -> OwnedFd) -> Self {
        Self { socket: self.socket.with_descriptor(change), peer: self.peer }
    }

    /// Adds the connection to the current runtime.
    pub fn attach(self) -> io::Result<Accepted> {
        Ok(Accepted { stream: self.socket.try_map(TcpStream::from_std)?, peer: self.peer })
    }
}

fn bind_once(host: &str, mut port: u16) -> Result<Vec<ServerSocket>, Refused> {
    let failed = |source| Refused { address: None, source };
    let (mut sockets, mut last) = (Vec::new(), None);
    for mut address in addresses(host, port).map_err(failed)? {
        address.set_port(port);
        match open(address) {
            Ok(socket) => {
                port = socket.local_addr().map_err(failed)?.port();
                sockets.push(socket);
            }
            Err(source) if source.kind() == io::ErrorKind::AddrInUse => {
                return Err(Refused { address: Some(address), source });
            }
            // A machine without IPv6 may still resolve `localhost` to ::1.
            Err(source) => last = Some(Refused { address: Some(address), source }),
        }
    }
    match last {
        _ if !sockets.is_empty() => Ok(sockets),
        Some(refused) => Err(refused),
        None => Err(failed(io::ErrorKind::AddrNotAvailable.into())),
    }
}

/// The addresses of a host, each once, IPv4 first: `localhost` has two on most machines.
fn addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if host.is_empty() {
        return Ok(vec![(Ipv4Addr::UNSPECIFIED, port).into(), (Ipv6Addr::UNSPECIFIED, port).into()]);
    }
    let mut addresses: Vec<SocketAddr> = (host, port).to_socket_addrs()?.collect();
    addresses.sort_by_key(|address| address.is_ipv6());
    addresses.dedup();
    Ok(addresses)
}

fn open(address: SocketAddr) -> io::Result<ServerSocket> {
    if let Some(network) = network() {
        return network.bind(address).map(|port| ServerSocket(Simulated(port)));
    }
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // A restarted broker must not wait until the connections of the old process have timed out.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(TcpListener::from(socket).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_stands_for_its_addresses_and_none_for_every_interface_of_both_families() {
        for (host, want) in [
            ("", &["0.0.0.0:7", "[::]:7"][..]),
            ("0.0.0.0", &["0.0.0.0:7"]),
            ("::", &["[::]:7"]),
            ("127.0.0.1", &["127.0.0.1:7"]),
            ("::1", &["[::1]:7"]),
        ] {
            let found: Vec<_> = addresses(host, 7).unwrap().iter().map(SocketAddr::to_string).collect();
            assert_eq!(found, want, "{host:?}");
        }
    }

    #[test]
    fn clients_of_both_families_reach_one_port() {
        let sockets = bind("", 0).unwrap();
        sockets.iter().for_each(|socket| listen(socket).unwrap());
        let port = sockets[0].local_addr().unwrap().port();
        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        // Only if the machine has IPv6.
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            std::net::TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
        }
    }
}
