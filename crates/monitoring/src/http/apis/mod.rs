//! The ports of the schema registry and of records over HTTP.
//!
//! A port that the operator has set is bound at the start, and its failure stops the broker. The usual ports are opened
//! only if the cluster allows it and they are free.

mod gate;
mod logins;

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use milena_config::{BrokerConfig, HttpApi};
use milena_http::{ConnectionLimits, HttpPages, HttpServer, Routes};
use milena_listeners::sasl_settings::SaslSettings;
use milena_listeners::sockets::{Bound, ListenError};
use milena_listeners::tls::ListenerTls;
use milena_requests::api::services::Services;
use milena_security::MappingRules;
use milena_transport::{Listener, ServerSocket};
use tracing::{info, warn};

use super::{HttpHandshake, listen, tls_of};
use gate::Gate;
use logins::Logins;

const LIMITS: ConnectionLimits = ConnectionLimits { connections: 1_024, ..super::LIMITS };

/// A port before it is served.
pub struct ApiPort {
    /// What it is for.
    pub api: HttpApi,
    address: String,
    /// Empty for a usual port.
    sockets: Vec<ServerSocket>,
    tls: Option<Arc<ListenerTls>>,
    logins: Option<(SaslSettings, MappingRules)>,
    hosts: Vec<String>,
}

impl ApiPort {
    /// The ports of a broker with these listeners for Kafka's clients.
    pub fn bind_all(config: &BrokerConfig, listeners: &[Bound]) -> Result<Vec<Self>, ListenError> {
        let port = |(api, address): (HttpApi, String)| {
            let sockets = if api.is_set(config) { listen(&address) } else { Ok(Vec::new()) };
            let sockets = sockets.map_err(|source| ListenError::Api {
                name: api.name(),
                address: address.clone(),
                source,
            })?;
            let rules = config.of_listener(api.name(), "ssl.principal.mapping.rules");
            let names = MappingRules::parse(rules.map_or("DEFAULT", |it| it.1))?;
            let sasl = SaslSettings::of_all_users(config, listeners.iter().filter_map(|it| it.sasl.as_ref()));
            let hosts = listeners
                .iter()
                .map(|it| &it.advertised.host)
                .chain(config.console_hosts())
                .chain(config.api_hosts());
            let tls = api.tls_listener(config).map(|name| tls_of(config, name)).transpose()?;
            Ok(Self {
                api,
                address,
                sockets,
                tls,
                logins: config.needs_login().then_some((sasl, names)),
                hosts: hosts.cloned().collect(),
            })
        };
        let wanted = HttpApi::ALL.into_iter().filter_map(|api| Some((api, api.address(config)?)));
        let ports = wanted.map(|it| (it.0.is_set(config), port(it)));
        ports.filter(|(is_set, port)| *is_set || port.is_ok()).map(|it| it.1).collect()
    }

    /// Serves the port until the future is dropped.
    pub fn serve(mut self, services: Arc<Services>, pages: Arc<dyn HttpPages>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.sockets.is_empty() {
                self.sockets = self.bind_when_allowed(&services).await;
            }
            let Self { api, sockets, tls, logins, hosts, .. } = self;
            let Some(address) = sockets.first().and_then(|it| it.local_addr().ok()) else { return };
            let (name, scheme) = (api.name(), if tls.is_some() { "https" } else { "http" });
            info!(url = %format!("{scheme}://{address}"), "milena.{name}.listener is open");
            if logins.is_some() && tls.is_none() && !address.ip().to_canonical().is_loopback() {
                warn!(
                    "passwords can be read on their way to milena.{name}.listener; set milena.{name}.security=SSL"
                );
            }
            let logins =
                logins.map(|(sasl, names)| Logins::new(sasl, names, services.cluster.committed.clone()));
            let origins = api.origins(&services.cluster.settings()).to_vec();
            let routes = Arc::new(Routes::new(Arc::new(Gate { name, hosts, origins, logins, pages })));
            let handshake = Box::new(HttpHandshake { tls: tls.clone(), exempts_local: false });
            let server = Arc::new(HttpServer { routes, handshake, limits: LIMITS });
            let sockets = sockets.into_iter().filter_map(|it| {
                Listener::new(it).inspect_err(|error| warn!(%error, "milena.{name}.listener failed")).ok()
            });
            let mut tasks = Vec::from_iter(sockets.map(|it| Arc::clone(&server).serve(it)));
            tasks.extend(tls.map(|it| Box::pin(it.watch()) as _));
            join_all(tasks).await;
        })
    }

    async fn bind_when_allowed(&self, services: &Services) -> Vec<ServerSocket> {
        let (name, committed) = (self.api.name(), &services.cluster.committed);
        let obstacle = || match () {
            () if !committed.image().registry().opens_ports => Some("the cluster was founded without it"),
            () if self.api == HttpApi::Registry && services.registry.awaits_import() => {
                Some("the topic _schemas is not imported; see `milena schema import`")
            }
            () => None,
        };
        obstacle().inspect(|reason| info!(reason, "milena.{name}.listener stays closed until it is set"));
        if committed.changes().wait_for(|_| obstacle().is_none()).await.is_err() {
            return Vec::new();
        }
        listen(&self.address).unwrap_or_else(|error| {
            info!(address = self.address, %error, "milena.{name}.listener stays closed; set it to a free address");
            Vec::new()
        })
    }
}
