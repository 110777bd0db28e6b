//! Signing in and out. A password is right if a broker accepts it.

use std::time::{Duration, Instant};

use hyper::StatusCode;
use maud::html;
use milena_client::Login;
use milena_http::logins::is_same_token;

use crate::html::{Screen, Tone, hidden, notice};
use crate::http::{self, HttpResponse, PageError, PageRequest, PageResult, root, url};
use crate::options::Admission;
use crate::sessions::SignedIn;
use crate::visit::Site;

/// Longer than the delay with which a broker refuses a password.
const TIMEOUT: Duration = Duration::from_secs(7);

/// Browsers share cookies between the ports of a host, and several brokers may run there.
pub(crate) fn cookie_name(asked: &PageRequest) -> String {
    format!("milena_session_{}", asked.host().1)
}

/// The page that the viewer has asked for; never one of another site.
pub(crate) fn destination(asked: &PageRequest) -> String {
    asked.params.given("next").filter(|it| it.starts_with(&root())).map_or_else(root, str::to_owned)
}

pub(crate) async fn page(site: &Site, asked: &PageRequest) -> PageResult<HttpResponse> {
    let session = match &site.options.admission {
        Admission::Token(token) if is_same_token(asked.params.text("token"), token) => {
            SignedIn::new("", None)
        }
        Admission::Users { .. } if !asked.is_post => return Ok(form(site, asked, None)),
        Admission::Users { allows_plain, .. } => match log_in(site, asked, *allows_plain).await {
            Ok(session) => session,
            Err(error) => return Ok(form(site, asked, Some(error))),
        },
        _ => {
            return Err(PageError::forbidden(
                "open the address with the token that `milena console` has printed",
            ));
        }
    };
    let response = with_cookie(http::redirect(&destination(asked)), asked, &session.id);
    site.sessions.attempts.succeeded(asked.address);
    site.sessions.open.begin(session.id.clone(), session.user.clone(), session, Instant::now());
    Ok(response)
}

pub(crate) fn sign_out(site: &Site, asked: &PageRequest, session: &SignedIn) -> HttpResponse {
    site.sessions.open.end(&session.id);
    with_cookie(http::redirect(&url("login", &[])), asked, "; Max-Age=0")
}

/// Refuses a user who could get around an ACL by using the console's address.
pub(crate) fn check_address(site: &Site, asked: &PageRequest, session: &SignedIn) -> PageResult {
    match &site.options.admission {
        Admission::Users { has_acls_by_host, .. }
            if !asked.is_loopback() && has_acls_by_host(&session.user) =>
        {
            Err(PageError::forbidden(
                "your permissions depend on your address, which the brokers do not see through this console; run \
             `milena console` on your own machine",
            ))
        }
        _ => Ok(()),
    }
}

async fn log_in(site: &Site, asked: &PageRequest, allows_plain: bool) -> PageResult<SignedIn> {
    let (user, password) = (asked.params.required("user")?, asked.params.required("password")?);
    let wrong = || PageError::forbidden("user or password is wrong");
    // PLAIN separates its fields by a zero: the broker must see the name that the session has.
    if user.contains('\0') || password.contains('\0') {
        return Err(wrong());
    }
    if !site.sessions.attempts.may_attempt(asked.address, Instant::now()) {
        return Err(PageError::new(StatusCode::TOO_MANY_REQUESTS, "too many attempts; wait some seconds"));
    }
    let session =
        SignedIn::new(user, Some(Login::by_any_mechanism(user.to_owned(), password.into(), allows_plain)));
    match site.clients.connect(&site.options, &session, TIMEOUT).await {
        Err(error) if error.status == StatusCode::UNAUTHORIZED => Err(wrong()),
        connected => connected.map(|_| session),
    }
}

fn with_cookie(response: HttpResponse, asked: &PageRequest, value: &str) -> HttpResponse {
    let secure = if asked.is_https() { "; Secure" } else { "" };
    http::with_header(
        response,
        "set-cookie",
        &format!("{}={value}; Path={}; HttpOnly; SameSite=Strict{secure}", cookie_name(asked), root()),
    )
}

fn form(site: &Site, asked: &PageRequest, error: Option<PageError>) -> HttpResponse {
    let body = html! {
        @if let Some(error) = &error { (notice(Tone::Bad, &error.message)) }
        @if !asked.is_https() && !asked.is_loopback() {
            (notice(Tone::Warning, "this connection is not encrypted: the password can be read on its way"))
        }
        form.card.fields method="post" action=(url("login", &[])) {
            p.muted { "Sign in as a user of the cluster. You see and change what its ACLs allow." }
            (hidden("next", &destination(asked)))
            label { "User" input name="user" value=(asked.params.text("user")) autocomplete="username" required autofocus; }
            label { "Password" input name="password" type="password" autocomplete="current-password" required; }
            button.primary { "Sign in" }
        }
    };
    Screen { status: error.map_or(StatusCode::OK, |it| it.status), ..Screen::new("Sign in", body) }
        .respond(site, asked, None)
}
