//! A connection to a server with pipelined commands.

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use codis_core::resp::{Limits, ReplyScanner, Value, encode_command};
use codis_runtime::peer::{CONNECT_MAX, Login, explain_denial};
use codis_runtime::tls::{self, Stream};
use tokio::io::AsyncReadExt as _;

use crate::error::{Error, Refusal};

/// How long a server may take for a reply.
pub const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The size of an input buffer, and the least room for a read. Values share the memory of the
/// buffer that they arrived in.
const INPUT_BYTES: usize = 64 * 1024;
const INPUT_BYTES_MIN: usize = 16 * 1024;
/// Far above the largest value and its dump.
const BULK_BYTES_MAX: usize = 1 << 40;

/// Limits for replies and replicated commands. The servers are trusted.
pub const fn limits() -> Limits {
    Limits {
        array_len_max: 1 << 30,
        bulk_bytes_max: BULK_BYTES_MAX,
        inline_bytes_max: 1024 * 1024,
        depth_max: 64,
    }
}

/// A connection to a server. After an error it must not be used: replies may be left unread.
#[derive(Debug)]
pub struct Link {
    addr: String,
    user: String,
    stream: Stream,
    output: Vec<u8>,
    input: BytesMut,
    scanner: ReplyScanner,
}

impl Link {
    /// Connects, and authenticates if the login has a password.
    pub async fn open(addr: &str, login: &Login) -> Result<Self, Error> {
        let stream = tokio::time::timeout(CONNECT_MAX, tls::connect(addr)).await;
        let stream = stream.map_err(|_| timed_out(addr))?;
        let stream = stream.map_err(|error| broken(addr, &error))?;
        let mut link = Self {
            addr: addr.to_owned(),
            user: login.user.clone(),
            stream,
            output: Vec::new(),
            input: BytesMut::with_capacity(INPUT_BYTES),
            scanner: ReplyScanner::new(limits()),
        };
        let Some(auth) = login.command() else {
            return Ok(link);
        };
        match link.call(&auth).await {
            Err(Error::Refused { addr, reply }) => Err(Error::WrongPassword {
                addr,
                reason: reply,
            }),
            outcome => outcome.map(|_| link),
        }
    }

    /// The address of the server, as it was given.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// The ACL user of the connection; empty for the default user.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the error of a command that the server refuses. The command may be unknown.
    pub fn refused(&self, command: &str, reply: &str) -> Error {
        refused(&self.addr, &self.user, command, reply)
    }

    /// Queues a command.
    pub fn push<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        encode_command(&mut self.output, args);
    }

    /// The bare stream, and what has arrived after the last reply.
    pub fn into_parts(self) -> (Stream, BytesMut) {
        (self.stream, self.input)
    }

    /// The buffer of queued commands.
    pub const fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Sends what is queued.
    pub async fn flush(&mut self) -> Result<(), Error> {
        if self.output.is_empty() {
            return Ok(());
        }
        let sending = self.stream.send(&self.output);
        let sent = tokio::time::timeout(ANSWER_MAX, sending).await;
        let sent = sent.map_err(|_| timed_out(&self.addr))?;
        sent.map_err(|error| broken(&self.addr, &error))?;
        self.output.clear();
        Ok(())
    }

    /// The next reply.
    pub async fn receive(&mut self) -> Result<Value, Error> {
        let reply = self.receive_encoded().await?;
        let value = Value::of_reply(&reply).map_err(|error| broken(&self.addr, &error))?;
        value.ok_or_else(|| broken(&self.addr, &"incomplete reply"))
    }

    /// The next reply. An error reply is an error.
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

    /// The bytes of the next reply.
    pub async fn receive_encoded(&mut self) -> Result<Bytes, Error> {
        let len = self.complete().await?;
        Ok(self.input.split_to(len).freeze())
    }

    /// Reads and drops replies. An error reply is an error.
    pub async fn expect(&mut self, replies: usize) -> Result<(), Error> {
        for _ in 0..replies {
            let len = self.complete().await?;
            if self.input[0] == b'-' {
                let text = String::from_utf8_lossy(&self.input[1..len]);
                return Err(self.refused("", text.trim_end()));
            }
            self.input.advance(len);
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

    /// Waits for the reply to a `PING`. A server that reports its state has answered too.
    pub async fn ping(&mut self) -> Result<(), Error> {
        match self.call(&["PING"]).await {
            Err(error) if error.refusal() == Some(Refusal::State) => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// A section of `INFO`.
    pub async fn info(&mut self, section: &str) -> Result<String, Error> {
        let info = self.call(&["INFO", section]).await?;
        let text = info.as_bytes().map(String::from_utf8_lossy);
        let text = text.ok_or_else(|| broken(&self.addr, &"unexpected reply to INFO"))?;
        Ok(text.into_owned())
    }

    /// Waits for a complete reply, and returns its length.
    async fn complete(&mut self) -> Result<usize, Error> {
        loop {
            let found = self.scanner.scan(&self.input);
            if let Some(len) = found.map_err(|error| broken(&self.addr, &error))? {
                self.scanner.reset();
                return Ok(len);
            }
            self.input.reserve(INPUT_BYTES_MIN);
            let reading = self.stream.read_buf(&mut self.input);
            let read = tokio::time::timeout(ANSWER_MAX, reading).await;
            match read.map_err(|_| timed_out(&self.addr))? {
                Ok(0) => return Err(broken(&self.addr, &"the server closed the connection")),
                Ok(_) => {}
                Err(error) => return Err(broken(&self.addr, &error)),
            }
        }
    }
}

/// The error of a command that a server refuses.
pub fn refused(addr: &str, user: &str, command: &str, reply: &str) -> Error {
    Error::Refused {
        addr: addr.to_owned(),
        reply: explain_denial(addr, user, command, reply),
    }
}

/// The value of a field in the text of `INFO`.
pub fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .map(str::trim_end)
}

/// The error of a connection that failed.
pub fn broken(addr: &str, reason: &dyn std::fmt::Display) -> Error {
    Error::Broken {
        addr: addr.to_owned(),
        reason: reason.to_string(),
    }
}

/// The error of a server that does not answer.
pub fn timed_out(addr: &str) -> Error {
    Error::TimedOut {
        addr: addr.to_owned(),
    }
}
