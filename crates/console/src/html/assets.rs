//! The three files that pages load.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use hyper::StatusCode;

use crate::http::{self, HttpResponse};

/// Name, type and content.
static ASSETS: [[&str; 3]; 3] = [
    ["console.css", "text/css; charset=utf-8", include_str!("../../assets/console.css")],
    ["console.js", "text/javascript; charset=utf-8", include_str!("../../assets/console.js")],
    ["icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")],
];

pub(crate) fn named(name: &str) -> Option<HttpResponse> {
    let [_, kind, content] = *ASSETS.iter().find(|it| it[0] == name)?;
    Some(http::with_header(http::response(StatusCode::OK, kind, content), "cache-control", "max-age=86400"))
}

/// The address changes with the content, so that browsers may keep the file.
pub(super) fn url(name: &str) -> String {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let mut hasher = DefaultHasher::new();
        ASSETS.hash(&mut hasher);
        format!("{:x}", hasher.finish())
    });
    http::url(name, &[("v", &VERSION)])
}
