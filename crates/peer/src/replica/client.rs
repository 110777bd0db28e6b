//! The follower's side of replication: one connection with one stream.

use futures_util::Stream;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use http_body_util::BodyExt;
use milena_quorum::{NodeId, Unreachable};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody};
use tonic::codegen::Service;
use tonic::codegen::http::{self, HeaderValue, Method, Uri, Version, header};
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::decode::Decoder;
use super::message::{Batches, Positions};
use super::{FRAME, LONGEST_MESSAGE, WINDOW};
use crate::executor::Executor;
use crate::identity::Identity;
use crate::line::reason;
use crate::peer_stream::IDLE_PING;
use crate::purpose::Connector;

/// Longest wait until a leader that has taken the connection takes the stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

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
            .executor(Executor)
            .http2_keep_alive_interval(IDLE_PING)
            .keep_alive_timeout(IDLE_PING)
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .max_frame_size(FRAME);
        let connecting = endpoint.connect_with_connector(Connector::bulk(identity.security(), leader));
        let mut channel = connecting.await.map_err(|error| unreachable(whole(&error)))?;
        let accepted = async {
            poll_fn(|context| channel.poll_ready(context)).await.map_err(|error| whole(&error))?;
            let request = request(identity.call(leader, Outgoing(positions.boxed())));
            let (head, body) = channel.call(request).await.map_err(|error| whole(&error))?.into_parts();
            if let Some(status) = Status::from_header_map(&head.headers) {
                return Err(reason(&status));
            }
            Ok(body)
        };
        let accepted = tokio::time::timeout(OPEN_TIMEOUT, accepted).await;
        let body = accepted.unwrap_or_else(|_| Err("no answer in time".into())).map_err(unreachable)?;
        let answers = stream::try_unfold((body, Decoder::default()), next_message);
        Ok(answers.map(move |answer| answer.map_err(unreachable)).boxed())
    })
}

/// The call as tonic's generated client makes it. That client is not used, because it would copy all records.
fn request(call: Request<Outgoing>) -> http::Request<Body> {
    let (metadata, _, positions) = call.into_parts();
    let encoder = ProstCodec::<Positions, Batches>::default().encoder();
    let body = EncodeBody::new_client(encoder, positions.map(Ok), None, Some(LONGEST_MESSAGE));
    let mut request = http::Request::new(Body::new(body));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static("/milena.replica.Replica/Fetch");
    *request.version_mut() = Version::HTTP_2;
    *request.headers_mut() = metadata.into_headers();
    request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
    request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    request
}

/// The next message with the rest of the stream; `None` at its regular end.
async fn next_message(
    (mut body, mut decoder): (Body, Decoder),
) -> Result<Option<(Batches, (Body, Decoder))>, String> {
    loop {
        if let Some(batches) = decoder.next(LONGEST_MESSAGE)? {
            return Ok(Some((batches, (body, decoder))));
        }
        let Some(frame) = body.frame().await else { return Ok(None) };
        match frame.map_err(|status| reason(&status))?.into_data() {
            Ok(piece) => decoder.push(piece),
            Err(trailers) => {
                let failure = trailers
                    .trailers_ref()
                    .and_then(Status::from_header_map)
                    .filter(|it| it.code() != Code::Ok);
                return failure.map_or(Ok(None), |status| Err(reason(&status)));
            }
        }
    }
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
