//! The Kafka clients of callers. A request has a client to itself, so its records share no batch with those of another.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_admin::record::NewRecord;
use milena_client::{Client, ClientOptions, Delivered, Login, Producer, ProducerOptions, ProducerRecord};
use milena_http::logins::{basic_credentials, bearer_token, is_same_token};
use milena_records::RecordHeader;
use milena_registry_client::Codec;

use crate::RestOptions;
use crate::admission::AT_ONCE;
use crate::problem::{Answer, Problem};
use crate::request::{BODY_BYTES, Request};

/// Time after which an unused client is closed.
const IDLE: Duration = Duration::from_secs(120);
/// Longest time in which a request or a record is tried.
const DEADLINE: Duration = Duration::from_secs(30);

pub(crate) struct Session {
    pub client: Client,
    pub codec: Codec,
    producer: Option<Producer>,
    authorization: String,
    used_at: Instant,
}

pub(crate) struct Sessions {
    options: Arc<RestOptions>,
    /// The one that was used last comes last.
    idle: RefCell<Vec<Session>>,
}

impl Sessions {
    pub fn new(options: Arc<RestOptions>) -> Self {
        Self { options, idle: RefCell::default() }
    }

    pub async fn take(&self, request: &Request) -> Answer<Session> {
        let at = self
            .idle
            .borrow()
            .iter()
            .rposition(|it| is_same_token(&it.authorization, request.header("authorization")));
        if let Some(at) = at { Ok(self.idle.borrow_mut().remove(at)) } else { self.open(request).await }
    }

    pub fn put_back(&self, mut session: Session) {
        let mut idle = self.idle.borrow_mut();
        if idle.len() >= AT_ONCE {
            idle.remove(0);
        }
        session.codec.refresh();
        idle.push(Session { used_at: Instant::now(), ..session });
    }

    pub fn drop_old(&self) {
        self.idle.borrow_mut().retain(|it| it.used_at.elapsed() < IDLE);
    }

    /// A new client with the login of a request.
    pub async fn open(&self, request: &Request) -> Answer<Session> {
        let (options, headers) = (&*self.options, &request.head.headers);
        let by_token =
            || Some((options.by_token.as_ref()?, Some(Login::by_token(bearer_token(headers)?.into()))));
        let by_password = || {
            let (upstream, (user, password)) = (options.by_password.as_ref()?, basic_credentials(headers)?);
            Some((
                upstream,
                Some(Login::by_any_mechanism(
                    String::from_utf8(user).ok()?,
                    password.into(),
                    upstream.allows_plain,
                )),
            ))
        };
        let (upstream, login) = options.anonymous.as_ref().map(|it| (it, None)).or_else(by_token).or_else(by_password).ok_or_else(|| {
            Problem::new(40301, "this port passes your password or token on to a SASL listener, and the broker has none for your login")
        })?;
        let usual = (upstream.client)()
            .map_err(|_| Problem::new(500, "the certificates of the broker's listener cannot be read"))?;
        let mut own = ClientOptions { client_id: "milena-rest".to_owned(), deadline: DEADLINE, ..usual };
        own.security.login = login;
        let client = Client::connect(std::slice::from_ref(&upstream.address), own).await?;
        let authorization = request.header("authorization").to_owned();
        Ok(Session {
            codec: Codec::new(&client),
            client,
            producer: None,
            authorization,
            used_at: Instant::now(),
        })
    }
}

impl Session {
    /// Writes records in their order, and waits for all in-sync replicas.
    pub async fn write(&mut self, topic: &str, records: &[NewRecord]) -> Answer<Vec<Answer<Delivered>>> {
        // Keys go to other partitions once the topic has grown.
        self.client.forget_topic(topic);
        let count = self.client.writable_topic(topic).await?.partitions.len() as i32;
        if let Some(partition) =
            records.iter().filter_map(|it| it.partition).find(|it| !(0..count).contains(it))
        {
            return Err(
                milena_client::Error::NoSuchPartition { topic: topic.to_owned(), partition, count }.into()
            );
        }
        let producer = if let Some(it) = self.producer.take() {
            it
        } else {
            Producer::start(&self.client, producer_options())
                .await
                .map_err(|it| Problem::from(it).at(format!("Write on the topic {topic}")))?
        };
        let (mut deliveries, mut results) = (Vec::new(), Vec::new());
        for NewRecord { partition, timestamp, key, value, headers, .. } in records {
            let headers = &Vec::from_iter(
                headers.iter().map(|it| RecordHeader { key: it.0.as_bytes(), value: it.1.as_deref() }),
            );
            let (partition, timestamp, key, value) =
                (*partition, *timestamp, key.as_deref(), value.as_deref());
            deliveries.push(
                producer.send(ProducerRecord { topic, partition, timestamp, key, value, headers }).await,
            );
        }
        // Each record has its own result.
        let _ = producer.flush().await;
        for delivery in deliveries {
            results.push(async { Ok(delivery?.wait().await?) }.await);
        }
        self.producer = results.iter().all(Result::is_ok).then_some(producer);
        Ok(results)
    }
}

fn producer_options() -> ProducerOptions {
    ProducerOptions {
        batch_size: 64 << 10,
        max_request_size: 2 * BODY_BYTES,
        delivery_timeout: DEADLINE,
        ..ProducerOptions::default()
    }
}
