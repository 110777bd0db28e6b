//! One client connection: reads requests and sends the responses in the order of the requests.
//!
//! A request begins when the earlier ones are answered, unless [`pipelines`] lets it begin before.
//!
//! A single task serves the connection, so that a request with an immediate response needs no hand-over between
//! threads.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::Bytes;
use milena_replica_manager::client_link::ClientLink;
use milena_server_common::memory_budget::{Charge, MemoryBudget};
use milena_transport::Stream;
use milena_wire::ApiKey;
use smallvec::SmallVec;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, Sleep};
use tracing::debug;

use crate::api::response::{Outcome, Started};
use crate::network::alternatives::Alternatives;
use crate::network::dispatch::Dispatcher;
use crate::network::dispatch::request_clock::{AnsweredRequest, RequestClock};
use crate::network::dispatch::unserved_clients::UnservedClients;
use crate::network::frames::{FrameError, FrameReader};
use crate::network::limits::address_limit::AddressLimit;
use crate::network::limits::admission;
use crate::network::limits::connection_gate::ConnectionGate;
use crate::network::limits::connection_limit::ConnectionLimit;
use crate::network::login::pending_logins::PendingLogins;
use crate::network::pipelines;
use crate::network::writing::write_all;
use crate::quotas::users::SERVED;

/// Limit of the requests in progress on one connection. Beyond it, nothing more is read until responses have been sent;
/// librdkafka would otherwise send up to a million requests.
const IN_FLIGHT: usize = 256;

/// Longest wait until a client closes its side of a connection that it must open again.
const LINGER: Duration = Duration::from_secs(5);

/// Limits that all connections share.
#[derive(Clone)]
pub struct Limits {
    /// `socket.request.max.bytes`.
    pub request_max_bytes: usize,
    /// `connections.max.idle.ms`: for clients that send nothing, and for those that do not read their responses.
    pub max_idle: Duration,
    /// Bytes of requests in memory, of all connections together.
    pub budget: MemoryBudget,
    /// As `budget`, for clients that have not logged in.
    pub login_budget: MemoryBudget,
    /// Bytes of responses that wait to be sent, of all connections together. Fetches return less data or wait
    /// for it; other requests do not.
    pub answers: MemoryBudget,
    /// Bytes of responses of one connection that may wait to be sent before further requests are started.
    pub answer_bytes: usize,
    /// Limits the number of connections.
    pub connection_limit: Arc<ConnectionLimit>,
    /// Limits the number of connections whose clients have not logged in.
    pub pending_logins: Arc<PendingLogins>,
    /// Limits the number of connections of one address.
    pub address_limit: Arc<AddressLimit>,
    /// Closes connections when clients should use other brokers.
    pub connection_gate: Arc<ConnectionGate>,
    /// Limits the log lines about clients that cannot be served.
    pub unserved: Arc<UnservedClients>,
    /// The listeners for clients that speak the wrong protocol.
    pub alternatives: Arc<Alternatives>,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error(transparent)]
    Input(#[from] FrameError),
    #[error("writing to the connection failed: {0}")]
    Output(std::io::Error),
    #[error("{0}")]
    Refused(&'static str),
    #[error("idle for connections.max.idle.ms")]
    Idle,
    #[error("closed by the client")]
    Client,
    #[error("the client must refresh its metadata")]
    Outdated,
}

/// Serves a connection until either side ends it, or until the future is dropped.
pub(crate) async fn serve(
    mut stream: Stream,
    mut frames: FrameReader,
    dispatcher: Dispatcher,
    limits: Limits,
) {
    let counted =
        admission::within_budget(&dispatcher, &mut stream, &mut frames, &limits.connection_limit).await;
    let Some(counted) = counted else { return };
    let peer = stream.peer_addr().map_or_else(|_| "unknown".to_owned(), |address| address.to_string());
    let alternatives = Arc::clone(&limits.alternatives);
    let answered = |request: &AnsweredRequest| dispatcher.answered(request);
    let start = |frame| dispatcher.start(frame);
    let mut connection = Connection::new(stream, frames, start, answered, limits);
    connection.link = dispatcher.link();
    let end = SERVED.scope(Arc::clone(&counted.0), connection.run()).await;
    if matches!(end, End::Outdated) {
        // Closing with unread requests resets the connection. The client could lose responses, and repeat their batches.
        let linger = async {
            connection.stream.shutdown().await?;
            tokio::io::copy(&mut connection.stream, &mut tokio::io::sink()).await
        };
        let _ = tokio::time::timeout(LINGER, linger).await;
    }
    if let End::Input(error) = &end {
        dispatcher.log_foreign_input(error, &alternatives);
    }
    debug!(%peer, reason = %end, "connection ended");
}

/// The requests in progress, oldest first. A single one needs no memory of its own.
type UnderWay = SmallVec<Started, 1>;

/// One connection. `start` gets each frame, and `answered` the times of each request.
struct Connection<S, A> {
    stream: Stream,
    frames: FrameReader,
    under_way: UnderWay,
    /// The API of the latest request that was not answered at once.
    waiting: Option<ApiKey>,
    /// A request that waits for the answers to those in `under_way`. No further one is read meanwhile.
    next: Option<Bytes>,
    /// Bytes of the responses in `under_way`.
    ready_bytes: usize,
    /// Accounts for these bytes and for those of the current response that the client has not yet read.
    unsent: Charge,
    /// No request is read or started before this time.
    muted_until: Option<Instant>,
    clock: RequestClock,
    link: Arc<ClientLink>,
    start: S,
    answered: A,
    limits: Limits,
}

impl<S, A> Drop for Connection<S, A> {
    fn drop(&mut self) {
        self.stream.announce_end();
    }
}

impl<S: Fn(Bytes) -> Started, A: Fn(&AnsweredRequest)> Connection<S, A> {
    fn new(stream: Stream, frames: FrameReader, start: S, answered: A, limits: Limits) -> Self {
        Self {
            stream,
            frames,
            under_way: UnderWay::new(),
            waiting: None,
            next: None,
            ready_bytes: 0,
            unsent: limits.answers.charge(),
            muted_until: None,
            link: Arc::default(),
            clock: RequestClock::new(Instant::now()),
            start,
            answered,
            limits,
        }
    }

    async fn run(&mut self) -> End {
        let mut idle_timer = pin!(tokio::time::sleep(self.limits.max_idle));
        loop {
            if let Err(end) = self.turn(idle_timer.as_mut()).await {
                return end;
            }
        }
    }

    /// Starts complete requests, sends ready responses, then waits for more input or for the oldest response.
    async fn turn(&mut self, idle_timer: Pin<&mut Sleep>) -> Result<(), End> {
        self.muted_until = self.muted_until.filter(|until| *until > Instant::now());
        while self.muted_until.is_none()
            && self.under_way.len() < IN_FLIGHT
            && self.ready_bytes < self.limits.answer_bytes
            && !self.is_gated()
            && let Some(frame) =
                self.next.take().map_or_else(|| self.frames.next_frame(), |it| Ok(Some(it)))?
        {
            let api = frame.first_chunk().and_then(|key| ApiKey::from_code(i16::from_be_bytes(*key)));
            if !self.may_begin(api) {
                self.next = Some(frame);
                break;
            }
            let (bytes, started) = (frame.len(), (self.start)(frame));
            self.clock.started(api, bytes, matches!(started, Started::Done(_)), Instant::now());
            match &started {
                Started::Done(Outcome::Throttled(_, pause)) => self.mute(*pause),
                Started::Done(_) => {}
                Started::Waiting(_) | Started::BlocksLater(_) => self.waiting = api,
            }
            self.ready_bytes += started.ready_bytes();
            self.under_way.push(started);
        }
        if self.send_ready().await? {
            return Ok(());
        }
        if let Some(until) = self.muted_until {
            let is_idle = self.under_way.is_empty();
            let settled = poll_fn(|context| settle(&mut self.under_way, &mut self.ready_bytes, context));
            tokio::select! {
                () = settled, if !is_idle => {}
                () = tokio::time::sleep_until(until) => {}
                // The client may be gone long before. If it is not, it connects again, and is still throttled.
                () = tokio::time::sleep(self.limits.max_idle), if is_idle => return Err(End::Idle),
            }
            self.clock.woke(true, Instant::now());
            return Ok(());
        }
        let may_read = self.under_way.len() < IN_FLIGHT && !self.is_gated() && self.next.is_none();
        self.stream.expect_bytes(self.frames.missing());
        let (frames, stream) = (&mut self.frames, &mut self.stream);
        let (under_way, ready_bytes) = (&mut self.under_way, &mut self.ready_bytes);
        let is_idle = under_way.is_empty();
        let settled = poll_fn(|context| settle(under_way, ready_bytes, context));
        let mut has_input = true;
        match is_idle {
            false => tokio::select! {
                biased;
                () = settled => has_input = false,
                filled = frames.fill(stream), if may_read => if !filled? { return Err(End::Client) },
            },
            true => tokio::select! {
                biased;
                () = self.link.ending() => return Err(End::Outdated),
                filled = frames.fill(stream) => if !filled? { return Err(End::Client) },
                () = idle_for(self.limits.max_idle, idle_timer) => return Err(End::Idle),
            },
        }
        self.clock.woke(has_input, Instant::now());
        Ok(())
    }

    /// Reads no further request for this time, or longer if an earlier response said so.
    fn mute(&mut self, pause: Duration) {
        self.muted_until = self.muted_until.max(Some(Instant::now() + pause));
    }

    fn may_begin(&self, api: Option<ApiKey>) -> bool {
        api.zip(self.waiting).is_some_and(|(api, waiting)| pipelines::runs_behind(api, waiting))
            || self
                .under_way
                .iter()
                .all(|it| matches!(it, Started::Done(Outcome::Answer(_) | Outcome::Silence)))
    }

    /// Whether the newest request does not allow others to start yet, or the connection must end.
    fn is_gated(&self) -> bool {
        matches!(self.under_way.last(), Some(Started::BlocksLater(_) | Started::Done(Outcome::Close(_))))
            || self.link.must_end()
    }

    /// Sends the ready responses at the head of the queue. Returns whether there were any.
    async fn send_ready(&mut self) -> Result<bool, End> {
        let (mut slices, mut settled) = (Vec::new(), 0);
        let (mut refused, mut longest_pause) = (None, None);
        for started in &mut self.under_way {
            self.ready_bytes = self.ready_bytes.saturating_sub(started.ready_bytes());
            let Started::Done(outcome) = started else { break };
            settled += 1;
            let answer = match outcome {
                Outcome::Answer(answer) => answer,
                Outcome::Throttled(answer, pause) => {
                    longest_pause = longest_pause.max(Some(*pause));
                    answer
                }
                Outcome::Silence => continue,
                Outcome::Close(why) => {
                    refused = Some(*why);
                    break;
                }
            };
            match slices.is_empty() {
                true => slices = std::mem::take(answer),
                false => slices.append(answer),
            }
        }
        self.under_way.drain(..settled);
        if let Some(pause) = longest_pause {
            self.mute(pause);
        }
        let (unsent, behind) = (&mut self.unsent, self.ready_bytes);
        let waits = |left| unsent.set(behind + left);
        let Limits { max_idle, answers, .. } = &self.limits;
        write_all(&mut self.stream, slices.into(), *max_idle, answers, waits).await.map_err(End::Output)?;
        self.unsent.set(self.ready_bytes);
        if settled > 0 {
            self.clock.sent(settled, Instant::now(), &self.answered);
        }
        match refused {
            Some(why) => Err(End::Refused(why)),
            None => Ok(settled > 0),
        }
    }
}

/// Completes after `max_idle`. All waits of a connection share `timer`, which is moved only when it expires: that is
/// cheaper than a new timer for each request.
async fn idle_for(max_idle: Duration, mut timer: Pin<&mut Sleep>) {
    let began = Instant::now();
    loop {
        timer.as_mut().await;
        match max_idle.checked_sub(began.elapsed()) {
            Some(left) if !left.is_zero() => timer.set(tokio::time::sleep(left)),
            _ => return,
        }
    }
}

/// Polls the oldest request that is in progress, and the gate of the newest. Ready when responses can be sent, or when
/// the gate has opened. Adds the bytes of the responses to `ready_bytes`.
fn settle(under_way: &mut UnderWay, ready_bytes: &mut usize, context: &mut TaskContext<'_>) -> Poll<()> {
    let mut settled = Poll::Pending;
    if let Some(newest) = under_way.last_mut()
        && let Started::BlocksLater(gate) = newest
        && let Poll::Ready(opened) = gate.as_mut().poll(context)
    {
        *newest = opened;
        *ready_bytes += newest.ready_bytes();
        settled = Poll::Ready(());
    }
    for started in under_way {
        if let Started::Waiting(pending) = started
            && let Poll::Ready(outcome) = pending.as_mut().poll(context)
        {
            *started = Started::Done(outcome);
            *ready_bytes += started.ready_bytes();
        }
        let Started::Done(_) = started else { break };
        settled = Poll::Ready(());
    }
    settled
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use futures_util::FutureExt;
    use tokio::io::AsyncReadExt;
    use tokio::sync::oneshot;

    use super::*;
    use milena_server_common::testing::connected;

    /// Sends these requests at once. Each waits until the test completes it. Returns how many have begun at first, and
    /// after each completion.
    async fn begun(requests: &[ApiKey]) -> Vec<usize> {
        let (mut client, accepted) = connected().await;
        let (stream, limits) = (accepted.open().await.unwrap(), limits(Duration::from_secs(600)));
        let waiting = Mutex::new(Vec::new());
        let start = |frame| {
            let (complete, completed) = oneshot::channel::<()>();
            waiting.lock().unwrap().push(Some(complete));
            Started::Waiting(Box::pin(completed.map(|_| Outcome::Answer(vec![frame]))))
        };
        let frames = requests.iter().map(|it| [0, 0, 0, 2, 0, it.code() as u8]);
        client.write_all(&Vec::from_iter(frames.flatten())).await.unwrap();
        let frames = FrameReader::new(limits.request_max_bytes, &limits.budget);
        let mut connection = Connection::new(stream, frames, start, |_| (), limits);
        let client = async {
            let mut counts = Vec::new();
            for (at, api) in requests.iter().enumerate() {
                while waiting.lock().unwrap().len() <= at {
                    tokio::task::yield_now().await;
                }
                counts.push(waiting.lock().unwrap().len());
                waiting.lock().unwrap()[at] = None;
                assert_eq!(client.read_i16().await.unwrap(), api.code());
            }
            counts
        };
        tokio::select! {
            end = connection.run() => panic!("{end}"),
            counts = client => counts,
        }
    }

    #[tokio::test]
    async fn request_begins_when_earlier_ones_are_answered_unless_they_form_a_pipeline() {
        use ApiKey::*;
        for (requests, want) in [
            ([Fetch, ListOffsets, Fetch, Produce], [1, 2, 3, 4]),
            ([Produce, Produce, Metadata, Produce], [2, 2, 3, 4]),
            ([OffsetCommit, OffsetCommit, OffsetCommit, OffsetFetch], [3, 3, 3, 4]),
            ([JoinGroup, LeaveGroup, OffsetCommit, LeaveGroup], [2, 2, 3, 4]),
        ] {
            assert_eq!(begun(&requests).await, want, "{requests:?}");
        }
    }

    fn limits(max_idle: Duration) -> Limits {
        Limits {
            request_max_bytes: 100,
            max_idle,
            budget: MemoryBudget::new(100),
            login_budget: MemoryBudget::new(100),
            answers: MemoryBudget::new(100),
            answer_bytes: 100,
            connection_limit: Arc::new(ConnectionLimit::beside(100, 1)),
            pending_logins: Arc::default(),
            address_limit: Arc::default(),
            connection_gate: Arc::new(ConnectionGate::new(false)),
            unserved: Arc::default(),
            alternatives: Arc::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_time_counts_from_the_start_of_the_latest_wait() {
        const MAX_IDLE: Duration = Duration::from_secs(600);
        for earlier in [Duration::ZERO, MAX_IDLE / 2, MAX_IDLE * 2] {
            let mut timer = pin!(tokio::time::sleep(MAX_IDLE));
            let _ = tokio::time::timeout(earlier / 4, idle_for(MAX_IDLE, timer.as_mut())).await;
            tokio::time::sleep(earlier).await;
            let began = Instant::now();
            idle_for(MAX_IDLE, timer).await;
            assert_eq!(began.elapsed(), MAX_IDLE, "earlier={earlier:?}");
        }
    }

    #[tokio::test]
    async fn connection_that_is_throttled_for_long_ends_when_it_is_idle() {
        let (mut client, accepted) = connected().await;
        let limits = limits(Duration::from_millis(20));
        let throttled =
            |frame| Started::Done(Outcome::Answer(vec![frame]).throttled(Duration::from_secs(3600)));
        client.write_all(&[0, 0, 0, 1, 7]).await.unwrap();
        let frames = FrameReader::new(limits.request_max_bytes, &limits.budget);
        let stream = accepted.open().await.unwrap();
        let end = Connection::new(stream, frames, throttled, |_| (), limits).run().await;
        assert!(matches!(end, End::Idle), "{end}");
    }

    #[tokio::test]
    async fn throttled_connection_is_read_no_further_for_the_time_that_its_answer_names() {
        const PAUSE: Duration = Duration::from_millis(50);
        let (mut client, accepted) = connected().await;
        let stream = accepted.open().await.unwrap();
        let limits = limits(Duration::from_secs(600));
        let started = Mutex::new(Vec::new());
        let start = |frame: Bytes| {
            started.lock().unwrap().push(Instant::now());
            Started::Done(Outcome::Answer(vec![frame]).throttled(PAUSE))
        };
        // Two requests at once, from a client that ignores the throttle time.
        client.write_all(&[0, 0, 0, 1, 7, 0, 0, 0, 1, 8]).await.unwrap();
        let mut answers = [0; 2];
        let frames = FrameReader::new(limits.request_max_bytes, &limits.budget);
        let mut connection = Connection::new(stream, frames, start, |_| (), limits);
        tokio::select! {
            _ = connection.run() => panic!("the connection ended"),
            read = client.read_exact(&mut answers) => drop(read.unwrap()),
        }
        let started = started.lock().unwrap();
        assert_eq!((answers, started.len()), ([7, 8], 2));
        assert!(started[1] - started[0] >= PAUSE);
    }
}
