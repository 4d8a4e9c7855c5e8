//! Follows the replication stream of a server from its current end.
//!
//! A replica that reconnects sends `PSYNC` with the offset that it needs next, and receives the
//! stream from there. With the offset after the last byte, it receives all later writes, and the
//! server makes no snapshot.

use std::io;
use std::ops::Range;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use codis_core::command::Args;
use codis_core::resp::RequestScanner;
use codis_runtime::peer::Login;
use codis_runtime::tls::Stream as Socket;
use tokio::io::AsyncReadExt as _;

use crate::error::Error;
use crate::link::{ANSWER_MAX, Link, broken, field, limits, refused, timed_out};

/// A server closes the connection of a replica that is silent for `repl-timeout`. The offset is
/// always 0, so that `WAIT` never counts this connection as a replica with the data.
const ALIVE: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n";
/// The channel of the message that shows the database of the stream.
pub(crate) const CHANNEL: &str = "codis-transfer:database-0";
/// The initial size of the input buffer.
const INPUT_BYTES: usize = 256 * 1024;

/// A command of the stream.
#[derive(Debug)]
pub(crate) struct Entry {
    /// The encoded command.
    pub bytes: Bytes,
    args: Vec<Range<usize>>,
}

impl Entry {
    /// The arguments after the name of the command.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = Bytes> {
        self.args
            .iter()
            .skip(1)
            .map(|arg| self.bytes.slice(arg.clone()))
    }
}

impl Args for Entry {
    fn count(&self) -> usize {
        self.args.len()
    }

    fn get(&self, index: usize) -> &[u8] {
        self.args
            .get(index)
            .map_or(&[], |arg| &self.bytes[arg.clone()])
    }
}

/// A position in the replication stream of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The replication id.
    pub id: String,
    /// The offset.
    pub offset: u64,
}

impl Position {
    /// The current end of the stream.
    pub(crate) async fn of(link: &mut Link) -> Result<Self, Error> {
        let info = link.info("replication").await?;
        let id = match field(&info, "master_replid") {
            Some(id) => id.to_owned(),
            // Before Redis 4 the run id is the replication id.
            None => {
                let info = link.info("server").await?;
                field(&info, "run_id").unwrap_or_default().to_owned()
            }
        };
        let offset = offset(&info).ok_or_else(|| broken(link.addr(), &"no replication offset"))?;
        Ok(Self { id, offset })
    }

    /// Parses the position of a snapshot from the reply to its `PSYNC`.
    pub(crate) fn of_snapshot(answer: &str) -> Option<Self> {
        let (id, offset) = answer.strip_prefix("FULLRESYNC ")?.split_once(' ')?;
        Some(Self {
            id: id.to_owned(),
            offset: offset.parse().ok()?,
        })
    }
}

/// The current offset in the text of `INFO`.
pub(crate) fn offset(info: &str) -> Option<u64> {
    field(info, "master_repl_offset")?.parse().ok()
}

/// Whether a server keeps a replication backlog, by the text of `INFO`.
pub(crate) fn is_kept(info: &str) -> bool {
    field(info, "repl_backlog_active") == Some("1")
}

/// The replication stream of one server.
#[derive(Debug)]
pub struct ReplicationStream {
    addr: String,
    stream: Socket,
    input: BytesMut,
    scanner: RequestScanner,
    position: Position,
    /// The length of the next command, if it is complete.
    next: Option<usize>,
}

impl ReplicationStream {
    /// Follows the replication stream of a server from its current end.
    pub(crate) async fn follow(addr: &str, login: &Login) -> Result<Self, Error> {
        let mut link = Link::open(addr, login).await?;
        begin(&mut link, login).await?;
        let position = Position::of(&mut link).await?;
        Self::psync(link, position).await
    }

    /// Follows it from a position that the server still has in its backlog.
    pub(crate) async fn follow_from(
        addr: &str,
        login: &Login,
        position: Position,
    ) -> Result<Self, Error> {
        Self::psync(Link::open(addr, login).await?, position).await
    }

    /// Follows it from a position in the backlog. The position takes the server's replication
    /// id, which differs after a promotion.
    ///
    /// # Errors
    /// The server cannot be reached, or cannot continue that position.
    pub async fn resume(addr: &str, login: &Login, position: Position) -> Result<Self, Error> {
        let mut link = Link::open(addr, login).await?;
        link.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])
            .await?;
        Self::psync(link, position).await
    }

    async fn psync(link: Link, position: Position) -> Result<Self, Error> {
        let (addr, user) = (link.addr().to_owned(), link.user().to_owned());
        let mut this = Self {
            stream: link.into_parts().0,
            input: BytesMut::with_capacity(INPUT_BYTES),
            scanner: RequestScanner::new(limits()),
            position,
            next: None,
            addr,
        };
        let next = (this.position.offset + 1).to_string();
        let mut question = Vec::new();
        let words = ["PSYNC", &this.position.id, &next];
        codis_core::resp::encode_command(&mut question, &words);
        let sent = this.stream.send(&question).await;
        sent.map_err(|error| broken(&this.addr, &error))?;
        let answer = tokio::time::timeout(ANSWER_MAX, this.line()).await;
        let answer = answer.map_err(|_| timed_out(&this.addr))??;
        if let Some(rest) = answer.strip_prefix("+CONTINUE") {
            if let Some(id) = rest.strip_prefix(' ') {
                id.clone_into(&mut this.position.id);
            }
            return Ok(this);
        }
        Err(match answer.strip_prefix('-') {
            Some(reply) => refused(&this.addr, &user, "PSYNC", reply),
            None => Error::NotFollowed {
                addr: this.addr,
                reply: answer,
            },
        })
    }

    /// The answer to `PSYNC`. A server may send empty lines before it.
    async fn line(&mut self) -> Result<String, Error> {
        loop {
            while self.input.first() == Some(&b'\n') {
                self.input.advance(1);
            }
            if let Some(end) = memchr::memchr(b'\n', &self.input) {
                let line = self.input.split_to(end + 1);
                return Ok(String::from_utf8_lossy(&line).trim_end().to_owned());
            }
            self.fill().await?;
        }
    }

    /// Reads up to a point where the selected database is 0. The stream has a `SELECT` only when
    /// the database changes, so at first it is unknown. `PUBLISH` is replicated for the database of
    /// its connection, and changes no key.
    ///
    /// # Errors
    /// The master refuses to publish, or the message does not arrive.
    pub(crate) async fn find_database(&mut self, master: &mut Link) -> Result<(), Error> {
        master.call(&["PUBLISH", CHANNEL, ""]).await?;
        let found = tokio::time::timeout(ANSWER_MAX, self.read_message()).await;
        found.map_err(|_| timed_out(&self.addr))?
    }

    async fn read_message(&mut self) -> Result<(), Error> {
        loop {
            match self.take()? {
                Some(entry) if entry.get(1) == CHANNEL.as_bytes() => return Ok(()),
                Some(_) => {}
                None => self.fill().await?,
            }
        }
    }

    /// The position of the next command.
    pub const fn position(&self) -> &Position {
        &self.position
    }

    /// Whether a complete command has arrived.
    pub(crate) fn is_ready(&mut self) -> Result<bool, Error> {
        if self.next.is_none() {
            let found = self.scanner.scan(&self.input);
            self.next = found.map_err(|error| broken(&self.addr, &error))?;
        }
        Ok(self.next.is_some())
    }

    /// The next command, if it has arrived.
    pub(crate) fn take(&mut self) -> Result<Option<Entry>, Error> {
        if !self.is_ready()? {
            return Ok(None);
        }
        let len = self.next.take().unwrap_or_default();
        let args = self.scanner.args().to_vec();
        self.scanner.reset();
        self.position.offset += len as u64;
        Ok(Some(Entry {
            bytes: self.input.split_to(len).freeze(),
            args,
        }))
    }

    /// Passes all bytes that have arrived to `sink`, whether or not they end with a command.
    pub fn take_bytes<T>(&mut self, sink: impl FnOnce(&[u8]) -> T) -> T {
        let taken = sink(&self.input);
        self.position.offset += self.input.len() as u64;
        self.input.clear();
        taken
    }

    /// Waits for more input. Cancel-safe.
    pub async fn fill(&mut self) -> Result<(), Error> {
        let read = self.stream.read_buf(&mut self.input).await;
        self.check(read)
    }

    /// Takes input that has arrived.
    pub(crate) fn try_fill(&mut self) -> Result<(), Error> {
        match self.stream.try_read_buf(&mut self.input) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            read => self.check(read),
        }
    }

    fn check(&self, read: io::Result<usize>) -> Result<(), Error> {
        match read {
            Ok(0) => Err(broken(
                &self.addr,
                &"the server ended its replication stream",
            )),
            Ok(_) => Ok(()),
            Err(error) => Err(broken(&self.addr, &error)),
        }
    }

    /// Like [`Self::keep_alive`], but with the real offset. `WAIT` at a master would count that.
    pub async fn acknowledge(&mut self) -> Result<(), Error> {
        let (mut command, offset) = (Vec::new(), self.position.offset.to_string());
        codis_core::resp::encode_command(&mut command, &["REPLCONF", "ACK", &offset]);
        let sent = self.stream.send(&command).await;
        sent.map_err(|error| broken(&self.addr, &error))
    }

    /// Keeps the connection alive. Call it every few seconds.
    pub async fn keep_alive(&mut self) -> Result<(), Error> {
        let sent = self.stream.send(ALIVE).await;
        sent.map_err(|error| broken(&self.addr, &error))
    }
}

/// Waits for more input; stays pending without a stream. Cancel-safe.
pub(crate) async fn fill(stream: Option<&mut ReplicationStream>) -> Result<(), Error> {
    match stream {
        Some(stream) => stream.fill().await,
        None => std::future::pending().await,
    }
}

/// Makes a server keep a replication backlog. A server starts one when its first replica connects.
/// The connection is closed at once, which ends the snapshot; with diskless replication it leaves
/// no file.
async fn begin(link: &mut Link, login: &Login) -> Result<(), Error> {
    const POLLS: u32 = 200;
    const REFUSAL_MAX: Duration = Duration::from_millis(100);
    if is_kept(&link.info("replication").await?) {
        return Ok(());
    }
    let mut replica = Link::open(link.addr(), login).await?;
    replica.call(&["REPLCONF", "capa", "eof"]).await?;
    replica.push(&["PSYNC", "?", "-1"]);
    replica.flush().await?;
    for _ in 0..POLLS {
        if is_kept(&link.info("replication").await?) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // A refusal of `PSYNC` explains why.
    if let Ok(Err(error @ Error::Refused { .. })) =
        tokio::time::timeout(REFUSAL_MAX, replica.reply()).await
    {
        return Err(error);
    }
    Err(broken(
        link.addr(),
        &"the server keeps no replication stream",
    ))
}
