//! The stages of the schema registry.

use super::Decision;
use crate::Image;
use crate::records::RegistryStageSet;
use crate::registry::RegistryStage;

/// Lets the brokers of a new cluster open the usual ports for schemas and records.
pub fn open_ports(image: &Image) -> Decision<()> {
    set(image, RegistryStage { opens_ports: true, ..image.registry().clone() })
}

/// Names the founders of the Raft group, unless it has some.
pub fn found(image: &Image, founders: &[u64]) -> Decision<()> {
    match image.registry() {
        stage if stage.founders.is_empty() => {
            set(image, RegistryStage { founders: founders.to_vec(), ..stage.clone() })
        }
        _ => Decision::unchanged(()),
    }
}

/// Notes that the group has a leader.
pub fn formed(image: &Image) -> Decision<()> {
    set(image, RegistryStage { is_formed: true, ..image.registry().clone() })
}

/// Keeps the ids up to `last` for schemas of another cluster. This forms no Raft group.
pub fn reserve_ids(image: &Image, last: i32) -> Decision<()> {
    match image.registry() {
        stage if last > stage.reserved_ids => {
            set(image, RegistryStage { reserved_ids: last, ..stage.clone() })
        }
        _ => Decision::unchanged(()),
    }
}

fn set(image: &Image, next: RegistryStage) -> Decision<()> {
    Decision {
        records: Vec::from_iter((next != *image.registry()).then(|| RegistryStageSet(next).into())),
        answer: (),
    }
}
