//! The path at which browsers find the console.

use std::cell::RefCell;
use std::str::FromStr;

/// The path below which all pages are.
pub const ROOT: &str = "/console/";

thread_local! {
    /// Each console makes its pages on a thread of its own.
    static PREFIX: RefCell<PathPrefix> = RefCell::default();
}

/// The path before [`ROOT`] under which a proxy publishes the console, such as `/kafka`. Empty by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PathPrefix(String);

impl FromStr for PathPrefix {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let path = text.trim().trim_end_matches('/');
        let is_plain = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && segment.chars().all(|it| it.is_ascii_alphanumeric() || "-._~".contains(it))
        };
        match path.is_empty() || path.strip_prefix('/').is_some_and(|it| it.split('/').all(is_plain)) {
            true => Ok(Self(path.to_owned())),
            false => Err(
                "the console's path prefix must have the form /NAME or /NAME/NAME, with letters, digits and -._~",
            ),
        }
    }
}

impl PathPrefix {
    /// The path below which all pages are for a browser.
    pub fn root(&self) -> String {
        format!("{}{ROOT}", self.0)
    }

    /// The path of a request without the prefix, which some proxies remove and others pass on.
    pub(crate) fn removed_from<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.0) {
            Some("") => "/",
            Some(rest) if rest == "/" || rest.starts_with(ROOT) || rest == ROOT.trim_end_matches('/') => rest,
            _ => path,
        }
    }

    /// Makes it the prefix of all addresses that this thread writes.
    pub(crate) fn adopt(self) {
        PREFIX.set(self);
    }
}

/// [`PathPrefix::root`] of this thread's console.
pub(crate) fn root() -> String {
    PREFIX.with_borrow(PathPrefix::root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_is_a_plain_path_of_this_host() {
        for (text, want) in
            [("", Some("/console/")), ("/", Some("/console/")), ("/a/b-1/", Some("/a/b-1/console/"))]
        {
            assert_eq!(text.parse().ok().as_ref().map(PathPrefix::root).as_deref(), want);
        }
        for text in ["kafka", "//other.example", "/a/../b", "/a;b", "/a?b", "/\\a"] {
            assert_eq!(text.parse::<PathPrefix>().ok(), None, "{text}");
        }
    }

    #[test]
    fn requests_come_with_the_prefix_or_without() {
        let prefix: PathPrefix = "/kafka".parse().unwrap();
        for (path, want) in [
            ("/kafka/console/topics", "/console/topics"),
            ("/console/topics", "/console/topics"),
            ("/kafka", "/"),
            ("/kafka/metrics", "/kafka/metrics"),
            ("/kafkas/console/", "/kafkas/console/"),
        ] {
            assert_eq!(prefix.removed_from(path), want);
        }
    }
}
