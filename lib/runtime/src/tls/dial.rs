//! Opens connections, with TLS as far as the mode asks for it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::explain::{Failure, failure};
use super::{Stream, Tls, explained};

/// After this long without a handshake, the Redis port is suspected of being plaintext.
const SUSPECT_AFTER: Duration = Duration::from_millis(400);

/// Both an oversized TLS record and an unknown Redis command, so every port rejects it at once in
/// its own protocol. A ClientHello is no probe: a plaintext server waits for the end of the line.
const PROBE: &[u8] = b"\x16\x03\x01\xff\xff\r\n";

/// Whether connections use TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Never.
    #[default]
    Off,
    /// With peers that do, while a product is converted.
    Mixed,
    /// Always.
    On,
}

impl Mode {
    /// The modes by name.
    pub const NAMES: &[(&str, Self)] =
        &[("off", Self::Off), ("mixed", Self::Mixed), ("on", Self::On)];
}

/// Opens connections in one mode. The default is plaintext. Callers limit the time.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    mode: Mode,
    tls: Option<Arc<Tls>>,
}

/// A port's response to [`PROBE`].
enum Probe {
    /// A reply after which the connection can be used.
    Plaintext(TcpStream),
    /// An error after which the server may close it.
    Refusal,
    /// No Redis reply.
    Other,
}

impl Dialer {
    /// Creates a dialer with the connector of `tls`.
    pub const fn new(mode: Mode, tls: Arc<Tls>) -> Self {
        Self {
            mode,
            tls: Some(tls),
        }
    }

    /// Returns the mode.
    pub const fn mode(&self) -> Mode {
        self.mode
    }

    /// Connects to a Redis server or a sentinel.
    ///
    /// # Errors
    /// The connection or the handshake failed: see [`is_failure`](super::is_failure).
    pub async fn redis(&self, addr: &str) -> io::Result<Stream> {
        let addr = parse(addr)?;
        self.redis_over(addr.host(), || open(&addr)).await
    }

    /// Like [`Self::redis`], over the sockets that `open` returns. `host` is the name that the
    /// certificate must have.
    ///
    /// # Errors
    /// As [`Self::redis`].
    pub async fn redis_over<F>(&self, host: &str, open: impl Fn() -> F) -> io::Result<Stream>
    where
        F: Future<Output = io::Result<TcpStream>>,
    {
        match self.mode {
            Mode::Off => Ok(Stream::Plain(open().await?)),
            Mode::Mixed => match probe(open().await?).await {
                Probe::Plaintext(tcp) => Ok(Stream::Plain(tcp)),
                Probe::Refusal => Ok(Stream::Plain(open().await?)),
                Probe::Other => self.handshake(host, open().await?).await,
            },
            Mode::On => {
                let tcp = open().await?;
                let is_plaintext = async {
                    tokio::time::sleep(SUSPECT_AFTER).await;
                    match open().await {
                        Ok(tcp) => !matches!(probe(tcp).await, Probe::Other),
                        Err(_) => false,
                    }
                };
                tokio::select! {
                    stream = self.handshake(host, tcp) => stream,
                    true = is_plaintext => Err(Failure::Plaintext.into()),
                }
            }
        }
    }

    /// Connects to an HTTP port, or to any port that answers a ClientHello.
    ///
    /// # Errors
    /// As [`Self::redis`].
    pub async fn http(&self, addr: &str) -> io::Result<Stream> {
        let addr = parse(addr)?;
        let tcp = open(&addr).await?;
        if self.mode == Mode::Off {
            return Ok(Stream::Plain(tcp));
        }
        match self.handshake(addr.host(), tcp).await {
            Err(error)
                if self.mode == Mode::Mixed
                    && matches!(failure(&error), Some(Failure::Plaintext)) =>
            {
                Ok(Stream::Plain(open(&addr).await?))
            }
            outcome => outcome,
        }
    }

    async fn handshake(&self, host: &str, tcp: TcpStream) -> io::Result<Stream> {
        let connector = self.tls.as_ref().and_then(|tls| tls.connector());
        let connector = connector.ok_or(io::ErrorKind::Unsupported)?;
        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) => name,
            // No certificate can have this name, such as an address with a zone.
            Err(_) => tcp.peer_addr()?.ip().into(),
        };
        let stream = Box::pin(connector.connect(name, tcp)).await;
        Ok(Stream::Tls(Box::new(stream.map_err(explained)?.into())))
    }
}

fn parse(addr: &str) -> io::Result<Addr> {
    let parsed = addr.parse();
    parsed.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, format!("{error}")))
}

async fn open(addr: &Addr) -> io::Result<TcpStream> {
    let tcp = crate::resolver::connect_to(addr).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

async fn probe(mut tcp: TcpStream) -> Probe {
    let mut reply = [0; 256];
    let exchange = async {
        tcp.write_all(PROBE).await?;
        tcp.read(&mut reply).await
    };
    let len = exchange.await.unwrap_or(0);
    let reply = &reply[..len];
    let stays_open = reply.starts_with(b"-ERR unknown command") || reply.starts_with(b"-NOAUTH");
    match reply {
        [.., b'\n'] if stays_open => Probe::Plaintext(tcp),
        [b'-', ..] => Probe::Refusal,
        _ => Probe::Other,
    }
}
