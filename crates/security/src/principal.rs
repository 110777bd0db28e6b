//! The name under which a client is known after its login.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

/// A client's identity: `User:alice`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

/// A text that is not a principal.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct InvalidPrincipal(pub String);

impl Principal {
    /// The principal that stands for all in an ACL.
    pub const EVERYBODY: &'static str = "User:*";

    /// The user with this name.
    pub fn user(name: &str) -> Self {
        Self(format!("User:{name}").into())
    }

    /// A client that did not log in.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Type and name, as in `User:alice`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The type: `User`, except for principals of other products.
    pub fn kind(&self) -> &str {
        self.split().0
    }

    /// The name without the type. It may contain colons.
    pub fn name(&self) -> &str {
        self.split().1
    }

    fn split(&self) -> (&str, &str) {
        self.0.split_once(':').expect("a principal has a colon")
    }
}

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        if text.contains(':') { Ok(Self(text.into())) } else { Err(InvalidPrincipal(text.to_owned())) }
    }
}

impl Borrow<str> for Principal {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// The principals of the setting `super.users`, and a warning for each that looks like several.
///
/// They are separated by semicolons, because the subject of a certificate has commas.
pub fn super_users(text: &str) -> Result<(Vec<Principal>, Vec<String>), InvalidPrincipal> {
    let parts = text.split(';').map(str::trim).filter(|part| !part.is_empty());
    let users = parts.map(str::parse).collect::<Result<Vec<Principal>, _>>()?;
    let several = |user: &&Principal| user.name().split(',').skip(1).any(|part| part.contains("User:"));
    let warnings = users
        .iter()
        .filter(several)
        .map(|user| {
            format!("super.users names one principal '{user}': separate principals with ';', not ','")
        })
        .collect();
    Ok((users, warnings))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_colon_ends_the_type() {
        for (text, want) in [
            ("User:alice", Some(("User", "alice"))),
            ("User:CN=a,OU=b:c", Some(("User", "CN=a,OU=b:c"))),
            ("Role:", Some(("Role", ""))),
            ("alice", None),
            ("", None),
        ] {
            let principal = text.parse::<Principal>().ok();
            assert_eq!(principal.as_ref().map(|it| (it.kind(), it.name())), want, "{text}");
        }
    }

    #[test]
    fn super_users_are_separated_by_semicolons() {
        let (users, warnings) = super_users("User:admin; User:CN=a,OU=b ;").unwrap();
        assert_eq!(users, [Principal::user("admin"), Principal::user("CN=a,OU=b")]);
        assert_eq!(warnings, Vec::<String>::new());

        let (users, warnings) = super_users("User:a,User:b").unwrap();
        assert_eq!((users.len(), warnings.len()), (1, 1));
        assert_eq!(super_users("User:a;bob"), Err(InvalidPrincipal("bob".to_owned())));
    }
}
