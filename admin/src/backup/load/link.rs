//! The master's side of the replication to a temporary server.

use std::io;

use anyhow::Context as _;
use codis_core::resp::{Limits, Value, encode_command};
use codis_runtime::identity::random;
use codis_runtime::peer::Peer;
use redis::cmd;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::ANSWER_MAX;
use crate::import::files::Loaded;

/// A replica sends only short commands.
const INPUT_BYTES_MAX: usize = 1 << 20;

/// The server has ended the connection, as it does if it cannot load the snapshot.
#[derive(Debug, thiserror::Error)]
#[error("the temporary server has closed its connection")]
pub(crate) struct Closed;

impl From<io::Error> for Closed {
    fn from(_: io::Error) -> Self {
        Self
    }
}

pub(crate) struct Link {
    stream: TcpStream,
    input: Vec<u8>,
    /// The bytes since the snapshot.
    offset: u64,
}

impl Link {
    /// Makes the server a replica, and announces a snapshot of `len` bytes.
    pub(super) async fn open(server: &Loaded, len: u64) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        // Other users of this host can reach the port.
        let password = format!("{:016x}{:016x}", random()?, random()?);
        let mut peer = Peer::connect_as(&server.addr, &server.login, ANSWER_MAX).await?;
        peer.call::<()>(cmd("CONFIG").arg(&["SET", "masterauth", &password]))
            .await?;
        peer.call::<()>(
            cmd("REPLICAOF")
                .arg("127.0.0.1")
                .arg(listener.local_addr()?.port()),
        )
        .await?;
        let accept = async {
            loop {
                let (stream, _) = listener.accept().await?;
                stream.set_nodelay(true)?;
                let mut link = Self {
                    stream,
                    input: Vec::new(),
                    offset: 0,
                };
                if link.handshake(&password).await.unwrap_or(false) {
                    return io::Result::Ok(link);
                }
            }
        };
        let accepted = timeout(ANSWER_MAX, accept).await;
        let mut link = accepted.context("the temporary server does not connect as a replica")??;
        link.send(format!("+FULLRESYNC {:040x} 0\r\n${len}\r\n", random()?).as_bytes())
            .await?;
        Ok(link)
    }

    /// Answers all commands before `PSYNC`. Returns true if the peer has the password.
    async fn handshake(&mut self, password: &str) -> Result<bool, Closed> {
        let mut is_known = false;
        loop {
            match &self.receive().await?[..] {
                [name, ..] if name == "PSYNC" => return Ok(is_known),
                [name, .., given] if name == "AUTH" => is_known = given == password,
                _ => {}
            }
            self.send(b"+OK\r\n").await?;
        }
    }

    async fn receive(&mut self) -> Result<Vec<String>, Closed> {
        loop {
            // Empty lines keep the connection alive.
            self.input
                .drain(..self.input.len() - self.input.trim_ascii_start().len());
            if let Some((command, len)) =
                Value::parse(&self.input, &Limits::default()).or(Err(Closed))?
            {
                self.input.drain(..len);
                let words = command.as_array().unwrap_or_default().iter();
                return Ok(words.filter_map(Value::as_str).map(str::to_owned).collect());
            } else if self.input.len() > INPUT_BYTES_MAX
                || self.stream.read_buf(&mut self.input).await? == 0
            {
                return Err(Closed);
            }
        }
    }

    pub(super) async fn send(&mut self, bytes: &[u8]) -> Result<(), Closed> {
        self.offset += bytes.len() as u64;
        Ok(self.stream.write_all(bytes).await?)
    }

    /// Marks the end of the snapshot.
    pub(crate) const fn begin_stream(&mut self) {
        self.offset = 0;
    }

    /// Waits until the server has run all commands.
    pub(super) async fn finish(mut self) -> Result<(), Closed> {
        let (end, mut request) = (self.offset, Vec::new());
        encode_command(&mut request, &["REPLCONF", "GETACK", "*"]);
        self.send(&request).await?;
        while self.receive().await?.get(2).and_then(|it| it.parse().ok()) < Some(end) {}
        Ok(())
    }
}
