//! The console: pages about a cluster, made on the server.
//!
//! It is a Kafka client with the login of its viewer, so the brokers' ACLs and quotas apply. A request passes `worker`
//! (a thread that exists only while the console is used), `routes` (who may see what) and its file in `pages` or
//! `actions`.

mod actions;
mod admin_groups;
mod connections;
mod html;
mod http;
mod lags;
mod options;
mod pages;
mod records;
mod routes;
mod schemas;
mod sessions;
mod sign_in;
mod sign_on;
mod visit;
mod worker;

pub use admin_groups::AdminGroups;
pub use http::{HttpRequest, HttpResponse, PathPrefix, PublicUrl, ROOT};
pub use milena_http::logins::new_token;
pub use milena_http_client::{Document, InvalidAddress};
pub use options::{
    Admission, ClientEndpoint, ConsoleOptions, GroupFacts, GroupReply, GroupSource, MemberFacts,
};
pub use schemas::SchemaRegistry;
pub use sign_on::{IdentityProvider, SignOn, TokenListener};
pub use worker::Console;
