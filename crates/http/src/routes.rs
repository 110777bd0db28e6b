//! Decides which pages answer a request.

use std::net::IpAddr;
use std::sync::{Arc, RwLock};

use futures_util::future::BoxFuture;

use crate::{HttpRequest, HttpResponse};

/// A set of pages. They decide themselves who may see them.
pub trait HttpPages: Send + Sync {
    /// Whether a request is for these pages. It is asked only for requests below their prefix.
    fn serves(&self, request: &HttpRequest) -> bool;
    /// Answers such a request.
    fn answer(&self, request: HttpRequest, peer: HttpPeer) -> BoxFuture<'_, HttpResponse>;
}

/// The other end of a connection to the HTTP port.
#[derive(Debug, Clone, Copy)]
pub struct HttpPeer {
    pub address: IpAddr,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
}

/// The pages of one port, by the prefix of their paths. Pages may be added while the port is served.
pub struct Routes {
    /// The longest prefix first; equal ones in the order in which they were added.
    by_prefix: RwLock<Vec<(String, Arc<dyn HttpPages>)>>,
    fallback: Arc<dyn HttpPages>,
}

impl Routes {
    /// Routes that pass every request to `fallback` that no other pages serve.
    pub fn new(fallback: Arc<dyn HttpPages>) -> Self {
        Self { by_prefix: RwLock::default(), fallback }
    }

    /// Offers `pages` the requests for the path `prefix` and for the paths below it; all requests if it is empty.
    pub fn add(&self, prefix: &str, pages: Arc<dyn HttpPages>) {
        let prefix = prefix.trim_end_matches('/');
        let mut routes = self.by_prefix.write().unwrap();
        let at = routes.partition_point(|(other, _)| other.len() >= prefix.len());
        routes.insert(at, (prefix.to_owned(), pages));
    }

    pub(crate) fn pages_for(&self, request: &HttpRequest) -> Arc<dyn HttpPages> {
        let is_below = |prefix: &str| {
            prefix.is_empty()
                || request
                    .uri()
                    .path()
                    .strip_prefix(prefix)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let routes = self.by_prefix.read().unwrap();
        let route = routes.iter().find(|(prefix, pages)| is_below(prefix) && pages.serves(request));
        Arc::clone(route.map_or(&self.fallback, |(_, pages)| pages))
    }
}
