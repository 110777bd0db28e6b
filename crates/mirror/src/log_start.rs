//! Lets the log start offset of a copy wait for the offsets of groups.
//!
//! Kafka Streams deletes its input as soon as it has committed. The offsets here are older, so after a failover it needs
//! that input again. A deletion is therefore followed only when offsets are stored that were read after it.

/// The log start offsets that the source has reported.
#[derive(Debug, Clone, Copy, Default)]
pub struct HeldStart {
    allowed: i64,
    /// The oldest one that waits, and when it was first seen.
    waiting: Option<(i64, i64)>,
}

impl HeldStart {
    /// Notes the log start offsets of both sides, and returns the one that the copy may take.
    pub fn observe(&mut self, (ours, theirs): (i64, i64), now_ms: i64) -> i64 {
        self.allowed = self.allowed.max(ours).min(theirs);
        let earlier = self.waiting.filter(|(start, _)| *start > self.allowed);
        self.waiting = (theirs > self.allowed).then(|| earlier.unwrap_or((theirs, now_ms)));
        self.allowed
    }

    /// Notes that the stored offsets were read at `read_ms` or later.
    pub fn release(&mut self, read_ms: i64) {
        if let Some((start, _)) = self.waiting.filter(|(_, seen_ms)| *seen_ms < read_ms) {
            self.allowed = start;
        }
    }

    /// Whether the copy has records that the source has deleted.
    pub fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_waits_for_offsets_that_were_read_after_it() {
        let mut start = HeldStart::default();
        assert_eq!(start.observe((0, 10), 100), 0);
        start.release(100);
        assert_eq!(start.observe((0, 20), 200), 0);
        start.release(150);
        assert_eq!((start.observe((0, 20), 300), start.is_waiting()), (10, true));
        start.release(301);
        assert_eq!((start.observe((10, 20), 400), start.is_waiting()), (20, false));
    }
}
