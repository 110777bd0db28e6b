//! The product's compaction in single steps, so that the log can change between any two of them.

use milena_log::{CleanedGroup, Cleaning, CleaningOptions};
use milena_records::Offset;
use milena_replica::{Now, Replica};

/// Where the cleaning of a replica stands. The offset is where it will end.
#[derive(Debug, Default)]
pub(crate) enum Cleaner {
    #[default]
    Idle,
    Begun(Box<Cleaning>),
    Mapped(Box<Cleaning>, Offset),
    Rewritten(Box<Cleaning>, Offset, Box<CleanedGroup>),
}

impl Cleaner {
    /// Takes the next step; an error ends the cleaning. Returns whether segments were replaced. `checkpoint` must store
    /// the replica's recovery point.
    pub fn step(&mut self, replica: &mut Replica, now: Now, checkpoint: impl FnOnce(&Replica)) -> bool {
        let swaps = matches!(self, Self::Rewritten(..));
        *self = std::mem::take(self).next(replica, now, checkpoint).unwrap_or_default();
        swaps && matches!(self, Self::Mapped(..))
    }

    fn next(self, replica: &mut Replica, now: Now, checkpoint: impl FnOnce(&Replica)) -> Option<Self> {
        match self {
            Self::Idle => {
                let range = Some(replica.survey(now).0).filter(|it| it.dirty_bytes > 0)?;
                if let Some(flush) = replica.flush_up_to(range.end) {
                    flush.ok()?.run().ok()?;
                }
                checkpoint(replica);
                // The table of keys is full at times.
                let options = CleaningOptions {
                    map_bytes: 4_096,
                    load_factor: 0.9,
                    io_bytes: 4_096,
                    delete_retention_ms: replica.config().delete_retention_ms(),
                    now_ms: now.unix_ms,
                };
                Some(Self::Begun(replica.begin_cleaning(range, options).ok()?.into()))
            }
            Self::Begun(mut cleaning) => {
                let end = cleaning.map_keys(&mut |_| true).ok()?;
                Some(Self::Mapped(cleaning, end))
            }
            Self::Mapped(mut cleaning, end) => match cleaning.next_group(&mut |_| true).ok()? {
                Some(group) => Some(Self::Rewritten(cleaning, end, group.into())),
                None => {
                    cleaning.sync_names().ok()?;
                    replica.cleaned(&cleaning, end);
                    None
                }
            },
            Self::Rewritten(cleaning, end, group) => {
                replica.swap_cleaned(*group, now).ok()?.then_some(Self::Mapped(cleaning, end))
            }
        }
    }
}
