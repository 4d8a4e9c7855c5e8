//! A pipelined connection to a Redis server, driven by its single user.
//!
//! A [`Peer`](super::Peer) can be shared, and needs a task for that. Those tasks would be most of
//! the work of polling hundreds of servers every second. A copy of keys also needs the encoded
//! replies and the bare stream, which a `Peer` does not expose.

use std::borrow::Cow;
use std::fmt::Display;
use std::io;
use std::time::Duration;

use bytes::BytesMut;
use codis_core::applies;
use codis_core::resp::{Limits, ReplyScanner, Value, encode_command};
use tokio::io::AsyncReadExt as _;

use super::{CONNECT_MAX, Error, Info, Login, explain_denial};
use crate::identity;
use crate::tls::{self, Stream};

/// The limit of a polled reply: a hundred times the usual `INFO`.
const POLLED_BYTES_MAX: usize = 1024 * 1024;
/// Room for a polled reply of the usual length.
const POLLED_BYTES: usize = 8 * 1024;
const LINE_END: &str = "\r\n";

/// The limits of a [`Connection`].
#[derive(Clone, Copy, Debug)]
pub struct ConnectionOptions {
    /// The limits of a reply.
    pub limits: Limits,
    /// The size of the input buffer. Each read has room for at least a quarter of it.
    pub input_bytes: usize,
    /// The timeout of each flush and each read; `None` if the caller limits the time.
    pub timeout: Option<Duration>,
}

impl ConnectionOptions {
    fn for_polls() -> Self {
        Self {
            limits: Limits {
                bulk_bytes_max: POLLED_BYTES_MAX,
                ..Limits::default()
            },
            input_bytes: POLLED_BYTES,
            timeout: None,
        }
    }
}

/// A connection to a server. It must not be used after a cancelled request or any error but a
/// refusal: a late reply would be mistaken for the reply to the next request.
#[derive(Debug)]
pub struct Connection {
    addr: String,
    user: String,
    stream: Stream,
    options: ConnectionOptions,
    output: Vec<u8>,
    input: BytesMut,
    scanner: ReplyScanner,
    has_answered: bool,
}

impl Connection {
    /// Connects for polling; an empty `auth` sends no password.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open(addr: &str, auth: &str) -> Result<Self, Error> {
        Self::open_as(addr, &Login::with_password(auth)).await
    }

    /// Connects for polling, and authenticates. The caller limits the time of replies.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn open_as(addr: &str, login: &Login) -> Result<Self, Error> {
        let mut connection = Self::connect(addr, ConnectionOptions::for_polls()).await?;
        let logged_in = connection.log_in(login).await;
        logged_in.map_err(Error::at_first_request)?;
        Ok(connection)
    }

    /// Connects without authenticating.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn connect(addr: &str, options: ConnectionOptions) -> Result<Self, Error> {
        let stream = within(Some(CONNECT_MAX), addr, tls::connect(addr)).await?;
        Ok(Self::new(addr, stream, options))
    }

    /// Uses an open stream, without authenticating. The caller limits the time of replies.
    pub fn over(addr: &str, stream: Stream) -> Self {
        Self::new(addr, stream, ConnectionOptions::for_polls())
    }

    fn new(addr: &str, stream: Stream, options: ConnectionOptions) -> Self {
        Self {
            stream,
            addr: addr.to_owned(),
            user: String::new(),
            options,
            output: Vec::new(),
            input: BytesMut::with_capacity(options.input_bytes),
            scanner: ReplyScanner::new(options.limits),
            has_answered: false,
        }
    }

    /// Returns its stream.
    pub const fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Sends a command, and returns its reply. No other replies may be outstanding.
    ///
    /// # Errors
    /// Any error reply is [`Error::Refused`].
    pub async fn call(&mut self, args: &[&str]) -> Result<Value, Error> {
        let len = self.request(args).await?;
        let value = self.take_value(len)?;
        match value.as_error() {
            Some(reply) => Err(Error::Refused(reply.into_owned())),
            None => Ok(value),
        }
    }

    /// Sends `AUTH`, unless the login is empty, and checks the [server's id](crate::identity).
    ///
    /// # Errors
    /// Any error reply to `AUTH` is [`Error::WrongPassword`].
    pub async fn log_in(&mut self, login: &Login) -> Result<(), Error> {
        self.authenticate(login).await?;
        if identity::expected(&self.addr).is_none() {
            return Ok(());
        }
        let len = self.request(&identity::COMMAND).await?;
        let info = self.take_result(len)?;
        let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
        identity::check_peer(&self.addr, &info)
    }

    /// Returns the IP address and port of the server.
    pub fn peer_addr(&self) -> Option<std::net::SocketAddr> {
        self.stream.tcp().peer_addr().ok()
    }

    async fn authenticate(&mut self, login: &Login) -> Result<(), Error> {
        let Some(auth) = login.command() else {
            return Ok(());
        };
        self.user.clone_from(&login.user);
        let len = self.request(&auth).await?;
        match self.take_value(len)?.as_error() {
            None => Ok(()),
            Some(reply) => Err(Error::WrongPassword {
                addr: self.addr.clone(),
                reason: explain_denial(&self.addr, &self.user, "AUTH", &reply),
            }),
        }
    }

    /// Returns the address of the server, as the caller wrote it.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// Returns the ACL user of the connection; empty for the default user.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the buffer of queued commands.
    pub const fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Returns the buffer of received bytes.
    pub const fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    /// Returns the bare stream and the unconsumed input.
    pub fn into_parts(self) -> (Stream, BytesMut) {
        (self.stream, self.input)
    }

    /// Sends the queued commands.
    ///
    /// # Errors
    /// The connection broke or timed out.
    pub async fn flush(&mut self) -> Result<(), Error> {
        if !self.output.is_empty() {
            let sending = self.stream.send(&self.output);
            within(self.options.timeout, &self.addr, sending).await?;
            self.output.clear();
        }
        Ok(())
    }

    /// Waits until [`Self::input`] starts with a complete reply, and returns its length. The caller
    /// must consume these bytes before the next call.
    ///
    /// # Errors
    /// The connection broke or timed out, or the input is not a reply.
    pub async fn wait_for_reply(&mut self) -> Result<usize, Error> {
        loop {
            let found = self.scanner.scan(&self.input);
            if let Some(len) = found.map_err(|error| broken(&self.addr, &error))? {
                self.scanner.reset();
                self.has_answered = true;
                return Ok(len);
            }
            self.input.reserve(self.options.input_bytes / 4);
            let reading = self.stream.read_buf(&mut self.input);
            if within(self.options.timeout, &self.addr, reading).await? == 0 {
                return Err(broken(&self.addr, &"the server closed the connection"));
            }
        }
    }

    /// Consumes and decodes the reply whose length [`Self::wait_for_reply`] returned. The value
    /// shares the memory of the input buffer.
    ///
    /// # Errors
    /// These bytes are not a reply.
    #[inline]
    pub fn take_value(&mut self, len: usize) -> Result<Value, Error> {
        let value = Value::of_reply(&self.input.split_to(len).freeze());
        let value = value.map_err(|error| broken(&self.addr, &error))?;
        value.ok_or_else(|| broken(&self.addr, &"incomplete reply"))
    }

    /// Returns `INFO`, with `maxmemory` from `CONFIG GET` if the server does not include it. No
    /// other replies may be outstanding.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn full_info(&mut self) -> Result<Info, Error> {
        let len = self.poll(&["INFO"]).await?;
        // The text is copied, so that the buffer is reused.
        let Some(text) = bulk_text(&self.input[..len]) else {
            self.take_result(len)?;
            return Err(self.unexpected("INFO"));
        };
        let mut info = Info::new(text);
        if let Some(sections) = applies::detailed_sections(info.text()) {
            let len = self.poll(&[&["INFO"], sections].concat()).await?;
            info = bulk_text(&self.input[..len]).map_or(info, Info::new);
        }
        // Servers since 3.2 include it, and a second request would double the cost.
        if info.field("maxmemory").is_some() {
            return Ok(info);
        }
        let len = self.poll(&["CONFIG", "GET", "maxmemory"]).await?;
        let Value::Array(Some(pair)) = self.take_result(len)? else {
            return Err(self.unexpected("CONFIG GET"));
        };
        let value = pair.get(1).and_then(Value::as_str).map(str::to_owned);
        Ok(info.with_maxmemory(value))
    }

    /// Sends a command, and returns the length of its reply.
    async fn request(&mut self, args: &[&str]) -> Result<usize, Error> {
        encode_command(&mut self.output, args);
        self.flush().await?;
        self.wait_for_reply().await
    }

    /// Like [`Self::request`], but discards earlier input.
    async fn poll(&mut self, args: &[&str]) -> Result<usize, Error> {
        self.input.clear();
        match self.request(args).await {
            Err(error) if !self.has_answered => Err(error.at_first_request()),
            outcome => outcome,
        }
    }

    /// Like [`Self::take_value`], but an error reply is an error.
    fn take_result(&mut self, len: usize) -> Result<Value, Error> {
        let value = self.take_value(len)?;
        match value.as_error().map(Cow::into_owned) {
            None => Ok(value),
            Some(reason) if matches!(reason.split(' ').next(), Some("NOAUTH" | "WRONGPASS")) => {
                Err(Error::login_refused(&self.addr, reason))
            }
            Some(reason) => {
                let reason = explain_denial(&self.addr, &self.user, "", &reason);
                Err(Error::Refused(reason))
            }
        }
    }

    fn unexpected(&self, command: &str) -> Error {
        broken(&self.addr, &format!("unexpected reply type for {command}"))
    }
}

/// Runs an I/O operation with the server at `addr`.
async fn within<T>(
    timeout: Option<Duration>,
    addr: &str,
    operation: impl Future<Output = io::Result<T>>,
) -> Result<T, Error> {
    let outcome = match timeout {
        None => operation.await,
        Some(timeout) => {
            let outcome = tokio::time::timeout(timeout, operation).await;
            outcome.map_err(|_| Error::TimedOut {
                addr: addr.to_owned(),
            })?
        }
    };
    outcome.map_err(|error| broken(addr, &error))
}

fn broken(addr: &str, reason: &dyn Display) -> Error {
    Error::Broken {
        addr: addr.to_owned(),
        reason: reason.to_string(),
    }
}

/// Returns the content of a reply that is a non-empty bulk string.
fn bulk_text(reply: &[u8]) -> Option<Box<str>> {
    let header = memchr::memchr(b'\n', reply).filter(|_| reply.starts_with(b"$"))?;
    let text = reply.get(header + 1..reply.len().saturating_sub(LINE_END.len()))?;
    let lossy = |_| String::from_utf8_lossy(text).into();
    (!text.is_empty()).then(|| str::from_utf8(text).map_or_else(lossy, Box::from))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;

    /// Starts a server that sends one of these after each request, then closes.
    async fn server<const N: usize>(answers: [&'static str; N]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut question = [0; 256];
            for answer in answers {
                assert!(stream.read(&mut question).await.unwrap() > 0);
                // Two packets, like a long reply.
                let (start, end) = answer.as_bytes().split_at(answer.len() / 2);
                stream.write_all(start).await.unwrap();
                tokio::task::yield_now().await;
                stream.write_all(end).await.unwrap();
            }
        });
        addr
    }

    /// Adds a timeout, which a polling connection lacks.
    async fn info(connection: &mut Connection) -> Result<Info, Error> {
        let limit = std::time::Duration::from_secs(20);
        let asked = tokio::time::timeout(limit, connection.full_info()).await;
        asked.expect("the server has sent its reply")
    }

    #[tokio::test]
    async fn a_server_is_polled_until_it_closes() {
        let text = "$23\r\nrun_id:a\r\nmaxmemory:7\r\n\r\n";
        let addr = server(["+OK\r\n", text, text]).await;
        let mut connection = Connection::open(&addr, "secret").await.unwrap();
        for _ in 0..2 {
            let info = info(&mut connection).await.unwrap();
            assert_eq!(info.field("maxmemory"), Some("7"));
        }
        let gone = info(&mut connection).await.unwrap_err();
        assert!(matches!(gone, Error::Broken { .. }), "{gone}");
    }

    #[tokio::test]
    async fn maxmemory_is_requested_if_info_lacks_it() {
        let config = "*2\r\n$9\r\nmaxmemory\r\n$1\r\n5\r\n";
        let addr = server(["$8\r\nrun_id:a\r\n", config]).await;
        let mut connection = Connection::open(&addr, "").await.unwrap();
        assert_eq!(
            info(&mut connection).await.unwrap().fields()["maxmemory"],
            "5"
        );
    }

    #[tokio::test]
    async fn a_refusal_keeps_the_text_of_the_server() {
        let refused = |auth, answer| async move {
            let addr = server([answer]).await;
            match Connection::open(&addr, auth).await {
                Ok(mut connection) => info(&mut connection).await.unwrap_err(),
                Err(error) => error,
            }
        };
        let error = refused("", "-LOADING it loads\r\n").await;
        assert!(error.is_refusal() && error.to_string() == "LOADING it loads");
        let error = refused("", "-NOAUTH this server is not open yet\r\n").await;
        assert!(matches!(error, Error::Broken { .. }), "{error}");
        let error = refused("", "-NOAUTH who?\r\n").await;
        assert!(matches!(error, Error::WrongPassword { .. }), "{error}");
        let error = refused("secret", "-ERR no password is set\r\n").await;
        assert!(matches!(error, Error::WrongPassword { .. }), "{error}");
        let error = refused("", "nonsense\r\n").await;
        assert!(matches!(error, Error::Broken { .. }), "{error}");
        let error = refused("", ":7\r\n").await;
        assert!(matches!(error, Error::Broken { .. }), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_operation_is_limited_only_if_there_is_a_timeout() {
        let slow = async || {
            tokio::time::sleep(CONNECT_MAX * 60).await;
            io::Result::Ok(7)
        };
        let started = tokio::time::Instant::now();
        let error = within(Some(CONNECT_MAX), "h:1", slow()).await.unwrap_err();
        assert_eq!(error.to_string(), "h:1: no answer in time");
        assert_eq!(started.elapsed(), CONNECT_MAX);
        assert_eq!(within(None, "h:1", slow()).await.unwrap(), 7);
    }
}
