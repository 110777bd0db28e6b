//! The texts of the files that `milena security init` makes.

use milena_config::properties::escape;
use milena_config::quorum::join_address;

/// Port for clients.
const PORT: u16 = 9092;

/// The values that go into the files.
#[derive(Debug)]
pub struct Plan {
    /// Directory of the files, from the root: a broker may be started from anywhere.
    pub dir: String,
    /// Where clients find the broker that starts with `server.properties`.
    pub host: String,
    /// Name of the first user.
    pub user: String,
    pub password: String,
    /// The secret by which nodes recognise each other.
    pub peer_secret: String,
}

impl Plan {
    /// Where clients connect, as host:port.
    pub fn address(&self) -> String {
        join_address(&self.host, PORT)
    }

    /// Settings of a broker. Apache Kafka knows all but those that begin with `milena.`.
    pub fn server_properties(&self) -> String {
        let (dir, address) = (escape(&self.dir), self.address());
        let (first_user, peer_secret) =
            (escape(&format!("{}:{}", self.user, self.password)), &self.peer_secret);
        format!(
            "\
# Clients connect by TLS, log in, and do what the access control lists allow.
listeners=SASL_SSL://:{PORT}
advertised.listeners=SASL_SSL://{address}
ssl.keystore.location={dir}/broker.pem
sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer

# The console, the schema registry and records over HTTP take passwords too.
milena.http.security=SSL

# The administrator of a new cluster. Once the cluster has users, this line has no effect and can be removed.
milena.bootstrap.user={first_user}

# The same on all nodes: connections between them are encrypted, and open to nodes of the cluster alone.
milena.peer.secret={peer_secret}
"
        )
    }

    /// Settings of a client that is the first user.
    pub fn client_properties(&self) -> String {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        let (user, password) = (quote(&self.user), quote(&self.password));
        let login = escape(&format!("{module} required username={user} password={password};"));
        let dir = escape(&self.dir);
        format!(
            "\
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config={login}
"
        )
    }
}

/// Quotes a value for a JAAS text.
fn quote(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use milena_config::load::Sources;
    use milena_config::properties;
    use milena_security::jaas::JaasModule;

    use super::*;

    #[test]
    fn both_ends_read_the_same_login() {
        for (user, password) in [
            ("admin", "kY_x-9"),
            ("zoë", r#"a"b\c:d #${x} "#),
            ("CN=a,O=b", "password=\"x\";"),
            ("a", "' 日本"),
        ] {
            let plan = Plan {
                dir: "/var/lib/my files".to_owned(),
                host: "::1".to_owned(),
                user: user.to_owned(),
                password: password.to_owned(),
                peer_secret: "0123456789abcdef".to_owned(),
            };
            let file = Some(("server.properties".to_owned(), plan.server_properties()));
            let loaded = Sources { file, ..Sources::default() }.load().unwrap();
            let first = loaded.first_user.unwrap();
            assert_eq!((first.name.as_str(), first.password.as_str()), (user, password));
            assert_eq!(loaded.broker.listeners().advertised[0].host, "::1");
            assert_eq!(loaded.broker.ssl_keystore_location(), Some("/var/lib/my files/broker.pem"));

            let client = properties::parse("client.properties", &plan.client_properties()).unwrap();
            assert_eq!(client["ssl.truststore.location"], "/var/lib/my files/ca.pem");
            let module = JaasModule::from_setting(&client["sasl.jaas.config"]).unwrap();
            let login = module.own_login().unwrap();
            assert_eq!((login.0.as_str(), login.1.expose()), (user, password.as_bytes()));
        }
    }
}
