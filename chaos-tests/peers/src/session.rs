//! A client that times each command and reports failures as text. It never repeats a command: after
//! a connection failure, the next command opens a new connection.

use std::io;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use codis_core::addr::Addr;
use codis_core::resp::Value;

use crate::client::Client;

/// The default reply timeout. It is longer than a proxy may hold a request, so that only a lost
/// request reaches it.
pub const PATIENCE: Duration = Duration::from_secs(20);
/// The prefix of every failure that is not an error reply.
pub const CONNECTION_FAILED: &str = "connection: ";
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// One connection at a time, opened on demand.
#[derive(Debug)]
pub struct Session {
    addr: Addr,
    db: u32,
    patience: Duration,
    client: Option<Client>,
}

/// The result of a command, with its start and end.
#[derive(Debug)]
pub struct Timed<T> {
    /// Just before the command was written or the connection was opened.
    pub sent: Instant,
    /// Just after the reply was read.
    pub done: Instant,
    /// The reply; or the text of an error reply or of a connection failure.
    pub answer: Result<T, String>,
}

impl Session {
    /// Creates a session that connects to `addr` with its first command.
    pub const fn new(addr: Addr) -> Self {
        Self {
            addr,
            db: 0,
            patience: PATIENCE,
            client: None,
        }
    }

    /// Sets the reply timeout.
    #[must_use]
    pub const fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Sets the database that each new connection selects.
    #[must_use]
    pub const fn with_db(mut self, db: u32) -> Self {
        self.db = db;
        self
    }

    /// Closes the connection.
    pub fn disconnect(&mut self) {
        self.client = None;
    }

    /// Sends a command and returns its reply.
    pub fn call(&mut self, words: &[&str]) -> Timed<Value> {
        self.call_as(words, |reply| Some(reply.clone()))
    }

    /// Sends a command and converts its reply. A reply that `convert` rejects is a connection
    /// failure: it may belong to another command.
    pub fn call_as<T>(&mut self, words: &[&str], convert: fn(&Value) -> Option<T>) -> Timed<T> {
        self.pipeline(&[words], convert)
    }

    /// Like [`Session::call_as`] for several commands. Only the reply to the last one counts.
    pub fn pipeline<T>(
        &mut self,
        commands: &[&[&str]],
        convert: fn(&Value) -> Option<T>,
    ) -> Timed<T> {
        let sent = Instant::now();
        let answer = self.exchange(commands, convert);
        Timed {
            sent,
            done: Instant::now(),
            answer: answer.unwrap_or_else(|error| Err(format!("{CONNECTION_FAILED}{error}"))),
        }
    }

    /// Takes the connection out of the session, for example after `SUBSCRIBE`.
    pub const fn take_client(&mut self) -> Option<Client> {
        self.client.take()
    }

    fn exchange<T>(
        &mut self,
        commands: &[&[&str]],
        convert: fn(&Value) -> Option<T>,
    ) -> io::Result<Result<T, String>> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.connect()?,
        };
        commands.iter().try_for_each(|words| client.write(words))?;
        for _ in 1..commands.len() {
            client.receive()?;
        }
        let reply = client.receive()?;
        let answer = match reply.as_error() {
            Some(text) => Err(text.into_owned()),
            None => Ok(convert(&reply).ok_or_else(|| unexpected(&reply))?),
        };
        self.client = Some(client);
        Ok(answer)
    }

    fn connect(&self) -> io::Result<Client> {
        let addr = self.addr.to_string().parse().map_err(io::Error::other)?;
        let stream = TcpStream::connect_timeout(&addr, CONNECT_MAX)?;
        let mut client = Client::new(stream, Some(self.patience))?;
        if self.db != 0 {
            client.write(&["SELECT", &self.db.to_string()])?;
            let reply = client.receive()?;
            if reply != Value::ok() {
                return Err(unexpected(&reply));
            }
        }
        Ok(client)
    }
}

fn unexpected(reply: &Value) -> io::Error {
    io::Error::other(format!("unexpected reply {reply:?}"))
}
