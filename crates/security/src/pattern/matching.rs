//! Matches by backtracking, in Java's order, so that the groups capture the same texts.

use std::collections::BTreeSet;

use super::class::{self, Folding, LINE_TERMINATORS};
use super::{Boundary, Groups, Part, Pattern, Step};

/// The maximum number of steps for one text. Ordinary rules need a few thousand, and the text comes from a client.
const MAX_WORK: usize = 1_000_000;

/// The pattern needs too many steps for this text. It may match or not.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooComplex;

/// The matches of one pattern in one text. Positions count characters.
pub(crate) struct Search<'a> {
    pattern: &'a Pattern,
    text: &'a [char],
    work_left: usize,
}

/// One path through the steps.
#[derive(Clone)]
struct Path {
    step: usize,
    at: usize,
    groups: Groups,
    /// Where each group was opened last.
    opened: Vec<usize>,
    /// How many of the innermost open rounds have matched no character so far.
    empty_rounds: usize,
}

impl<'a> Search<'a> {
    pub fn new(pattern: &'a Pattern, text: &'a [char]) -> Self {
        Self { pattern, text, work_left: MAX_WORK }
    }

    /// Whether the pattern matches the whole text.
    pub fn matches_all(&mut self) -> Result<bool, TooComplex> {
        Ok(self.run(&self.pattern.steps, self.path(0), Some(self.text.len()))?.is_some())
    }

    /// The first match that begins at `from` or later.
    pub fn find(&mut self, from: usize) -> Result<Option<Groups>, TooComplex> {
        for begin in from..=self.text.len() {
            if let Some(mut path) = self.run(&self.pattern.steps, self.path(begin), None)? {
                path.groups[0] = Some(begin..path.at);
                return Ok(Some(path.groups));
            }
        }
        Ok(None)
    }

    fn path(&self, at: usize) -> Path {
        let groups = self.pattern.groups + 1;
        Path { step: 0, at, groups: vec![None; groups], opened: vec![0; groups], empty_rounds: 0 }
    }

    /// The first path that passes all steps, and stops at `end` if one is given.
    fn run(&mut self, steps: &[Step], first: Path, end: Option<usize>) -> Result<Option<Path>, TooComplex> {
        // A fork that has failed at a position fails there again, unless groups matter. Skipping it keeps nested
        // repetitions from taking exponential time.
        let mut tried = BTreeSet::new();
        let mut waiting = vec![first];
        'paths: while let Some(mut path) = waiting.pop() {
            while let Some(step) = steps.get(path.step) {
                self.spend(1)?;
                if let Step::Fork(_, second) = step {
                    if !self.pattern.has_back_references
                        && !tried.insert((path.step, path.at, path.empty_rounds))
                    {
                        continue 'paths;
                    }
                    // The work bounds the memory of waiting paths too.
                    self.spend(path.groups.len())?;
                    waiting.push(Path { step: path.step.wrapping_add_signed(*second), ..path.clone() });
                }
                let Some(jump) = self.perform(step, &mut path)? else { continue 'paths };
                path.step = path.step.wrapping_add_signed(jump);
            }
            if end.is_none_or(|end| path.at == end) {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Returns the jump to the next step; nothing if the path fails.
    fn perform(&mut self, step: &Step, path: &mut Path) -> Result<Option<isize>, TooComplex> {
        let mut end = Some(path.at);
        match step {
            Step::Fork(jump, _) | Step::Jump(jump) => return Ok(Some(*jump)),
            Step::LeaveIfEmpty(jump) if path.empty_rounds > 0 => {
                path.empty_rounds -= 1;
                return Ok(Some(*jump));
            }
            Step::LeaveIfEmpty(_) => {}
            Step::Round => path.empty_rounds += 1,
            Step::Open(group) => path.opened[*group] = path.at,
            Step::Close(group) => path.groups[*group] = Some(path.opened[*group]..path.at),
            Step::Take(set) => {
                end = self.text.get(path.at).filter(|it| class::contains(set, **it)).map(|_| path.at + 1);
            }
            Step::Again(group, folding) => end = self.again(*group, *folding, path)?,
            Step::Boundary(boundary) => end = end.filter(|at| self.is_at(boundary, *at)),
            Step::Part(part, steps) => end = self.part(*part, steps, path)?,
        }
        let Some(end) = end else { return Ok(None) };
        if end > path.at {
            (path.at, path.empty_rounds) = (end, 0);
        }
        Ok(Some(1))
    }

    /// The end position of a back reference to a group, if it matches here.
    fn again(
        &mut self,
        group: usize,
        folding: Option<Folding>,
        path: &Path,
    ) -> Result<Option<usize>, TooComplex> {
        let Some(Some(group)) = path.groups.get(group) else { return Ok(None) };
        self.spend(group.len())?;
        let same = |(one, other): (&char, &char)| match folding {
            None => one == other,
            Some(Folding::Ascii) => one.eq_ignore_ascii_case(other),
            Some(Folding::Unicode) => one.to_lowercase().eq(other.to_lowercase()),
        };
        let end = path.at + group.len();
        let found = self.text.get(path.at..end);
        Ok(found.filter(|it| it.iter().zip(&self.text[group.clone()]).all(same)).map(|_| end))
    }

    /// Where the path continues after a part. It keeps the groups that the part has captured.
    fn part(&mut self, part: Part, steps: &[Step], path: &mut Path) -> Result<Option<usize>, TooComplex> {
        let (first, end) = if matches!(part, Part::Behind(_)) { (0, Some(path.at)) } else { (path.at, None) };
        let mut found = None;
        for at in (first..=path.at).rev() {
            self.spend(1)?;
            found = self.run(steps, Path { step: 0, at, empty_rounds: 0, ..path.clone() }, end)?;
            if found.is_some() {
                break;
            }
        }
        let end = match part {
            Part::Atomic => found.as_ref().map(|it| it.at),
            Part::Ahead(wanted) | Part::Behind(wanted) => (found.is_some() == wanted).then_some(path.at),
        };
        if let Some(found) = found {
            path.groups = found.groups;
        }
        Ok(end)
    }

    fn is_at(&self, boundary: &Boundary, at: usize) -> bool {
        let (before, rest) = (self.text[..at].last(), &self.text[at..]);
        let is_within_crlf = before == Some(&'\r') && rest.first() == Some(&'\n');
        let ends_line =
            |sign: Option<&char>| !is_within_crlf && sign.is_some_and(|it| LINE_TERMINATORS.contains(it));
        match boundary {
            Boundary::Begin => at == 0,
            Boundary::End => rest.is_empty(),
            Boundary::LastLineEnd => {
                matches!(rest, [] | ['\r', '\n']) || (rest.len() == 1 && ends_line(rest.first()))
            }
            Boundary::LineBegin => !rest.is_empty() && (at == 0 || ends_line(before)),
            Boundary::LineEnd => rest.is_empty() || ends_line(rest.first()),
            Boundary::Word(word, wanted) => {
                let is_word = |sign: Option<&char>| sign.is_some_and(|it| class::contains(word, *it));
                (is_word(before) != is_word(rest.first())) == *wanted
            }
        }
    }

    fn spend(&mut self, work: usize) -> Result<(), TooComplex> {
        self.work_left = self.work_left.checked_sub(work).ok_or(TooComplex)?;
        Ok(())
    }
}
