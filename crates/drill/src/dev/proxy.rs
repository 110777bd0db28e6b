//! The ports for HTTP that `milena dev` prints. They forward connections to a running node, and so outlive any one.

use std::io;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::layout::HttpPorts;
use crate::port::LOOPBACK;

/// The wait after a failed accept, as when no descriptor is free.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

pub struct Proxy {
    pub ports: HttpPorts,
    /// The index of the node that gets all connections.
    target: watch::Sender<usize>,
}

impl Proxy {
    /// Listens for as long as the current runtime runs.
    pub fn start(ports: HttpPorts, nodes: &[HttpPorts]) -> io::Result<Self> {
        let target = watch::Sender::new(0);
        for (kind, address) in addresses(&ports).iter().enumerate() {
            let socket = std::net::TcpListener::bind(address)?;
            socket.set_nonblocking(true)?;
            let nodes = nodes.iter().map(|it| addresses(it)[kind].clone()).collect();
            tokio::spawn(serve(TcpListener::from_std(socket)?, nodes, target.subscribe()));
        }
        Ok(Self { ports, target })
    }

    /// Keeps the present node if it is among `running`, because logins and consumers over HTTP live in one node.
    pub fn choose(&self, running: impl Iterator<Item = usize>) {
        let present = *self.target.borrow();
        if let Some(other) = running.min_by_key(|it| *it != present).filter(|it| *it != present) {
            self.target.send_replace(other);
        }
    }
}

fn addresses(ports: &HttpPorts) -> [String; 3] {
    [&ports.console, &ports.registry, &ports.records].map(|port| format!("{LOOPBACK}:{port}"))
}

async fn serve(listener: TcpListener, nodes: Vec<String>, target: watch::Receiver<usize>) {
    loop {
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let mut target = target.clone();
        let node = nodes[*target.borrow_and_update()].clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = forward(client, node) => {}
                // A paused node would keep the connection open, and never answer.
                _ = target.changed() => {}
            }
        });
    }
}

async fn forward(mut client: TcpStream, node: String) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut node).await.map(drop)
}
