//! Opens and accepts all sockets: of clients, other nodes, probes and the command line.
//!
//! A [`Stream`] is plain TCP or TLS. An encrypted one comes from [`Accepted::open_tls`] or [`Stream::encrypt`]; what it
//! accepts is decided by the configuration that the caller gives.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod connect;
mod listen;
mod low_water;
mod names;
mod platform;
mod read_ahead;
pub mod simulated;
mod stream;

pub use connect::{connect, connect_to};
pub use listen::{Accepted, Detached, Ender, Listener, Refused, ServerSocket, bind, listen};
pub use names::{look_up, look_up_or_last};
pub use stream::Stream;
