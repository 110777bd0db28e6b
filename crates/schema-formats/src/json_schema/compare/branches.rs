//! `allOf`, `anyOf`, `oneOf` and lists of types.

use std::collections::{BTreeMap, VecDeque};

use super::Comparison;
use super::shapes::{Combination, Kind, Shape};
use crate::comparison::{Rules, starting_at};

/// Pairs of parts, by their positions. Each part is in at most one pair.
struct Matching {
    reader_of: Vec<Option<usize>>,
    writer_of: Vec<Option<usize>>,
}

impl Comparison<'_> {
    /// Only one side is a combination. One of its parts must suit the other side.
    pub(super) fn any_pair(&mut self, reader: &Shape<'_>, writer: &Shape<'_>, pairs: Vec<(usize, usize)>) {
        match pairs.into_iter().find(|it| self.fits(it.0, it.1)) {
            Some((wanted, written)) => _ = self.compare("", wanted, written),
            None => self.type_changed(reader, writer),
        }
    }

    pub(super) fn combinations(&mut self, reader: &Combination, writer: &Combination) {
        if !may_replace(reader, writer) {
            return self.walk.fail("COMBINED_TYPE_CHANGED", "", || {
                let [wanted, written] = [reader, writer].map(label);
                (
                    format!("the reader has {wanted}, and the writer has {written}"),
                    "keep the keyword, or give the reader `anyOf`".to_owned(),
                )
            });
        }
        self.part_counts(reader, writer);
        let mut matching = self.matching(&reader.parts, &writer.parts);
        if matching.reader_of.contains(&None) && matching.writer_of.contains(&None) {
            self.walk.fail("COMBINED_TYPE_SUBSCHEMAS_CHANGED", "", || {
                (
                    format!("the reader has no counterpart for a part of the writer's {}", label(writer)),
                    "give each part a compatible counterpart of its own".to_owned(),
                )
            });
            self.pair_leftovers(&mut matching, &reader.parts, &writer.parts);
        }
        for (at, partner) in matching.reader_of.into_iter().enumerate() {
            if let Some(partner) = partner {
                let place =
                    if writer.is_implied { String::new() } else { format!("/{}/{at}", writer.keyword) };
                self.compare(&place, reader.parts[partner], writer.parts[at]);
            }
        }
    }

    fn part_counts(&mut self, reader: &Combination, writer: &Combination) {
        let (wanted, written) = (reader.parts.len(), writer.parts.len());
        if wanted > written && !reader.is_choice() {
            self.walk.fail("PRODUCT_TYPE_EXTENDED", "", || {
                (
                    format!(
                        "a value must meet {wanted} restrictions for the reader and {written} for the writer"
                    ),
                    "remove the restrictions that only the reader has".to_owned(),
                )
            });
        } else if wanted < written && writer.is_choice() {
            self.walk.fail("SUM_TYPE_NARROWED", "", || {
                (
                    format!("the writer has {written} branches, and the reader only {wanted}"),
                    "give the reader a branch for each of the writer's".to_owned(),
                )
            });
        }
    }

    /// Finds as many compatible pairs as possible.
    fn matching(&mut self, wanted: &[usize], written: &[usize]) -> Matching {
        let mut matching =
            Matching { reader_of: vec![None; written.len()], writer_of: vec![None; wanted.len()] };
        let mut last = 0;
        for start in 0..written.len() {
            // A breadth-first search for a free part of the reader, through the parts that others could give up.
            let (mut seekers, mut claims) = (VecDeque::from([start]), BTreeMap::new());
            'search: while let Some(seeker) = seekers.pop_front() {
                for at in starting_at(last, wanted.len()) {
                    if !self.walk.spend(1) {
                        return matching;
                    }
                    if claims.contains_key(&at) || !self.fits(wanted[at], written[seeker]) {
                        continue;
                    }
                    claims.insert(at, seeker);
                    let Some(holder) = matching.writer_of[at] else {
                        matching.grant(at, &claims);
                        last = at + 1;
                        break 'search;
                    };
                    seekers.push_back(holder);
                }
            }
        }
        matching
    }

    /// Pairs the remaining parts that are of one kind, so that the findings also tell what is wrong within them.
    fn pair_leftovers(&self, matching: &mut Matching, wanted: &[usize], written: &[usize]) {
        let kind = |it: &Shape<'_>| {
            if matches!(it.kind, Kind::Type("integer" | "number")) { None } else { Some(it.label()) }
        };
        let mut free: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for at in (0..wanted.len()).filter(|it| matching.writer_of[*it].is_none()) {
            free.entry(kind(&self.reader[wanted[at]])).or_default().push_back(at);
        }
        for (partner, id) in matching.reader_of.iter_mut().zip(written).filter(|it| it.0.is_none()) {
            *partner = free.get_mut(&kind(&self.writer[*id])).and_then(VecDeque::pop_front);
        }
    }
}

impl Matching {
    /// Gives a free part of the reader to the part that claims it, and so on with the part that this frees.
    fn grant(&mut self, free: usize, claims: &BTreeMap<usize, usize>) {
        let mut next = Some(free);
        while let Some(at) = next {
            self.writer_of[at] = Some(claims[&at]);
            next = self.reader_of[claims[&at]].replace(at);
        }
    }
}

/// With one part, all three keywords mean the same.
fn may_replace(reader: &Combination, writer: &Combination) -> bool {
    match (reader.parts.len(), writer.parts.len()) {
        _ if [writer.keyword, "anyOf"].contains(&reader.keyword) => true,
        (1, 1) => true,
        (_, 1) => reader.is_choice(),
        (1, _) => !writer.is_choice(),
        _ => false,
    }
}

fn label(combination: &Combination) -> String {
    let keyword = combination.keyword;
    if combination.is_implied {
        format!("keywords that amount to `{keyword}`")
    } else {
        format!("`{keyword}`")
    }
}
