//! The flags of `milena apply`, and the order of its work: read, compare, check, change.

use std::path::PathBuf;

use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{Format, complain, printable};

use crate::findings::{Findings, Remark};
use crate::manifests::Manifests;
use crate::plan::{Action, Plan, Prefix, Scope};
use crate::report::{Report, flush};
use crate::{cluster, files};

/// The exit code of a dry run that has found a difference. 1 is a failure, and 2 a mistake in the flags.
const DIFFERENT: u8 = 3;
const UNCHANGED: &str = "nothing was changed";

/// Make topics, users, ACLs and quotas match Strimzi's KafkaTopic and KafkaUser files.
///
/// All files are checked before anything is changed. Nothing is deleted without --prune.
#[derive(Debug, clap::Args)]
pub struct ApplyArgs {
    /// Files of YAML or JSON, folders with such files, or - for standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Print the difference and change nothing. The exit code is 3 if there is one.
    #[arg(long)]
    dry_run: bool,
    /// Delete what the files lack, for topics and users whose names begin so: topics, settings, passwords, ACLs, quotas.
    /// May be repeated; '*' stands for all names.
    #[arg(long, value_name = "PREFIX")]
    prune: Vec<Prefix>,
    /// Let --prune delete ACLs that deny, too.
    #[arg(long, requires = "prune")]
    prune_deny: bool,
    /// Folder with passwords, as DIR/SECRET/KEY. A new user without one gets a random password in DIR/USER/password.
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    /// Read, compare and set no password: for a job that has no access to them.
    #[arg(long, conflicts_with = "secrets")]
    skip_passwords: bool,
    /// Skip the resources whose label strimzi.io/cluster has another value.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ApplyArgs {
    pub async fn run(self) -> Outcome {
        let findings = &mut Findings::default();
        let manifests = self.read(findings)?;
        let scope = Scope {
            prune: self.prune.clone(),
            prune_deny: self.prune_deny,
            skip_passwords: self.skip_passwords,
        };
        let client = self.connection.open().await?;
        let state = cluster::read(&client, &manifests, &scope, findings).await?;
        let mut plan = Plan::new(&manifests, &state, &scope, findings);
        if self.secrets.is_none() {
            findings.mistakes.extend(missing_passwords(&plan, &manifests));
        }
        cluster::check(&client, &plan.changes, self.dry_run, findings).await?;
        flush(findings, UNCHANGED)?;

        let mut report = Report::new(self.format, &plan.kept);
        if self.dry_run {
            plan.changes.iter().for_each(|it| report.add(&it.action));
            report.end(true, true);
            return if report.count() == 0 { Ok(()) } else { Err(Failure::ReportedAs(DIFFERENT)) };
        }
        if let Some(folder) = &self.secrets {
            files::generate_passwords(&mut plan.changes, folder, findings);
            flush(findings, UNCHANGED)?;
        }
        let sent = cluster::change(&client, &plan.changes, |it| report.add(it), findings).await;
        findings.mistakes.extend(sent.err().map(|error| Remark::general(error.to_string())));
        report.end(false, findings.mistakes.is_empty());
        flush(findings, "the run has stopped halfway")
            .map_err(|it| it.hint("the same command makes the changes that remain"))
    }

    fn read(&self, findings: &mut Findings) -> Outcome<Manifests> {
        let mut manifests = Manifests::of_cluster(self.cluster.clone());
        files::read(&self.files, &mut manifests, findings);
        if !self.skip_passwords {
            files::find_passwords(&mut manifests, self.secrets.as_deref(), findings);
        }
        if !manifests.skipped.is_empty() {
            let kinds: Vec<_> =
                manifests.skipped.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
            complain!("skipped: {}", printable(&kinds.join(", ")));
        }
        flush(findings, UNCHANGED)?;
        // With --prune, the empty output of a failed generator would delete everything.
        match manifests.is_empty() {
            true => Err(Failure::new(format!("the files have no KafkaTopic and no KafkaUser; {UNCHANGED}"))),
            false => Ok(manifests),
        }
    }
}

fn missing_passwords(plan: &Plan, manifests: &Manifests) -> impl Iterator<Item = Remark> {
    plan.changes.iter().filter_map(|change| {
        let Action::SetPassword { user, password: None, .. } = &change.action else { return None };
        // The plan has refused it already, with better advice.
        if manifests.doubt_about_secret(manifests.users[user].secret.as_ref()?).is_some() {
            return None;
        }
        let text = format!(
            "user {user} needs a password: name a Secret, or give --secrets DIR to generate one there"
        );
        Some(Remark { place: change.place.clone(), text })
    })
}
