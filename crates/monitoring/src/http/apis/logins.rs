//! Finds the user of a request by password, token or certificate.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use milena_cluster::Committed;
use milena_http::HttpRequest;
use milena_http::logins::bearer_token;
use milena_listeners::sasl::{Identity, ListenerSasl};
use milena_listeners::sasl_settings::SaslSettings;
use milena_security::{ClientLogin, Login, MappingRules, Mechanism, Principal, Step};
use milena_tls::Certificate;
use ring::hmac;

use crate::http::viewers;

/// Most passwords whose check is remembered.
const REMEMBERED: usize = 4_096;

pub(super) struct Logins {
    sasl: Arc<ListenerSasl>,
    names: MappingRules,
    /// By a keyed hash of user and password, because each request has them and their check takes milliseconds.
    accepted: Mutex<HashMap<Vec<u8>, Identity>>,
    key: hmac::Key,
}

impl Logins {
    pub fn new(sasl: SaslSettings, names: MappingRules, committed: Committed) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &milena_random::bytes::<32>());
        Self { sasl: Arc::new(ListenerSasl::new(sasl, committed)), names, accepted: Mutex::default(), key }
    }

    pub async fn principal(&self, request: &HttpRequest, address: IpAddr) -> Option<Principal> {
        if let Some(token) = bearer_token(request.headers()) {
            let message = ClientLogin::by_token(&token.into(), &[]).1;
            return Some(self.judge(Mechanism::OAuthBearer, message.into(), address).await?.principal);
        }
        let Some(message) = viewers::token(request.headers()) else {
            let certificate = Certificate::read(milena_http::client_certificate(request)?).ok()?;
            return Some(Principal::user(&self.names.name(&certificate.subject)?));
        };
        let hash = hmac::sign(&self.key, &message).as_ref().to_vec();
        // An address that has guessed must not learn from a quick answer that it is right.
        let is_usable =
            |it: &&Identity| self.sasl.is_valid(it) && !self.sasl.failed_logins.has_failed(address);
        if let Some(known) = self.accepted.lock().unwrap().get(&hash).filter(is_usable) {
            return Some(known.principal.clone());
        }
        let identity = self.judge(Mechanism::Plain, message, address).await?;
        let mut accepted = self.accepted.lock().unwrap();
        if accepted.len() >= REMEMBERED {
            accepted.clear();
        }
        Some(accepted.entry(hash).insert_entry(identity).get().principal.clone())
    }

    async fn judge(&self, mechanism: Mechanism, message: Bytes, address: IpAddr) -> Option<Identity> {
        let judged = self.sasl.judge(address, Login::new(mechanism, milena_random::bytes()), message).await;
        let (login, Step::Done { principal, .. }) = judged else {
            self.sasl.failed_logins.failed(address).await;
            return None;
        };
        self.sasl.failed_logins.succeeded(address);
        Some(self.sasl.identity(principal, &login, None, None))
    }
}
