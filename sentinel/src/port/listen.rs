//! Opens the listeners: plain TCP, TLS, and a Unix socket.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use socket2::{Domain, Protocol, Socket, Type};

use crate::conf::Server;

/// A listening socket of the command port.
#[derive(Debug)]
pub(crate) enum Listener {
    /// Plain TCP.
    Tcp(std::net::TcpListener),
    /// TLS only.
    Tls(std::net::TcpListener),
    /// Plain or TLS, detected per client; used when `port` equals `tls-port`.
    Both(std::net::TcpListener),
    /// A Unix socket, and its path.
    Unix(std::os::unix::net::UnixListener, PathBuf),
}

/// An address that could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {place}: {error}")]
pub(crate) struct BindError {
    /// The address or the path.
    pub place: String,
    /// The underlying error.
    pub error: io::Error,
}

impl BindError {
    fn at(place: impl fmt::Display, error: io::Error) -> Self {
        Self {
            place: place.to_string(),
            error,
        }
    }
}

/// The file of a Unix socket, which is removed on drop.
#[derive(Debug)]
pub(crate) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Returns a guard that removes the socket file, for a Unix listener.
    pub(crate) fn file(&self) -> Option<SocketFile> {
        match self {
            Self::Tcp(_) | Self::Tls(_) | Self::Both(_) => None,
            Self::Unix(_, path) => Some(SocketFile(path.clone())),
        }
    }
}

/// Opens all configured listeners. Port 0 opens none, and an optional address may fail.
///
/// # Errors
///
/// Fails if a required address cannot be bound.
pub(crate) fn bind(server: &Server) -> Result<Vec<Listener>, BindError> {
    let mut listeners = Vec::new();
    let is_shared = server.port == server.tls_port;
    if server.port != 0 {
        let opened = bind_port(server, server.port)?;
        let kind = if is_shared {
            Listener::Both
        } else {
            Listener::Tcp
        };
        listeners.extend(opened.into_iter().map(kind));
    }
    if server.tls_port != 0 && !is_shared {
        let opened = bind_port(server, server.tls_port)?;
        listeners.extend(opened.into_iter().map(Listener::Tls));
    }
    if let Some(path) = &server.unixsocket {
        let opened = bind_unix(path, server.unixsocket_mode, server.tcp_backlog);
        let listener = opened.map_err(|error| BindError::at(path.display(), error))?;
        listeners.push(Listener::Unix(listener, path.clone()));
    }
    Ok(listeners)
}

fn bind_port(server: &Server, port: u16) -> Result<Vec<std::net::TcpListener>, BindError> {
    let mut listeners = Vec::new();
    for bind in &server.bind {
        let ip = match bind.host.as_str() {
            "*" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            "::*" => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
            host => match host.parse() {
                Ok(ip) => ip,
                Err(_) => {
                    let error = io::Error::new(io::ErrorKind::InvalidInput, "not an IP address");
                    return Err(BindError::at(format_args!("`{host}`"), error));
                }
            },
        };
        let addr = SocketAddr::new(ip, port);
        match listen(addr, server.tcp_backlog) {
            Ok(listener) => listeners.push(listener),
            Err(_) if bind.optional => {}
            Err(error) => return Err(BindError::at(addr, error)),
        }
    }
    Ok(listeners)
}

fn listen(addr: SocketAddr, backlog: u32) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Binds a Unix socket, replacing one left by a crash. Its permissions are set before `listen`, so
/// no client can connect earlier.
fn bind_unix(path: &Path, mode: u32, backlog: u32) -> io::Result<std::os::unix::net::UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&socket2::SockAddr::unix(path)?)?;
    if mode != 0 {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    }
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}
