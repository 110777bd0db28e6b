//! File descriptors of peer sockets: the end of a process should reach other nodes before clients.

use std::os::fd::OwnedFd;

/// Higher than the descriptors of all but the largest brokers. The kernel's table grows up to the highest one, to 64
/// KiB.
const HIGH: i32 = 8_192;

/// Moves a socket to a high descriptor. Linux closes the descriptors of a dead process from the highest to the lowest;
/// otherwise clients would notice the end first, and ask brokers that do not know of it yet. If descriptors are scarce,
/// the socket stays as it is.
pub(crate) fn closed_first(low: OwnedFd) -> OwnedFd {
    rustix::io::fcntl_dupfd_cloexec(&low, HIGH).unwrap_or(low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    #[test]
    fn the_socket_is_the_same_under_a_higher_descriptor() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (low, at) = (listener.as_raw_fd(), listener.local_addr().unwrap());
        let listener = TcpListener::from(closed_first(listener.into()));
        let high = listener.as_raw_fd();
        // With a lower limit of descriptors the socket stays as it is.
        assert!(high >= HIGH || high == low, "{low} became {high}");
        assert_eq!(listener.local_addr().unwrap(), at);
        TcpStream::connect(at).unwrap();
        drop(listener);
        TcpStream::connect(at).unwrap_err();
    }
}
