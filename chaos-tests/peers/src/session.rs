//! A client connection that hides nothing: one command, one answer, no retry, no reconnect behind
//! the caller's back.

use std::io::{self, Read, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use codis_core::addr::Addr;
use redis::{ErrorKind, RedisError, RedisResult};

/// How long a client waits for one answer before it gives the connection up. Longer than a proxy
/// may hold a request, so that only a lost request runs into it.
pub const PATIENCE: Duration = Duration::from_secs(20);
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// One connection to a proxy, opened when needed.
pub struct Client {
    addr: Addr,
    connection: Option<Connection>,
    patience: Duration,
}

/// When an operation was sent and answered, and the answer.
pub struct Timed<T> {
    /// Just before the command was written, or the connection asked for.
    pub sent: Instant,
    /// Just after the answer was read.
    pub done: Instant,
    /// The answer, or the text of what went wrong.
    pub answer: Result<T, String>,
}

impl Client {
    /// For the proxy at `addr`; connects with the first command.
    pub const fn new(addr: Addr) -> Self {
        Self {
            addr,
            connection: None,
            patience: PATIENCE,
        }
    }

    /// Sets how long it waits for one answer.
    #[must_use]
    pub const fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Sends one command and waits for its answer.
    pub fn call<T: redis::FromRedisValue>(&mut self, words: &[&str]) -> Timed<T> {
        let sent = Instant::now();
        let answer = self.try_call(words).map_err(|error| text_of(&error));
        Timed {
            sent,
            done: Instant::now(),
            answer,
        }
    }

    fn try_call<T: redis::FromRedisValue>(&mut self, words: &[&str]) -> RedisResult<T> {
        let mut command = redis::Cmd::new();
        for word in words {
            command.arg(word);
        }
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect()?,
        };
        let answer = connection.query(&command);
        let usable = answer.as_ref().err().is_none_or(is_reply);
        if usable {
            self.connection = Some(connection);
        }
        answer
    }

    fn connect(&self) -> RedisResult<Connection> {
        let addr = self.addr.to_string().parse().map_err(io::Error::other)?;
        let stream = TcpStream::connect_timeout(&addr, CONNECT_MAX)?;
        stream.set_read_timeout(Some(self.patience))?;
        Ok(Connection(stream))
    }
}

/// A signal interrupts a read with a timeout. This connection reads on, where that of the `redis`
/// crate fails and drops the reply.
struct Connection(TcpStream);

impl Connection {
    fn query<T: redis::FromRedisValue>(&mut self, command: &redis::Cmd) -> RedisResult<T> {
        self.0.write_all(&command.get_packed_command())?;
        let value = redis::Parser::new().parse_value(self)?.extract_error()?;
        Ok(redis::from_redis_value(value)?)
    }
}

impl Read for Connection {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(buf) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => return outcome,
            }
        }
    }
}

/// Whether the error is an answer of the server, so that the connection is still in step.
fn is_reply(error: &RedisError) -> bool {
    matches!(error.kind(), ErrorKind::Server(_) | ErrorKind::Extension)
}

/// An error reply as it was on the wire, or what happened to the connection.
fn text_of(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        (Some(code), None) => code.to_owned(),
        (None, _) => format!("connection: {error}"),
    }
}
