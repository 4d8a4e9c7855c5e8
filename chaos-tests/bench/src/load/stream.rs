//! The connection of a client, with or without TLS.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::{STALL_MAX, connect};

/// Where clients connect, and how.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The address.
    pub addr: SocketAddr,
    /// The configuration of clients, if the port uses TLS.
    pub tls: Option<Arc<ClientConfig>>,
}

/// An open connection.
#[derive(Debug)]
pub(crate) enum Stream {
    /// Without TLS.
    Plain(TcpStream),
    /// With TLS, after the handshake.
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl From<SocketAddr> for Endpoint {
    fn from(addr: SocketAddr) -> Self {
        Self { addr, tls: None }
    }
}

impl Endpoint {
    /// Opens a blocking connection from the address `from`, or from any if that is unspecified.
    ///
    /// # Errors
    /// The connection or its handshake fails.
    pub(crate) fn connect(&self, from: Ipv4Addr) -> io::Result<Stream> {
        let mut socket = connect(self.addr, from)?;
        let Some(config) = &self.tls else {
            return Ok(Stream::Plain(socket));
        };
        let session = ClientConnection::new(config.clone(), self.addr.ip().into());
        let mut session = session.map_err(io::Error::other)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(STALL_MAX))?;
        session.complete_io(&mut socket)?;
        Ok(Stream::Tls(Box::new(StreamOwned::new(session, socket))))
    }
}

impl Stream {
    /// Returns the socket.
    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => &tls.sock,
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buf),
            Self::Tls(tls) => tls.read(buf),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(data),
            Self::Tls(tls) => tls.write(data),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(tls) => tls.flush(),
        }
    }
}
