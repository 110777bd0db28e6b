//! The lines about changes. Each names the user, the address and the client, and the value before.

use milena_metadata::{Image, Record};
use milena_reports::registry::RegistryRequest;
use milena_security::Client;
use tracing::info;

use super::{NAME_LENGTH, TARGET, on_one_line, records};

tokio::task_local! {
    static ACTOR: Actor;
}

/// The client that asks for a change.
#[derive(Clone)]
pub struct Actor {
    client: Client,
    client_id: String,
    request: &'static str,
}

/// One change in words.
pub struct Line {
    /// What happens. Names that clients choose freely are quoted.
    pub what: String,
    /// What it replaces.
    pub before: Option<String>,
}

/// Changes that are under way. They are written when this is dropped, so also if the client disconnects before the
/// response.
#[must_use]
pub struct Act {
    actor: Actor,
    lines: Vec<Line>,
    is_confirmed: bool,
}

impl Actor {
    /// `request` is the name of the API.
    pub fn new(client: &Client, client_id: &str, request: &'static str) -> Self {
        Self { client: client.clone(), client_id: format!("{client_id:.NAME_LENGTH$}"), request }
    }

    /// The client whose request is running, if [`Self::scope`] has named it.
    pub fn current() -> Option<Self> {
        ACTOR.try_with(Self::clone).ok()
    }

    /// As [`Self::current`], or else `client` at a port for HTTP.
    pub fn current_or(client: &Client) -> Self {
        Self::current().unwrap_or_else(|| Self::new(client, "", "Http"))
    }

    /// Runs a request. All its changes of the metadata are written in this client's name.
    pub fn scope<F: Future>(self, request: F) -> impl Future<Output = F::Output> {
        ACTOR.scope(self, request)
    }

    /// Begins these changes.
    pub fn begin(self, lines: impl IntoIterator<Item = Line>) -> Act {
        Act { actor: self, lines: lines.into_iter().collect(), is_confirmed: false }
    }

    /// Begins the changes that `records` make to the image `before`.
    pub fn begin_records(self, before: &Image, records: &[Record]) -> Act {
        self.begin(records::lines(before, records))
    }
}

impl Line {
    /// A change that replaces nothing.
    pub fn new(what: String) -> Self {
        Self { what, before: None }
    }

    /// A change of the schema registry.
    pub fn of_registry(RegistryRequest { method, target, .. }: &RegistryRequest) -> Self {
        Self::new(format!("schema registry: {method} {target:.4096}"))
    }

    /// Adds what it replaces.
    pub fn before(self, before: impl ToString) -> Self {
        Self { before: Some(before.to_string()), ..self }
    }
}

impl Act {
    /// The changes have taken effect, or certainly not. Without this call they are written as not confirmed.
    pub fn end(mut self, has_happened: bool) {
        self.is_confirmed = true;
        self.lines.retain(|_| has_happened);
    }
}

impl Drop for Act {
    fn drop(&mut self) {
        let Actor { client, client_id, request } = &self.actor;
        let (principal, host) = (client.principal.as_str(), client.host.to_canonical());
        let outcome = if self.is_confirmed { "" } else { "requested, but not confirmed: " };
        for Line { what, before } in &self.lines {
            info!(target: TARGET, principal, %host, client_id, request, before, "{outcome}{}", on_one_line(what));
        }
    }
}
