//! APIs for authentication, authorization and quotas. Responses are those of Apache Kafka without security.

pub(crate) mod acls;
pub(crate) mod client_quotas;
pub(crate) mod delegation_tokens;
pub(crate) mod sasl;
pub(crate) mod scram_credentials;
