//! Changes of client quotas.

use milena_quotas::Alteration;

use super::Decision;
use crate::Image;
use crate::records::QuotaSet;

/// Applies the changes, each for a different entity. A change without effect makes no record.
pub fn alter(image: &Image, asked: &[Alteration]) -> Decision<()> {
    let mut records = Vec::new();
    for Alteration { entity, changes } in asked {
        let new = changes.iter().filter(|(kind, limit)| image.quotas().get(entity, *kind) != *limit);
        records.extend(
            new.map(|(kind, limit)| QuotaSet { entity: entity.clone(), kind: *kind, limit: *limit }.into()),
        );
    }
    Decision { records, answer: () }
}
