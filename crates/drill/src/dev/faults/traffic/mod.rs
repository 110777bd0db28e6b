//! Reads the requests and responses of a connection, tells the ledger, and decides what the faults do to them. No I/O.
//!
//! Every request reaches the broker in some form, so the responses keep their order and the broker checks the login.

mod commits;
mod fetches;
mod members;
mod pauses;
mod writes;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use milena_admin::TopicPartition;
use milena_wire::api_versions::ApiVersionsRequest;
use milena_wire::delete_topics::DeleteTopicsResponse;
use milena_wire::metadata::MetadataResponse;
use milena_wire::{ApiKey, Message, Reader, Request, RequestHeader, Response, Uuid, frame};

use super::armed::{Armed, Happened, Hit, Subject};
use super::fault::Kind;
use super::ledger::Ledger;
use super::reads;
pub use members::Member;

/// The client id of `milena dev` itself.
pub const OWN_CLIENT: &str = "milena-dev";
/// These run in the brokers, and reach their own broker directly. The ledger would see only a part of their work.
const BROKERS_CLIENTS: [&str; 2] = ["milena-console", "milena-rest"];
/// Bounds what is remembered of members, topics and producers.
const MOST_NAMES: usize = 100_000;
const MOST_PENDING: usize = 200;
const MOST_PENDING_BYTES: usize = 8 << 20;

/// What all connections share.
#[derive(Default)]
pub struct Traffic {
    pub armed: Armed,
    pub ledger: Ledger,
    /// The command must be killed now.
    pub is_restart_due: bool,
    /// Chaos has killed a node, and will start it again.
    pub is_node_killed: bool,
    /// Writes and commits that no broker has answered yet.
    pub open_outcomes: usize,
    /// Groups that get no records, with the number of the fault and the end. A group is taken out when it joins again.
    pub pauses: BTreeMap<String, (usize, Duration)>,
    topics: BTreeMap<Uuid, String>,
    members: members::Members,
    /// By id, removed members whose commits are refused until this time.
    unaware: BTreeMap<String, Duration>,
    writers: writes::Writers,
}

#[derive(Default)]
pub struct Connection {
    number: u64,
    node_port: u16,
    pending: VecDeque<(Head, Asked)>,
    /// Each partition's reader and fetch offset. A fetch in a session names only the partitions that have changed.
    fetching: BTreeMap<TopicPartition, (reads::Reader, i64)>,
    library: Library,
    /// The client gets no further response.
    pub is_closed: bool,
}

/// The client libraries that need a fault in another form.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Library {
    Rdkafka,
    FranzGo,
    Java,
    KafkaPython,
    #[default]
    Other,
}

struct Head {
    api: ApiKey,
    version: i16,
    correlation: i32,
    client: String,
}

/// What the response to a request needs to know.
enum Asked {
    Produce(writes::Produce),
    EndTransaction {
        id: String,
        producer: (i64, i16),
        commits: bool,
    },
    Commit(commits::Commit),
    Offsets {
        group: String,
    },
    Fetch {
        reads_uncommitted: bool,
    },
    ShareFetch {
        group: String,
    },
    Membership(Member),
    /// The client gets this in place of the broker's response.
    Answered(Vec<Bytes>),
    Other,
}

/// What the proxy does with a frame.
#[derive(Default)]
pub struct Step {
    /// First it asks the cluster for this. The text says what then has happened.
    pub call: Option<(Call, Hit, String)>,
    /// It waits until this time.
    pub not_before: Duration,
    /// It sends these bytes, or else the frame as it is.
    pub replacement: Option<Vec<Bytes>>,
    /// It closes the client's connection, and sends nothing.
    pub closes: bool,
}

pub enum Call {
    Remove(Member),
    Fence(String),
}

/// One frame on its way.
struct Passage<'a> {
    head: &'a Head,
    body: Reader,
    now: Duration,
    step: Step,
}

impl Connection {
    pub fn new(number: u64, node_port: u16) -> Self {
        Self { number, node_port, ..Self::default() }
    }

    fn learn_client(&mut self, passage: &mut Passage) -> Option<Asked> {
        let name = passage.read::<ApiVersionsRequest>()?.client_software_name;
        self.library = match &*name {
            "kgo" => Library::FranzGo,
            "apache-kafka-java" => Library::Java,
            "kafka-python" => Library::KafkaPython,
            it if it.contains("rdkafka") || it.starts_with("confluent-kafka") => Library::Rdkafka,
            _ => Library::Other,
        };
        None
    }

    /// Whether further requests must wait for responses. A producer with `acks=0` would never wait by itself.
    pub fn is_full(&self) -> bool {
        let bytes = self.pending.iter().map(|it| if let Asked::Produce(it) = &it.1 { it.bytes } else { 0 });
        self.pending.len() >= MOST_PENDING || bytes.sum::<usize>() >= MOST_PENDING_BYTES
    }

    /// Whether the broker has yet to tell if it has stored something.
    pub fn awaits_outcome(&self) -> bool {
        self.pending.iter().any(|it| it.1.stores())
    }
}

impl Asked {
    fn stores(&self) -> bool {
        matches!(self, Self::Produce(_) | Self::Commit(_) | Self::EndTransaction { .. })
    }
}

impl Traffic {
    /// `frame` begins with its size. What cannot be read passes unchanged, as the tokens of an old login do.
    pub fn request(&mut self, connection: &mut Connection, frame: &Bytes, now: Duration) -> Step {
        let mut body = Reader::new(frame.slice(frame::SIZE_LENGTH..));
        let Some(head) = Head::read(&mut body) else { return Step::default() };
        let mut passage = Passage { head: &head, body, now, step: Step::default() };
        let it = &mut passage;
        let asked = match head.api {
            ApiKey::Produce => self.produce(connection.library, it),
            ApiKey::EndTxn => self.end_transaction(connection.library, it),
            ApiKey::ApiVersions => connection.learn_client(it),
            ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit => self.commit(connection.library, it),
            ApiKey::OffsetFetch => fetches::offsets(it),
            ApiKey::Fetch => self.fetch(connection, it),
            ApiKey::ShareFetch => fetches::share_fetch(it),
            _ => self.membership(it),
        };
        let (step, asked) = (passage.step, asked.unwrap_or(Asked::Other));
        self.open_outcomes += usize::from(asked.stores());
        connection.pending.push_back((head, asked));
        step
    }

    pub fn response(&mut self, connection: &mut Connection, frame: &Bytes, now: Duration) -> Step {
        let mut body = Reader::new(frame.slice(frame::SIZE_LENGTH..));
        let is_next =
            |it: &mut (Head, Asked)| frame[frame::SIZE_LENGTH..].starts_with(&it.0.correlation.to_be_bytes());
        let Some((head, asked)) = connection.pending.pop_front_if(is_next) else { return Step::default() };
        self.open_outcomes -= usize::from(asked.stores());
        if frame::get_response_header(&mut body, head.api, head.version).is_err()
            && !matches!(asked, Asked::Answered(_))
        {
            return Step::default();
        }
        let step = Step { closes: connection.is_closed, ..Step::default() };
        let it = &mut Passage { head: &head, body, now, step };
        match asked {
            Asked::Produce(asked) => self.produced(asked, it),
            Asked::EndTransaction { id, producer, commits } => self.ended(&id, producer, commits, it),
            Asked::Commit(asked) => self.committed(asked, it),
            Asked::Offsets { group } => self.told_offsets(&group, it),
            Asked::Fetch { reads_uncommitted } => self.fetched(connection, reads_uncommitted, it),
            Asked::ShareFetch { group } => self.share_fetched(&group, it),
            Asked::Membership(member) => self.told_member(member, it),
            Asked::Answered(frame) => it.step.replacement.replace(frame).map(drop),
            Asked::Other => self.learn_topics(it),
        };
        self.slow_down(it, &Subject { client: &head.client, ..Subject::default() }, false);
        std::mem::take(&mut it.step)
    }

    /// The broker's side of a connection has ended.
    pub fn closed(&mut self, connection: &mut Connection) {
        for (_, asked) in connection.pending.drain(..) {
            self.open_outcomes -= usize::from(asked.stores());
            if let Asked::Produce(asked) = asked {
                self.unanswered(&asked);
            }
        }
    }

    pub fn happen(&mut self, hit: Hit, now: Duration, what: String) {
        self.ledger.disturbances += 1;
        self.armed.happen(hit, now, Happened { what, repeats: self.ledger.repeats });
    }

    /// Holds a response back. Only one with records or a commit sets off a drawn fault.
    fn slow_down(&mut self, passage: &mut Passage, subject: &Subject, is_work: bool) {
        let fits =
            |kind, is_drawn: bool| kind == Kind::Slow && (is_work || !is_drawn) && !passage.step.closes;
        if let Some(hit) = self.armed.hit(subject, passage.now, fits) {
            passage.step.not_before = passage.step.not_before.max(hit.until);
            let what =
                format!("answers were held back, first {} of client {}", passage.head.api, subject.client);
            self.happen(hit, passage.now, what);
        }
    }

    fn learn_topics(&mut self, passage: &mut Passage) -> Option<()> {
        if passage.head.api == ApiKey::Metadata {
            for topic in passage.read::<MetadataResponse>()?.topics {
                if let Some(name) = topic.name.filter(|_| topic.error_code == 0) {
                    *bounded(&mut self.topics, topic.topic_id) = name.into();
                }
            }
        } else if passage.head.api == ApiKey::DeleteTopics {
            let deleted =
                passage.read::<DeleteTopicsResponse>()?.responses.into_iter().filter(|it| it.error_code == 0);
            deleted.filter_map(|it| it.name).for_each(|name| self.ledger.note_deletion(&name));
        }
        None
    }

    /// Newer versions have a topic's id in place of its name.
    fn partition(&self, name: &str, id: Uuid, index: i32) -> TopicPartition {
        let named = || self.topics.get(&id).cloned().unwrap_or_else(|| id.to_string());
        TopicPartition::new(if id.is_zero() { short(name) } else { named() }, index)
    }
}

impl Head {
    fn read(frame: &mut Reader) -> Option<Self> {
        let header = RequestHeader::decode(frame).ok()?;
        let api = header.api().filter(|it| it.versions().contains(&header.api_version))?;
        let client = short(header.client_id.as_deref().unwrap_or_default());
        (client != OWN_CLIENT && !BROKERS_CLIENTS.contains(&client.as_str())).then_some(Self {
            api,
            version: header.api_version,
            correlation: header.correlation_id,
            client,
        })
    }
}

impl Passage<'_> {
    fn read<M: Message>(&mut self) -> Option<M> {
        M::decode(&mut self.body, self.head.version).ok()
    }

    fn send<R: Request>(&mut self, request: &R) {
        let Head { version, correlation, client, .. } = self.head;
        self.step.replacement = frame::encode_request(request, *version, *correlation, Some(client)).ok();
    }

    fn respond<R: Response>(&mut self, response: &R) {
        self.step.replacement =
            frame::encode_response(response, self.head.version, self.head.correlation).ok();
    }

    /// Answers a request in place of the broker, which gets a harmless one.
    fn answer<R: Response>(&mut self, response: &R) -> Option<Asked> {
        let Head { version, correlation, client, .. } = self.head;
        let answer = frame::encode_response(response, *version, *correlation).ok()?;
        let harmless = frame::encode_request(&ApiVersionsRequest::default(), 0, *correlation, Some(client));
        self.step.replacement = Some(harmless.ok()?);
        Some(Asked::Answered(answer))
    }
}

/// Kafka Streams ends by design when a write or a commit fails for good, so chaos spares it these faults.
fn is_streams(client: &str) -> bool {
    client.contains("-StreamThread-")
}

/// A name that a client has chosen, at a length that may be kept.
fn short(name: &str) -> String {
    format!("{name:.1000}")
}

fn bounded<K: Ord, V: Default>(map: &mut BTreeMap<K, V>, key: K) -> &mut V {
    if map.len() >= MOST_NAMES {
        map.pop_first();
    }
    map.entry(key).or_default()
}
