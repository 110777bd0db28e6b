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
use crate::network::calls;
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

calls! {
    /// Proposes a command to a group that `to` leads. After an [`Unreachable`] the command may or may not have taken
    /// effect.
    propose(ProposeRequest) -> ProposeResponse = client.propose on Control;
    /// Asks the leader of a group for the index that a linearizable read must wait for.
    read_index(ReadIndexRequest) -> ReadIndexResponse = client.read_index on Control;
    /// Asks a node for its information about a group.
    status(StatusRequest) -> StatusResponse = client.status on Control;
    /// Asks the controller whether this node may stop.
    request_stop(StopRequest) -> StopResponse = client.request_stop on Control;
    /// Asks the leader of a group to readmit a voter that has lost its log.
    readmit(ReadmitRequest) -> ReadmitResponse = client.readmit on Control;
    /// Asks the leader of a group to change its members.
    change_members(ChangeMembersRequest) -> ChangeMembersResponse = client.change_members on Control;
}

impl Peers {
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
}

fn client(call: &Call) -> Result<ControlClient<Channel>, Unreachable> {
    let client = ControlClient::new(call.channel()?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE))
}
