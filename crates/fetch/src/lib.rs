//! Reads small documents whose address stands in a setting: key sets, tokens, schemas. They are files, or come over HTTP.
//!
//! Keys and tokens decide who is let in, so they come encrypted. Only this machine may answer without.
//!
//! Absent on purpose: redirects, proxies, caches, and retries, which are left to the caller.

mod address;
mod web;

use std::time::Duration;

use milena_tls::Settings;
use thiserror::Error;

use address::{Address, Server};

/// Longest time that a document may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// Largest document. Key sets and tokens have a few KiB.
const MAX_BYTES: usize = 1 << 20;

/// An address that no document can have.
#[derive(Debug, Error)]
pub enum InvalidAddress {
    /// Neither of the three schemes, or no host.
    #[error("{0:?} is no address; use https://HOST/PATH or file:///PATH")]
    Form(String),
    /// Whoever is on the way could change the document.
    #[error("{0:?} is not encrypted, which only localhost may be; use https://")]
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
    #[error("{0}")]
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
    #[error("no answer within {} s", PATIENCE.as_secs())]
    Slow,
}

/// A document whose address stands in a setting.
#[derive(Debug, Clone)]
pub struct Document(Address);

impl Document {
    /// The document at an address. `tls` says which servers are trusted: without a truststore, those that the machine
    /// trusts.
    pub fn new(address: &str, tls: &Settings) -> Result<Self, InvalidAddress> {
        Address::parse(address.trim(), tls).map(Self)
    }

    /// Whether it is a file, which costs nothing to read again.
    pub fn is_file(&self) -> bool {
        matches!(self.0, Address::File(_))
    }

    /// Reads the document as it is now.
    pub async fn get(&self) -> Result<Vec<u8>, FetchError> {
        self.read(None).await
    }

    /// Sends a form with the value of the header `authorization`, and returns the answer. A file is just read.
    pub async fn post(&self, authorization: String, form: String) -> Result<Vec<u8>, FetchError> {
        self.read(Some((authorization, form))).await
    }

    async fn read(&self, form: Option<(String, String)>) -> Result<Vec<u8>, FetchError> {
        let reading = async {
            match &self.0 {
                Address::File(path) => {
                    let path = path.clone();
                    let read = tokio::task::spawn_blocking(move || std::fs::read(path)).await;
                    Ok(read.map_err(std::io::Error::other)??)
                }
                Address::Web(server) => {
                    let (authorization, form) = form.unzip();
                    server.request(authorization, form).await
                }
            }
        };
        tokio::time::timeout(PATIENCE, reading).await.unwrap_or(Err(FetchError::Slow))
    }
}

/// Documents below one address that let no client in, such as schemas. They may come unencrypted.
#[derive(Debug, Clone)]
pub struct WebFolder(Server);

impl WebFolder {
    /// The folder at an address. An encrypted server must be one that the machine trusts.
    pub fn new(address: &str) -> Result<Self, InvalidAddress> {
        Server::parse(address.trim(), &Settings::default()).map(Self)
    }

    /// Reads the document at a relative path, with the value of the header `authorization`.
    pub async fn get(&self, path: &str, authorization: Option<String>) -> Result<Vec<u8>, FetchError> {
        let server =
            Server { path: format!("{}/{path}", self.0.path.trim_end_matches('/')), ..self.0.clone() };
        tokio::time::timeout(PATIENCE, server.request(authorization, None))
            .await
            .unwrap_or(Err(FetchError::Slow))
    }
}
