//! What is done about each flaw of a log. Pure: the start, the scrubber and the simulator ask here, and
//! `docs/internals/repair.md` shows the result.

macro_rules! flaws {
    ($(#[doc = $doc:literal] $name:ident,)*) => {
        /// What a survey of a log can find.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Flaw {
            $(#[doc = $doc] $name,)*
        }

        #[cfg(test)]
        const FLAWS: &[(Flaw, &str)] = &[$((Flaw::$name, $doc)),*];
    };
}

flaws! {
    /// The file with the topic id is missing.
    LostTopicId,
    /// The journal was missing or damaged after a loss of power.
    LostJournal,
    /// The last batch is unfinished.
    TornTail,
    /// A segment is left over from an earlier copy.
    Leftover,
    /// A loss of power has left a hole in unflushed batches.
    UnflushedHole,
    /// The last batches are missing, and were not flushed.
    ShortEnd,
    /// The last batches are missing, and were flushed.
    ShortFlushedEnd,
    /// The records of a recent batch are damaged.
    BadRecords,
    /// A header or marker that the start needs is damaged or missing.
    BadBatch,
    /// The last batch has another offset than it had.
    ShiftedEnd,
    /// The leader epoch falls at the end.
    DoubtfulEpoch,
    /// The oldest segments were removed.
    RemovedBeginning,
    /// Another old segment is short or missing.
    MissingSegment,
    /// Another old segment is missing, and its size is unknown.
    LostSegment,
    /// There is a gap, and no `segment-summary`.
    Gap,
    /// A compacted log has a gap, and no `segment-summary`.
    CompactedGap,
    /// A compacted log has such a gap after a loss of power.
    CompactedGapAfterPowerLoss,
    /// The log begins after the end of tiered storage.
    GapAfterTier,
    /// An attempt to open or repair the log has failed on damage.
    KnownDamage,
    /// A segment of an open log is damaged.
    WhileOpen,
}

/// What the metadata says about a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The partition has no other replica.
    OnlyCopy,
    /// It may be the last complete copy, or be elected as one.
    Eligible,
    /// It leads only if its log is the longest.
    Compared,
    /// Another broker leads, and this replica is in neither the ISR nor the ELR.
    Spare,
}

/// The values of `milena.log.damage`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Take what is missing from other replicas.
    Refetch,
    /// Leave the repair to an operator.
    Refuse,
    /// Go on without what is missing.
    Cut,
}

/// What is known of the other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Others {
    /// Nothing yet.
    NotAsked,
    /// One has the offsets, but they could not be put into this log.
    Have,
    /// One that can read its log agrees with this one: it has the same gap, or the same batch.
    Confirm,
    /// None has supplied the offsets.
    Lack,
    /// None has answered.
    Silent,
}

/// What is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Take the log as it is.
    Accept,
    /// Take the flaw out of the log, with all that cannot stay without it.
    Cut,
    /// Give up what the summary lists and the files lack, and survey the log again. The log start offset stays.
    GiveUp,
    /// Ask what another replica has at the offsets, and decide again.
    Ask,
    /// Take the batches from another replica. If that fails, decide again.
    Fetch,
    /// Serve the rest, and let reads of these offsets fail until they are repaired.
    ServeAround,
    /// Give up the leadership and the place in the ISR, as far as other replicas can take them.
    HandOver,
    /// Set the whole log aside, and copy the leader's.
    SetAside,
    /// Leave the batches unchanged and the replica offline.
    StayOffline,
}

/// The step for one flaw.
pub fn decide(flaw: Flaw, standing: Standing, policy: Policy, others: Others) -> Step {
    use Step::{Accept, Ask, Cut, Fetch, GiveUp, HandOver, ServeAround, SetAside, StayOffline};

    let fetch_or = |otherwise| if others == Others::NotAsked { Fetch } else { otherwise };
    let (or_offline, or_around, or_accept) = (fetch_or(StayOffline), fetch_or(ServeAround), fetch_or(Accept));
    let or_copy = |copy| fetch_or(if others == Others::Have { copy } else { ServeAround });
    let ask = |if_lost, if_unknown| match others {
        Others::NotAsked => Ask,
        Others::Have | Others::Silent => if_lost,
        Others::Confirm => Accept,
        Others::Lack => if_unknown,
    };
    let (gap, compacted) = (|step| ask(step, step), |step| ask(step, Accept));
    // A leader that does not answer may lack what this log has.
    let if_same_topic = if others == Others::Silent { Accept } else { gap(SetAside) };

    #[rustfmt::skip]
    let [only_copy, eligible, compared, spare, refuse, cut] = match flaw {
        // The folder may be that of a deleted topic with the same name.
        Flaw::LostTopicId      => [Accept,      Accept,      Accept,      if_same_topic, StayOffline, Accept],
        // Nothing tells how many acknowledged records are missing, and an election would trust the end of this log.
        Flaw::LostJournal      => [StayOffline, StayOffline, StayOffline, SetAside,    StayOffline, Accept],
        Flaw::TornTail | Flaw::Leftover => [Cut; 6],
        // The kernel writes files back in any order, so this is no damage. But an eligible replica would make the others
        // truncate what they have kept.
        Flaw::UnflushedHole    => [Cut,         or_offline,  Cut,         Cut,         StayOffline, Cut],
        Flaw::ShortEnd         => [Accept,      or_offline,  or_accept,   Accept,      StayOffline, Accept],
        Flaw::ShortFlushedEnd  => [StayOffline, or_offline,  or_offline,  SetAside,    StayOffline, Accept],
        Flaw::BadRecords       => [StayOffline, or_around,   or_around,   SetAside,    StayOffline, Cut],
        Flaw::BadBatch         => [StayOffline, or_offline,  or_offline,  SetAside,    StayOffline, Cut],
        Flaw::ShiftedEnd       => [StayOffline, or_offline,  or_offline,  SetAside,    StayOffline, GiveUp],
        Flaw::DoubtfulEpoch    => [Accept,      or_accept,   or_accept,   Accept,      Accept,      Accept],
        // A leader's log start offset would make its followers delete their copies.
        Flaw::RemovedBeginning => [Accept,      ServeAround, ServeAround, ServeAround, ServeAround, GiveUp],
        Flaw::MissingSegment   => [ServeAround, ServeAround, ServeAround, ServeAround, ServeAround, GiveUp],
        Flaw::LostSegment      => [ServeAround, ServeAround, ServeAround, SetAside,    ServeAround, GiveUp],
        Flaw::Gap => [ServeAround, gap(ServeAround), gap(ServeAround), gap(SetAside), ServeAround, Accept],
        Flaw::CompactedGap =>
            [Accept, compacted(ServeAround), compacted(ServeAround), compacted(SetAside), Accept, Accept],
        // All replicas may have lost their summaries. Each compacts on its own, so they would wait for each other.
        Flaw::CompactedGapAfterPowerLoss => [Accept, Accept, Accept, compacted(SetAside), Accept, Accept],
        // As a leader, it would give up all records before the gap.
        Flaw::GapAfterTier => [StayOffline, StayOffline, StayOffline, SetAside, StayOffline, Accept],
        // Another survey would read the whole log, and end as the last one did.
        Flaw::KnownDamage  => [StayOffline, StayOffline, StayOffline, SetAside, StayOffline, Accept],
        Flaw::WhileOpen =>
            [ServeAround, or_copy(HandOver), or_copy(HandOver), or_copy(SetAside), ServeAround, ServeAround],
    };
    match (policy, standing) {
        (Policy::Refetch, Standing::OnlyCopy) => only_copy,
        (Policy::Refetch, Standing::Eligible) => eligible,
        (Policy::Refetch, Standing::Compared) => compared,
        (Policy::Refetch, Standing::Spare) => spare,
        (Policy::Refuse, _) => refuse,
        (Policy::Cut, _) => cut,
    }
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
