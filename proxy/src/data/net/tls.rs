//! TLS on a socket that never waits.
//!
//! The callers are driven by edge-triggered events, which say nothing about the buffers of rustls.
//! So a read leaves no plaintext in rustls, and a write leaves at most one batch of ciphertext
//! there, which [`Tls::flush`] sends when the socket has room again.

use std::cell::RefCell;
use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};
use std::os::fd::BorrowedFd;

use bytes::BytesMut;
use codis_runtime::tls::explained;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, recv, send, sendmsg};
use rustls::Connection;

/// The most bytes of one system call that reads.
const READ_BYTES_MAX: usize = 128 * 1024;

thread_local! {
    /// rustls would read a socket in steps of 4 KiB, so it reads from here.
    static CIPHERTEXT: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into());
}

/// An established TLS session.
#[derive(Debug)]
pub(super) struct Tls {
    connection: Connection,
    /// rustls may hold what the last read has not returned: the end of the stream, an error, or
    /// plaintext that arrived with the handshake.
    has_buffered: bool,
    /// The last read may have left bytes in the socket.
    has_filled: bool,
}

/// Whether more plaintext can follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Input {
    Open,
    /// The socket has nothing now.
    Drained,
    Ended,
}

/// A socket for rustls to read and write.
pub(crate) struct Socket<'a>(pub BorrowedFd<'a>);

impl Tls {
    pub(super) const fn new(connection: Connection) -> Self {
        Self {
            connection,
            has_buffered: true,
            has_filled: false,
        }
    }

    /// Appends plaintext to `buf`. That can exceed its spare room by one record.
    pub(super) fn read(
        &mut self,
        socket: BorrowedFd<'_>,
        buf: &mut BytesMut,
    ) -> io::Result<Option<usize>> {
        let before = buf.len();
        loop {
            let input = if std::mem::take(&mut self.has_buffered) {
                self.has_filled = true;
                self.decrypt(buf)
            } else {
                CIPHERTEXT.with_borrow_mut(|ciphertext| self.receive(socket, ciphertext, buf))
            };
            let len = buf.len() - before;
            if len > 0 {
                self.has_buffered = !matches!(input, Ok(Input::Open));
                if !self.may_have_more() {
                    // A read that finds nothing shrinks the buffer that a large record has left.
                    let _ = self.connection.read_tls(&mut Nothing);
                }
                return Ok(Some(len));
            }
            match input? {
                Input::Open => {}
                Input::Drained => return Ok(None),
                Input::Ended => return Ok(Some(0)),
            }
        }
    }

    pub(crate) const fn may_have_more(&self) -> bool {
        self.has_buffered || self.has_filled
    }

    fn receive(
        &mut self,
        socket: BorrowedFd<'_>,
        ciphertext: &mut [u8],
        buf: &mut BytesMut,
    ) -> io::Result<Input> {
        let room = (buf.capacity() - buf.len()).min(ciphertext.len());
        let len = match recv(socket, &mut ciphertext[..room], RecvFlags::DONTWAIT) {
            // Many clients close without close_notify. RESP itself shows what is incomplete.
            Ok((0, _)) => return Ok(Input::Ended),
            Ok((len, _)) => len,
            Err(Errno::AGAIN) => return Ok(Input::Drained),
            Err(error) => return Err(error.into()),
        };
        self.has_filled = len == room;
        let mut rest = &ciphertext[..len];
        while !rest.is_empty() {
            self.connection.read_tls(&mut rest)?;
            if self.decrypt(buf)? == Input::Ended {
                return Ok(Input::Ended);
            }
        }
        Ok(Input::Open)
    }

    /// Moves the plaintext of all complete records to `buf`, also that before a bad one.
    fn decrypt(&mut self, buf: &mut BytesMut) -> io::Result<Input> {
        let state = self.connection.process_new_packets();
        let mut reader = self.connection.reader();
        while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
            let len = chunk.len();
            buf.extend_from_slice(chunk);
            reader.consume(len);
        }
        match state {
            Ok(state) if state.peer_has_closed() => Ok(Input::Ended),
            Ok(_) => Ok(Input::Open),
            Err(error) => Err(explained(io::Error::new(ErrorKind::InvalidData, error))),
        }
    }

    /// Encrypts up to 64 KiB, unless earlier ciphertext still waits for the socket.
    pub(super) fn write(
        &mut self,
        socket: BorrowedFd<'_>,
        pieces: &[IoSlice<'_>],
    ) -> io::Result<Option<usize>> {
        if !self.flush(socket)? {
            return Ok(None);
        }
        let taken = self.connection.writer().write_vectored(pieces)?;
        if taken == 0 {
            return Err(ErrorKind::WriteZero.into());
        }
        // These bytes may reach the peer even if the socket fails, so the caller must count them.
        // The next write or flush reports the failure.
        let _ = self.connection.write_tls(&mut Socket(socket));
        Ok(Some(taken))
    }

    /// Sends the ciphertext that waits. Returns true if the socket took all of it.
    pub(super) fn flush(&mut self, socket: BorrowedFd<'_>) -> io::Result<bool> {
        flush(&mut self.connection, socket)
    }

    pub(crate) fn is_flushed(&self) -> bool {
        !self.connection.wants_write()
    }

    /// Returns the bytes of ciphertext that wait.
    pub(crate) fn unsent(&mut self) -> usize {
        let state = self.connection.process_new_packets();
        state.map_or(0, |state| state.tls_bytes_to_write())
    }

    /// Sends close_notify, or the alert of an earlier error, if the socket has room.
    pub(super) fn close(&mut self, socket: BorrowedFd<'_>) {
        self.connection.send_close_notify();
        let _ = self.flush(socket);
    }
}

/// Sends the ciphertext that waits in `connection`. Returns true if the socket took all of it.
pub(crate) fn flush(connection: &mut Connection, socket: BorrowedFd<'_>) -> io::Result<bool> {
    while connection.wants_write() {
        match connection.write_tls(&mut Socket(socket)) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

impl Read for Socket<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        Ok(recv(self.0, buf, RecvFlags::DONTWAIT)?.0)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        Ok(retry_on_intr(|| send(self.0, data, SendFlags::NOSIGNAL))?)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [only] = pieces {
            return self.write(only);
        }
        let mut none = SendAncillaryBuffer::default();
        let send = || sendmsg(self.0, pieces, &mut none, SendFlags::NOSIGNAL);
        Ok(retry_on_intr(send)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader that never has data.
struct Nothing;

impl Read for Nothing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

#[cfg(test)]
mod tests;
