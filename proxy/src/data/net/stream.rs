//! A connected stream socket, with or without TLS, that never waits.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

use bytes::BytesMut;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{SendAncillaryBuffer, SendFlags, Shutdown, getsockname, send, sendmsg, shutdown};

use super::tls::Tls;
use super::unsafe_io::{has_open_window, read_spare, unsent};

/// A stream socket of any family in non-blocking mode.
#[derive(Debug)]
pub struct Stream {
    fd: OwnedFd,
    transport: Transport,
}

#[derive(Debug)]
enum Transport {
    Plain,
    Tls(Box<RefCell<Tls>>),
}

impl From<OwnedFd> for Stream {
    fn from(fd: OwnedFd) -> Self {
        Self::new(fd, None)
    }
}

impl From<Stream> for OwnedFd {
    fn from(stream: Stream) -> Self {
        stream.fd
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

impl AsRawFd for Stream {
    fn as_raw_fd(&self) -> RawFd {
        self.fd.as_raw_fd()
    }
}

impl Stream {
    /// Wraps a socket, with the TLS session whose handshake has been completed on it.
    pub(crate) fn new(fd: OwnedFd, session: Option<rustls::Connection>) -> Self {
        let transport = session.map_or(Transport::Plain, |session| {
            Transport::Tls(Box::new(RefCell::new(Tls::new(session))))
        });
        Self { fd, transport }
    }

    /// Reads into the spare capacity of `buf`, which must not be zero. Returns `None` if the read
    /// would block, and 0 if the peer has closed its side.
    ///
    /// # Errors
    /// The socket failed.
    pub fn read(&self, buf: &mut BytesMut) -> io::Result<Option<usize>> {
        match &self.transport {
            Transport::Plain => read_spare(&self.fd, buf),
            Transport::Tls(tls) => tls.borrow_mut().read(self.fd.as_fd(), buf),
        }
    }

    /// Returns true if the last read, which returned `len` bytes for `spare` bytes of room, may
    /// have left input that no further event announces.
    #[inline]
    pub(crate) fn may_have_more(&self, len: usize, spare: usize) -> bool {
        match &self.transport {
            Transport::Plain => len == spare,
            Transport::Tls(tls) => tls.borrow().may_have_more(),
        }
    }

    /// Writes as much as the stream accepts; `None` if it would block. These bytes count as sent,
    /// but with TLS some of them may wait for [`Stream::flush`].
    ///
    /// # Errors
    /// The socket failed.
    pub fn write(&self, data: &[u8]) -> io::Result<Option<usize>> {
        match &self.transport {
            Transport::Plain => taken(retry_on_intr(|| send(&self.fd, data, SendFlags::NOSIGNAL))),
            Transport::Tls(_) => self.write_vectored(&[IoSlice::new(data)]),
        }
    }

    /// Like [`Stream::write`], from several pieces.
    ///
    /// # Errors
    /// The socket failed.
    pub(crate) fn write_vectored(&self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>> {
        match &self.transport {
            Transport::Plain => taken(retry_on_intr(|| {
                let mut none = SendAncillaryBuffer::default();
                sendmsg(&self.fd, pieces, &mut none, SendFlags::NOSIGNAL)
            })),
            Transport::Tls(tls) => tls.borrow_mut().write(self.fd.as_fd(), pieces),
        }
    }

    /// Sends what earlier writes have left. Returns true if the socket took all of it.
    ///
    /// # Errors
    /// The socket failed.
    #[inline]
    pub fn flush(&self) -> io::Result<bool> {
        match &self.transport {
            Transport::Plain => Ok(true),
            Transport::Tls(tls) => tls.borrow_mut().flush(self.fd.as_fd()),
        }
    }

    /// Returns true if the socket has taken everything that was written.
    #[inline]
    pub(crate) fn is_flushed(&self) -> bool {
        match &self.transport {
            Transport::Plain => true,
            Transport::Tls(tls) => tls.borrow().is_flushed(),
        }
    }

    /// Returns the bytes that were written and that the peer has not taken.
    pub(crate) fn unsent(&self) -> usize {
        let in_kernel = unsent(&self.fd).unwrap_or(0);
        match &self.transport {
            Transport::Plain => in_kernel,
            Transport::Tls(tls) => in_kernel + tls.borrow_mut().unsent(),
        }
    }

    /// Returns true if the peer has closed its side, even if its last bytes are unread.
    pub(crate) fn has_ended(&self) -> bool {
        let mut polled = [PollFd::new(self, PollFlags::RDHUP)];
        poll(&mut polled, Some(&Timespec::default())) == Ok(1)
    }

    /// Returns true if the peer has refused output, or has closed both sides of a Unix socket.
    pub(crate) fn is_reset(&self) -> bool {
        let mut polled = [PollFd::new(self, PollFlags::HUP)];
        poll(&mut polled, Some(&Timespec::default())) == Ok(1)
    }

    /// Returns true if the kernel has unread bytes.
    pub(crate) fn has_input(&self) -> bool {
        self.unread() > 0
    }

    /// Returns the number of unread bytes in the kernel.
    pub(crate) fn unread(&self) -> u64 {
        rustix::io::ioctl_fionread(self).unwrap_or(0)
    }

    /// Returns the time since the last bytes arrived; zero for a Unix socket.
    pub(crate) fn input_age(&self) -> Duration {
        let info = codis_runtime::unsafe_tcp::info(self.as_raw_fd());
        info.map_or(Duration::ZERO, |it| it.since_data)
    }

    /// Returns true if the peer's host has not acknowledged some bytes in time. A server that is
    /// only busy closes its window instead.
    pub(crate) fn is_retransmitting(&self) -> bool {
        codis_runtime::unsafe_tcp::info(self.as_raw_fd()).is_ok_and(|it| it.timeouts > 0)
    }

    /// Returns the time between the peer's last bytes and its close; `None` for a Unix socket.
    pub(crate) fn close_delay(&self) -> Option<Duration> {
        let info = codis_runtime::unsafe_tcp::info(self.as_raw_fd()).ok()?;
        // A FIN counts as an acknowledgement, so its time is known even if this process was slow to
        // notice it. A reset does not, and leaves the socket without a peer.
        Some(match rustix::net::getpeername(self) {
            Ok(_) => info.since_data.saturating_sub(info.since_ack),
            Err(_) => info.since_data,
        })
    }

    pub(crate) const fn is_tls(&self) -> bool {
        matches!(self.transport, Transport::Tls(_))
    }

    /// Makes the kernel drop what it has not delivered when the socket is closed.
    pub(crate) fn discard_unsent(&self) {
        let _ = rustix::net::sockopt::set_socket_linger(self, Some(Duration::ZERO));
    }

    /// The address that the peer has dialled; none for a Unix socket.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        let addr = getsockname(&self.fd).ok()?.try_into();
        addr.ok().map(super::socket::canonical)
    }

    /// Shuts down the writing side.
    pub(crate) fn finish(&self) {
        self.close_tls();
        let _ = shutdown(&self.fd, Shutdown::Write);
    }

    /// Ends the TLS session, if there is one. Without this, OpenSSL reports a close as an error.
    pub(crate) fn close_tls(&self) {
        if let Transport::Tls(tls) = &self.transport {
            tls.borrow_mut().close(self.fd.as_fd());
        }
    }
}

/// Returns how often in a row the kernel has resent bytes while the peer's host was silent.
pub(crate) fn retransmissions(socket: RawFd) -> u8 {
    /// The shortest timeout of a retransmission.
    const SILENCE_MIN: Duration = Duration::from_millis(200);
    let info = codis_runtime::unsafe_tcp::info(socket).ok();
    // A host without room for the bytes still acknowledges each attempt. If it has room, a recent
    // packet is only its own retransmission, on a path that works in one direction.
    let silent = info.filter(|info| info.since_ack >= SILENCE_MIN || has_open_window(&socket));
    silent.map_or(0, |info| info.timeouts)
}

fn taken(written: rustix::io::Result<usize>) -> io::Result<Option<usize>> {
    match written {
        Ok(0) => Err(io::ErrorKind::WriteZero.into()),
        Ok(n) => Ok(Some(n)),
        Err(Errno::AGAIN) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
