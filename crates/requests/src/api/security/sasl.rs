//! SaslHandshake (17), versions 0 and 1, and SaslAuthenticate (36), versions 0 to 2. These come from clients that need no
//! login, or have logged in: both are refused with ILLEGAL_SASL_STATE, as by Apache Kafka. A client that is configured for SASL
//! then reports the error; after a closed connection it would only retry.

use milena_wire::ErrorCode;
use milena_wire::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milena_wire::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::api::context::Context;

pub(crate) fn handshake(_context: Context, _request: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() }
}

pub(crate) fn authenticate(_context: Context, _request: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(
            "there is nothing to log in to: this listener has no logins, or the client has logged in".into(),
        ),
        ..Default::default()
    }
}
