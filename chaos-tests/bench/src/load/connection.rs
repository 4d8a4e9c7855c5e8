//! One client connection: requests out, replies in, each checked.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd};

use super::stream::Stream;
use super::work::{Reply, Script};

/// Bytes of a wrong reply that are shown.
const SHOWN_BYTES: usize = 80;

/// Why a load cannot continue.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// An I/O error.
    #[error("connection {0}")]
    Io(#[from] io::Error),
    /// The other side closed.
    #[error("connection closed with {0} requests in flight")]
    Closed(usize),
    /// An unexpected reply.
    #[error("wrong reply to {request}: {reply}")]
    Wrong {
        /// The command and its first key.
        request: String,
        /// The start of the reply.
        reply: String,
    },
    /// No reply has arrived for too long.
    #[error("no reply for {seconds} s with {in_flight} requests in flight")]
    Stalled {
        seconds: u64,
        /// Requests without a reply.
        in_flight: u64,
    },
    /// The run is being stopped.
    #[error("stopped")]
    Stopped,
}

/// A request without a reply.
#[derive(Clone, Copy, Debug)]
struct Sent {
    number: u32,
    /// When it was due, in nanoseconds of the load's clock.
    due: u64,
}

/// A connection that does not block.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: Stream,
    out: Vec<u8>,
    /// Bytes of `out` that are sent.
    out_sent: usize,
    input: Vec<u8>,
    /// The number of valid bytes in `input`.
    filled: usize,
    in_flight: VecDeque<Sent>,
}

impl Connection {
    /// A connection on an open stream, with a buffer that holds any reply.
    ///
    /// # Errors
    /// The stream cannot be set up.
    pub(crate) fn new(stream: Stream, read_bytes: usize) -> io::Result<Self> {
        stream.socket().set_nodelay(true)?;
        stream.socket().set_nonblocking(true)?;
        Ok(Self {
            stream,
            out: Vec::new(),
            out_sent: 0,
            input: vec![0; read_bytes],
            filled: 0,
            in_flight: VecDeque::new(),
        })
    }

    /// Requests without a reply.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Queues request `number`; [`flush`](Self::flush) sends it.
    pub(crate) fn push(&mut self, script: &Script, number: u32, due: u64) {
        script.write(number, &mut self.out);
        self.in_flight.push_back(Sent { number, due });
    }

    /// Writes as much as the socket accepts.
    ///
    /// # Errors
    /// The connection is broken.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        while self.out_sent < self.out.len() {
            match self.stream.write(&self.out[self.out_sent..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(sent) => self.out_sent += sent,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.out.clear();
        self.out_sent = 0;
        match self.stream.flush() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            flushed => flushed,
        }
    }

    /// Reads and checks the replies that have arrived. `answered` gets the time at which each
    /// answered request was due.
    ///
    /// # Errors
    /// The connection is broken or a reply is wrong.
    pub(crate) fn receive(
        &mut self,
        script: &Script,
        mut answered: impl FnMut(u64),
    ) -> Result<(), Failure> {
        loop {
            let space = self.input.len() - self.filled;
            let came = match self.stream.read(&mut self.input[self.filled..]) {
                Ok(0) => return Err(Failure::Closed(self.in_flight.len())),
                Ok(came) => came,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            self.filled += came;
            self.take_replies(script, &mut answered)?;
            // Without TLS, a read that leaves space has emptied the socket.
            if came < space && matches!(self.stream, Stream::Plain(_)) {
                return Ok(());
            }
        }
    }

    fn take_replies(
        &mut self,
        script: &Script,
        answered: &mut impl FnMut(u64),
    ) -> Result<(), Failure> {
        let mut at = 0;
        while at < self.filled {
            let came = &self.input[at..self.filled];
            let Some(sent) = self.in_flight.front() else {
                return Err(wrong("nothing", came));
            };
            match script.check(sent.number, came) {
                Reply::Whole(len) => at += len,
                Reply::Partial => break,
                Reply::Wrong => {
                    let work = script.work();
                    let request = format!("{:?} {}", work.command, work.key(sent.number));
                    return Err(wrong(&request, came));
                }
            }
            answered(sent.due);
            self.in_flight.pop_front();
        }
        self.input.copy_within(at..self.filled, 0);
        self.filled -= at;
        Ok(())
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.socket().as_fd()
    }
}

pub(super) fn wrong(request: &str, came: &[u8]) -> Failure {
    let shown = &came[..came.len().min(SHOWN_BYTES)];
    Failure::Wrong {
        request: request.to_owned(),
        reply: shown.escape_ascii().to_string(),
    }
}
