//! Tools for ACLs and delegation tokens.

mod acl_flags;
pub mod acls;
pub mod delegation_tokens;
