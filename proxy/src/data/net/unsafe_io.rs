//! The unsafe operations of the data path: reading into a buffer's spare capacity, registering a
//! descriptor with the runtime, and querying the kernel's send queue and round trip.

#![allow(
    unsafe_code,
    reason = "neither the buffer nor the runtime can see that the kernel keeps its word"
)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use bytes::BytesMut;
use rustix::io::Errno;
use rustix::ioctl::{Getter, Opcode, ioctl};
use rustix::net::{RecvFlags, recv};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Reads from a socket into the spare room of `buf`, without waiting. `None` when nothing is there.
///
/// # Errors
/// The socket failed.
pub(crate) fn read_spare(socket: impl AsFd, buf: &mut BytesMut) -> io::Result<Option<usize>> {
    let len = buf.len();
    let read = match recv(socket, buf.spare_capacity_mut(), RecvFlags::DONTWAIT) {
        Ok((_, read)) => read,
        Err(Errno::AGAIN) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    // SAFETY: the kernel has filled `read` bytes of the spare room behind the first `len`.
    unsafe { buf.set_len(len + read) };
    Ok(Some(read))
}

/// Returns the bytes in a socket's send queue.
///
/// # Errors
/// The socket does not support the query.
pub(crate) fn unsent(socket: impl AsFd) -> io::Result<usize> {
    const TIOCOUTQ: Opcode = 0x5411;
    // SAFETY: this call of Linux stores an int and reads nothing.
    let unsent = unsafe { ioctl(socket, Getter::<TIOCOUTQ, i32>::new()) }?;
    Ok(usize::try_from(unsent).unwrap_or(0))
}

/// Returns the kernel's estimate of the round trip; `None` for a Unix socket.
pub(crate) fn round_trip_micros(socket: &impl AsRawFd) -> Option<u32> {
    tcp_info(socket).map(|info| info.tcpi_rtt)
}

/// Returns the shortest round trip that the kernel has seen, which no busy server has lengthened.
pub(crate) fn least_round_trip_micros(socket: &impl AsRawFd) -> Option<u32> {
    tcp_info(socket).map(|info| info.tcpi_min_rtt.min(info.tcpi_rtt))
}

/// Returns true if the peer is known to have room for more bytes. Linux reports that since 5.4.
pub(crate) fn has_open_window(socket: &impl AsRawFd) -> bool {
    tcp_info(socket).is_some_and(|info| info.tcpi_snd_wnd > 0)
}

fn tcp_info(socket: &impl AsRawFd) -> Option<libc::tcp_info> {
    // SAFETY: `tcp_info` has only integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut len = size_of_val(&info) as libc::socklen_t;
    let (socket, value) = (socket.as_raw_fd(), (&raw mut info).cast());
    // SAFETY: `value` points to `len` writable bytes, and the kernel writes no more than that.
    let result = unsafe {
        libc::getsockopt(
            socket,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            value,
            &raw mut len,
        )
    };
    (result == 0).then_some(info)
}

/// Registers a descriptor with the runtime, for read readiness.
///
/// # Errors
/// The runtime cannot watch it.
pub(crate) fn watch<T: AsRawFd + Into<OwnedFd>>(owner: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: the owner of a descriptor keeps it open and the same for as long as it lives.
    unsafe { AsyncFd::register_with_interest(owner, Interest::READABLE) }.map_err(Into::into)
}
