//! The follower's side of replication: one connection with one stream.

use futures_util::Stream;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use milena_quorum::{NodeId, Unreachable};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::transport::Endpoint;

use super::message::{Batches, Positions};
use super::{FRAME, LONGEST_MESSAGE, WINDOW};
use crate::generated::replica::replica_client::ReplicaClient;
use crate::identity::{Identity, check_protocol};
use crate::line::reason;
use crate::purpose::Connector;

/// Longest time to connect and open the stream.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection without incoming data is probed after this time, and closed if there is no response within the same
/// time again.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Fetches from the broker `leader` at `address`, over a separate connection that closes with the response stream.
///
/// # Errors
/// [`Unreachable`] if the leader does not answer, or if another node does.
pub async fn fetch(
    identity: &Identity,
    leader: NodeId,
    address: &str,
    positions: impl Stream<Item = Positions> + Send + 'static,
) -> Result<BoxStream<'static, Result<Batches, Unreachable>>, Unreachable> {
    open(identity, leader, address, positions.boxed()).await
}

fn open<'a>(
    identity: &'a Identity,
    leader: NodeId,
    address: &'a str,
    positions: BoxStream<'static, Positions>,
) -> BoxFuture<'a, Result<BoxStream<'static, Result<Batches, Unreachable>>, Unreachable>> {
    Box::pin(async move {
        let unreachable = move |reason: String| Unreachable { node: leader, reason };
        // The stream would keep its connection for ever.
        let positions = positions.take_until(Box::pin(identity.security().outdated()));
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| unreachable(format!("address {address}: {error}")))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .max_frame_size(FRAME);
        let accepted = async {
            let channel = endpoint
                .connect_with_connector(Connector::bulk(identity.security(), leader))
                .await
                .map_err(|error| unreachable(whole(&error)))?;
            let mut client = ReplicaClient::new(channel)
                .max_decoding_message_size(LONGEST_MESSAGE)
                .max_encoding_message_size(LONGEST_MESSAGE);
            let request = identity.call(leader, Outgoing(positions.boxed()));
            let answer = client.fetch(request).await.map_err(|status| unreachable(reason(&status)))?;
            check_protocol(answer.metadata(), leader).map_err(unreachable)?;
            Ok(answer)
        };
        let accepted = tokio::time::timeout(CONNECT_TIMEOUT, accepted).await;
        let answers = accepted.map_err(|_| unreachable("no answer in time".into()))??.into_inner();
        Ok(answers.map(move |answer| answer.map_err(|status| unreachable(reason(&status)))).boxed())
    })
}

/// An error with its causes: tonic only says "transport error", and the cause "connection refused".
fn whole(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |error| error.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// A stream of a named type: with the boxed one, the compiler cannot prove the call's future `Send`.
struct Outgoing(BoxStream<'static, Positions>);

impl Stream for Outgoing {
    type Item = Positions;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Positions>> {
        self.0.poll_next_unpin(context)
    }
}
