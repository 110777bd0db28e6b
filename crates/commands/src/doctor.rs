//! `milena doctor`

use clap::Args;
use milena_admin::diagnosis::{self, Area, Diagnosis, Examination, Note};
use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use serde::Serialize;

/// Check hosts, settings, disks, network and cluster, and say what to change: exit code 0 without findings, else 1.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    diagnosis: &'a Diagnosis,
    notes: Vec<Note>,
}

impl DoctorArgs {
    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let mut found = Examination::of(&client).await?;
        let mirrors = found.mirrors(&client).await;
        let mut diagnosis = diagnosis::of(&found);
        diagnosis.check_mirrors(&mirrors);
        diagnosis.check_tiers(&found.tiers(&client).await);
        diagnosis.check_zones(&found, &found.zones(&client).await);
        diagnosis.check_usage(&found, &found.usage(&client).await);
        diagnosis.probe(&client, &found).await;
        let report = Report { diagnosis: &diagnosis, notes: diagnosis::notes(&found) };
        output::print(self.format, &report, tables)?;
        if diagnosis.findings.is_empty() && diagnosis.unchecked.is_empty() {
            Ok(())
        } else {
            Err(Failure::Reported)
        }
    }
}

fn tables(Report { diagnosis, notes }: &Report) -> Vec<Table> {
    let mut table = Table::new(["AREA", "RESULT", "FINDING"].map(|name| (name, Align::Left)));
    let mut row = |cells: [&str; 3]| table.row(cells.map(output::printable));
    let mut areas = Area::ALL;
    areas.sort_by_key(|(area, _)| !diagnosis.findings.iter().any(|it| it.area == *area && it.names_source()));
    for (area, name) in areas {
        let mut findings = diagnosis.findings.iter().filter(|it| it.area == area).peekable();
        if findings.peek().is_none() {
            row([name, if diagnosis.unchecked.is_empty() { "ok" } else { "no-finding" }, ""]);
        }
        for it in findings {
            row([name, "problem", &it.problem]);
            row([name, "fix", &it.fix]);
        }
        for it in notes.iter().filter(|it| it.area == area) {
            row([name, "note", &it.note]);
            row([name, "advice", &it.advice]);
        }
    }
    diagnosis.unchecked.iter().for_each(|what| row(["", "unchecked", what]));
    vec![table]
}
