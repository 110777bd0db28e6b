//! The connections of clients: accepts them at the listeners, and closes them when the broker cannot serve them.

use std::sync::Arc;
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_listeners::sasl::ListenerSasl;
use milena_listeners::sockets::{self, Bound, ListenError};
use milena_metadata::Endpoint;
use milena_monitoring::monitor::BrokerMonitor;
use milena_requests::api::services::Services;
use milena_requests::network::accepting::{self, ClientListener};
use milena_requests::network::alternatives::Alternatives;
use milena_requests::network::connection::Limits;
use milena_requests::network::limits::connection_gate::{self, ConnectionGate};
use milena_requests::network::limits::connection_limit::ConnectionLimit;
use milena_requests::network::limits::sending_away::send_away;
use milena_server_common::memory_budget::MemoryBudget;
use milena_server_common::{memory, task};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::node::member::{DiskWatches, Member};

/// Bytes of requests of all clients that have not logged in.
const LOGIN_MEMORY: usize = 8 << 20;

/// The listeners of a broker, with their connections.
pub(crate) struct ClientConnections {
    /// One task for each socket. It ends with the last connection after `closing` was cancelled.
    listening: JoinSet<()>,
    gate: Arc<ConnectionGate>,
    /// Cancelled when no more clients may connect.
    closing: CancellationToken,
}

impl ClientConnections {
    /// Accepts no connection yet. From now on, a stalled disk or an isolation closes the gate.
    pub(crate) fn new(member: &Member, watches: &DiskWatches, control: &Handle) -> Self {
        let gate = Arc::new(ConnectionGate::new(member.liveness.is_some()));
        if let (Some(liveness), Some(stall)) = (&member.liveness, &watches.stall) {
            let cluster = member.quorum.cluster.handle();
            let sending =
                send_away(liveness.clone(), cluster, stall.stillness(), stall.given_way(), Arc::clone(&gate));
            control.spawn(task::critical_until("connection gate", &member.shutdown, sending));
        }
        Self { listening: JoinSet::new(), gate, closing: CancellationToken::new() }
    }

    /// Opens the listeners and serves their clients.
    pub(crate) fn accept(
        &mut self,
        member: &Member,
        bound: Vec<Bound>,
        monitor: &Arc<BrokerMonitor>,
        control: &Handle,
    ) -> Result<(), ListenError> {
        sockets::open_all(&bound)?;
        let services = &monitor.services;
        let limits = self.limits(&member.config, services, &endpoints(&bound));
        for listener in bound {
            let committed = &services.cluster.committed;
            let client_listener = Arc::new(ClientListener {
                name: listener.name,
                tls: listener.tls,
                principals: Default::default(),
                sasl: listener.sasl.map(|settings| Arc::new(ListenerSasl::new(settings, committed.clone()))),
                names: listener.names,
                connection_limit: Arc::new(ConnectionLimit::of_listener()),
                max_connections: listener.max_connections,
                private_requests: monitor.clone(),
            });
            for socket in listener.sockets {
                match socket.try_clone() {
                    Ok(second) => {
                        let connection_gate = Arc::clone(&limits.connection_gate);
                        control.spawn(task::critical(
                            "connection gate",
                            connection_gate::turn_away(connection_gate, second, self.closing.clone()),
                        ));
                    }
                    Err(error) => warn!(%error, "clients cannot be disconnected while the disk has stalled"),
                }
                let accepting = accepting::accept(
                    socket,
                    Arc::clone(&client_listener),
                    Arc::clone(services),
                    limits.clone(),
                    self.closing.clone(),
                    member.shutdown.clone(),
                );
                self.listening.spawn(task::critical("client listener", async move {
                    if let Err(error) = accepting.await {
                        error!(%error, "listener failed");
                    }
                }));
            }
        }
        Ok(())
    }

    /// Refuses further connections.
    pub(crate) fn stop_accepting(&self) {
        self.closing.cancel();
    }

    /// Waits until the last connection has ended, after [`Self::stop_accepting`].
    pub(crate) async fn ended(&mut self) {
        while self.listening.join_next().await.is_some() {}
    }

    fn limits(&self, config: &BrokerConfig, services: &Services, endpoints: &[Endpoint]) -> Limits {
        Limits {
            request_max_bytes: config.socket_request_max_bytes().max(0) as usize,
            // A negative value means no limit, as in Kafka.
            max_idle: u64::try_from(config.connections_max_idle_ms())
                .map_or(Duration::MAX, |ms| Duration::from_millis(ms.max(1))),
            budget: MemoryBudget::new(memory::for_requests(config)),
            login_budget: MemoryBudget::new(LOGIN_MEMORY),
            answers: services.partitions.answers.clone(),
            answer_bytes: config.connection_memory_bytes().max(1) as usize,
            // The second descriptor belongs to the connection gate.
            connection_limit: Arc::new(ConnectionLimit::beside(
                config.open_files().max(0) as usize,
                1 + usize::from(services.cluster.liveness.is_some()),
            )),
            pending_logins: Arc::default(),
            address_limit: Arc::default(),
            connection_gate: Arc::clone(&self.gate),
            unserved: Arc::default(),
            alternatives: Arc::new(Alternatives::of(endpoints)),
        }
    }
}

/// The advertised endpoints, one for each listener.
pub(crate) fn endpoints(bound: &[Bound]) -> Vec<Endpoint> {
    bound.iter().map(|bound| bound.advertised.clone()).collect()
}
