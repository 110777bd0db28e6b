//! Socket options that differ between operating systems.

use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

use tokio::net::TcpStream;

/// Only Linux is known to wake a waiting reader when the low-water mark falls to the bytes that have arrived. Without
/// that, the end of a message could stay unread.
pub(crate) const CAN_RAISE_LOW_WATER: bool = cfg!(target_os = "linux");

/// Sets `SO_RCVLOWAT`.
#[allow(unsafe_code, reason = "neither socket2 nor rustix has this option")]
pub(crate) fn set_receive_low_water(socket: &TcpStream, bytes: libc::c_int) -> io::Result<()> {
    let (value, length) = ((&raw const bytes).cast(), size_of_val(&bytes) as libc::socklen_t);
    // SAFETY: the borrow keeps the descriptor open, and the kernel only reads `length` bytes at `value`, which are `bytes`.
    let result =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, value, length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Sets `TCP_USER_TIMEOUT`.
#[cfg(target_os = "linux")]
pub(crate) fn set_user_timeout(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_user_timeout(Some(timeout))
}

/// Does nothing. Missing heartbeats still show that a node is gone; only its connection ends later.
#[cfg(not(target_os = "linux"))]
pub(crate) fn set_user_timeout(_: &TcpStream, _timeout: Duration) -> io::Result<()> {
    Ok(())
}

/// Sets `TCP_THIN_LINEAR_TIMEOUTS`.
#[cfg(target_os = "linux")]
pub(crate) fn set_linear_timeouts(socket: &TcpStream) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_thin_linear_timeouts(true)
}

/// Does nothing: the pauses double, as usual.
#[cfg(not(target_os = "linux"))]
pub(crate) fn set_linear_timeouts(_: &TcpStream) -> io::Result<()> {
    Ok(())
}
