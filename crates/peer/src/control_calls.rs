//! Client side of `proto/control.proto`.

use crate::MAX_MESSAGE;
use crate::generated::control::control_client::ControlClient;
use crate::generated::control::{
    ChangeMembersRequest, ChangeMembersResponse, Echoed, FormerAddressesRequest, FormerAddressesResponse,
    FoundingRequest, HelloRequest, HelloResponse, ProposeRequest, ProposeResponse, ReadIndexRequest,
    ReadIndexResponse, ReadmitRequest, ReadmitResponse, StatusRequest, StatusResponse, StopRequest,
    StopResponse,
};
use crate::line::reason;
use crate::network::{Call, Peers, Purpose};
use crate::purpose::Connector;
use crate::security::PeerSecurity;
use futures_util::future::BoxFuture;
use milena_quorum::{Founding, NodeId, Unreachable};
use milena_transport::look_up;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

/// More than a leader needs to have a quorum confirm it in two groups.
const ROUND_TRIPS: u32 = 12;

impl PeerSecurity {
    /// Asks the node at `address` (host:port) for its identity. The error contains the reason if there is no response.
    /// Connection and answer have `max_wait` each, and the answer of a distant node has some round trips more.
    pub fn hello<'a>(
        &'a self,
        address: &'a str,
        request: HelloRequest,
        max_wait: Duration,
    ) -> BoxFuture<'a, Result<HelloResponse, String>> {
        Box::pin(async move {
            let began = Instant::now();
            let mut client = self.control_client(address, max_wait).await?;
            let answer = timeout(max_wait + began.elapsed() * ROUND_TRIPS, client.hello(request)).await;
            answer
                .map_err(|_| "no answer in time")?
                .map(Response::into_inner)
                .map_err(|status| reason(&status))
        })
    }

    /// As [`Self::hello`], for a caller that does not know which node to expect, or that concludes from silence. It asks at
    /// no earlier address of the name, and `max_wait` does not count the look-up.
    pub fn hello_after_look_up<'a>(
        &'a self,
        address: &'a str,
        request: HelloRequest,
        max_wait: Duration,
    ) -> BoxFuture<'a, Result<HelloResponse, String>> {
        Box::pin(async move {
            look_up(address).await.map_err(|error| error.to_string())?;
            self.hello(address, request, max_wait).await
        })
    }

    /// Asks the node at `address` where its cluster was before a copy or a move. The caller limits the time.
    pub fn former_addresses<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, Result<FormerAddressesResponse, String>> {
        Box::pin(async move {
            let mut client = self.control_client(address, Duration::MAX).await?;
            let answer = client.former_addresses(FormerAddressesRequest {}).await;
            answer.map(Response::into_inner).map_err(|status| reason(&status))
        })
    }

    /// Asks the node at `address` for the identity of its history. The caller limits the time.
    pub fn founding<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Founding, String>> {
        Box::pin(async move {
            match self.control_client(address, Duration::MAX).await?.founding(FoundingRequest {}).await {
                Ok(answer) => answer.into_inner().founding.parse().map_err(|error| format!("{error}")),
                Err(status) => Err(reason(&status)),
            }
        })
    }

    async fn control_client(
        &self,
        address: &str,
        max_wait: Duration,
    ) -> Result<ControlClient<Channel>, String> {
        let endpoint =
            Endpoint::from_shared(format!("http://{address}")).map_err(|error| error.to_string())?;
        let mut connector = Connector::control(self, None);
        connector.max_wait = max_wait;
        let channel = endpoint.connect_with_connector(connector).await.map_err(|error| {
            let status = Status::from_error(Box::new(error));
            reason(&status)
        })?;
        Ok(ControlClient::new(channel))
    }
}

impl Peers {
    /// Proposes a command to a group that `to` leads. After an [`Unreachable`] the command may or may not have taken
    /// effect.
    pub fn propose(
        &self,
        to: NodeId,
        request: ProposeRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<ProposeResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Control);
            let request = call.request(request);
            call.within(max_wait, client(&call)?.propose(request)).await
        })
    }

    /// Asks the leader of a group for the index that a linearizable read must wait for.
    pub fn read_index(
        &self,
        to: NodeId,
        request: ReadIndexRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<ReadIndexResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Control);
            let request = call.request(request);
            call.within(max_wait, client(&call)?.read_index(request)).await
        })
    }

    /// Asks a node for its information about a group.
    pub fn status(
        &self,
        to: NodeId,
        request: StatusRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<StatusResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Control);
            let request = call.request(request);
            call.within(max_wait, client(&call)?.status(request)).await
        })
    }

    /// Sends messages to a node and back, on a new connection. Each has a size and a time limit. Returns their round trips,
    /// up to the first one that fails.
    pub fn echo<const N: usize>(
        &self,
        to: NodeId,
        messages: [(usize, Duration); N],
    ) -> BoxFuture<'_, [Option<Duration>; N]> {
        Box::pin(async move {
            let (call, mut times) = (self.call_apart(to, Purpose::Control), [None; N]);
            let Ok(mut client) = client(&call) else { return times };
            for (time, (size, max_wait)) in times.iter_mut().zip(messages) {
                let (began, request) =
                    (Instant::now(), call.request(Echoed { padding: vec![0; size].into() }));
                if call.within(max_wait, client.echo(request)).await.is_err() {
                    break;
                }
                *time = Some(began.elapsed());
            }
            times
        })
    }

    /// Asks the controller whether this node may stop.
    pub fn request_stop(
        &self,
        to: NodeId,
        request: StopRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<StopResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Control);
            let request = call.request(request);
            call.within(max_wait, client(&call)?.request_stop(request)).await
        })
    }

    /// Asks the leader of a group to readmit a voter that has lost its log.
    pub fn readmit(
        &self,
        to: NodeId,
        request: ReadmitRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<ReadmitResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Control);
            let request = call.request(request);
            call.within(max_wait, client(&call)?.readmit(request)).await
        })
    }

    /// Asks the leader of a group to change its members.
    pub fn change_members(
        &self,
        to: NodeId,
        request: ChangeMembersRequest,
        max_wait: Duration,
    ) -> BoxFuture<'_, Result<ChangeMembersResponse, Unreachable>> {
        Box::pin(async move {
            let call = self.call(to, Purpose::Control);
            let request = call.request(request);
            call.within(max_wait, client(&call)?.change_members(request)).await
        })
    }
}

fn client(call: &Call) -> Result<ControlClient<Channel>, Unreachable> {
    let client = ControlClient::new(call.channel()?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE))
}
