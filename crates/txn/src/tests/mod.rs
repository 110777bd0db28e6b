//! Tests of the whole crate: request scripts and the stored form. `milena-sim` tests late, duplicated and lost
//! messages, with clients and partitions.

mod script;
mod scripts;
mod stored;
