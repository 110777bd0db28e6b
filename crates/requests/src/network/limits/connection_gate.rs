//! Closes client connections when clients should use other brokers, above all when the disk of this one has stalled and
//! others lead its partitions.
//!
//! The data threads then hang in writes and can neither answer nor close connections, and clients would wait for their
//! time-outs. So a thread that does no disk work closes the sockets. To clients this looks like a crash of the broker,
//! which every client handles.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use milena_transport::{Accepted, Ender, Listener, ServerSocket};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

/// The open connections, and whether new ones are accepted.
pub struct ConnectionGate {
    /// Whether connections are tracked: clients of a single broker have no other one to use.
    watched: bool,
    closed: watch::Sender<bool>,
    tracked: Mutex<Tracked>,
}

#[derive(Default)]
struct Tracked {
    next: u64,
    sockets: BTreeMap<u64, Ender>,
}

/// An admitted connection; dropped when it ends.
pub(crate) struct GatedConnection {
    connection_gate: Arc<ConnectionGate>,
    id: Option<u64>,
}

impl ConnectionGate {
    /// An open gate. It never closes unless it is `watched`.
    pub fn new(watched: bool) -> Self {
        Self { watched, closed: watch::Sender::new(false), tracked: Mutex::default() }
    }

    /// Registers a connection; `None` if it must be closed at once.
    pub(crate) fn admit(self: &Arc<Self>, connection: &Accepted) -> Option<GatedConnection> {
        let mut id = None;
        if self.watched {
            let mut tracked = self.tracked.lock().unwrap();
            if *self.closed.borrow() {
                return None;
            }
            match connection.ender() {
                Ok(socket) => {
                    tracked.next += 1;
                    let next = tracked.next;
                    tracked.sockets.insert(next, socket);
                    id = Some(next);
                }
                // The connection is served, but the gate cannot close it.
                Err(error) => debug!(%error, "connection not tracked"),
            }
        }
        Some(GatedConnection { connection_gate: Arc::clone(self), id })
    }

    /// Closes all connections and admits no new ones, or opens the gate again. Returns the number of closed
    /// connections.
    pub(crate) fn close(&self, close: bool) -> usize {
        let tracked = self.tracked.lock().unwrap();
        let close = close && self.watched;
        let is_news = self.closed.send_if_modified(|closed| std::mem::replace(closed, close) != close);
        if !(is_news && close) {
            return 0;
        }
        tracked.sockets.values().for_each(Ender::end);
        tracked.sockets.len()
    }
}

impl Drop for GatedConnection {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.connection_gate.tracked.lock().unwrap().sockets.remove(&id);
        }
    }
}

/// Resets new connections while the gate is closed. Runs until `closing`, on a runtime whose threads do no disk work.
pub async fn turn_away(
    connection_gate: Arc<ConnectionGate>,
    socket: ServerSocket,
    closing: CancellationToken,
) {
    let socket = match Listener::new(socket) {
        Ok(socket) => socket,
        Err(error) => return warn!(%error, "clients cannot be disconnected while the disk has stalled"),
    };
    let mut closed = connection_gate.closed.subscribe();
    loop {
        tokio::select! {
            () = closing.cancelled() => return,
            waited = closed.wait_for(|closed| *closed) => if waited.is_err() { return },
        }
        let mut opened = connection_gate.closed.subscribe();
        tokio::select! {
            () = closing.cancelled() => return,
            _ = opened.wait_for(|closed| !*closed) => {}
            accepted = socket.accept() => if let Ok(accepted) = accepted { accepted.reset() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_server_common::testing::connected;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn closed_gate_ends_connections_and_admits_none_until_it_opens() {
        let (mut client, server) = connected().await;
        let connection_gate = Arc::new(ConnectionGate::new(true));
        let gated = connection_gate.admit(&server).expect("the gate is open");
        assert_eq!(connection_gate.close(true), 1);
        // The server's own descriptor is still open, like that of a thread that hangs.
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        assert!(connection_gate.admit(&server).is_none());
        assert_eq!(connection_gate.close(true), 0);
        drop(gated);
        connection_gate.close(false);
        assert!(connection_gate.admit(&server).is_some());
        assert!(
            connection_gate.tracked.lock().unwrap().sockets.is_empty(),
            "the second connection is gone, too"
        );
    }

    #[tokio::test]
    async fn connection_to_a_closed_gate_is_reset() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let connection_gate = Arc::new(ConnectionGate::new(true));
        connection_gate.close(true);
        let shutdown = CancellationToken::new();
        let task = tokio::spawn(turn_away(Arc::clone(&connection_gate), listener.into(), shutdown.clone()));
        let first_read = async { milena_transport::connect_to(address).await?.read(&mut [0]).await };
        assert_eq!(first_read.await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
        shutdown.cancel();
        task.await.unwrap();
    }

    #[test]
    fn gate_of_a_single_broker_never_closes() {
        let connection_gate = ConnectionGate::new(false);
        assert_eq!(connection_gate.close(true), 0);
        assert!(!*connection_gate.closed.borrow());
    }
}
