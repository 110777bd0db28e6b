//! Lets the program around the broker add pages to the HTTP port: the console, which is a client of the cluster.

use std::net::IpAddr;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::{Request, Response};

/// Pages beside probes and metrics. They decide themselves who may see them.
pub trait HttpPages: Send + Sync {
    /// Whether a request is for these pages.
    fn serves(&self, request: &Request<Incoming>) -> bool;
    /// Answers such a request.
    fn answer(&self, request: Request<Incoming>, peer: HttpPeer) -> BoxFuture<'_, Response<Full<Bytes>>>;
}

/// The other end of a connection to the HTTP port.
#[derive(Debug, Clone, Copy)]
pub struct HttpPeer {
    /// Its address.
    pub address: IpAddr,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
}
