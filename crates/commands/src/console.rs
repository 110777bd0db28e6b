//! `milena console`

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_client::{ClientOptions, Security};
use milena_console::{
    AdminGroups, Admission, ClientEndpoint, Console, ConsoleOptions, PathPrefix, SchemaRegistry, new_token,
};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::say;
use milena_tool_common::security::password;
use milena_transport::Listener;

/// Serve the console for any Kafka cluster, until interrupted.
///
/// With credentials, it lets in only browsers that have opened the printed address, which contains a token.
#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// Address for browsers.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:9645")]
    listen: SocketAddr,
    /// Refuse all actions.
    #[arg(long)]
    read_only: bool,
    /// Let each viewer sign in as a user of the cluster.
    #[arg(long, conflicts_with = "trust_all")]
    login: bool,
    /// Without credentials: allow records and actions to browsers on other machines too.
    #[arg(long)]
    trust_all: bool,
    /// A host name by which browsers reach the console, besides localhost; may be repeated.
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
    /// Path under which a proxy publishes the console, such as /kafka.
    #[arg(long, value_name = "PATH")]
    path_prefix: Option<PathPrefix>,
    /// Schema registry for Avro, JSON Schema and Protobuf.
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// File with name:password for that registry.
    #[arg(long, value_name = "FILE", requires = "schema_registry")]
    schema_registry_user_file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ConsoleArgs {
    pub async fn run(self) -> Outcome {
        let security = match self.login {
            true => self.connection.security.read()?,
            false => self.connection.open().await?.options().security.clone(),
        };
        let (listener, address) = bind(self.listen).map_err(|error| {
            Failure::new(format!("cannot listen on {}: {error}", self.listen))
                .hint("choose another address with --listen")
        })?;
        let prefix = self.path_prefix.clone().unwrap_or_default();
        let (root, options) = (prefix.root(), self.options(security)?);
        match &options.admission {
            Admission::Token(token) => say(format_args!("http://{address}{root}login?token={token}"))?,
            _ => say(format_args!("http://{address}{root}"))?,
        }
        Console::new(options).below(prefix).listen(listener).await;
        Ok(())
    }

    fn options(self, security: Security) -> Outcome<ConsoleOptions> {
        let (is_encrypted, has_login) = (security.tls.is_some(), self.login || security.login.is_some());
        let has_certificate =
            security.tls.as_ref().is_some_and(|it| it.client_auth_cert_resolver.has_certs());
        let admission = match () {
            () if self.login => {
                Admission::Users { allows_plain: is_encrypted, has_acls_by_host: Box::new(|_| false) }
            }
            // Other users of this machine reach the port too.
            () if has_login || has_certificate => Admission::Token(new_token()),
            () => Admission::Anonymous { trusts_all: self.trust_all },
        };
        let user = self.schema_registry_user_file.as_deref().map(password).transpose()?;
        let registry = self.schema_registry.map(|url| SchemaRegistry::new(&url, user.as_deref()));
        let (bootstrap, mechanism) = (self.connection.bootstrap_server, has_login.then(String::new));
        Ok(ConsoleOptions {
            endpoints: vec![ClientEndpoint {
                name: String::new(),
                address: bootstrap.clone(),
                is_encrypted,
                mechanism,
            }],
            bootstrap,
            client: Box::new(move || {
                Ok(ClientOptions { security: security.clone(), ..ClientOptions::default() })
            }),
            admission,
            is_read_only: self.read_only,
            hosts: self.host,
            registry: registry.transpose().map_err(Failure::new)?,
            groups: &AdminGroups,
        })
    }
}

fn bind(address: SocketAddr) -> std::io::Result<(Listener, SocketAddr)> {
    let socket =
        milena_transport::bind(&address.ip().to_string(), address.port()).map_err(|it| it.source)?.remove(0);
    milena_transport::listen(&socket)?;
    let address = socket.local_addr()?;
    Ok((Listener::new(socket)?, address))
}
