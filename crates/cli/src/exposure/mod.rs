//! The exposure of a node: from where its ports can be reached, and what a client without a login can do there.
//!
//! [`Port::all`] lists the ports that the settings open, and [`findings`] their weaknesses, the most severe first. The
//! caller reads the files into a [`Node`]. Only the broker knows the ACLs, and the settings that were altered at run
//! time.

mod certificates;
mod finding;
mod findings;
mod node;
mod passwords;
mod ports;
mod running;
#[cfg(test)]
mod tests;

pub use finding::{Finding, Severity};
pub use findings::findings;
pub use node::{ListenerCertificate, Node};
pub use ports::{Port, open_to_everyone};
pub use running::in_force;
