//! The object store of tiered storage: S3, Google Cloud Storage, Azure or a folder, behind limits and retries.

mod cloud;
mod connector;
mod folder;
mod limited;
mod pace;
mod probe;
mod settings;

pub use limited::{LimitedStore, Meter, OPERATIONS};
pub use pace::Pace;
pub use probe::probe;
pub use settings::open;
