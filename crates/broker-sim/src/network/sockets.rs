//! The network as crate `transport` sees it.

use std::collections::btree_map::Entry;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Buf;
use futures_util::future::BoxFuture;
use milena_transport::simulated::{self, Control};
use tokio::io::ReadBuf;

use super::{End, Network, Port, Segment, address};

/// Most bytes of one direction that are on their way or unread.
const WINDOW_BYTES: usize = 1 << 20;

impl Network {
    /// A process starts on a machine.
    pub fn attach(&self, machine: usize) -> Box<dyn simulated::Network> {
        self.lock().without_power.remove(&machine);
        Box::new(Interface { network: self.clone(), machine })
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Network")
    }
}

struct Interface {
    network: Network,
    machine: usize,
}

impl simulated::Network for Interface {
    fn bind(&self, at: SocketAddr) -> io::Result<Arc<dyn simulated::Port>> {
        match self.network.lock().ports.entry(at) {
            _ if at != address(self.machine, at.port()) => return Err(ErrorKind::AddrNotAvailable.into()),
            Entry::Occupied(_) => return Err(ErrorKind::AddrInUse.into()),
            Entry::Vacant(free) => free.insert(Port { machine: self.machine, ..Port::default() }),
        };
        Ok(Arc::new(Bound { network: self.network.clone(), at }))
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Arc<dyn simulated::Pipe>>> {
        let Some(remote) = (0..100).find(|it| address(*it, to.port()) == to) else {
            return Box::pin(async { Err(ErrorKind::HostUnreachable.into()) });
        };
        let mut state = self.network.lock();
        state.connections += 1;
        let (id, heard_ms) = (2 * state.connections, state.now_ms);
        state.ends.insert(id, End { machine: self.machine, remote, heard_ms, ..End::default() });
        state.send(id, Segment::Open(to));
        let socket = Socket { network: self.network.clone(), id, peer: to };
        Box::pin(async move {
            poll_fn(|context| socket.poll_open(context)).await?;
            Ok(Arc::new(socket) as _)
        })
    }
}

#[derive(Debug)]
struct Bound {
    network: Network,
    at: SocketAddr,
}

impl simulated::Port for Bound {
    fn address(&self) -> SocketAddr {
        self.at
    }

    fn listen(&self) {
        self.network.lock().ports.entry(self.at).and_modify(|it| it.is_listening = true);
    }

    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Arc<dyn simulated::Pipe>> {
        let mut state = self.network.lock();
        let port = state.ports.get_mut(&self.at).expect("it is bound");
        let Some(id) = port.backlog.pop_front() else {
            port.acceptors.retain(|it| !it.will_wake(context.waker()));
            port.acceptors.push(context.waker().clone());
            return Poll::Pending;
        };
        let peer = address(state.ends[&id].remote, 20_000 + (id / 2 % 40_000) as u16);
        Poll::Ready(Arc::new(Socket { network: self.network.clone(), id, peer }))
    }
}

impl Drop for Bound {
    fn drop(&mut self) {
        let mut state = self.network.lock();
        for id in state.ports.remove(&self.at).into_iter().flat_map(|it| it.backlog) {
            state.reset(id);
            state.close(id);
        }
    }
}

#[derive(Debug)]
struct Socket {
    network: Network,
    id: u64,
    peer: SocketAddr,
}

impl Socket {
    fn poll_open(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.network.lock();
        let end = state.ends.get_mut(&self.id).expect("it is not closed");
        match end.error {
            _ if end.is_open => Poll::Ready(Ok(())),
            Some(error) => Poll::Ready(Err(error.into())),
            None => {
                end.writer = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl simulated::Pipe for Socket {
    fn peer(&self) -> SocketAddr {
        self.peer
    }

    fn poll_read(
        &self,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
        is_peek: bool,
    ) -> Poll<io::Result<()>> {
        let mut state = self.network.lock();
        let end = state.ends.get_mut(&self.id).expect("it is not closed");
        if end.received.is_empty() && !end.is_read_to_end {
            end.reader = Some(context.waker().clone());
            return end.error.map_or(Poll::Pending, |it| Poll::Ready(Err(it.into())));
        }
        let len = end.received.len().min(into.remaining());
        into.put_slice(&end.received[..len]);
        end.received.advance(if is_peek { 0 } else { len });
        state.ends.get_mut(&(self.id ^ 1)).and_then(|it| it.writer.take()).inspect(|it| it.wake_by_ref());
        Poll::Ready(Ok(()))
    }

    fn poll_write(&self, context: &mut Context<'_>, pieces: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut state = self.network.lock();
        let unread = state.ends.get(&(self.id ^ 1)).map_or(0, |it| it.received.len());
        let end = state.ends.get_mut(&self.id).expect("it is not closed");
        if let Some(error) = end.error.or(end.is_written_to_end.then_some(ErrorKind::BrokenPipe)) {
            return Poll::Ready(Err(error.into()));
        }
        let room = WINDOW_BYTES.saturating_sub(unread + end.sent_bytes);
        if room == 0 {
            end.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let mut bytes = Vec::from_iter(pieces.iter().map(|it| &**it)).concat();
        bytes.truncate(room);
        let len = bytes.len();
        state.send(self.id, Segment::Data(bytes.into()));
        Poll::Ready(Ok(len))
    }

    fn control(&self, control: Control) {
        let mut state = self.network.lock();
        let end = state.ends.get_mut(&self.id).expect("it is not closed");
        match control {
            Control::EndWrites => state.finish(self.id),
            Control::EndBoth => {
                end.is_read_to_end = true;
                end.wake();
                state.finish(self.id);
            }
            Control::Reset => state.reset(self.id),
            Control::ProbeEvery(interval) => end.probe_ms = Some(interval.as_millis() as u64),
            Control::RetransmitSteadily => end.retransmits_steadily = true,
            Control::UserTimeout(limit) => end.user_timeout_ms = Some(limit.as_millis() as u64),
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.network.lock().close(self.id);
    }
}
