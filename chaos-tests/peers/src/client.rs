//! A blocking RESP connection that neither retries nor reconnects.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use codis_core::resp::{Limits, ReplyScanner, Value, encode_command};

/// The timeout for anything that should be quick, with a margin for a busy machine.
pub const SOON: Duration = Duration::from_secs(60);

/// One connection.
#[derive(Debug)]
pub struct Client {
    /// The socket.
    pub stream: TcpStream,
    unread: BytesMut,
}

impl Client {
    /// Wraps a socket and sets its read timeout.
    pub fn new(stream: TcpStream, timeout: Option<Duration>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(timeout)?;
        let unread = BytesMut::new();
        Ok(Self { stream, unread })
    }

    /// Writes a command.
    pub fn write(&mut self, args: &[&str]) -> io::Result<()> {
        let mut out = Vec::new();
        encode_command(&mut out, args);
        self.stream.write_all(&out)
    }

    /// Reads the next value. Fails with `UnexpectedEof` at the end of the stream, and with
    /// `InvalidData` on bytes that are not RESP.
    pub fn receive(&mut self) -> io::Result<Value> {
        loop {
            let parsed = Value::parse(&self.unread, &Limits::default());
            if let Some((value, len)) = parsed.map_err(invalid)? {
                self.unread.advance(len);
                return Ok(value);
            }
            self.fill()?;
        }
    }

    fn receive_raw(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let scanned = ReplyScanner::new(Limits::default()).scan(&self.unread);
            if let Some(len) = scanned.map_err(invalid)? {
                return Ok(self.unread.split_to(len).to_vec());
            }
            self.fill()?;
        }
    }

    fn fill(&mut self) -> io::Result<()> {
        // Zeroing a large buffer would take longer than the read of a small reply.
        let mut chunk = vec![0; if self.unread.is_empty() { 4 } else { 256 } * 1024];
        match self.stream.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(len) => self.unread.extend_from_slice(&chunk[..len]),
            // A signal interrupts a read that has a timeout.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Shorthands for tests, which panic on a timeout and on bytes that are not RESP.
impl Client {
    /// Connects, with [`SOON`] as the read timeout.
    pub fn connect(addr: &str) -> Self {
        Self::over(TcpStream::connect(addr).expect("connect"))
    }

    /// Wraps a socket, with [`SOON`] as the read timeout.
    pub fn over(stream: TcpStream) -> Self {
        Self::new(stream, Some(SOON)).expect("set socket options")
    }

    /// Sets the read timeout.
    pub fn set_timeout(&mut self, timeout: Duration) {
        let set = self.stream.set_read_timeout(Some(timeout));
        set.expect("set the read timeout");
    }

    /// Writes a command.
    pub fn send(&mut self, args: &[&str]) {
        self.write(args).expect("write a command");
    }

    /// Writes bytes unchanged.
    pub fn send_raw(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("write bytes");
    }

    /// Returns the next reply, or `None` if the peer closed the connection.
    pub fn try_read(&mut self) -> Option<Value> {
        unless_closed(self.receive())
    }

    /// Returns the bytes of the next reply, or `None` if the peer closed the connection.
    pub fn try_read_raw(&mut self) -> Option<Vec<u8>> {
        unless_closed(self.receive_raw())
    }

    /// Returns the next reply.
    pub fn read(&mut self) -> Value {
        self.receive().expect("read a reply")
    }

    /// Sends a command and returns its reply.
    pub fn run(&mut self, args: &[&str]) -> Value {
        self.send(args);
        self.read()
    }

    /// Sends a command and returns its reply, or `None` if the connection is lost.
    pub fn try_run(&mut self, args: &[&str]) -> Option<Value> {
        self.write(args).ok()?;
        self.try_read()
    }

    /// Sends a command and returns its reply as [`Text`].
    pub fn text(&mut self, args: &[&str]) -> String {
        self.run(args).text()
    }

    /// Returns true if nothing arrives within `span`.
    pub fn is_silent_for(&mut self, span: Duration) -> bool {
        self.set_timeout(span);
        let peeked = self.stream.peek(&mut [0]);
        self.set_timeout(SOON);
        peeked.is_err()
    }
}

fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error.to_string())
}

fn unless_closed<T>(read: io::Result<T>) -> Option<T> {
    match read {
        Ok(reply) => Some(reply),
        Err(error) => match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => None,
            _ => panic!("read a reply: {error}"),
        },
    }
}

/// Shows a reply as text.
pub trait Text {
    /// Returns the content of the reply; an error keeps its `-`.
    fn text(&self) -> String;
}

impl Text for Value {
    fn text(&self) -> String {
        match self {
            Value::Simple(text) | Value::Bulk(Some(text)) => {
                String::from_utf8_lossy(text).into_owned()
            }
            Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
            Value::Integer(number) => number.to_string(),
            Value::Bulk(None) => "(nil)".to_owned(),
            Value::Array(None) => "(nil array)".to_owned(),
            Value::Array(Some(all)) => all.iter().map(Text::text).collect::<Vec<_>>().join(" "),
            Value::Set(all) | Value::Push(all) => {
                all.iter().map(Text::text).collect::<Vec<_>>().join(" ")
            }
            Value::Map(pairs) => {
                let pairs = pairs
                    .iter()
                    .map(|(k, v)| format!("{} {}", k.text(), v.text()));
                pairs.collect::<Vec<_>>().join(" ")
            }
            Value::Null => "(nil)".to_owned(),
            Value::Boolean(truth) => truth.to_string(),
            Value::Double(text) | Value::BigNumber(text) | Value::Verbatim { text, .. } => {
                String::from_utf8_lossy(text).into_owned()
            }
        }
    }
}
