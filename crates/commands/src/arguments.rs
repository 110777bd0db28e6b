//! Parsers of arguments that several commands take.

use milena_admin::failure::{Failure, Outcome};
use regex::Regex;

/// Parses `key=value`.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err(format!("'{text}' is not KEY=VALUE")),
    }
}

/// A regular expression that a whole name has to match.
pub fn pattern(text: &str) -> Outcome<Regex> {
    Regex::new(&format!("^(?:{text})$")).map_err(|_| {
        Failure::new(format!("'{text}' is not a regular expression"))
            .hint("write 'orders.*' for all that begin with orders")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_values_need_a_key() {
        assert_eq!(key_value("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(key_value("a="), Ok(("a".to_owned(), String::new())));
        assert_eq!(key_value("=b"), Err("'=b' is not KEY=VALUE".to_owned()));
        assert_eq!(key_value("a"), Err("'a' is not KEY=VALUE".to_owned()));
    }
}
