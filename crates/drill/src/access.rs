//! How the drill's clients reach the cluster.

use milena_client::{Client, ClientOptions, Error, Security};

/// Addresses, encryption and login.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// Brokers to ask first.
    pub bootstrap: Vec<String>,
    /// Applies to every connection.
    pub security: Security,
}

impl Access {
    /// Connects a client that behaves as `options` say.
    pub async fn connect(&self, options: ClientOptions) -> Result<Client, Error> {
        let options = ClientOptions { security: self.security.clone(), ..options };
        Client::connect(&self.bootstrap, options).await
    }
}
