//! Reads small documents whose address stands in a setting: key sets, tokens, schemas. They are files, or come over HTTP.
//!
//! Keys and tokens decide which clients log in, so they need TLS. Only this machine may answer without, unless the caller
//! allows more. A redirect never leads from `https` to `http`, and takes no login to another server.
//!
//! [`WebClient`] makes the requests of tiered storage over the same connections and proxies.
//!
//! Absent on purpose: caches and retries, which are left to the caller.

mod address;
mod connections;
mod exchange;
mod proxies;
#[cfg(test)]
mod tests;
mod web;

use std::path::PathBuf;
use std::time::Duration;

use milena_tls::Settings;
use thiserror::Error;

pub use address::Unencrypted;
pub use exchange::WebClient;
pub use proxies::Proxies;

use address::{Address, Url};
use web::{Question, Web};

/// Longest time that a document may take.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Largest document. Key sets and tokens have a few KiB.
const MAX_BYTES: usize = 1 << 20;
/// Web firewalls refuse requests without one.
const USER_AGENT: &str = concat!("milena/", env!("CARGO_PKG_VERSION"));

/// The setting by which a broker or a tool chooses [`Unencrypted::Anywhere`] for its identity provider.
pub const ALLOW_HTTP: &str = "milena.oauthbearer.allow.http";

/// An address that no document can have.
#[derive(Debug, Error)]
pub enum InvalidAddress {
    /// Neither of the three schemes, or no host.
    #[error("{0:?} is no address; use https://HOST/PATH or file:///PATH")]
    Form(String),
    /// The document could be changed on its way.
    #[error(
        "{0:?} is not encrypted, which only localhost may be; use https://, or set {ALLOW_HTTP}=true if you trust the \
         network"
    )]
    Plain(String),
    /// The truststore for the server cannot be used.
    #[error(transparent)]
    Tls(#[from] milena_tls::Error),
}

/// Why a document could not be read.
#[derive(Debug, Error)]
pub enum FetchError {
    /// The file cannot be read, or the server not be reached.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The server does not speak HTTP, or the connection broke.
    #[error("{0}{cause}", cause = std::error::Error::source(.0).map(|it| format!(": {it}")).unwrap_or_default())]
    Http(#[from] hyper::Error),
    /// The server has another answer than the document.
    #[error("the server answers {status}: {body}")]
    Status {
        /// Code and its meaning.
        status: String,
        /// The beginning of the answer.
        body: String,
    },
    /// More than any key set has.
    #[error("it is longer than {MAX_BYTES} bytes")]
    Long,
    /// The server may come back.
    #[error("no answer within {} s", TIMEOUT.as_secs())]
    Slow,
    /// A redirect is not followed, or the next server fails.
    #[error("the server redirects to {to:?}: {reason}")]
    Redirect {
        /// The next address, without its query.
        to: String,
        reason: String,
    },
    /// The way through a proxy is closed.
    #[error("the proxy of {proxy}: {reason}")]
    Proxy {
        /// The property or variable that names the proxy.
        proxy: String,
        reason: String,
    },
}

/// A document whose address stands in a setting.
#[derive(Debug, Clone)]
pub struct Document(Source);

#[derive(Debug, Clone)]
enum Source {
    File(PathBuf),
    Web(Url, Web),
}

impl Document {
    /// The document at an address. `tls` says which servers are trusted: without a truststore, those that the machine
    /// trusts. `unencrypted` says which may answer without encryption.
    pub fn new(address: &str, tls: &Settings, unencrypted: Unencrypted) -> Result<Self, InvalidAddress> {
        Ok(Self(match Address::parse(address.trim(), unencrypted)? {
            Address::File(path) => Source::File(path),
            Address::Web(url) => {
                let web = Web::new(&url, tls, unencrypted)?;
                Source::Web(url, web)
            }
        }))
    }

    /// Whether it is a file, which costs nothing to read again.
    pub fn is_file(&self) -> bool {
        matches!(self.0, Source::File(_))
    }

    /// Whether it comes from another machine without encryption.
    pub fn is_exposed(&self) -> bool {
        matches!(&self.0, Source::Web(url, _) if url.origin.is_exposed())
    }

    /// Reads the document as it is now.
    pub async fn get(&self) -> Result<Vec<u8>, FetchError> {
        self.read(None, None).await
    }

    /// Sends a form with the value of the header `authorization`, and returns the answer. A file is just read.
    pub async fn post(&self, authorization: String, form: String) -> Result<Vec<u8>, FetchError> {
        self.read(Some(authorization), Some(form)).await
    }

    /// As [`Self::post`], with or without a login and a form. The login goes to no other server, whatever the redirects
    /// say.
    pub async fn read(
        &self,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<Vec<u8>, FetchError> {
        match &self.0 {
            Source::File(path) => {
                let path = path.clone();
                let reading = tokio::task::spawn_blocking(move || std::fs::read(path));
                let read = tokio::time::timeout(TIMEOUT, reading).await.map_err(|_| FetchError::Slow)?;
                Ok(read.map_err(std::io::Error::other)??)
            }
            Source::Web(url, web) => web.ask(Question { url: url.clone(), authorization, form }).await,
        }
    }
}

/// Documents below one address that let no client in, such as schemas. They may come unencrypted.
#[derive(Debug, Clone)]
pub struct WebFolder(Url, Web);

impl WebFolder {
    /// The folder at an address. An encrypted server must be one that the machine trusts.
    pub fn new(address: &str) -> Result<Self, InvalidAddress> {
        let url =
            Url::parse(address.trim()).ok_or_else(|| InvalidAddress::Form(address.trim().to_owned()))?;
        let web = Web::new(&url, &Settings::default(), Unencrypted::Anywhere)?;
        Ok(Self(url, web))
    }

    /// Reads the document at a relative path, with the value of the header `authorization`.
    pub async fn get(&self, path: &str, authorization: Option<String>) -> Result<Vec<u8>, FetchError> {
        let url = Url { path: format!("{}/{path}", self.0.path.trim_end_matches('/')), ..self.0.clone() };
        self.1.ask(Question { url, authorization, form: None }).await
    }
}
