//! Reads a pattern as `java.util.regex.Pattern` does, and makes its steps.

use std::collections::BTreeMap;

use regex_syntax::hir::ClassUnicode;

use super::class::{self, Folding, negated_if, range};
use super::{Boundary, Part, Pattern, Step};

/// The maximum number of steps of a pattern. A counted repetition copies the steps of its part.
const MAX_STEPS: usize = 20_000;
/// Deepest nesting of groups and classes, which are read by recursion.
const MAX_DEPTH: usize = 50;

type Steps = Vec<Step>;

pub(super) fn parse(text: &str) -> Result<Pattern, String> {
    let text = without_quotes(text);
    let mut parser = Parser { rest: &text, ..Parser::default() };
    let steps = parser.alternatives()?;
    if !parser.rest.is_empty() {
        return Err("a `)` closes no group".to_owned());
    }
    let Parser { groups, names, has_back_references, .. } = parser;
    Ok(Pattern { steps, groups, names, has_back_references })
}

/// Replaces each character between `\Q` and `\E` by an escape.
fn without_quotes(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        if let Some(after) = after.strip_prefix('Q') {
            let (quoted, after) = after.split_once(r"\E").unwrap_or((after, ""));
            plain.extend(quoted.chars().map(|it| format!(r"\x{{{:x}}}", u32::from(it))));
            rest = after;
        } else {
            let mut signs = after.chars();
            plain.push('\\');
            plain.extend(signs.next());
            rest = signs.as_str();
        }
    }
    plain + rest
}

#[derive(Default, Clone, Copy)]
struct Flags {
    any_case: bool,
    unicode_case: bool,
    unicode_classes: bool,
    dot_all: bool,
    multiline: bool,
    comments: bool,
}

#[derive(Default)]
struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    groups: usize,
    names: BTreeMap<String, usize>,
    has_back_references: bool,
    depth: usize,
    /// The steps that repetitions have added.
    copied: usize,
}

/// What a character or an escape stands for, in a class or outside.
enum Member {
    One(char),
    Set(ClassUnicode),
}

impl<'a> Parser<'a> {
    fn alternatives(&mut self) -> Result<Steps, String> {
        let mut all = vec![self.sequence()?];
        while self.take("|") {
            all.push(self.sequence()?);
        }
        let either = |other: Steps, one: Steps| {
            let (fork, jump) = (Step::Fork(1, length(&one) + 2), Step::Jump(length(&other) + 1));
            [vec![fork], one, vec![jump], other].concat()
        };
        Ok(all.into_iter().rev().reduce(either).unwrap_or_default())
    }

    fn sequence(&mut self) -> Result<Steps, String> {
        let mut steps = Vec::new();
        while !matches!(self.peek(), None | Some('|' | ')')) {
            let atom = self.atom()?;
            steps.extend(self.repeated(atom)?);
        }
        Ok(steps)
    }

    fn atom(&mut self) -> Result<Steps, String> {
        let step = match self.next()? {
            '(' => return self.nested(Self::group),
            '[' => Step::Take(self.nested(Self::class)?),
            '.' => Step::Take(class::any(self.flags.dot_all)),
            '^' if self.flags.multiline => Step::Boundary(Boundary::LineBegin),
            '$' if self.flags.multiline => Step::Boundary(Boundary::LineEnd),
            '^' => Step::Boundary(Boundary::Begin),
            '$' => Step::Boundary(Boundary::LastLineEnd),
            sign @ ('*' | '+' | '?' | '{') => return Err(format!("`{sign}` has nothing to repeat")),
            '\\' => self.escaped_step()?,
            sign => Step::Take(self.set(Member::One(sign))),
        };
        Ok(vec![step])
    }

    /// The atom with the repetition that follows it, if one does.
    fn repeated(&mut self, atom: Steps) -> Result<Steps, String> {
        let (least, most) = match () {
            () if self.take("*") => (0, None),
            () if self.take("+") => (1, None),
            () if self.take("?") => (0, Some(1)),
            () if self.take("{") => {
                self.counts().ok_or("a count reads {n}, {n,} or {n,m}, with n up to m")?
            }
            () => return Ok(atom),
        };
        let copies = most.unwrap_or(least).saturating_mul(size(&atom) + 3);
        self.copied = self.copied.saturating_add(copies);
        if self.copied > MAX_STEPS {
            return Err("counts of this size are not supported; use + or *".to_owned());
        }
        let is_lazy = self.take("?");
        let steps = repetition(&atom, least, most, is_lazy);
        Ok(if !is_lazy && self.take("+") { vec![Step::Part(Part::Atomic, steps)] } else { steps })
    }

    fn counts(&mut self) -> Option<(usize, Option<usize>)> {
        let counts = self.until('}').ok()?;
        let (least, most) = counts.split_once(',').unwrap_or((counts, counts));
        let least = least.parse().ok()?;
        let most = if most.is_empty() { None } else { Some(most.parse().ok().filter(|it| *it >= least)?) };
        Some((least, most))
    }

    /// What follows a `(`.
    fn group(&mut self) -> Result<Steps, String> {
        let outer = self.flags;
        let parts = [
            ("?>", Part::Atomic),
            ("?=", Part::Ahead(true)),
            ("?!", Part::Ahead(false)),
            ("?<=", Part::Behind(true)),
            ("?<!", Part::Behind(false)),
        ];
        let steps = if let Some((_, part)) = parts.into_iter().find(|(begin, _)| self.take(begin)) {
            vec![Step::Part(part, self.alternatives()?)]
        } else if self.take("?<") || self.take("?P<") {
            let name = self.until('>')?;
            if self.names.insert(name.to_owned(), self.groups + 1).is_some() {
                return Err(format!("two groups have the name {name}"));
            }
            self.capture()?
        } else if self.take("?") {
            if self.read_flags()? == ')' {
                // These flags last until the end of the enclosing group.
                return Ok(Vec::new());
            }
            self.alternatives()?
        } else {
            self.capture()?
        };
        if !self.take(")") {
            return Err("a group is not closed".to_owned());
        }
        self.flags = outer;
        Ok(steps)
    }

    fn capture(&mut self) -> Result<Steps, String> {
        self.groups += 1;
        let group = self.groups;
        Ok([vec![Step::Open(group)], self.alternatives()?, vec![Step::Close(group)]].concat())
    }

    /// Reads flags such as `i-s`, and returns the character that ends them.
    fn read_flags(&mut self) -> Result<char, String> {
        let mut on = true;
        loop {
            match self.next()? {
                end @ (')' | ':') => return Ok(end),
                '-' => on = false,
                'i' => self.flags.any_case = on,
                'u' => self.flags.unicode_case = on,
                'U' => (self.flags.unicode_classes, self.flags.unicode_case) = (on, on),
                's' => self.flags.dot_all = on,
                'm' => self.flags.multiline = on,
                'x' => self.flags.comments = on,
                flag => return Err(format!("the flag `{flag}` is not supported")),
            }
        }
    }

    /// What follows a `[`.
    fn class(&mut self) -> Result<ClassUnicode, String> {
        let is_negated = self.take("^");
        let (mut operands, mut members) = (Vec::new(), None);
        loop {
            self.peek().ok_or("a `[` is not closed")?;
            // A `]` at the beginning is a member.
            if (members.is_some() || !operands.is_empty()) && self.take("]") {
                break;
            } else if self.take("&&") {
                operands.extend(members.take());
            } else {
                let more = if self.take("[") { self.nested(Self::class)? } else { self.members()? };
                members.get_or_insert_with(ClassUnicode::empty).union(&more);
            }
        }
        let mut common = class::any(true);
        operands.iter().chain(&members).for_each(|it| common.intersect(it));
        Ok(negated_if(is_negated, common))
    }

    /// One member of a class, or a range. A hyphen after a set such as `\w` is a member of its own.
    fn members(&mut self) -> Result<ClassUnicode, String> {
        match self.member()? {
            Member::One(first)
                if !self.rest.starts_with("-]") && !self.rest.starts_with("-[") && self.take("-") =>
            {
                match self.member()? {
                    Member::One(last) if first <= last => {
                        Ok(class::folded(range(first, last), self.folding()))
                    }
                    _ => Err(format!("the range from `{first}` has no valid end")),
                }
            }
            member => Ok(self.set(member)),
        }
    }

    fn member(&mut self) -> Result<Member, String> {
        match self.next()? {
            '\\' => self.escaped_member(),
            sign => Ok(Member::One(sign)),
        }
    }

    /// What follows a backslash outside of a class.
    fn escaped_step(&mut self) -> Result<Step, String> {
        let before = self.rest;
        Ok(match self.next()? {
            'A' => Step::Boundary(Boundary::Begin),
            'z' => Step::Boundary(Boundary::End),
            'Z' => Step::Boundary(Boundary::LastLineEnd),
            letter @ ('b' | 'B') => {
                let word = class::of_letter('w', self.flags.unicode_classes).expect("\\w is a set");
                Step::Boundary(Boundary::Word(word, letter == 'b'))
            }
            'k' if self.take("<") => {
                let name = self.until('>')?;
                let group = *self.names.get(name).ok_or_else(|| format!("no group has the name {name}"))?;
                self.back_reference(group)
            }
            '1'..='9' => {
                self.rest = before;
                let group = self.number(10, usize::MAX, self.groups.max(9) as u32).unwrap_or_default();
                self.back_reference(group as usize)
            }
            _ => {
                self.rest = before;
                let member = self.escaped_member()?;
                Step::Take(self.set(member))
            }
        })
    }

    fn back_reference(&mut self, group: usize) -> Step {
        self.has_back_references = true;
        Step::Again(group, self.folding())
    }

    /// What follows a backslash and stands for characters.
    fn escaped_member(&mut self) -> Result<Member, String> {
        let letter = self.next()?;
        if let Some(set) = class::of_letter(letter, self.flags.unicode_classes) {
            return Ok(Member::Set(set));
        }
        let code = match letter {
            'p' | 'P' => return Ok(Member::Set(negated_if(letter == 'P', self.property()?))),
            't' => Some(9),
            'n' => Some(10),
            'f' => Some(12),
            'r' => Some(13),
            'a' => Some(7),
            'e' => Some(27),
            'c' => Some(u32::from(self.next()?) ^ 64),
            '0' => self.number(8, 3, 255),
            'x' if self.take("{") => u32::from_str_radix(self.until('}')?, 16).ok(),
            'x' => self.hexadecimal(2),
            'u' => self.hexadecimal(4),
            _ if letter.is_ascii_alphanumeric() => return Err(format!("`\\{letter}` is not supported")),
            sign => Some(sign.into()),
        };
        let sign = code.and_then(char::from_u32);
        sign.map(Member::One).ok_or_else(|| format!("the code after `\\{letter}` is not that of a character"))
    }

    fn property(&mut self) -> Result<ClassUnicode, String> {
        let name = if self.take("{") { self.until('}')?.to_owned() } else { self.next()?.to_string() };
        let set = class::of_property(&name, self.flags.unicode_classes);
        let set = set.ok_or_else(|| format!("`\\p{{{name}}}` is not supported"))?;
        Ok(class::folded(set, self.folding()))
    }

    /// The longest number that has no more than `digits` digits and does not exceed `most`.
    fn number(&mut self, radix: u32, digits: usize, most: u32) -> Option<u32> {
        let mut number = None;
        for digit in self.rest.chars().take(digits).map_while(|it| it.to_digit(radix)) {
            let longer = number.unwrap_or(0) * radix + digit;
            if longer > most {
                break;
            }
            (number, self.rest) = (Some(longer), &self.rest[1..]);
        }
        number
    }

    fn hexadecimal(&mut self, digits: usize) -> Option<u32> {
        let (code, rest) = self.rest.split_at_checked(digits)?;
        self.rest = rest;
        u32::from_str_radix(code, 16).ok()
    }

    fn set(&self, member: Member) -> ClassUnicode {
        match member {
            Member::One(sign) => class::folded(range(sign, sign), self.folding()),
            Member::Set(set) => set,
        }
    }

    fn folding(&self) -> Option<Folding> {
        self.flags.any_case.then_some(if self.flags.unicode_case { Folding::Unicode } else { Folding::Ascii })
    }

    fn nested<T>(&mut self, read: fn(&mut Self) -> Result<T, String>) -> Result<T, String> {
        if self.depth == MAX_DEPTH {
            return Err(format!("nesting deeper than {MAX_DEPTH} is not supported"));
        }
        self.depth += 1;
        let found = read(self);
        self.depth -= 1;
        found
    }

    /// The next character that is not part of a comment.
    fn peek(&mut self) -> Option<char> {
        while self.flags.comments && self.rest.starts_with(|it: char| it.is_ascii_whitespace() || it == '#') {
            self.rest = match self.rest.strip_prefix('#') {
                Some(comment) => comment.split_once('\n').map_or("", |(_, rest)| rest),
                None => &self.rest[1..],
            };
        }
        self.rest.chars().next()
    }

    fn take(&mut self, signs: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(signs).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Result<char, String> {
        let sign = self.rest.chars().next().ok_or("the pattern ends too early")?;
        self.rest = &self.rest[sign.len_utf8()..];
        Ok(sign)
    }

    fn until(&mut self, end: char) -> Result<&'a str, String> {
        let (text, rest) = self.rest.split_once(end).ok_or_else(|| format!("a `{end}` is missing"))?;
        self.rest = rest;
        Ok(text)
    }
}

/// The steps that match `atom` from `least` to `most` times.
fn repetition(atom: &[Step], least: usize, most: Option<usize>, is_lazy: bool) -> Steps {
    let mut steps = Steps::new();
    let round = length(atom) + 3;
    let rounds = most.unwrap_or(least + 1);
    for done in 0..rounds {
        let to_end = (rounds - done) as isize * round + isize::from(most.is_none());
        steps.push(match () {
            () if done < least => Step::Jump(1),
            () if is_lazy => Step::Fork(to_end, 1),
            () => Step::Fork(1, to_end),
        });
        steps.push(Step::Round);
        steps.extend_from_slice(atom);
        steps.push(Step::LeaveIfEmpty(to_end - round + 1));
    }
    if most.is_none() {
        steps.push(Step::Jump(-round));
    }
    steps
}

fn length(steps: &[Step]) -> isize {
    steps.len() as isize
}

/// The number of steps, with those within parts.
fn size(steps: &[Step]) -> usize {
    steps.iter().map(|step| if let Step::Part(_, inner) = step { 1 + size(inner) } else { 1 }).sum()
}
