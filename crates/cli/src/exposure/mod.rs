//! Who can reach the ports of a node, and what a stranger could do there.
//!
//! [`Port::all`] lists the ports that settings open, [`findings`] what is wrong with them, the gravest first. Files are read by
//! others: [`Node`] has their content. Only the broker knows what was altered while the cluster runs, and which access control
//! lists there are.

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
pub use node::{Held, Node};
pub use ports::{Port, open_to_everyone};
pub use running::in_force;
