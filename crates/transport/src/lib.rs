//! Opens and accepts all sockets: of clients, other nodes, probes and the command line.
//!
//! A [`Stream`] is plain TCP or TLS. An encrypted one comes from [`Accepted::open_tls`] or [`Stream::encrypt`]; what it
//! accepts is decided by the configuration that the caller gives.

mod connect;
mod listen;
mod low_water;
mod platform;
mod read_ahead;
mod stream;

pub use connect::{connect, connect_to, resolve};
pub use listen::{Accepted, Detached, Listener, Refused, bind, listen};
pub use stream::{Stream, end};
