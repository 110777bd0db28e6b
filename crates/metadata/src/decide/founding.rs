//! The identity of the cluster's history, and the founders that have not come yet.

use milena_levels::Level;
use milena_state_machine::Founding;

use crate::records::NoteSet;
use crate::{BrokerId, Image, Record};

/// The first level at which a history has an identity.
pub const FIRST_LEVEL: Level = Level(12);

impl Image {
    /// The identity of this history; `None` before the cluster is formatted.
    pub fn founding(&self) -> Option<Founding> {
        self.cluster_id().map(|_| self.founding.unwrap_or(Founding::UNNAMED))
    }

    /// Whether the cluster was founded without this voter, which has not come since.
    pub fn awaits(&self, founder: BrokerId) -> bool {
        self.late_founders.contains(&founder)
    }
}

/// The identity that belongs into the same command as `records`, if they found the cluster or raise its level.
pub fn draw(image: &Image, records: &[Record], random: impl FnOnce() -> u128) -> Option<Record> {
    let level = records.iter().filter_map(Record::raises_to).max()?;
    (level >= FIRST_LEVEL && image.level() < FIRST_LEVEL).then(|| next(image, random()))
}

/// The new identity of a recovered cluster, if its level has identities.
pub fn renew(image: &Image, random: u128) -> Option<Record> {
    (image.level() >= FIRST_LEVEL).then(|| next(image, random))
}

/// Notes whether the cluster waits for a founder.
pub fn set_awaited(founder: BrokerId, is_awaited: bool) -> Record {
    NoteSet::LateFounder { id: founder, is_awaited }.into()
}

fn next(image: &Image, random: u128) -> Record {
    let founding = image.founding().map_or(Founding::new(random), |it| it.continued(random));
    NoteSet::Founding(founding).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::decide::{features, upgrade};

    fn commit(image: &Image, mut records: Vec<Record>, random: u128) -> Image {
        records.extend(draw(image, &records, || random));
        image.with(image.index() + 1, &Command::on(image, records).unwrap().records)
    }

    #[test]
    fn identity_is_drawn_by_the_founding_or_the_level_and_again_by_a_recovery() {
        let empty = Image::default();
        let found = |level| commit(&empty, features::format(&empty, "c", level).records, 1);
        let (new, old) = (found(FIRST_LEVEL), found(Level(11)));
        let raise = |image| commit(image, vec![upgrade::finalized(Level::NEWEST)], 2);
        let recover = |image| commit(image, Vec::from_iter(renew(image, 3)), 4);
        assert_eq!(empty.founding(), None);
        for (image, want) in [
            (raise(&new), Founding::new(1)),
            (recover(&new), Founding::new(1).continued(3)),
            (recover(&old), Founding::UNNAMED),
            (raise(&old), Founding::UNNAMED.continued(2)),
        ] {
            assert_eq!(image.founding(), Some(want));
            assert_eq!(image.import_notes().count(), 0, "an import would remove it");
        }
    }
}
