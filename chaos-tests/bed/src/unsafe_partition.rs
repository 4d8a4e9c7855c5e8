//! Drops the incoming packets of one IPv4 connection, without privileges.
//!
//! The socket demands a higher TTL than its peer sends. A socket filter would have the same effect,
//! but recent kernels refuse one on the TCP socket of an ordinary user.

#![allow(unsafe_code, reason = "IP_MINTTL is set with setsockopt")]

use std::io;
use std::os::fd::{AsFd, AsRawFd};

/// Makes the kernel drop all packets for `socket`, without a reply.
pub fn cut(socket: impl AsFd) {
    set_min_ttl(socket, 255);
}

/// Makes `socket` receive packets again.
pub fn heal(socket: impl AsFd) {
    set_min_ttl(socket, 0);
}

fn set_min_ttl(socket: impl AsFd, ttl: libc::c_int) {
    let fd = socket.as_fd().as_raw_fd();
    let (value, len) = (
        (&raw const ttl).cast(),
        size_of_val(&ttl) as libc::socklen_t,
    );
    // SAFETY: `value` points to `len` readable bytes, and `socket` keeps `fd` open.
    let result = unsafe { libc::setsockopt(fd, libc::IPPROTO_IP, libc::IP_MINTTL, value, len) };
    assert_eq!(result, 0, "IP_MINTTL: {}", io::Error::last_os_error());
}
