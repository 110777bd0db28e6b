//! Viewers with a token of an identity provider: from the header of a proxy, or from the console's own `code_flow`.
//!
//! The console logs in at a broker with that token, so it still has no rights of its own.

pub(crate) mod code_flow;
mod provider;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use hyper::StatusCode;
use milena_admin::failure::Outcome;
use milena_admin::time;
use milena_client::{ClientOptions, Login};
use milena_http::logins::new_token;
use milena_http_client::{Document, InvalidAddress};
use milena_security::{Principal, Secret, TokenFault};
use ring::hmac;

use crate::http::{PageError, PageRequest, PageResult};
use crate::sessions::SignedIn;
use crate::visit::Site;

pub use provider::IdentityProvider;

/// A broker's listener that takes tokens.
pub trait TokenListener: Send + Sync {
    /// Its address, as `host:port`.
    fn address(&self) -> &str;
    /// The options of a new client. Certificates may have been renewed since the last call.
    fn client(&self) -> Outcome<ClientOptions>;
    /// The principal whom it takes a token for, and when that expires, in milliseconds since 1970.
    fn authenticate<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<(Principal, u64), TokenFault>>;
    /// Whether ACLs of a user or group name a host. Brokers see the console's address.
    fn has_acls_by_host(&self, name: &str) -> bool;
    /// A document of the identity provider.
    fn document_at(&self, address: &str) -> Result<Document, InvalidAddress>;
}

/// Lets viewers in by tokens.
pub struct SignOn {
    pub(crate) listener: Box<dyn TokenListener>,
    pub(crate) provider: Option<IdentityProvider>,
    /// Makes the secrets of viewers behind a proxy, who have no stored session.
    key: hmac::Key,
}

/// A token that the listener accepts.
#[derive(Clone)]
pub(crate) struct AccessToken {
    pub principal: Principal,
    pub ends_ms: u64,
    text: Secret,
}

impl SignOn {
    /// Takes the tokens of proxies. With a `provider`, viewers can also sign in there.
    pub fn new(listener: Box<dyn TokenListener>, provider: Option<IdentityProvider>) -> Self {
        Self { listener, provider, key: hmac::Key::new(hmac::HMAC_SHA256, new_token().as_bytes()) }
    }

    async fn check(&self, text: &str) -> Result<AccessToken, TokenFault> {
        let (principal, ends_ms) = self.listener.authenticate(text).await?;
        // A broker tolerates a difference of clocks at the login, but then ends the connection at once.
        Some(AccessToken { principal, ends_ms, text: text.into() })
            .filter(|it| it.lasts(Duration::ZERO))
            .ok_or(TokenFault::Expired)
    }

    fn secret(&self, purpose: &str, of: &str) -> String {
        URL_SAFE_NO_PAD.encode(hmac::sign(&self.key, format!("{purpose} {of}").as_bytes()))
    }
}

impl AccessToken {
    fn lasts(&self, time: Duration) -> bool {
        self.ends_ms > time::now_ms() as u64 + time.as_millis() as u64
    }

    /// `session` with this token as its login.
    fn logs_in(&self, session: SignedIn) -> SignedIn {
        let (user, login) = (self.principal.name().to_owned(), Some(Login::by_token(self.text.clone())));
        SignedIn { user, login, token: Some(self.clone()), ..session }
    }
}

/// The viewer whose token a proxy has put into the request; `None` without a token. No other header names a viewer.
pub(crate) async fn of_proxy(site: &Site, asked: &PageRequest) -> PageResult<Option<SignedIn>> {
    let (Some(sign_on), Some(text)) = (&site.sign_on, asked.bearer_token()) else { return Ok(None) };
    let token = sign_on.check(text).await.map_err(|fault| refused(asked, &fault))?;
    // A form stays valid when the proxy renews the token.
    let (id, form_token) = (
        sign_on.secret("session", &token.principal.encode()),
        sign_on.secret("form", token.principal.as_str()),
    );
    Ok(Some(token.logs_in(SignedIn { id, form_token, ..SignedIn::new("", None) })))
}

/// Only the log has the reason, as for every other client.
fn refused(asked: &PageRequest, fault: &TokenFault) -> PageError {
    tracing::debug!(host = %asked.address, reason = %fault, "console refused a token");
    PageError::new(
        StatusCode::UNAUTHORIZED,
        "the brokers do not accept this token; it may have expired, or be for another audience",
    )
}
