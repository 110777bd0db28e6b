//! Where a document is.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use hyper::Uri;
use milena_tls::Settings;
use milena_tls::rustls::ClientConfig;

use crate::InvalidAddress;

/// Where a document is.
#[derive(Debug, Clone)]
pub(crate) enum Address {
    File(PathBuf),
    Web(Server),
}

/// A document of a server.
#[derive(Debug, Clone)]
pub(crate) struct Server {
    /// Without the brackets of an IPv6 address.
    pub host: String,
    pub port: u16,
    /// Host and port as they stand in the address.
    pub authority: String,
    pub path: String,
    pub tls: Option<Arc<ClientConfig>>,
}

impl Address {
    pub fn parse(address: &str, tls: &Settings) -> Result<Self, InvalidAddress> {
        let invalid = || InvalidAddress::Form(address.to_owned());
        if let Some(path) = address.strip_prefix("file:") {
            // Java accepts one slash and three.
            let path = path.strip_prefix("//").unwrap_or(path);
            let path = path.strip_prefix("localhost").unwrap_or(path);
            return if path.starts_with('/') { Ok(Self::File(path.into())) } else { Err(invalid()) };
        }
        let server = Server::parse(address, tls)?;
        if server.tls.is_none() && !is_loopback(&server.host) {
            return Err(InvalidAddress::Plain(address.to_owned()));
        }
        Ok(Self::Web(server))
    }
}

impl Server {
    pub fn parse(address: &str, tls: &Settings) -> Result<Self, InvalidAddress> {
        let invalid = || InvalidAddress::Form(address.to_owned());
        let uri: Uri = address.parse().map_err(|_| invalid())?;
        let encrypted = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(invalid()),
        };
        let authority = uri.authority().filter(|it| !it.as_str().contains('@')).ok_or_else(invalid)?;
        let host = authority.host().trim_matches(['[', ']']);
        Ok(Self {
            host: host.to_owned(),
            port: authority.port_u16().unwrap_or(if encrypted { 443 } else { 80 }),
            authority: authority.to_string(),
            path: uri.path_and_query().map_or("/", |it| it.as_str()).to_owned(),
            tls: if encrypted { Some(tls.client()?.config) } else { None },
        })
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_encrypted_servers_and_this_machine_have_documents() {
        let tls = Settings::collect(|_| None);
        for (address, want) in [
            ("file:///keys/jwks.json", Ok("/keys/jwks.json")),
            ("file:/keys/jwks.json", Ok("/keys/jwks.json")),
            ("file://localhost/keys/jwks.json", Ok("/keys/jwks.json")),
            ("http://localhost:81/jwks?v=1", Ok("localhost 81 /jwks?v=1")),
            ("http://127.0.0.1", Ok("127.0.0.1 80 /")),
            ("http://[::1]/", Ok("::1 80 /")),
            ("http://id.example/jwks", Err("is not encrypted")),
            ("http://localhost.example/jwks", Err("is not encrypted")),
            ("http://localhost@id.example/jwks", Err("is no address")),
            ("file:keys", Err("is no address")),
            ("ftp://localhost/jwks", Err("is no address")),
            ("id.example/jwks", Err("is no address")),
            ("", Err("is no address")),
        ] {
            let found = Address::parse(address, &tls).map(|address| match address {
                Address::File(path) => path.display().to_string(),
                Address::Web(server) => format!("{} {} {}", server.host, server.port, server.path),
            });
            match (found, want) {
                (Ok(found), Ok(want)) => assert_eq!(found, want),
                (Err(found), Err(want)) => assert!(found.to_string().contains(want), "{address}: {found}"),
                (found, _) => panic!("{address}: {found:?}"),
            }
        }
    }
}
