//! The HTTP server for probes, metrics, the console, and whatever else a node or a tool serves over HTTP.
//!
//! An [`HttpServer`] serves one port. It bounds the connections and passes each request to the [`HttpPages`] that its
//! [`Routes`] name. Pages decide themselves who may see them, with the parts in [`logins`] and [`limits`]. This crate knows
//! no Kafka and no certificate.

pub mod api;
mod connections;
pub mod limits;
pub mod logins;
mod routes;
mod server;
mod streams;

use bytes::Bytes;
use http_body_util::Full;

pub use routes::{HttpPages, HttpPeer, Routes};
pub use server::{ConnectionLimits, Handshake, HttpServer, Unencrypted, client_certificate, is_local};
pub use streams::BodyWriter;

/// A request as it arrives.
pub type HttpRequest = hyper::Request<hyper::body::Incoming>;
pub type HttpResponse = hyper::Response<Full<Bytes>>;
