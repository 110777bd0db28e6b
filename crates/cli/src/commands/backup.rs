//! `milena backup`

use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::time;
use milena_commands::restore::{BackupArgs, tables};
use milena_tier_manager::{TierError, verify_backup};
use milena_tool_common::output::{self, Align, Format, Table};

use crate::broker_settings::SettingsArgs;

/// The exit code if the store does not answer: `EX_TEMPFAIL`.
const TRY_AGAIN: u8 = 75;
/// The time between two lines of progress, without a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Backups in a store: verify.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Check a backup and show what a restore would give. It needs no cluster, and writes nothing.
    ///
    /// The exit code is 1 if the backup is missing, damaged or too old, and 75 if the store does not answer.
    Verify(VerifyArgs),
}

/// Arguments of `milena backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    backup: BackupArgs,
    /// Download and check all records.
    #[arg(long)]
    deep: bool,
    /// Fail if the backup is older than this, such as 1h.
    #[arg(long, value_name = "SPAN", value_parser = time::parse_span)]
    max_age: Option<Duration>,
    /// A broker's properties file, for the store's credentials.
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// One setting of a broker; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl BackupCommand {
    pub(super) async fn run(self) -> Outcome {
        let Self::Verify(VerifyArgs { backup, deep, max_age, config, mut set, format }) = self;
        let options = backup.options()?;
        set.push(format!("milena.tier.store={}", options.from));
        let settings =
            SettingsArgs { config, set, ..SettingsArgs::default() }.load().map_err(Failure::new)?;
        let style = ProgressStyle::with_template("{bar:40} {bytes} of {total_bytes} verified, {eta} left");
        let (bar, told) = (
            ProgressBar::no_length().with_style(style.expect("the template is valid")),
            Cell::new(Instant::now()),
        );
        let progress = |bytes, total| {
            bar.set_length(total);
            bar.inc(bytes);
            if deep && bar.is_hidden() && told.get().elapsed() > LINE_INTERVAL {
                output::complain!("{} of {} verified", HumanBytes(bar.position()), HumanBytes(total));
                told.set(Instant::now());
            }
        };
        let verified = verify_backup(&settings.broker, &options, deep, &progress).await;
        bar.finish_and_clear();
        let mut verified = verified.map_err(|error| match error {
            TierError::Unavailable(why) => {
                _ = Failure::new(why).hint("the backup is not verified; try again").report();
                Failure::ReportedAs(TRY_AGAIN)
            }
            error => Failure::new(error.to_string()),
        })?;
        if verified.restored.partitions.iter().all(|it| it.start >= it.end) {
            verified.problems.push("the backup has no records".to_owned());
        }
        // Offsets grow older while records are not uploaded.
        let complete_ms = verified.restored.offsets_ms.or(verified.backups_ms.last().copied()).unwrap_or(0);
        if max_age.is_some_and(|it| time::now_ms() - complete_ms > it.as_millis() as i64) {
            verified.problems.push(format!(
                "the store is not known to have all records after {}, which is older than --max-age",
                time::rfc3339(complete_ms)
            ));
        }
        output::print(format, &verified, |it| {
            let mut summary = Table::new(
                ["STORE-ID", "AGE", "BACKUPS", "OLDEST", "CHECKED"].map(|name| (name, Align::Left)),
            );
            let (oldest, checked) = (
                it.backups_ms.last().copied().map(time::rfc3339).unwrap_or_default(),
                if deep { "all bytes" } else { "ends of objects" },
            );
            summary.row([
                it.store_id.clone(),
                format!("{:.0} s", it.age_seconds),
                it.backups_ms.len().to_string(),
                oldest,
                checked.to_owned(),
            ]);
            [summary].into_iter().chain(tables(&it.restored)).collect()
        })?;
        if verified.problems.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(output::printable(&milena_admin::some_of(&verified.problems))))
        }
    }
}
