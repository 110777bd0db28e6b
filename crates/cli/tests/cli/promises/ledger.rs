//! The recorded promises, and how they are compared with what a build has.

use std::collections::BTreeMap;
use std::path::PathBuf;

/// What is promised: a subject such as `message milena.raft.Vote 1`, and its form, such as `uint64 term`.
pub type Facts = BTreeMap<String, String>;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/upgrades/promises");

/// Subjects that name something inside messages. Their numbers are never used again.
const NUMBERED: [&str; 2] = ["message ", "enum "];

/// What all levels together promise.
#[derive(Debug, Default)]
pub struct Ledger {
    promised: Facts,
    /// Promises that were taken back, with the form that they had.
    withdrawn: Facts,
    faults: Vec<String>,
    /// The file of the newest level.
    newest: PathBuf,
}

impl Ledger {
    /// Reads the files in the order of their levels.
    pub fn load() -> Ledger {
        let mut ledger = Ledger::default();
        for level in 1.. {
            let file = PathBuf::from(format!("{FOLDER}/level-{level}.txt"));
            let Ok(text) = std::fs::read_to_string(&file) else { break };
            ledger.add(&text);
            ledger.newest = file;
        }
        ledger
    }

    /// Takes up the lines of one level: `subject = form`, and with `- ` in front what holds no longer. A comment above
    /// that says why.
    fn add(&mut self, text: &str) {
        let mut explained = false;
        for line in text.lines() {
            let withdrawn = line.strip_prefix("- ");
            match withdrawn.unwrap_or(line).split_once(" = ") {
                _ if line.starts_with('#') => explained = true,
                None => explained = false,
                Some((subject, form)) if withdrawn.is_some() => {
                    if !explained {
                        self.faults.push(format!("{line}: a comment above must say why"));
                    }
                    if self.promised.remove(subject).as_deref() != Some(form) {
                        self.faults.push(format!("{line}: no earlier level promises this"));
                    }
                    self.withdrawn.insert(subject.to_owned(), form.to_owned());
                }
                Some((subject, form)) => {
                    if self.promised.insert(subject.to_owned(), form.to_owned()).is_some() {
                        self.faults.push(format!("{line}: an earlier level has it"));
                    }
                }
            }
        }
    }

    /// Appends to the newest file what it lacks.
    pub fn record_additions(&mut self, current: &Facts) {
        let is_new = |subject: &&String| !self.promised.contains_key(*subject);
        let lines: String = current
            .keys()
            .filter(is_new)
            .map(|subject| format!("{subject} = {}\n", current[subject]))
            .collect();
        self.add(&lines);
        let text = std::fs::read_to_string(&self.newest).unwrap_or_default();
        std::fs::write(&self.newest, text + &lines).unwrap();
    }

    /// A line for each difference.
    pub fn compare(&self, current: &Facts) -> Vec<String> {
        let mut complaints = self.faults.clone();
        for (subject, form) in &self.promised {
            match current.get(subject) {
                Some(now) if now == form => {}
                Some(now) => complaints.push(format!("changed: {subject} = {form} is now {now}")),
                None => complaints.push(format!("gone: {subject} = {form}")),
            }
        }
        for (subject, form) in &self.withdrawn {
            if !is_free_to_go(subject, form, current.get(subject)) {
                complaints.push(format!("not reserved: {subject} = {form}"));
            }
        }
        let is_new = |(subject, _): &(&String, &String)| !self.promised.contains_key(*subject);
        complaints
            .extend(current.iter().filter(is_new).map(|(subject, form)| format!("new: {subject} = {form}")));
        complaints
    }
}

/// Whether a withdrawn promise leaves nothing behind that earlier releases misread: a number in a message is reserved,
/// or has only another name.
fn is_free_to_go(subject: &str, form: &str, now: Option<&String>) -> bool {
    let kind = |form: &str| form.rsplit_once(' ').map(|(kind, _name)| kind.to_owned());
    !NUMBERED.iter().any(|numbered| subject.starts_with(numbered))
        || now.is_some_and(|now| now == "reserved" || kind(now) == kind(form))
}

#[test]
fn changes_are_distinguished_from_additions() {
    const NAME: &str = "message m.A 1 = string name";
    const SIZE: &str = "message m.A 2 = int32 size";
    const SETTING: &str = "setting broker a.b = int, `3`";
    for (later, current, want) in [
        (vec![], vec![NAME, SIZE, SETTING], vec![]),
        (vec![], vec![NAME, SETTING], vec!["gone: message m.A 2 = int32 size"]),
        (
            vec![],
            vec![NAME, "message m.A 2 = string other", "setting broker a.b = int, `4`"],
            vec![
                "changed: message m.A 2 = int32 size is now string other",
                "changed: setting broker a.b = int, `3` is now int, `4`",
            ],
        ),
        (
            vec!["# Four is better.", "- setting broker a.b = int, `3`", "setting broker a.b = int, `4`"],
            vec![NAME, SIZE, "setting broker a.b = int, `4`"],
            vec![],
        ),
        (
            vec!["- setting broker a.b = int, `3`"],
            vec![NAME, SIZE],
            vec!["- setting broker a.b = int, `3`: a comment above must say why"],
        ),
        (
            vec!["# Unused.", "- message m.A 2 = int32 size", "message m.A 2 = reserved"],
            vec![NAME, "message m.A 2 = reserved", SETTING],
            vec![],
        ),
        (
            vec!["# Unused.", "- message m.A 2 = int32 size"],
            vec![NAME, SETTING],
            vec!["not reserved: message m.A 2 = int32 size"],
        ),
        (
            vec![],
            vec![NAME, SIZE, SETTING, "flag topic --new = switch"],
            vec!["new: flag topic --new = switch"],
        ),
        (vec![SIZE], vec![NAME, SIZE, SETTING], vec!["message m.A 2 = int32 size: an earlier level has it"]),
    ] {
        let mut ledger = Ledger::default();
        ledger.add(&[NAME, SIZE, SETTING].join("\n"));
        ledger.add(&later.join("\n"));
        let facts = current.iter().map(|line| line.split_once(" = ").unwrap());
        let facts = facts.map(|(subject, form)| (subject.to_owned(), form.to_owned())).collect();
        assert_eq!(ledger.compare(&facts), want, "{later:?} {current:?}");
    }
}
