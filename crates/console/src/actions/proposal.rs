//! The two parts of an action.

use futures_util::future::LocalBoxFuture;
use maud::{Markup, html};

use crate::html::hidden;
use crate::http::{PageError, PageResult, Params};

/// What an action asks the viewer.
pub(super) struct ActionForm {
    pub title: String,
    pub fields: Markup,
    /// The label of a button that skips the preview, for an action that destroys nothing.
    pub at_once: Option<&'static str>,
}

impl ActionForm {
    /// The address has all that the action needs, so its page begins with the preview.
    pub fn empty(title: &str) -> Self {
        Self { title: title.to_owned(), fields: Markup::default(), at_once: None }
    }

    /// For an action that destroys something: the viewer types the name in the field `kind`.
    pub fn typed(params: &Params, verb: &str, kind: &str) -> Self {
        let name = params.text(kind);
        let fields = html! {
            (hidden(kind, name))
            label { "Type the name of the " (kind) input name="typed" autocomplete="off"; }
        };
        Self { title: format!("{verb} {name}"), fields, at_once: None }
    }
}

/// Checks the answer to [`ActionForm::typed`].
pub(super) fn check_typed(params: &Params, name: &str, purpose: &str) -> PageResult {
    match params.text("typed") == name {
        true => Ok(()),
        false => Err(PageError::invalid(format!("type {name} to {purpose}"))),
    }
}

/// A change that is checked and not yet made.
pub(super) struct ProposedAction<'a> {
    /// What will happen.
    pub effect: Markup,
    /// The command line that does the same.
    pub command: String,
    /// The address of the page that follows.
    pub next: String,
    /// Makes the change when it is awaited, and says what was done.
    pub run: LocalBoxFuture<'a, PageResult<String>>,
}

/// The lines `name=value` of a field.
pub(super) fn pairs<'a>(params: &'a Params, field: &str) -> PageResult<Vec<(&'a str, &'a str)>> {
    let pair = |line: &'a str| match line.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok((name.trim(), value)),
        _ => Err(PageError::invalid(format!("{field}: '{line}' is not name=value"))),
    };
    params.text(field).lines().filter(|it| !it.trim().is_empty()).map(pair).collect()
}

/// `first`, and `--name=value` for each of these fields that is given.
pub(super) fn arguments(first: &str, params: &Params, fields: &[&str]) -> Vec<String> {
    let flags = fields.iter().filter_map(|name| Some(format!("--{name}={}", params.given(name)?)));
    [first.to_owned()].into_iter().chain(flags).collect()
}

pub(super) fn words(arguments: &[String]) -> Vec<&str> {
    arguments.iter().map(String::as_str).collect()
}
