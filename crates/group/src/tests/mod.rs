//! Tests of the whole crate: scripts that read like a conversation, and properties over random ones.

mod acts;
mod consumers;
mod lab;
mod many_groups;
mod pending;
mod positions;
mod properties;
mod script;
mod scripts;
mod shares;
mod stored;
mod streams;
