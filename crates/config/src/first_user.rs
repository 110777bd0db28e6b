//! `MILENA_BOOTSTRAP_USER`: the administrator of a new cluster.

use std::fmt;

use crate::StartError;

/// The user that is created if a cluster has no user yet.
#[derive(Clone, PartialEq, Eq)]
pub struct FirstUser {
    pub name: String,
    pub password: String,
}

/// Without the password.
impl fmt::Debug for FirstUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FirstUser").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Reads `name:password`, the value of `variable`; an empty value means no user. The password may contain colons. Files
/// end with a line end that is not part of it.
pub(crate) fn parse(variable: &'static str, text: &str) -> Result<Option<FirstUser>, StartError> {
    let text = crate::text::secret(text);
    if text.is_empty() {
        return Ok(None);
    }
    match text.split_once(':') {
        Some((_, password)) if password.starts_with("${") && password.ends_with('}') => {
            let reason = "the password is a placeholder that nothing has replaced".to_owned();
            Err(StartError::FirstUser { variable, reason })
        }
        Some((name, password)) if !name.is_empty() && !password.is_empty() => {
            Ok(Some(FirstUser { name: name.to_owned(), password: password.to_owned() }))
        }
        _ => Err(StartError::FirstUser { variable, reason: "expected name:password".to_owned() }),
    }
}
