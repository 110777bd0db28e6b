//! APIs for authentication, authorization and quotas.

pub(crate) mod acls;
pub(crate) mod client_quotas;
pub(crate) mod delegation_tokens;
pub(crate) mod sasl;
pub(crate) mod scram_credentials;
