//! A connection with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use codis_core::api::Validity;
use futures_util::FutureExt as _;
use hyper_util::client::legacy::connect::{Connected, Connection};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::unconstrained;
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::fitness::Side;
use super::{explained, is_failure, validity};

/// How long a client may take for its handshake.
pub const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The first byte of a TLS handshake. Neither a Redis command nor an HTTP request starts with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// A TCP connection, encrypted or not. A write may stay in a buffer until the next flush.
#[derive(Debug)]
pub enum Stream {
    /// Without TLS.
    Plain(TcpStream),
    /// With TLS.
    Tls(Box<TlsStream<TcpStream>>),
}

/// Waits for the first byte from a client, and returns true if it starts a TLS handshake.
///
/// # Errors
/// The connection failed.
pub async fn starts_handshake(tcp: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    tcp.peek(&mut first).await?;
    Ok(first == [HANDSHAKE_RECORD])
}

impl Stream {
    /// Performs the handshake with a client, within [`HANDSHAKE_MAX`].
    ///
    /// # Errors
    /// The handshake failed or timed out.
    pub async fn accept(acceptor: &TlsAcceptor, tcp: TcpStream) -> io::Result<Self> {
        let accepted = tokio::time::timeout(HANDSHAKE_MAX, acceptor.accept(tcp)).await?;
        Ok(Self::Tls(Box::new(accepted.map_err(explained)?.into())))
    }

    /// Returns the socket.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(tcp) => tcp,
            Self::Tls(tls) => tls.get_ref().0,
        }
    }

    /// Returns true if it is encrypted.
    pub const fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Returns the validity of the peer's certificate, if it has sent one.
    pub fn peer_validity(&self) -> Option<Validity> {
        validity::of_chain(self.peer_chain()?)
    }

    /// Returns the usage that the peer's certificate would need to be a client certificate.
    pub fn peer_missing_client_usage(&self) -> Option<String> {
        Side::Client.missing_usage(self.peer_chain()?)
    }

    pub(super) fn peer_chain(&self) -> Option<&[rustls_pki_types::CertificateDer<'static>]> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(tls) => tls.get_ref().1.peer_certificates(),
        }
    }

    /// Converts an outgoing connection for a thread that only reads. Returns a second handle of the
    /// socket, to set a timeout and to shut it down, and the blocking reader.
    ///
    /// # Errors
    /// The socket cannot be converted.
    pub fn into_blocking(self) -> io::Result<(std::net::TcpStream, Box<dyn io::Read + Send>)> {
        let (tcp, state) = self.into_parts();
        let tcp = tcp.into_std()?;
        tcp.set_nonblocking(false)?;
        let handle = tcp.try_clone()?;
        match state {
            None => Ok((handle, Box::new(tcp))),
            Some(rustls::Connection::Client(state)) => {
                Ok((handle, Box::new(rustls::StreamOwned::new(state, tcp))))
            }
            Some(rustls::Connection::Server(_)) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Writes all of `data`, and flushes.
    ///
    /// # Errors
    /// The connection failed.
    pub async fn send(&mut self, data: &[u8]) -> io::Result<()> {
        self.write_all(data).await?;
        self.flush().await
    }

    /// Reads what has arrived, without waiting.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if nothing has, or the connection failed.
    pub fn try_read_buf(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        if let Self::Plain(tcp) = self {
            return tcp.try_read_buf(buf);
        }
        // One read returns at most one record, where that of a socket fills the buffer.
        let mut total = 0;
        loop {
            match unconstrained(self.read_buf(buf)).now_or_never() {
                Some(Ok(len @ 1..)) if buf.len() < buf.capacity() => total += len,
                Some(Ok(len)) => return Ok(total + len),
                Some(Err(error)) if total == 0 => return Err(error),
                None if total == 0 => return Err(io::ErrorKind::WouldBlock.into()),
                Some(Err(_)) | None => return Ok(total),
            }
        }
    }

    /// Returns the socket and the TLS state, which may hold unread and unsent bytes.
    pub fn into_parts(self) -> (TcpStream, Option<rustls::Connection>) {
        match self {
            Self::Plain(tcp) => (tcp, None),
            Self::Tls(tls) => match *tls {
                TlsStream::Client(client) => {
                    let (tcp, state) = client.into_inner();
                    (tcp, Some(state.into()))
                }
                TlsStream::Server(server) => {
                    let (tcp, state) = server.into_inner();
                    (tcp, Some(state.into()))
                }
            },
        }
    }
}

/// Runs a write operation. In TLS 1.3 a server rejects a client certificate after the client has
/// finished its handshake, so the reason for a failed write may be waiting in the input.
fn write_with<T>(
    tls: &mut TlsStream<TcpStream>,
    cx: &mut Context<'_>,
    write: impl FnOnce(Pin<&mut TlsStream<TcpStream>>, &mut Context<'_>) -> Poll<io::Result<T>>,
) -> Poll<io::Result<T>> {
    let written = ready!(write(Pin::new(tls), cx));
    Poll::Ready(written.map_err(|error| {
        let read = Pin::new(tls).poll_read(cx, &mut ReadBuf::new(&mut [0]));
        match read.map_err(explained) {
            Poll::Ready(Err(reason)) if is_failure(&reason) => reason,
            _ => explained(error),
        }
    }))
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_read(cx, buf),
            Self::Tls(tls) => Poll::Ready(match ready!(Pin::new(tls).poll_read(cx, buf)) {
                // Redis closes without close_notify. RESP and HTTP detect truncation themselves.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
                read => read.map_err(explained),
            }),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_write(cx, data),
            Self::Tls(tls) => write_with(tls, cx, |tls, cx| tls.poll_write(cx, data)),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_write_vectored(cx, pieces),
            Self::Tls(tls) => write_with(tls, cx, |tls, cx| tls.poll_write_vectored(cx, pieces)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_flush(cx),
            Self::Tls(tls) => write_with(tls, cx, AsyncWrite::poll_flush),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_shutdown(cx),
            Self::Tls(tls) => Pin::new(tls).poll_shutdown(cx),
        }
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.tcp().connected()
    }
}
