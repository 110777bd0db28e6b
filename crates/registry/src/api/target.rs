//! Path and query of a request.

use percent_encoding::percent_decode_str;

use crate::{Code, Refusal, subject};

pub(super) struct Target {
    /// That of the prefix `/contexts/NAME`, or the default one.
    pub context: String,
    path: Vec<String>,
    query: Vec<(String, String)>,
}

impl Target {
    /// The path is split before it is decoded, because subjects have slashes.
    pub fn parse(target: &str) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let parts = path.trim_start_matches('/').split_terminator('/');
        let mut path =
            Vec::from_iter(parts.map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned()));
        let has_context = path.len() > 2 && path[0] == "contexts";
        let context = if has_context { path.drain(..2).next_back() } else { None };
        let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Self { context: subject::context_named(&context.unwrap_or_default()), path, query }
    }

    pub fn path(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |it| it.0 == name).map(|it| &*it.1)
    }

    pub fn text(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    pub fn flag(&self, name: &'static str) -> bool {
        self.text(name).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The parameter `subjectPrefix`, in the context of the request.
    pub fn prefix(&self, default: &str) -> String {
        match self.text("subjectPrefix") {
            given if self.context == subject::DEFAULT => given.unwrap_or(default).to_owned(),
            given => subject::within(
                &self.context,
                given.unwrap_or_default().trim_start_matches(subject::ANY_CONTEXT),
            ),
        }
    }

    /// The part of a list that `offset` and `limit` choose.
    pub fn page<T>(&self, all: impl IntoIterator<Item = T>, most: usize) -> Vec<T> {
        let number = |name| self.text(name).and_then(|it| it.parse::<usize>().ok()).filter(|it| *it > 0);
        all.into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(most).min(most))
            .collect()
    }
}

/// The number of a version in a path; `None` for the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, Refusal> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.because(format!(
            "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the \
             string \"latest\""
        ))),
    }
}
