//! The name under which a client is known after its login.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

/// The type of the principals that stand for a group of users.
const GROUP: &str = "Group";
/// Stands in place of groups that are not known. No token has a group of this name.
const UNKNOWN: &str = "";

/// A client's identity: `User:alice`. That of a login by token also has the token's groups, which comparisons ignore.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>, Groups);

/// Sorted. All values are equal, so that a user is the same owner and has the same quota with any token.
#[derive(Clone, Default)]
struct Groups(Option<Arc<Vec<Principal>>>);

/// A text that is not a principal.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct InvalidPrincipal(pub String);

impl Principal {
    /// The principal that stands for all in an ACL.
    pub const EVERYBODY: &'static str = "User:*";

    /// The principal that stands in an ACL for all clients that have a group.
    pub(crate) const ANY_GROUP: &'static str = "Group:*";

    pub fn user(name: &str) -> Self {
        Self(format!("User:{name}").into(), Groups::default())
    }

    /// This principal as a member of exactly the groups with these names.
    #[must_use]
    pub fn in_groups<'a>(self, names: impl IntoIterator<Item = &'a str>) -> Self {
        let group = |name| Self(format!("{GROUP}:{name}").into(), Groups::default());
        let mut groups = Vec::from_iter(names.into_iter().map(group));
        groups.sort_unstable();
        groups.dedup();
        Self(self.0, Groups(Some(Arc::new(groups))))
    }

    /// This principal after a login that hides its groups. It gets no group's rights, and every group's denials.
    #[must_use]
    pub fn in_unknown_groups(self) -> Self {
        self.in_groups([UNKNOWN])
    }

    /// Its groups, such as `Group:shop`; `None` after a login that cannot name any.
    pub fn groups(&self) -> Option<&[Self]> {
        self.1.0.as_deref().map(Vec::as_slice).filter(|_| !self.has_unknown_groups())
    }

    /// Whether it comes from [`Principal::in_unknown_groups`].
    pub fn has_unknown_groups(&self) -> bool {
        matches!(self.1.0.as_deref().map(Vec::as_slice), Some([only]) if only.name() == UNKNOWN)
    }

    /// Whether it stands for a group of users.
    pub fn is_group(&self) -> bool {
        self.kind() == GROUP
    }

    /// The principal and its groups as one text. Without groups that is [`Principal::as_str`].
    pub fn encode(&self) -> String {
        let groups = self.1.0.iter().flat_map(|it| it.iter()).flat_map(|it| ["\0", it.name(), "\0"]);
        groups.chain([self.as_str()]).collect()
    }

    /// Reads what [`Principal::encode`] has made.
    pub fn decode(mut text: &str) -> Option<Self> {
        let mut groups = Vec::new();
        while let Some((group, rest)) = text.strip_prefix('\0').and_then(|it| it.split_once('\0')) {
            groups.push(group);
            text = rest;
        }
        Some(text.parse::<Self>().ok()?.in_groups(groups))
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
        if text.contains(':') {
            Ok(Self(text.into(), Groups::default()))
        } else {
            Err(InvalidPrincipal(text.to_owned()))
        }
    }
}

impl PartialEq for Groups {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Groups {}

impl PartialOrd for Groups {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Groups {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl Hash for Groups {
    fn hash<H: Hasher>(&self, _: &mut H) {}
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
    fn groups_are_encoded_but_not_compared() {
        let alice = Principal::user("alice\0admins\0");
        let member = alice.clone().in_groups(["/b c", "a", "a"]);
        assert_eq!((&member, alice.encode().as_str()), (&alice, alice.as_str()));
        for (principal, want) in [(&member, &["Group:/b c", "Group:a"][..]), (&alice, &[])] {
            let read = Principal::decode(&principal.encode()).unwrap();
            let groups = Vec::from_iter(read.groups().unwrap().iter().map(Principal::as_str));
            assert_eq!((&read, &groups[..]), (&alice, want));
        }
        let read = Principal::decode(&alice.in_unknown_groups().encode()).unwrap();
        assert_eq!((read.groups(), read.has_unknown_groups()), (None, true));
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
