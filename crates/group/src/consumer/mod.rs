//! Consumer groups (KIP-848), and their conversion from and to classic groups. [`crate::epochs`] has the common parts.

pub(crate) mod classic_members;
pub(crate) mod conversion;
pub(crate) mod describe;
pub(crate) mod heartbeat;
pub(crate) mod messages;
pub(crate) mod rules;
