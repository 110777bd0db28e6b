//! Finds the patterns that the library would match differently from ECMA-262.
//!
//! The library keeps the text of a group from an earlier round of a repetition, allows a last round that is empty, and
//! tries only one length for a look-behind.

const STALE_GROUP: &str = "refers to a group in a repetition whose rounds may skip it or be empty; move the group out of the repetition";
const GROUP_BEHIND: &str =
    "refers to a group in a look-behind with a repetition or a choice; move the group out of the look-behind";
const LATER_GROUP: &str = "refers to a later group; remove that back-reference";
const ASSERTION_BEHIND: &str = "has an anchor or look-around in a look-behind of variable length; write a look-behind for each length, or match that text";

/// Follows the translation of a pattern.
#[derive(Default)]
pub(super) struct Deviations {
    pub at: Position,
    groups: Vec<Group>,
    lowest_octal: Option<usize>,
    found: Option<&'static str>,
}

/// What the pattern has up to some place.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    /// Characters that every match has. Those of a repetition count once.
    pub characters: usize,
    /// Anchors, look-around and atomic groups.
    pub assertions: usize,
    /// Parts whose length may vary.
    pub choices: usize,
    repetitions: usize,
    groups: usize,
}

#[derive(Clone, Copy, Default)]
struct Group {
    /// Whether a match can get here without the group.
    is_optional: bool,
    is_referenced_as_optional: bool,
    /// Why a reference from here on would deviate.
    deviation: Option<&'static str>,
}

impl Deviations {
    /// What is wrong with the whole pattern, and what to do.
    pub fn found(&self) -> Option<&'static str> {
        self.found.or(self.lowest_octal.filter(|it| *it <= self.groups.len()).map(|_| LATER_GROUP))
    }

    pub fn open_group(&mut self) {
        self.groups.push(Group::default());
        self.at.groups += 1;
    }

    pub fn reference(&mut self, number: usize) {
        match self.groups.get_mut(number - 1) {
            Some(group) => {
                group.is_referenced_as_optional |= group.is_optional;
                self.found = self.found.or(group.deviation);
            }
            None => self.lowest_octal = Some(self.lowest_octal.map_or(number, |it| it.min(number))),
        }
    }

    /// The part from `start` on has ended. `is_optional`: it is one of several alternatives.
    pub fn end_alternative(&mut self, start: Position, is_optional: bool, is_behind: bool) {
        let varies = self.at.choices > start.choices;
        if is_behind && varies && self.at.assertions > start.assertions {
            self.found = Some(ASSERTION_BEHIND);
        }
        for group in &mut self.groups[start.groups..] {
            group.is_optional |= is_optional;
            if is_behind && (is_optional || varies || self.at.repetitions > start.repetitions) {
                group.deviation = Some(GROUP_BEHIND);
            }
        }
    }

    pub fn end_assertion(&mut self, start: Position) {
        (self.at.characters, self.at.choices) = (start.characters, start.choices);
        self.at.assertions += 1;
    }

    /// The part from `start` on is repeated.
    pub fn repeat(&mut self, start: Position, least: u32, most: Option<u32>) {
        let (varies, has_rounds) = (most != Some(least), most.is_none_or(|it| it > 1));
        // An empty group equals an unset one, so a single empty round matters only if look-around captures text in it.
        let has_empty_round = varies
            && self.at.characters == start.characters
            && (has_rounds || self.at.assertions > start.assertions);
        for group in &mut self.groups[start.groups..] {
            if has_rounds && group.is_referenced_as_optional {
                self.found = Some(STALE_GROUP);
            }
            if has_empty_round || (has_rounds && group.is_optional) {
                group.deviation = Some(STALE_GROUP);
            }
            group.is_optional |= least == 0;
        }
        if least == 0 {
            self.at.characters = start.characters;
        }
        self.at.choices += usize::from(varies);
        self.at.repetitions += 1;
    }
}
