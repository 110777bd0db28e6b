//! The state of a broker's logins by token.

use serde::{Deserialize, Serialize};

/// What keeps a broker from checking tokens, or from enforcing ACLs for their groups.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenReport {
    /// A phrase for each listener whose keys cannot be read.
    pub key_faults: Vec<String>,
    /// Why ACLs for groups do not apply to all logins by token, if they do not.
    pub ignores_groups: Option<String>,
    /// A group that an ACL denies.
    pub denied_group: Option<String>,
}
