//! Starts and stops a node: as a broker, a dedicated controller, or both.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_config::HttpApi;
use milena_config::load::Loaded;
use milena_host::Instant;
use milena_http::HttpPages;
use milena_listeners::sockets;
use milena_listeners::tls::ListenerTls;
use milena_listeners::tokens::Tokens;
use milena_metadata::Endpoint;
use milena_monitoring::http::ApiPort;
use milena_registry_manager::RegistryPages;
use milena_server_common::task;
use tokio::runtime::Handle;
use tracing::{debug, info};

use crate::node::broker::Broker;
use crate::node::controller_role;
use crate::node::first_users::{self, FirstUsers};
use crate::node::import;
use crate::node::member::{DiskWatches, Member};
use crate::node::start::StartError;
use crate::node::{registration, restart};

/// A running node. A panic in a task that it needs ends the process.
pub struct Server {
    member: Member,
    role: Role,
    /// The ports that have no pages yet.
    ports: Vec<ApiPort>,
    _exit_on_panic: task::ExitOnPanic,
}

/// The role of a node besides being a voter or observer of the quorums.
enum Role {
    /// A broker, which may also be a voter.
    Broker(Box<Broker>),
    /// A dedicated controller.
    Controller(DiskWatches),
}

impl Server {
    /// Starts a node. When this returns, a broker serves clients, and a controller votes. Raft runs on `control`, so
    /// that client traffic cannot delay it and cause elections.
    ///
    /// The futures of a node are boxed here, so that they are compiled with this crate, beside others, and not with the
    /// binary, which is compiled alone at the end.
    pub fn start(loaded: Loaded, control: &Handle) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(Self::start_node(loaded, control))
    }

    async fn start_node(loaded: Loaded, control: &Handle) -> Result<Self, StartError> {
        let began = Instant::now();
        let exit_on_panic = task::ExitOnPanic::enable();
        let is_broker = loaded.broker.roles().broker;
        // Bound first, so that a port that is in use is reported at once.
        let bound = if is_broker { sockets::bind(&loaded.broker)? } else { Vec::new() };
        let ports = ApiPort::bind_all(&loaded.broker, &bound)?;
        let mut member = Member::join(&loaded, control).await?;
        import::take_over(&member).await?;
        let users = FirstUsers { administrator: loaded.first_user, others: loaded.other_users };
        let role = match is_broker {
            true => {
                let broker = Broker::start(&mut member, bound, loaded.create_topics, users, control).await?;
                let elapsed_ms = began.elapsed().as_millis() as u64;
                info!(elapsed_ms, "Transitioning from RECOVERY to RUNNING");
                Role::Broker(Box::new(broker))
            }
            false => {
                let watches = controller_role::start(&mut member, control).await?;
                first_users::create(&member, &users).await?;
                let elapsed_ms = began.elapsed().as_millis() as u64;
                info!(elapsed_ms, "controller started");
                Role::Controller(watches)
            }
        };
        debug!(event = "node", release = env!("CARGO_PKG_VERSION"), "node started");
        member.tasks.spawn(task::critical_until(
            "timeline",
            &member.shutdown,
            member.timeline.clone().start(),
        ));
        let mut server = Self { member, role, ports, _exit_on_panic: exit_on_panic };
        if let Role::Broker(broker) = &server.role {
            server.serve(HttpApi::Registry, Arc::new(RegistryPages(Arc::clone(&broker.services.registry))));
        }
        Ok(server)
    }

    /// Whether the node is a broker.
    pub fn is_broker(&self) -> bool {
        matches!(self.role, Role::Broker(_))
    }

    /// The advertised endpoints, one per listener; none on a dedicated controller.
    pub fn endpoints(&self) -> &[Endpoint] {
        match &self.role {
            Role::Broker(broker) => &broker.endpoints,
            Role::Controller(_) => &[],
        }
    }

    /// Address of metrics and probes, if they are enabled.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.member.http.as_ref().map(|port| port.address)
    }

    /// Adds pages to that address. Of several that serve a request, those that were added first answer it.
    pub fn add_pages(&self, pages: Box<dyn HttpPages>) {
        if let Some(port) = &self.member.http {
            port.routes.add("", pages.into());
        }
    }

    /// Gives a broker's port for programs its pages. Their requests have a [`milena_security::Client`] as an extension.
    pub fn serve(&mut self, api: HttpApi, pages: Arc<dyn HttpPages>) {
        if let (Role::Broker(broker), Some(port)) =
            (&self.role, self.ports.extract_if(.., |it| it.api == api).next())
        {
            self.member.tasks.spawn(task::critical_until(
                "HTTP listener",
                &self.member.shutdown,
                port.serve(Arc::clone(&broker.services), pages),
            ));
        }
    }

    /// `milena.answer.memory.bytes`, or less on a small machine.
    pub fn answer_memory_bytes(&self) -> usize {
        milena_server_common::memory::for_answers(&self.member.config)
    }

    /// A function that tells whether the permissions of a user depend on the client's address.
    pub fn acls_by_host(&self) -> Box<dyn Fn(&str) -> bool + Send + Sync> {
        let node = Arc::downgrade(&self.member.startup);
        Box::new(move |user| node.upgrade().is_none_or(|node| node.has_acls_by_host(user)))
    }

    /// The checks of the tokens of a listener, if it takes any.
    pub fn tokens(&self, listener: &str) -> Option<Arc<Tokens>> {
        let Role::Broker(broker) = &self.role else { return None };
        broker.services.tokens.iter().find(|it| it.listener() == listener).cloned()
    }

    /// The key and the certificates of a listener, if it is encrypted.
    pub fn tls(&self, listener: &str) -> Option<Arc<ListenerTls>> {
        let Role::Broker(broker) = &self.role else { return None };
        broker.services.certificates.iter().find(|it| it.listener == listener).cloned()
    }

    /// The first data directory.
    pub fn data_dir(&self) -> &Path {
        self.member.data_dirs.first().root()
    }

    pub fn cluster_id(&self) -> &str {
        &self.member.meta.cluster_id
    }

    pub fn node_id(&self) -> i32 {
        self.member.meta.node_id
    }

    /// Waits until the node cannot continue; returns the reason.
    pub fn failed(&self) -> BoxFuture<'_, String> {
        Box::pin(self.watch_for_failure())
    }

    async fn watch_for_failure(&self) -> String {
        let disks = async {
            match &self.role {
                Role::Broker(broker) => broker.failed().await,
                Role::Controller(watches) => watches.space.failed().await,
            }
        };
        let space = match &self.role {
            Role::Broker(broker) => &broker.watches.space,
            Role::Controller(watches) => &watches.space,
        };
        tokio::select! {
            // The quorum may notice first that the disk has failed, but tells less about it.
            reason = self.member.failed() => space.failure().unwrap_or(reason),
            reason = registration::taken_and_free(&self.member), if self.is_broker() => restart::because(&reason, &self.member.timeline).await,
            reason = disks => reason,
        }
    }

    /// Waits until the controller grants this node's stop, at most for `milena.stop.wait.ms`. [`Server::stop`] must follow.
    pub fn request_stop(&self) -> BoxFuture<'_, ()> {
        let max_wait = Duration::from_millis(self.member.config.stop_wait_ms() as u64);
        let grants = self.member.peering.as_ref().and_then(|it| it.join_service.stop_grants.get());
        match grants.filter(|_| !max_wait.is_zero()) {
            Some(grants) => Box::pin(grants.wait(max_wait)),
            None => Box::pin(std::future::ready(())),
        }
    }

    /// Stops the node after it has transferred its leaderships.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(self.hand_over_and_close())
    }

    async fn hand_over_and_close(mut self) {
        let began = Instant::now();
        match self.role {
            Role::Broker(broker) => broker.stop(&mut self.member).await,
            Role::Controller(_) => controller_role::hand_over(&self.member).await,
        }
        self.member.close().await;
        info!(elapsed_ms = began.elapsed().as_millis() as u64, "stopped");
    }
}
