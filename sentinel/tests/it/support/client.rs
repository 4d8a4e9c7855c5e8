//! Wraps the shared client: commands are given as lines, and replies are shown with their types.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::Duration;

use codis_bed::plain;
use codis_core::resp::Value;

use super::PATIENCE;

/// A connection to a server or sentinel.
pub(crate) struct Client(plain::Client);

impl Client {
    /// Connects, if possible.
    pub(crate) fn try_connect(host: &str, port: u16) -> Option<Self> {
        let stream = TcpStream::connect((host, port)).ok()?;
        plain::Client::new(stream, Some(PATIENCE)).ok().map(Self)
    }

    /// Writes bytes unchanged.
    pub(crate) fn write_raw(&mut self, bytes: &[u8]) {
        self.0.send_raw(bytes);
    }

    /// Writes a command.
    pub(crate) fn write(&mut self, line: &str) {
        self.0.send(&line.split(' ').collect::<Vec<_>>());
    }

    /// Returns the next reply, or `None` if the connection ends or times out.
    pub(crate) fn read(&mut self) -> Option<Value> {
        match self.0.receive() {
            Err(error) if error.kind() == ErrorKind::InvalidData => panic!("{error}"),
            reply => reply.ok(),
        }
    }

    /// Like [`Self::read`], but also returns `None` for bytes that are not RESP.
    pub(crate) fn read_or_end(&mut self) -> Option<Value> {
        self.0.receive().ok()
    }

    /// Sends a command and reads its reply.
    pub(crate) fn call(&mut self, line: &str) -> Value {
        self.write(line);
        self.read().unwrap_or_else(|| panic!("no reply to {line}"))
    }

    /// Sets the reply timeout.
    pub(crate) fn patience(&mut self, patience: Duration) {
        self.0.set_timeout(patience);
    }

    /// Subscribes, and waits until that is confirmed.
    pub(crate) fn subscribe(&mut self, channels: &str) {
        self.write(&format!("SUBSCRIBE {channels}"));
        for _ in channels.split(' ') {
            self.read().unwrap();
        }
    }

    /// Returns the channel and payload of the next message.
    pub(crate) fn message(&mut self) -> Option<(String, String)> {
        let value = self.read()?;
        let parts = value.as_array()?;
        let text = |index: usize| Some(parts.get(index)?.as_str()?.to_owned());
        Some((text(1)?, text(2)?))
    }
}

/// Formats a reply for comparison: strings unchanged, and each aggregate type with its own
/// brackets.
pub(crate) fn show(value: &Value) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let list = |values: &[Value]| values.iter().map(show).collect::<Vec<_>>().join(", ");
    match value {
        Value::Simple(line) => format!("+{}", text(line)),
        Value::Error(line) => format!("-{}", text(line)),
        Value::Integer(number) => format!(":{number}"),
        Value::Bulk(None) => "(nil)".into(),
        Value::Bulk(Some(bytes)) => text(bytes),
        Value::Array(None) => "(nil array)".into(),
        Value::Array(Some(values)) => format!("[{}]", list(values)),
        Value::Null => "(null)".into(),
        Value::Map(pairs) => {
            let pairs = pairs
                .iter()
                .map(|(k, v)| format!("{}: {}", show(k), show(v)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
        Value::Set(values) => format!("~[{}]", list(values)),
        Value::Push(values) => format!(">[{}]", list(values)),
        Value::Boolean(truth) => format!("#{truth}"),
        Value::Double(number) => format!(",{}", text(number)),
        Value::BigNumber(number) => format!("({}", text(number)),
        Value::Verbatim {
            format,
            text: bytes,
        } => format!("={}:{}", text(format), text(bytes)),
    }
}

/// Returns a field of a map, or of a flat array of names and values.
pub(crate) fn field(map: &Value, name: &str) -> Option<String> {
    if let Some(pairs) = map.as_map() {
        let pair = pairs.iter().find(|(key, _)| key.as_str() == Some(name))?;
        return Some(pair.1.as_str()?.to_owned());
    }
    let parts = map.as_array()?;
    let pair = parts
        .chunks(2)
        .find(|pair| pair[0].as_str() == Some(name))?;
    Some(pair[1].as_str()?.to_owned())
}
