//! The balancer: its report, and the settings by which an operator directs it.

use std::time::Duration;

use milena_client::{Client, Error, Target};
use milena_host::Instant;
use milena_metadata::decide::broker_lists::BrokerList;
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::{BalanceReport, DescribeClusterRequest};

use super::check;
use super::configs::{self, Change, Kind};

/// The longest wait for a controller.
const ELECTION: Duration = Duration::from_secs(10);
/// Pause before the report is requested again.
pub const POLL: Duration = Duration::from_millis(500);

/// What the balancer does, and would do if the brokers `also_drained` were drained.
pub async fn report(client: &Client, also_drained: &[i32]) -> Result<BalanceReport, Error> {
    let what = || "ask the balancer".to_owned();
    let began = Instant::now();
    loop {
        let request = DescribeClusterRequest {
            include_balance: true,
            also_drained: also_drained.to_vec(),
            ..Default::default()
        };
        let answer = client.send_to(Target::Any, request).await?;
        if answer.error_code == ErrorCode::NotController.code() && began.elapsed() < ELECTION {
            tokio::time::sleep(POLL).await;
            continue;
        }
        check(what, answer.error_code, answer.error_message.as_deref())?;
        if answer.balance.state.is_empty() {
            let why = "the broker runs a release without a balancer".to_owned();
            return Err(Error::refused(what(), ErrorCode::UnsupportedVersion.code(), Some(why)));
        }
        return Ok(answer.balance);
    }
}

/// Pauses the balancer until a time in milliseconds since 1970; `None` resumes it.
pub async fn pause(client: &Client, until_ms: Option<i64>) -> Result<(), Error> {
    let name = "milena.balance.paused.until.ms".to_owned();
    let change = match until_ms {
        Some(until_ms) => Change::Set(name, until_ms.to_string()),
        None => Change::Unset(name),
    };
    configs::alter(client, Kind::Broker, "", &[change]).await
}

/// Puts brokers on one of the balancer's lists and takes them off the other; with `None`, off both.
pub async fn put_on(client: &Client, wanted: Option<BrokerList>, brokers: &[i32]) -> Result<(), Error> {
    let ids = brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let changes = [BrokerList::Drain, BrokerList::Fill].map(|list| match Some(list) == wanted {
        true => Change::Append(list.setting().to_owned(), ids.clone()),
        false => Change::Subtract(list.setting().to_owned(), ids.clone()),
    });
    configs::alter(client, Kind::Broker, "", &changes).await
}
