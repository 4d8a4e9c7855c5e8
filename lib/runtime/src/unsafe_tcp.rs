//! Reads the kernel's state of a TCP socket.

#![allow(unsafe_code, reason = "TCP_INFO is read with getsockopt")]

use std::io;
use std::os::fd::RawFd;
use std::time::Duration;

/// A part of `TCP_INFO`.
#[derive(Clone, Copy, Debug)]
pub struct TcpInfo {
    /// The segments that the peer has not acknowledged.
    pub unacked: u32,
    /// The retransmission timeouts in a row.
    pub timeouts: u8,
    /// The segments that were ever sent again.
    pub retransmitted: u32,
    /// The time since its last acknowledgement.
    pub since_ack: Duration,
    /// The time since its last data.
    pub since_data: Duration,
}

/// Returns the state of a connected socket.
///
/// # Errors
/// It is no TCP socket.
pub fn info(socket: RawFd) -> io::Result<TcpInfo> {
    // SAFETY: `tcp_info` has only integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut len = size_of::<libc::tcp_info>() as libc::socklen_t;
    let (level, name, value) = (libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast());
    // SAFETY: `value` points to `len` writable bytes, and the kernel writes no more than that.
    if unsafe { libc::getsockopt(socket, level, name, value, &raw mut len) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(TcpInfo {
        unacked: info.tcpi_unacked,
        timeouts: info.tcpi_retransmits,
        retransmitted: info.tcpi_total_retrans,
        since_ack: Duration::from_millis(info.tcpi_last_ack_recv.into()),
        since_data: Duration::from_millis(info.tcpi_last_data_recv.into()),
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_process_that_reads_nothing_still_acknowledges() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, began) = (stream.as_raw_fd(), Instant::now());
        std::thread::sleep(Duration::from_millis(200));
        assert!(info(socket).unwrap().since_ack >= Duration::from_millis(150));
        stream.write_all(b"\r\n").unwrap();
        while info(socket).unwrap().unacked > 0 {
            assert!(began.elapsed() < Duration::from_secs(30));
        }
        let since_ack = info(socket).unwrap().since_ack;
        assert!(since_ack + Duration::from_millis(150) < began.elapsed());
    }
}
