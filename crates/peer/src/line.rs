//! One connection to one node for one purpose; it reconnects with increasing pauses.

use crate::executor::Executor;
use crate::network::{APPEND_OPEN_TIMEOUT, PeerConfig, Purpose};
use crate::peer_stream::IDLE_PING;
use crate::purpose::Connector;
use crate::security::PeerSecurity;
use milena_host::Instant;
use milena_quorum::{NodeId, Unreachable};
use std::sync::Mutex;
use std::time::Duration;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// A connection with its recent failures. A call to a node that has just failed returns an error at once instead of
/// connecting again, because many tasks make calls.
pub(crate) struct Line {
    node: NodeId,
    purpose: Purpose,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    address: String,
    channel: Option<Channel>,
    failures: u32,
    /// Time of the next attempt.
    retry_at: Option<Instant>,
}

impl Line {
    pub(crate) fn new(node: NodeId, purpose: Purpose) -> Line {
        Line { node, purpose, state: Mutex::default() }
    }

    /// The channel to `address`; it connects at the first call.
    pub(crate) fn channel(
        &self,
        address: Option<String>,
        security: &PeerSecurity,
        config: &PeerConfig,
    ) -> Result<Channel, Unreachable> {
        let address = address.ok_or_else(|| self.unreachable("its address is not known"))?;
        let mut state = self.state.lock().unwrap();
        if state.address != address {
            *state = State { address: address.clone(), ..State::default() };
        }
        if state.retry_at.is_some_and(|at| at > Instant::now()) {
            return Err(self.unreachable("it failed a moment ago"));
        }
        if let Some(channel) = &state.channel {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let endpoint = endpoint.map_err(|error| self.unreachable(&format!("address {address}: {error}")))?;
        let mut connector = match self.purpose {
            Purpose::Transactions => Connector::bulk(security, self.node),
            _ => Connector::control(security, Some(self.node)),
        };
        connector.interval = config.connect_timeout;
        // hyper pings when it has received nothing, as during any upload, and the ping waits behind the bytes to send.
        // The kernel ends a connection whose bytes do not advance.
        let ping_timeout = match self.purpose {
            Purpose::Liveness => config.keep_alive * 2,
            Purpose::Snapshots => IDLE_PING,
            _ => APPEND_OPEN_TIMEOUT,
        };
        let channel = endpoint
            .executor(Executor)
            .http2_keep_alive_interval(config.keep_alive)
            .keep_alive_timeout(ping_timeout)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20)
            .connect_with_connector_lazy(connector);
        Ok(state.channel.insert(channel).clone())
    }

    /// Closes the connection after the calls that use it. The next call opens a new one.
    pub(crate) fn renew(&self) {
        self.state.lock().unwrap().channel = None;
    }

    /// Records a successful call.
    pub(crate) fn worked(&self) {
        let mut state = self.state.lock().unwrap();
        (state.failures, state.retry_at) = (0, None);
    }

    /// Records a failed call. The next attempt waits for 10 ms, and then each time for twice as long, up to the
    /// configured limit.
    pub(crate) fn failed(&self, status: &Status, config: &PeerConfig) -> Unreachable {
        let mut state = self.state.lock().unwrap();
        state.failures += 1;
        let wait = Duration::from_millis(10 << (state.failures - 1).min(10));
        state.retry_at = Some(Instant::now() + wait.min(config.longest_backoff));
        if state.failures == 1 {
            tracing::debug!(node = %self.node, %status, "peer call failed");
        }
        self.unreachable(&reason(status))
    }

    pub(crate) fn unreachable(&self, reason: &str) -> Unreachable {
        Unreachable { node: self.node, reason: reason.to_owned() }
    }
}

/// The status with its cause, which contains details such as "connection refused".
pub(crate) fn reason(status: &Status) -> String {
    let mut words = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        words = format!("{words}: {error}");
        source = error.source();
    }
    words
}
