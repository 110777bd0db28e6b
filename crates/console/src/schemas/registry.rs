//! The registry that a console is given in place of the cluster's own.

use milena_registry_client::RegistryClient;

pub struct SchemaRegistry {
    pub(crate) client: RegistryClient,
    pub(crate) url: String,
}

impl SchemaRegistry {
    /// The registry at `url`; `user` is `name:password`.
    pub fn new(url: &str, user: Option<&str>) -> Result<Self, &'static str> {
        let client = RegistryClient::for_lookups(url, user).map_err(|_| "the schema registry needs an address as http://HOST:PORT or https://HOST, without a user; https needs trusted certificates")?;
        Ok(Self { client, url: url.trim().to_owned() })
    }
}
