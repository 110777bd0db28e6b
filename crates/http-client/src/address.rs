//! Where a document is, and where a redirect leads.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use hyper::Uri;

use crate::InvalidAddress;

/// Which servers may answer without encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unencrypted {
    /// Those on this machine.
    Loopback,
    /// All.
    Anywhere,
}

/// Where a document is.
#[derive(Debug, Clone)]
pub(crate) enum Address {
    File(PathBuf),
    Web(Url),
}

/// The address of a document of a server.
#[derive(Debug, Clone)]
pub(crate) struct Url {
    pub origin: Origin,
    /// Host and port as they stand in the address.
    pub authority: String,
    /// With the query.
    pub path: String,
}

/// A server. Credentials and connections belong to one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Origin {
    pub is_encrypted: bool,
    /// In lower case, and without the brackets of an IPv6 address.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn parse(address: &str, unencrypted: Unencrypted) -> Result<Self, InvalidAddress> {
        let invalid = || InvalidAddress::Form(address.to_owned());
        if let Some(path) = address.strip_prefix("file:") {
            // Java accepts one slash and three.
            let path = path.strip_prefix("//").unwrap_or(path);
            let path = path.strip_prefix("localhost").unwrap_or(path);
            return if path.starts_with('/') { Ok(Self::File(path.into())) } else { Err(invalid()) };
        }
        let url = Url::parse(address).ok_or_else(invalid)?;
        if url.origin.is_exposed() && unencrypted == Unencrypted::Loopback {
            return Err(InvalidAddress::Plain(address.to_owned()));
        }
        Ok(Self::Web(url))
    }
}

impl Url {
    /// `None` unless it has the scheme `http` or `https`, a host, and no user.
    pub fn parse(address: &str) -> Option<Self> {
        // Not `url::Url`, which normalises: an object store checks the signature over host and path as they are given.
        let uri: Uri = address.parse().ok()?;
        let (is_encrypted, usual_port) = match uri.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let authority = uri.authority().filter(|it| !it.as_str().contains('@') && !it.host().is_empty())?;
        let port = match &authority.as_str()[authority.host().len()..] {
            "" | ":" => usual_port,
            _ => authority.port_u16()?,
        };
        let host = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
        let query = uri.query().map(|it| format!("?{it}")).unwrap_or_default();
        Some(Self {
            origin: Origin { is_encrypted, host, port },
            authority: authority.to_string(),
            path: format!("{}{query}", uri.path()),
        })
    }

    /// Where a redirect from here to `location` leads. The error says why it is not followed.
    pub fn redirected(&self, location: &str, unencrypted: Unencrypted) -> Result<Self, &'static str> {
        let absolute = url::Url::parse(&self.to_string()).and_then(|base| base.join(location));
        let next = absolute
            .ok()
            .and_then(|it| Self::parse(it.as_str()))
            .ok_or("it is no address of HTTP without a user")?;
        let is_downgrade = self.origin.is_encrypted && !next.origin.is_encrypted;
        match is_downgrade || (unencrypted == Unencrypted::Loopback && next.origin.is_exposed()) {
            true => Err("it is not encrypted"),
            false => Ok(next),
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}://{}{}", self.origin.scheme(), self.authority, self.path)
    }
}

impl Origin {
    pub fn scheme(&self) -> &'static str {
        if self.is_encrypted { "https" } else { "http" }
    }

    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }

    /// Whether other machines can read and change what it answers.
    pub fn is_exposed(&self) -> bool {
        !self.is_encrypted && !self.is_loopback()
    }

    /// The host, in brackets if it is an IPv6 address.
    pub fn bracketed_host(&self) -> String {
        if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() }
    }
}

/// As `host:port`.
impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.bracketed_host(), self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_encrypted_servers_and_this_machine_have_documents() {
        for (address, want) in [
            ("file:///keys/jwks.json", Ok("/keys/jwks.json")),
            ("file:/keys/jwks.json", Ok("/keys/jwks.json")),
            ("file://localhost/keys/jwks.json", Ok("/keys/jwks.json")),
            ("http://localhost:81/jwks?v=1", Ok("localhost:81 /jwks?v=1")),
            ("http://127.0.0.1", Ok("127.0.0.1:80 /")),
            ("http://[::1]/", Ok("[::1]:80 /")),
            ("HTTPS://Id.example?v=1#top", Ok("id.example:443 /?v=1")),
            ("http://id.example/jwks", Err("is not encrypted")),
            ("http://localhost.example/jwks", Err("is not encrypted")),
            ("http://localhost@id.example/jwks", Err("is no address")),
            ("https://id.example:99999/jwks", Err("is no address")),
            ("file:keys", Err("is no address")),
            ("ftp://localhost/jwks", Err("is no address")),
            ("id.example/jwks", Err("is no address")),
            ("", Err("is no address")),
        ] {
            let found = Address::parse(address, Unencrypted::Loopback).map(|address| match address {
                Address::File(path) => path.display().to_string(),
                Address::Web(url) => format!("{} {}", url.origin, url.path),
            });
            match (found, want) {
                (Ok(found), Ok(want)) => assert_eq!(found, want),
                (Err(found), Err(want)) => assert!(found.to_string().contains(want), "{address}: {found}"),
                (found, _) => panic!("{address}: {found:?}"),
            }
        }
        assert!(Address::parse("http://id.example/jwks", Unencrypted::Anywhere).is_ok());
    }

    #[test]
    fn redirects_are_resolved_and_never_lose_encryption() {
        use Unencrypted::{Anywhere, Loopback};
        let (secure, local) = ("https://id.example/a/b/keys?v=1", "http://localhost/keys");
        let (plain, foreign) = (Err("it is not encrypted"), Err("it is no address of HTTP without a user"));
        for (from, location, unencrypted, want) in [
            (secure, "/new?to=http://x/../y", Loopback, Ok("https://id.example/new?to=http://x/../y")),
            (secure, "new/", Loopback, Ok("https://id.example/a/b/new/")),
            (secure, "./../new#top", Loopback, Ok("https://id.example/a/new")),
            (secure, "../../../new", Loopback, Ok("https://id.example/new")),
            (secure, "?v=2", Loopback, Ok("https://id.example/a/b/keys?v=2")),
            (secure, "//cdn.example:8443/k", Loopback, Ok("https://cdn.example:8443/k")),
            (secure, "http://id.example/keys", Anywhere, plain),
            (secure, "http://localhost/keys", Anywhere, plain),
            (secure, "file:///etc/keys", Anywhere, foreign),
            (secure, "https://a:b@id.example/", Anywhere, foreign),
            (local, "https://id.example/keys", Loopback, Ok("https://id.example/keys")),
            (local, "http://127.0.0.1:81/", Loopback, Ok("http://127.0.0.1:81/")),
            (local, "http://id.example/keys", Loopback, plain),
            (local, "http://id.example/keys", Anywhere, Ok("http://id.example/keys")),
        ] {
            let found = Url::parse(from).unwrap().redirected(location, unencrypted).map(|it| it.to_string());
            assert_eq!(found, want.map(str::to_owned), "{from} to {location}");
        }
    }
}
