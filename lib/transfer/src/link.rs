//! A pipelined [`Connection`] with the limits, the errors and the commands of this crate.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use codis_core::resp::{Limits, Value, encode_command};
use codis_runtime::peer::{self, Connection, ConnectionOptions, Login, explain_denial};
use codis_runtime::tls::Stream;

use crate::error::{Error, Refusal};
use crate::read::command;

/// How long a server may take for a reply.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(10);
const OPTIONS: ConnectionOptions = ConnectionOptions {
    limits: limits(),
    input_bytes: 64 * 1024,
    timeout: Some(ANSWER_MAX),
};
/// Far above the largest value and its dump.
const BULK_BYTES_MAX: usize = 1 << 40;

/// Limits for replies and replicated commands. The servers are trusted.
pub(crate) const fn limits() -> Limits {
    Limits {
        array_len_max: 1 << 30,
        bulk_bytes_max: BULK_BYTES_MAX,
        inline_bytes_max: 1024 * 1024,
        depth_max: 64,
    }
}

/// A connection to a server. After an error it must not be used: replies may be left unread.
#[derive(Debug)]
pub struct Link(Connection);

impl Link {
    /// Connects, and authenticates if the login has a password.
    pub async fn open(addr: &str, login: &Login) -> Result<Self, Error> {
        let failed = |error| Error::of_peer(addr, error);
        let mut connection = Connection::connect(addr, OPTIONS).await.map_err(failed)?;
        connection.log_in(login).await.map_err(failed)?;
        Ok(Self(connection))
    }

    /// Returns the address of the server, as the caller wrote it.
    pub fn addr(&self) -> &str {
        self.0.addr()
    }

    /// Returns the ACL user of the connection; empty for the default user.
    pub fn user(&self) -> &str {
        self.0.user()
    }

    /// Returns the error of a command that the server refuses. The command may be unknown.
    pub fn refused(&self, command: &str, reply: &str) -> Error {
        refused(self.addr(), self.user(), command, reply)
    }

    /// Queues a command.
    pub fn push<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        encode_command(self.0.output(), args);
    }

    /// Returns the bare stream, and what has arrived after the last reply.
    pub fn into_parts(self) -> (Stream, BytesMut) {
        self.0.into_parts()
    }

    /// Returns the buffer of queued commands.
    pub const fn output(&mut self) -> &mut Vec<u8> {
        self.0.output()
    }

    /// Sends the queued commands.
    pub async fn flush(&mut self) -> Result<(), Error> {
        self.0.flush().await.map_err(|it| self.failed(it))
    }

    /// Returns true if the next reply has arrived, or the connection has failed.
    pub(crate) fn has_reply(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        pin!(self.0.wait_for_reply()).poll(&mut context).is_ready()
    }

    /// Returns the next reply.
    pub async fn receive(&mut self) -> Result<Value, Error> {
        let len = self.0.wait_for_reply().await;
        let value = len.and_then(|len| self.0.take_value(len));
        value.map_err(|it| self.failed(it))
    }

    /// Returns the next reply. An error reply is an error.
    pub async fn reply(&mut self) -> Result<Value, Error> {
        self.reply_to(b"").await
    }

    async fn reply_to(&mut self, command: &[u8]) -> Result<Value, Error> {
        let value = self.receive().await?;
        match value.as_error() {
            None => Ok(value),
            Some(text) => Err(self.refused(&String::from_utf8_lossy(command), &text)),
        }
    }

    /// Returns the bytes of the next reply.
    pub(crate) async fn receive_encoded(&mut self) -> Result<Bytes, Error> {
        let len = self.0.wait_for_reply().await;
        let len = len.map_err(|it| self.failed(it))?;
        Ok(self.0.input().split_to(len).freeze())
    }

    /// Reads and drops replies. An error reply is an error.
    pub async fn expect(&mut self, replies: usize) -> Result<(), Error> {
        for _ in 0..replies {
            let len = self.0.wait_for_reply().await;
            let len = len.map_err(|it| self.failed(it))?;
            let input = self.0.input();
            if input[0] == b'-' {
                let text = String::from_utf8_lossy(&input[1..len]).into_owned();
                return Err(self.refused("", text.trim_end()));
            }
            input.advance(len);
        }
        Ok(())
    }

    /// Sends a command and reads its reply. An error reply is an error.
    pub async fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Value, Error> {
        self.push(args);
        let command = args.first().map_or(&[][..], AsRef::as_ref);
        self.flush().await?;
        self.reply_to(command).await
    }

    /// Sends a command for each key, and returns the replies. The key follows the command's name.
    pub(crate) async fn ask_each(
        &mut self,
        keys: &[Bytes],
        commands: &[&[&[u8]]],
    ) -> Result<Vec<Value>, Error> {
        for key in keys {
            for words in commands {
                self.push(&command(&[words[0], key], &words[1..]));
            }
        }
        self.exchange(keys.len() * commands.len()).await
    }

    /// Returns the reply to `XINFO GROUPS` for each key.
    pub(crate) async fn stream_groups(&mut self, keys: &[Bytes]) -> Result<Vec<Value>, Error> {
        for key in keys {
            self.push(&[&b"XINFO"[..], b"GROUPS", key]);
        }
        self.exchange(keys.len()).await
    }

    /// Sends the queued commands, and returns `count` replies.
    async fn exchange(&mut self, count: usize) -> Result<Vec<Value>, Error> {
        self.flush().await?;
        let mut replies = Vec::new();
        for _ in 0..count {
            replies.push(self.receive().await?);
        }
        Ok(replies)
    }

    /// Waits for the reply to a `PING`. A server that reports its state has answered too.
    pub async fn ping(&mut self) -> Result<(), Error> {
        match self.call(&["PING"]).await {
            Err(error) if error.refusal() == Some(Refusal::State) => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Returns a section of `INFO`.
    pub async fn info(&mut self, section: &str) -> Result<String, Error> {
        let info = self.call(&["INFO", section]).await?;
        let text = info.as_bytes().map(String::from_utf8_lossy);
        let text = text.ok_or_else(|| broken(self.addr(), &"unexpected reply to INFO"))?;
        Ok(text.into_owned())
    }

    #[cold]
    fn failed(&self, error: peer::Error) -> Error {
        Error::of_peer(self.addr(), error)
    }
}

/// Returns the error of a command that a server refuses.
pub(crate) fn refused(addr: &str, user: &str, command: &str, reply: &str) -> Error {
    Error::Refused {
        addr: addr.to_owned(),
        reply: explain_denial(addr, user, command, reply),
    }
}

/// Returns the value of a field in the text of `INFO`.
pub(crate) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .map(str::trim_end)
}

/// Returns the error of a connection that failed.
pub(crate) fn broken(addr: &str, reason: &dyn std::fmt::Display) -> Error {
    Error::Broken {
        addr: addr.to_owned(),
        reason: reason.to_string(),
    }
}

/// Returns the error of a server that does not answer.
pub(crate) fn timed_out(addr: &str) -> Error {
    Error::TimedOut {
        addr: addr.to_owned(),
    }
}
