//! What the tools for consumer groups and share groups have in common.

use std::io::Write;

use milena_admin::{TopicPartition, topics};
use milena_client::Client;
use milena_tool_common::output;
use milena_wire::ErrorCode;

use crate::common::exception::Exception;
use crate::common::options::Refusal;

/// The cell for a missing value.
pub const MISSING: &str = "-";

/// Prints an error where Apache's tool does: on standard output.
pub fn print_error(message: &str) -> std::io::Result<()> {
    let mut out = output::stdout();
    writeln!(out, "\nError: {message}")?;
    out.flush()
}

/// The partitions of `topic` or `topic:0,1`. The inner error says why the topic has none.
pub async fn topic_partitions(
    client: &Client,
    argument: &str,
) -> Result<Result<Vec<TopicPartition>, String>, Refusal> {
    let parts: Vec<&str> = argument.split(':').collect();
    match parts.as_slice() {
        [topic] => {
            let described = topics::describe(client, &[(*topic).to_owned()], 2000).await?;
            match described.into_iter().next() {
                Some(Ok(described)) => {
                    let partitions = described.partitions.iter();
                    Ok(Ok(partitions.map(|it| TopicPartition::new(*topic, it.index)).collect()))
                }
                Some(Err(error)) => Ok(Err(Exception::from(error).to_string())),
                None => {
                    Ok(Err(Exception::of_code(ErrorCode::UnknownTopicOrPartition.code(), None).to_string()))
                }
            }
        }
        [topic, list] => {
            let partition = |text: &str| {
                text.parse().map(|index| TopicPartition::new(*topic, index)).map_err(|_| {
                    Exception::illegal_argument(format!(
                        "Invalid partition '{text}' specified in topic arg '{argument}''"
                    ))
                })
            };
            Ok(Ok(list.split(',').map(partition).collect::<Result<_, _>>()?))
        }
        _ => Err(Exception::illegal_argument(format!(
            "Invalid topic arg '{argument}', expected topic name and partitions"
        ))
        .into()),
    }
}
