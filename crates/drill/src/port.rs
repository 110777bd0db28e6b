//! Ports of loopback that are kept for a broker, also while it is down.

use std::fmt;
use std::net::UdpSocket;

use milena_admin::failure::{Failure, Outcome};
use milena_tool_common::platform;

pub const LOOPBACK: &str = "127.0.0.1";

/// A port that the kernel gives to no program that asks for a free one, and to no outgoing connection.
pub struct Port {
    number: u16,
    /// Bound, but not listening. Only Linux lets a broker listen beside it.
    _socket: Option<milena_transport::ServerSocket>,
    /// The port of UDP with this number. It keeps out another process like this one, which could bind beside `_socket`.
    _claim: Option<UdpSocket>,
}

impl Port {
    pub fn any() -> Outcome<Self> {
        Self::of(0)
    }

    /// This port; 0 is any free one.
    pub fn of(number: u16) -> Outcome<Self> {
        let refused = |error| Failure::new(format!("cannot listen on {LOOPBACK}:{number}: {error}"));
        let socket = milena_transport::bind(LOOPBACK, number).map_err(|it| refused(it.source))?.remove(0);
        let _claim =
            (number != 0).then(|| UdpSocket::bind((LOOPBACK, number))).transpose().map_err(refused)?;
        Ok(Self {
            number: socket.local_addr()?.port(),
            _socket: platform::IS_LINUX.then_some(socket),
            _claim,
        })
    }
}

impl fmt::Display for Port {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number.fmt(formatter)
    }
}
