//! `milena import`: takes over the directories of a stopped Apache Kafka.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use milena_admin::counted;
use milena_admin::failure::{Failure, Outcome};
use milena_config::BrokerConfig;
use milena_import::{Depth, Error, Summary, Survey, tree};
use milena_tool_common::output::{self, Format, complain, printable};
use serde::Serialize;

/// Exit code if the directories cannot be read, or hold no Apache Kafka.
const UNREADABLE: u8 = 2;
/// Interval between lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Most obstacles on the page; JSON has all.
const SHOWN_OBSTACLES: usize = 20;

/// Take over the directories of a stopped Apache Kafka, with topics, offsets, groups, transactions, users and ACLs.
///
/// Apache's files are not changed: Milena's are hard links in a folder `milena` of each directory. Run it on every node,
/// then start `milena serve` with the same server.properties. Exit code 0: it can be imported or is, 1: it cannot,
/// 2: the directories cannot be read or hold no Apache Kafka.
#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    /// All directories of one node: those of log.dirs, and metadata.log.dir.
    #[arg(value_name = "DIR", required = true, value_delimiter = ',')]
    dirs: Vec<PathBuf>,
    /// Only say what would be taken over, what not, and why. Changes nothing.
    #[arg(long, conflicts_with_all = ["undo", "finish"])]
    check: bool,
    /// Verify the checksum of every batch, however long that takes.
    #[arg(long, conflicts_with_all = ["undo", "finish"])]
    verify: bool,
    /// Remove Milena's folders, so that Apache Kafka starts as it was stopped.
    #[arg(long, conflicts_with = "finish")]
    undo: bool,
    /// Let --undo give up the records that were written since the import.
    #[arg(long, requires = "undo")]
    discard: bool,
    /// Remove Apache's files to free their space, also while Milena runs. There is no --undo afterwards.
    #[arg(long)]
    finish: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t, conflicts_with_all = ["undo", "finish"])]
    format: Format,
}

/// The JSON of a check or an import.
#[derive(Serialize)]
struct Page {
    result: ImportStatus,
    #[serde(flatten)]
    summary: Summary,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum ImportStatus {
    Importable,
    Imported,
    AlreadyImported,
    Refused,
    Unreadable,
}

impl ImportArgs {
    pub fn run(self) -> Outcome {
        let failure = |error: Error| Failure::new(printable(&error.to_string()));
        if self.undo {
            let records = tree::undo(&self.dirs, self.discard).map_err(failure)?;
            return output::say(format_args!(
                "Milena's folders are removed, with {} written since the import, and with all later changes of groups' \
                 offsets, topics, settings and users. Apache Kafka starts as it was stopped.",
                counted(records as usize, "record")
            ));
        }
        if self.finish {
            let (freed, kept) = tree::finish(&self.dirs).map_err(failure)?;
            for path in kept {
                output::say(format_args!("{path:?} is kept: it was not imported."))?;
            }
            return output::say(format_args!(
                "Apache Kafka's files are removed; that has freed {}.",
                size(freed)
            ));
        }
        let page = self.import();
        match self.format {
            Format::Json => output::print(Format::Json, &page, |_| Vec::new())?,
            Format::Table => page.write_to(&mut output::stdout())?,
        }
        match page.result {
            ImportStatus::Importable | ImportStatus::Imported | ImportStatus::AlreadyImported => Ok(()),
            ImportStatus::Refused => Err(Failure::Reported),
            ImportStatus::Unreadable => Err(Failure::ReportedAs(UNREADABLE)),
        }
    }

    fn import(&self) -> Page {
        let mut summary = Summary { directories: self.dirs.clone(), ..Summary::default() };
        if self.dirs.iter().all(|dir| tree::is_imported(dir)) {
            return Page { result: ImportStatus::AlreadyImported, summary };
        }
        let mut shown = Instant::now();
        let mut progress = |step: &str, done: usize, all: usize| {
            if shown.elapsed() >= PROGRESS_INTERVAL {
                shown = Instant::now();
                complain!("{step}: {done} of {all} partitions");
            }
        };
        let config = BrokerConfig::new(Default::default()).expect("the defaults are valid");
        let depth = if self.verify { Depth::Everything } else { Depth::Bounded };
        let result = Survey::of(&self.dirs, &config, depth, &mut progress).and_then(|survey| {
            summary = survey.summary.clone();
            match () {
                () if !summary.obstacles.is_empty() => Ok(ImportStatus::Refused),
                () if self.check => Ok(ImportStatus::Importable),
                () => tree::build(&survey, &mut progress).map(|()| ImportStatus::Imported),
            }
        });
        let result = result.unwrap_or_else(|error| {
            summary.obstacles.push(error.to_string());
            if error.is_unreadable() && summary.cluster_id.is_empty() {
                ImportStatus::Unreadable
            } else {
                ImportStatus::Refused
            }
        });
        Page { result, summary }
    }
}

impl Page {
    fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        let it = &self.summary;
        let mut lines = Vec::new();
        if !it.cluster_id.is_empty() {
            let stop = match it.stopped_cleanly {
                Some(true) => "a broker that stopped cleanly",
                Some(false) => "a broker that did not stop cleanly",
                None => "a controller",
            };
            writeln!(
                out,
                "Apache Kafka, cluster {}, node {}: {stop}",
                printable(&it.cluster_id),
                it.node_id
            )?;
            lines.extend(self.taken_over().map(|text| ("taken over", text)));
        }
        let copied = Vec::from_iter(it.copied()).join(", ");
        lines.extend((!copied.is_empty()).then_some(("copied", copied)));
        lines.extend(it.left_out.iter().map(|text| ("left out", text.clone())));
        lines.extend(it.notes.iter().map(|text| ("note", text.clone())));
        lines.extend(it.obstacles.iter().take(SHOWN_OBSTACLES).map(|text| ("stops it", text.clone())));
        if let Some(more) = it.obstacles.len().checked_sub(SHOWN_OBSTACLES).filter(|more| *more > 0) {
            lines.push(("stops it", format!("{more} more; --format json has all")));
        }
        for (label, text) in lines {
            writeln!(out, "  {label:<12}{}", printable(&text))?;
        }
        let conclusion = match self.result {
            ImportStatus::Importable => "It can be imported. Nothing was changed.",
            ImportStatus::Imported => {
                "Imported. Start `milena serve` with the same settings; `milena import --undo` goes back."
            }
            ImportStatus::AlreadyImported => "Already imported. Nothing was changed.",
            ImportStatus::Refused | ImportStatus::Unreadable => {
                "It cannot be imported. Apache Kafka's files are unchanged."
            }
        };
        writeln!(out, "{conclusion}")?;
        out.flush()
    }

    fn taken_over(&self) -> impl Iterator<Item = String> {
        let it = &self.summary;
        let here = if it.brokers == [it.node_id] { "" } else { " on this node" };
        [
            format!(
                "{}; {} with {}{here}",
                counted(it.topics, "topic"),
                counted(it.partitions, "partition"),
                size(it.bytes)
            ),
            format!(
                "{} with {}{here}; members join again",
                counted(it.groups, "group"),
                counted(it.offsets, "offset")
            ),
            format!(
                "{}{here}, {} with an unfinished transaction",
                counted(it.transactional_ids, "transactional id"),
                it.unfinished_transactions
            ),
            format!(
                "{}, {}, {}",
                counted(it.users, "SCRAM user"),
                counted(it.acls, "ACL"),
                counted(it.quotas, "quota")
            ),
        ]
        .into_iter()
    }
}

fn size(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}
