//! Translates a pattern for the libraries.
//!
//! It is read as ECMA-262 with the flag `u`. What that flag forbids means what it does without it (Annex B), except for
//! Java's anchors, flags, quotations and possessive repetitions: schemas for Confluent's registry have these.

use std::collections::BTreeMap;

use super::Fault;
use super::characters::{ALL, Characters, Rest, WORD};
use super::deviations::{Deviations, Position};

/// About the memory of a compiled anchor or Unicode class, and of any other part.
pub(super) const CLASS_BYTES: usize = 8 << 10;
const PART_BYTES: usize = 512;
const MAX_BYTES: usize = 16 << 20;
/// Most groups within each other.
const MAX_DEPTH: usize = 60;

#[derive(Default)]
pub(super) struct Translated {
    pub text: String,
    /// About the memory that it takes for backtracking.
    pub bytes: usize,
    /// Whether a single step may read much of the text: a back-reference, or a repetition in a look-behind.
    pub scans: bool,
    /// Most groups within one repetition. Backtracking keeps their positions for each round.
    pub repeated_groups: usize,
    pub deviations: Deviations,
}

/// What holds until the end of a group.
#[derive(Clone, Copy, Default)]
struct Scope<'a> {
    probe: &'a str,
    depth: usize,
    is_behind: bool,
    dot_is_all: bool,
    skips_blanks: bool,
}

struct Translator<'a> {
    rest: Rest<'a>,
    out: Translated,
    /// The capturing groups so far; `None` while one is open.
    groups: Vec<Option<Group>>,
    names: BTreeMap<&'a str, usize>,
    references: usize,
}

#[derive(Clone, Copy)]
struct Group {
    bytes: usize,
    has_reference: bool,
}

/// `probe` is put after each character and alternative, except in a look-behind.
pub(super) fn translate(pattern: &str, probe: &str) -> Result<Translated, Fault> {
    let (out, groups, names) = Default::default();
    let mut it = Translator { rest: Rest(pattern), out, groups, names, references: 0 };
    it.alternatives(Scope { probe, ..Scope::default() })?;
    if it.rest.0.is_empty() { Ok(it.out) } else { Err(Fault::Malformed) }
}

impl<'a> Translator<'a> {
    fn alternatives(&mut self, mut scope: Scope<'a>) -> Result<(), Fault> {
        // The position and the memory before what a repetition would repeat.
        let mut last = None;
        // Where this alternative begins, and the fewest characters after an earlier one.
        let (mut start, mut fewest) = (self.out.deviations.at, None);
        while !self.rest.0.is_empty() && !self.rest.0.starts_with(')') {
            let here = (self.out.text.len(), self.out.bytes, self.out.deviations.at);
            if let Some(bounds) = self.bounds() {
                self.repeat(
                    last.take().ok_or(if here.0 == 0 { Fault::Malformed } else { Fault::Unsupported })?,
                    bounds,
                    scope,
                )?;
            } else if self.rest.take("|") {
                self.write(&[scope.probe, "|"]);
                let deviations = &mut self.out.deviations;
                deviations.end_alternative(start, true, scope.is_behind);
                let characters = std::mem::replace(&mut deviations.at.characters, start.characters);
                deviations.at.choices += 1;
                (start, fewest) = (deviations.at, Some(characters.min(fewest.unwrap_or(usize::MAX))));
                last = None;
            } else if let Some(flags) =
                self.rest.between("(?", b')', |it| scope.set(it).filter(|it| !it.is_empty()))
            {
                self.write(&["(?", flags, ")"]);
                last = None;
            } else if !(scope.skips_blanks && self.skip_blank()) {
                self.atom(scope)?;
                last = Some(here);
            }
            if self.out.bytes > MAX_BYTES {
                return Err(Fault::TooLarge);
            }
        }
        let deviations = &mut self.out.deviations;
        deviations.end_alternative(start, fewest.is_some(), scope.is_behind);
        deviations.at.characters = deviations.at.characters.min(fewest.unwrap_or(usize::MAX));
        self.write(&[scope.probe]);
        Ok(())
    }

    fn atom(&mut self, scope: Scope<'a>) -> Result<(), Fault> {
        let class = match self.rest.character()? {
            '(' => return self.group(scope),
            '\\' => return self.escape(scope),
            '^' => {
                self.anchor("^", scope);
                return Ok(());
            }
            '$' => {
                self.anchor("$", scope);
                return Ok(());
            }
            '[' => self.rest.class()?,
            '.' if scope.dot_is_all => format!("[{ALL}]"),
            '.' => r"[^\x0A\x0D\x{2028}\x{2029}]".to_owned(),
            sign => Characters::One(sign.into()).text(),
        };
        self.character(&class, scope);
        Ok(())
    }

    fn escape(&mut self, scope: Scope<'a>) -> Result<(), Fault> {
        if let Some(number) = self.referenced_group()? {
            return self.reference(number, scope);
        }
        match ["A", "z", "Z", "b", "B", "Q"].into_iter().find(|it| self.rest.take(it)) {
            Some("A") => self.anchor(r"\A", scope),
            Some("z") => self.anchor(r"\z", scope),
            Some("Z") => self.anchor(r"(?=\n?\z)", scope),
            // The libraries' own boundaries know the letters of all scripts.
            Some("b") => self.anchor(&"(?:(?<=[W])(?![W])|(?<![W])(?=[W]))".replace('W', WORD), scope),
            Some("B") => self.anchor(&"(?:(?<=[W])(?=[W])|(?<![W])(?![W]))".replace('W', WORD), scope),
            Some(_) => {
                while !self.rest.take(r"\E")
                    && let Ok(sign) = self.rest.character()
                {
                    self.character(&Characters::One(sign.into()).text(), scope);
                }
            }
            None => {
                let class = self.rest.escape()?.text();
                self.character(&class, scope);
            }
        }
        Ok(())
    }

    fn group(&mut self, mut scope: Scope<'a>) -> Result<(), Fault> {
        scope.depth += 1;
        if scope.depth > MAX_DEPTH {
            return Err(Fault::TooLarge);
        }
        let (mut captured, mut closing) = (None, ")");
        let start = self.out.deviations.at;
        let asserts = ["?=", "?!", "?>", "?<=", "?<!"].iter().any(|it| self.rest.0.starts_with(it));
        if self.rest.take("?=") {
            // ECMA-262 never backtracks into it.
            self.write(&["(?=(?>"]);
            closing = "))";
        } else if let Some(kind) = ["?!", "?>", "?<=", "?<!"].into_iter().find(|it| self.rest.take(it)) {
            // fancy-regex looks behind by a variable length only for a part without look-around.
            if kind.starts_with("?<") {
                (scope.probe, scope.is_behind) = ("", true);
            }
            self.write(&["(", kind]);
        } else if let Some(flags) = self.rest.between("?", b':', |it| scope.set(it)) {
            self.write(&["(?", flags, ":"]);
        } else {
            captured = Some((self.groups.len(), self.out.bytes, self.references));
            self.groups.push(None);
            self.out.deviations.open_group();
            let name = ["?<", "?P<"].into_iter().find_map(|open| self.rest.between(open, b'>', Some));
            self.names.extend(name.map(|it| (it, self.groups.len())));
            self.write(&["("]);
        }
        self.alternatives(scope)?;
        self.rest.character()?;
        self.write(&[closing]);
        if asserts {
            self.out.deviations.end_assertion(start);
        }
        if let Some((at, bytes, references)) = captured {
            self.groups[at] =
                Some(Group { bytes: self.out.bytes - bytes, has_reference: self.references > references });
        }
        Ok(())
    }

    /// A number without such a group is an octal escape.
    fn referenced_group(&mut self) -> Result<Option<usize>, Fault> {
        if let Some(name) = self.rest.between("k<", b'>', Some) {
            return self.names.get(name).map(|it| Some(*it)).ok_or(Fault::Unsupported);
        }
        let (digits, rest) = self.rest.0.split_at(self.rest.0.bytes().take_while(u8::is_ascii_digit).count());
        let number = digits.parse().ok().filter(|_| !digits.starts_with('0'));
        if let Some(later) = number.filter(|it| *it > self.groups.len()) {
            self.out.deviations.reference(later);
            return Ok(None);
        }
        Ok(number.inspect(|_| self.rest.0 = rest))
    }

    /// A group that has not matched counts as empty. fancy-regex copies the group for each reference when it compiles.
    fn reference(&mut self, number: usize, scope: Scope<'a>) -> Result<(), Fault> {
        if let Some(group) = self.groups[number - 1] {
            if group.has_reference || scope.is_behind {
                return Err(Fault::Unsupported);
            }
            self.write(&[&format!(r"(?({number})\{number}|{})", scope.probe)]);
            self.references += 1;
            self.out.deviations.reference(number);
            self.out.bytes += group.bytes;
            self.out.scans = true;
        }
        self.write(&[scope.probe]);
        Ok(())
    }

    fn bounds(&mut self) -> Option<(u32, Option<u32>)> {
        let short = [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))]
            .into_iter()
            .find(|it| self.rest.take(it.0));
        short.map(|it| it.1).or_else(|| {
            self.rest.between("{", b'}', |counts| {
                let (least, most) = counts.split_once(',').unwrap_or((counts, counts));
                let count = |text: &str| text.parse().ok().filter(|_| !text.starts_with('+'));
                Some((count(least)?, if most.is_empty() { None } else { Some(count(most)?) }))
            })
        })
    }

    fn repeat(
        &mut self,
        (start, bytes, position): (usize, usize, Position),
        (least, most): (u32, Option<u32>),
        scope: Scope<'a>,
    ) -> Result<(), Fault> {
        if most.is_some_and(|it| it < least) {
            return Err(Fault::Malformed);
        }
        self.out.deviations.repeat(position, least, most);
        if scope.is_behind {
            // There the library writes it out.
            self.out.bytes += 8 * CLASS_BYTES + (self.out.bytes - bytes) * most.unwrap_or(least) as usize;
            self.out.scans = true;
        }
        let repeated = &self.out.text[start..];
        let probes = if scope.probe.is_empty() { 0 } else { repeated.matches(scope.probe).count() };
        self.out.repeated_groups = self.out.repeated_groups.max(repeated.matches('(').count() - probes);
        let counts = format!("{{{least},{}}}", most.map(|it| it.to_string()).unwrap_or_default());
        let (opening, closing) = match () {
            () if self.rest.take("?") => ("(?:", "?"),
            () if self.rest.take("+") => ("(?>(?:", ")"),
            () => ("(?:", ""),
        };
        self.out.text.insert_str(start, opening);
        // The library refuses to repeat a lone look-around.
        let probe = if self.out.text[start + opening.len()..].starts_with('(') { scope.probe } else { "" };
        self.write(&[probe, ")", &counts, closing]);
        Ok(())
    }

    fn skip_blank(&mut self) -> bool {
        let before = self.rest.0;
        self.rest.0 = if before.starts_with('#') {
            before.trim_start_matches(|it| it != '\n')
        } else {
            before.trim_start()
        };
        self.rest.0.len() < before.len()
    }

    fn character(&mut self, class: &str, scope: Scope<'a>) {
        self.out.deviations.at.characters += 1;
        self.write(&[class, scope.probe]);
    }

    fn anchor(&mut self, text: &str, scope: Scope<'a>) {
        self.out.deviations.at.assertions += 1;
        self.write(&[text, scope.probe]);
        self.out.bytes += CLASS_BYTES;
    }

    fn write(&mut self, parts: &[&str]) {
        self.out.text.extend(parts.iter().copied());
        self.out.bytes += PART_BYTES + 2 * parts[0].len() + CLASS_BYTES * parts[0].matches(r"\p").count();
    }
}

impl Scope<'_> {
    /// Takes flags such as `i-s`, unless the text is something else.
    fn set<'a>(&mut self, flags: &'a str) -> Option<&'a str> {
        let (on, off) = flags.split_once('-').unwrap_or((flags, ""));
        on.chars().chain(off.chars()).all(|it| "imsxuU".contains(it)).then(|| {
            for (flag, value) in [('s', &mut self.dot_is_all), ('x', &mut self.skips_blanks)] {
                *value = (*value || on.contains(flag)) && !off.contains(flag);
            }
            flags
        })
    }
}
