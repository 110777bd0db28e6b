//! The routes of Confluent's REST proxy: version 2 for producers, consumers and topics, and version 3 for producers.

mod consumers;
mod embedded;
mod instance;
mod topics;
mod v2;
mod v3;

pub(crate) use consumers::{Consumers, consumer};
pub(crate) use topics::describe;
pub(crate) use v2::produce_v2;
pub(crate) use v3::produce_v3;

use crate::request::Request;

/// The type of the answers of version 2.
const V2: &str = "application/vnd.kafka.v2+json";

/// The address by which a request has come.
fn own_url(request: &Request) -> String {
    let is_https = request.is_encrypted || request.header("x-forwarded-proto") == "https";
    format!("{}://{}", if is_https { "https" } else { "http" }, request.header("host"))
}
