//! What the ports for programs have in common: their responses, and their protection against web pages.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::header::{self, AsHeaderName, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Method, StatusCode};

use crate::{HttpRequest, HttpResponse};

/// The first value of a header; empty if there is none.
pub fn header(headers: &HeaderMap, name: impl AsHeaderName) -> &str {
    headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default()
}

/// A media type in lower case, without its parameters.
pub fn media_type(text: &str) -> String {
    text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// The host that a request asks for, in lower case and without brackets.
pub fn host(headers: &HeaderMap) -> Option<String> {
    let authority = Authority::try_from(headers.get(header::HOST)?.as_bytes());
    Some(authority.map_or("?.?".to_owned(), |it| it.host().trim_matches(['[', ']']).to_ascii_lowercase()))
}

/// A response that no browser takes for a page.
pub fn response(status: u16, kind: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = HttpResponse::new(body.into().into());
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Whether no stranger can point the request's host name at this port, and read the answers with a page of that name.
pub fn is_for_own_host(headers: &HeaderMap, hosts: &[String]) -> bool {
    let Some(host) = host(headers) else { return true };
    let host = host.trim_end_matches('.');
    !host.contains('.')
        || host.parse::<IpAddr>().is_ok()
        || [".svc", ".local", ".localhost", ".internal"].iter().any(|it| host.ends_with(it))
        || hosts.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(host))
}

/// Whether a request comes from a program, from the user of a browser, or from a page with one of these origins.
pub fn is_from_allowed_origin(headers: &HeaderMap, origins: &[String]) -> bool {
    let Some(origin) = headers.get(header::ORIGIN) else {
        // Links, images and scripts are loaded without an origin, and a GET can move a consumer.
        return ["", "none", "same-origin"].contains(&header(headers, "sec-fetch-site"));
    };
    let origin = origin.to_str().unwrap_or("null");
    origin.split_once("://").is_some_and(|it| it.1 == header(headers, header::HOST))
        || origins.iter().any(|it| it == "*" || it.trim_end_matches('/').eq_ignore_ascii_case(origin))
}

/// The headers that let the page which has sent a request read the response.
pub fn sharing_headers(request: &HttpRequest) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let Some(origin) = request.headers().get(header::ORIGIN) else { return headers };
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
    headers.insert(header::VARY, HeaderValue::from_static("origin"));
    if request.method() == Method::OPTIONS {
        headers
            .insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, PUT, DELETE"));
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("authorization, *"));
    }
    headers
}
