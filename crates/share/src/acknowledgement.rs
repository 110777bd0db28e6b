//! Acknowledgements as clients send them, checked and gathered into ranges.

use std::ops::Range;

use crate::Refusal;

/// The type of an acknowledgement: what a member wants done with records that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    /// Processed.
    Accept,
    /// Deliver it again.
    Release,
    /// Never deliver it again.
    Reject,
    /// The member needs more time (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// All of them, each at the index that is its code on the wire.
    pub const ALL: [Self; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Renew => "renew",
        }
    }
}

/// One acknowledgement type for consecutive offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    /// Not empty.
    pub offsets: Range<i64>,
    /// For each of them.
    pub ack_type: AcknowledgeType,
}

/// The unchecked form on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgementBatch {
    pub first: i64,
    pub last: i64,
    /// One code for all offsets, or one for each.
    pub types: Vec<i8>,
}

impl Acknowledgement {
    /// Checks the batches of one partition. `is_renewal` is the request's flag, without which no lock is renewed.
    ///
    /// # Errors
    /// If the batches overlap, descend, or have types that do not fit.
    pub fn parse(batches: &[AcknowledgementBatch], is_renewal: bool) -> Result<Vec<Self>, Refusal> {
        let mut parsed: Vec<Self> = Vec::new();
        for AcknowledgementBatch { first, last, types } in batches {
            if *first < parsed.last().map_or(0, |it| it.offsets.end) || last < first || *last == i64::MAX {
                return Err(Refusal::Malformed("acknowledged offsets must ascend and must not overlap"));
            }
            let length = match types.len() {
                1 => last - first + 1,
                count if count as i64 == last - first + 1 => 1,
                _ => {
                    return Err(Refusal::Malformed(
                        "a batch needs one acknowledge type, or one for each offset",
                    ));
                }
            };
            for (at, code) in (0..).zip(types) {
                let (start, ack_type) = (first + at, ack_type(*code, is_renewal)?);
                match parsed.last_mut() {
                    Some(it) if (it.offsets.end, it.ack_type) == (start, ack_type) => {
                        it.offsets.end += length
                    }
                    _ => parsed.push(Self { offsets: start..start + length, ack_type }),
                }
            }
        }
        Ok(parsed)
    }
}

fn ack_type(code: i8, is_renewal: bool) -> Result<AcknowledgeType, Refusal> {
    match usize::try_from(code).ok().and_then(|code| AcknowledgeType::ALL.get(code)) {
        Some(AcknowledgeType::Renew) if !is_renewal => {
            Err(Refusal::Malformed("a request that renews locks needs version 2 and the flag IsRenewAck"))
        }
        Some(ack_type) => Ok(*ack_type),
        None => Err(Refusal::Malformed("the acknowledge type is unknown")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::AcknowledgeType::*;
    use super::*;

    fn parse(batches: &[(i64, i64, &[i8])], is_renewal: bool) -> Option<Vec<(Range<i64>, AcknowledgeType)>> {
        let batch = |(first, last, types): &(i64, i64, &[i8])| AcknowledgementBatch {
            first: *first,
            last: *last,
            types: types.to_vec(),
        };
        match Acknowledgement::parse(&batches.iter().map(batch).collect::<Vec<_>>(), is_renewal) {
            Ok(parsed) => Some(parsed.into_iter().map(|it| (it.offsets, it.ack_type)).collect()),
            Err(refusal) => {
                assert!(matches!(refusal, Refusal::Malformed(_)), "{refusal}");
                None
            }
        }
    }

    #[test]
    fn neighbours_with_one_verdict_become_one_range() {
        let parsed = parse(&[(0, 9, &[1]), (10, 13, &[1, 2, 2, 0]), (20, 20, &[3]), (21, 22, &[4])], true);
        let want = vec![(0..11, Accept), (11..13, Release), (13..14, Gap), (20..21, Reject), (21..23, Renew)];
        assert_eq!(parsed, Some(want));
    }

    #[test]
    fn malformed_batches_are_refused() {
        for batches in [
            &[(5, 4, &[1][..])][..],
            &[(-1, 4, &[1])],
            &[(0, i64::MAX, &[1])],
            &[(0, 4, &[1]), (4, 6, &[1])],
            &[(5, 6, &[1]), (0, 1, &[1])],
            &[(0, 4, &[])],
            &[(0, 4, &[1, 1])],
            &[(0, 0, &[5])],
            &[(0, 0, &[-1])],
            &[(0, 0, &[4])],
        ] {
            assert_eq!(parse(batches, false), None, "{batches:?}");
        }
    }

    proptest! {
        #[test]
        fn accepted_batches_give_ascending_ranges_of_the_same_offsets(
            batches in prop::collection::vec(
                (prop_oneof![-2..30_i64, any::<i64>()], -1..4_i64, prop::collection::vec(-1..6_i8, 0..4)),
                0..4,
            ),
        ) {
            let batches: Vec<_> =
                batches.iter().map(|(first, more, types)| (*first, first.saturating_add(*more), &types[..])).collect();
            if let Some(parsed) = parse(&batches, true) {
                let offsets: Vec<i64> = parsed.into_iter().flat_map(|it| it.0).collect();
                prop_assert!(offsets.is_sorted_by(|a, b| a < b));
                prop_assert_eq!(offsets, batches.iter().flat_map(|it| it.0..=it.1).collect::<Vec<_>>());
            }
        }
    }
}
