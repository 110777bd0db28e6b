//! Queries and forms. Names of topics and groups are passed in the query, because a path cannot hold a group named `..`.

use std::collections::BTreeMap;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use milena_admin::time;

use super::{PageError, PageResult, root};

/// More than any form has.
const MOST: usize = 64;

/// The fields of a query or a form. An empty field is the same as none.
#[derive(Debug, Default)]
pub(crate) struct Params(BTreeMap<String, String>);

impl Params {
    pub const NONE: &Self = &Self(BTreeMap::new());

    pub fn parse(text: &[u8]) -> Self {
        // Browsers send every line break as CR LF.
        Self(
            form_urlencoded::parse(text)
                .take(MOST)
                .map(|(name, value)| (name.into_owned(), value.replace("\r\n", "\n")))
                .collect(),
        )
    }

    pub fn text(&self, name: &str) -> &str {
        self.sent(name).unwrap_or_default()
    }

    /// Tells an emptied field from one that the form did not have.
    pub fn sent(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn given(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|it| !it.is_empty())
    }

    pub fn has(&self, name: &str) -> bool {
        self.given(name).is_some()
    }

    pub fn required(&self, name: &str) -> PageResult<&str> {
        self.given(name).ok_or_else(|| missing(name))
    }

    /// A number that is not negative.
    pub fn number<T: FromStr>(&self, name: &str) -> PageResult<Option<T>> {
        let Some(text) = self.given(name) else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|_| !text.contains('-'));
        number.map(Some).ok_or_else(|| PageError::invalid(format!("{name}: '{text}' is not a valid number")))
    }

    pub fn required_number<T: FromStr>(&self, name: &str) -> PageResult<T> {
        self.number(name)?.ok_or_else(|| missing(name))
    }

    /// Milliseconds since 1970. The script adds the viewer's zone to a time; without one it is UTC.
    pub fn time(&self, name: &str) -> PageResult<Option<i64>> {
        let now = Timestamp::now().to_zoned_datetime(TimeZone::UTC);
        Ok(self.given(name).map(|text| time::parse_past(text.trim(), &now)).transpose()?.map(|it| it.max(0)))
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The address of `page` with these fields, some of them changed.
    pub fn url(&self, page: &str, changes: &[(&str, &str)]) -> String {
        let kept = self.pairs().filter(|(name, _)| *name != "done" && changes.iter().all(|it| it.0 != *name));
        url(page, &kept.chain(changes.iter().copied()).collect::<Vec<_>>())
    }
}

/// The address of a page.
pub(crate) fn url(page: &str, fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    format!("{}{page}{}{query}", root(), if query.is_empty() { "" } else { "?" })
}

fn missing(name: &str) -> PageError {
    PageError::invalid(format!("the field '{name}' is missing"))
}
