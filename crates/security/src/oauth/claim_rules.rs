//! What a listener reads in a token beyond Kafka's rules: other claims for the name, groups, and further checks.

use serde_json::{Map, Value};

use super::token::unusable;
use super::{ClaimCheck, ClaimPath, TokenFault};
use crate::Principal;

/// How the claims of a token become a principal. The default does what Kafka does.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClaimRules {
    /// Claims for the user's name in place of the subject, each with a prefix. The first that a token has counts.
    pub names: Vec<(ClaimPath, String)>,
    /// The claim with the groups, and what separates them if it is one text.
    pub groups: Option<(ClaimPath, String)>,
    /// Stands before the name of each group.
    pub group_prefix: String,
    /// Whether a token must say that its type is `Bearer`. Keycloak's ID tokens have another type.
    pub needs_bearer_type: bool,
    /// A further condition.
    pub check: Option<ClaimCheck>,
}

impl ClaimRules {
    /// The principal of a token whose signature, lifetime, issuer and audience are checked.
    pub(super) fn principal(
        &self,
        claims: &Map<String, Value>,
        subject_claim: &str,
    ) -> Result<Principal, TokenFault> {
        if self.needs_bearer_type
            && claims.get("typ").or(claims.get("token_type")).is_none_or(|it| it != "Bearer")
        {
            return Err(unusable("typ, which must be Bearer unless oauth.check.access.token.type is false"));
        }
        if self.check.as_ref().is_some_and(|it| !it.accepts(claims)) {
            return Err(unusable("that passes oauth.custom.claim.check"));
        }
        let subject = [(ClaimPath::named(subject_claim), String::new())];
        let user =
            Principal::user(&name(claims, if self.names.is_empty() { &subject } else { &self.names })?);
        Ok(match &self.groups {
            Some((path, delimiter)) => {
                let names = groups(claims, path, delimiter)?.into_iter();
                let names = Vec::from_iter(names.map(|it| format!("{}{it}", self.group_prefix)));
                user.in_groups(names.iter().map(String::as_str))
            }
            None => user,
        })
    }
}

fn name(claims: &Map<String, Value>, choices: &[(ClaimPath, String)]) -> Result<String, TokenFault> {
    let choice =
        choices.iter().find_map(|(path, prefix)| Some((path.find(claims).filter(|it| *it != "")?, prefix)));
    let name = choice
        .and_then(|(value, prefix)| Some(format!("{prefix}{}", plain(value).filter(|it| !it.is_empty())?)));
    name.ok_or_else(|| unusable(&choices[0].0.name()))
}

/// A token without the claim has no groups. One whose groups cannot be read is refused: an ACL may deny one of them.
fn groups<'a>(
    claims: &'a Map<String, Value>,
    path: &ClaimPath,
    delimiter: &str,
) -> Result<Vec<&'a str>, TokenFault> {
    // Entra does this for a user of more than 200 groups.
    let is_elsewhere = claims.get("_claim_names").is_some_and(|it| it.get(path.first()).is_some())
        || (path.first() == "groups" && claims.contains_key("hasgroups"));
    if is_elsewhere {
        return Err(unusable(&format!("{}, but a reference to a list that is too long for it", path.name())));
    }
    let groups = match path.find(claims) {
        None => Some(Vec::new()),
        Some(Value::Array(values)) => values.iter().map(plain).collect(),
        Some(value) => plain(value).map(|text| text.split(delimiter).map(str::trim).collect()),
    };
    let mut groups = groups.ok_or_else(|| unusable(&path.name()))?;
    groups.retain(|it| !it.is_empty());
    Ok(groups)
}

/// A line feed in a name would forge lines of the log.
fn plain(value: &Value) -> Option<&str> {
    value.as_str().map(str::trim).filter(|it| !it.chars().any(char::is_control))
}
