//! A request that has been read.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE};
use hyper::http::request::Parts;
use milena_http::limits::{BodyError, BodyMemory};
use milena_http::{HttpPeer, HttpRequest, api};
use milena_security::{Client, proxy};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tokio::sync::SemaphorePermit;

use crate::Dialect;
use crate::admission::ALL_BYTES;
use crate::problem::{Answer, Problem};

pub(crate) const BODY_BYTES: usize = 8 << 20;
/// Longest wait for it.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the bytes of all bodies. One topic cannot take them all.
static MEMORY: BodyMemory = BodyMemory::new(ALL_BYTES);

pub(crate) struct Request {
    pub head: Parts,
    pub body: Vec<u8>,
    pub caller: Client,
    pub is_encrypted: bool,
    pub path: Vec<String>,
    query: Vec<(String, Vec<u8>)>,
    _memory: SemaphorePermit<'static>,
}

impl Request {
    pub async fn read(request: HttpRequest, peer: HttpPeer) -> Answer<Self> {
        let (mut head, body) = request.into_parts();
        let caller = head.extensions.remove().expect("the port admits no request without a client");
        let body = MEMORY.read(body, BODY_BYTES, BODY_TIMEOUT).await.map_err(|error| match error {
            BodyError::TooLarge => Problem::new(413, "a body may have 8 MiB"),
            BodyError::TimedOut => Problem::new(408, "the body did not end within 30 s; nothing is written"),
        })?;
        let (body, _memory) = body.ok_or_else(|| {
            Problem::new(503, "too many large requests are in progress; nothing is written")
        })?;
        if !["", "identity"].contains(&api::header(&head.headers, CONTENT_ENCODING)) {
            return Err(Problem::new(415, "a body cannot be compressed"));
        }
        let text = |it: &str| percent_decode_str(it).decode_utf8_lossy().into_owned();
        let path = head.uri.path().trim_start_matches('/').split_terminator('/').map(text).collect();
        // Keys and headers may be any bytes.
        let pairs =
            head.uri.query().unwrap_or_default().split('&').map(|it| it.split_once('=').unwrap_or((it, "")));
        let query = pairs
            .map(|(name, value)| (text(name), percent_decode_str(&value.replace('+', " ")).collect()))
            .collect();
        Ok(Self { head, body, caller, is_encrypted: peer.is_encrypted, path, query, _memory })
    }

    pub fn header(&self, name: &str) -> &str {
        api::header(&self.head.headers, name)
    }

    pub fn dialect(&self) -> Dialect {
        self.head.extensions.get().copied().unwrap_or_default()
    }

    pub fn media_type(&self) -> String {
        api::media_type(self.header(CONTENT_TYPE.as_str()))
    }

    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &[u8]> {
        self.query.iter().filter(move |it| it.0 == name).map(|it| &it.1[..])
    }

    pub fn parameter<T: FromStr<Err: Display>>(&self, name: &'static str) -> Answer<Option<T>> {
        // No such value has a blank, but times and offsets have a plus.
        let parse = |it| {
            String::from_utf8_lossy(it)
                .replace(' ', if ["from", "until"].contains(&name) { "+" } else { " " })
                .parse()
        };
        self.all(name)
            .next()
            .map(parse)
            .transpose()
            .map_err(|it| Problem::new(400, it).at(format!("the parameter {name}")))
    }

    /// A misspelled parameter would silently change what is written or read.
    pub fn allow_only(&self, names: &[&str]) -> Answer<()> {
        match self.query.iter().find(|it| !it.0.is_empty() && !names.contains(&&*it.0)) {
            Some((name, _)) => {
                Err(Problem::new(400, format!("there is no parameter {name}, but {}", names.join(", "))))
            }
            None => Ok(()),
        }
    }

    pub fn text(&self) -> Answer<&str> {
        let text = str::from_utf8(&self.body).map_err(|_| Problem::new(400, "the body is not UTF-8"))?;
        Ok(text.trim_start_matches('\u{feff}'))
    }

    /// An empty body is an empty object.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Answer<T> {
        let text = Some(self.text()?.trim()).filter(|it| !it.is_empty()).unwrap_or("{}");
        serde_json::from_str(text)
            .map_err(|it| Problem::new(if it.is_data() { 422 } else { 400 }, it).at("the body is not valid"))
    }

    /// Whether the caller runs on this machine. A proxy on this machine does not count.
    pub fn is_loopback(&self) -> bool {
        self.caller.host.is_loopback()
            && api::host(&self.head.headers).is_none_or(|it| proxy::is_loopback_host(&it))
            && !proxy::HEADERS.iter().any(|name| self.head.headers.contains_key(*name))
    }
}
