//! Opens connections, and classifies their failures.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_runtime::tls::{Dialer, Stream};
use codis_sentinel_proto::DisconnectReason;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::command::{Words, renamed};
use super::tls_log::TlsLog;

/// The connect timeout, including the TLS handshake. A host that drops packets is retried after it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The address and handshake parameters of a connection.
#[derive(Clone)]
pub(crate) struct Target {
    /// The address as the machine knows it, possibly with a host name.
    pub addr: Addr,
    /// The resolved IP address; `None` if it is unknown.
    pub ip: Option<IpAddr>,
    /// The local address to bind, if any.
    pub source: Option<Source>,
    /// User and password.
    pub credentials: Option<(Option<String>, String)>,
    /// The name for `CLIENT SETNAME`.
    pub client_name: String,
    /// The server's renamed commands.
    pub renames: BTreeMap<String, String>,
    /// Our id, used to recognize our own hellos.
    pub myid: String,
    /// True if host names are accepted in addition to IP addresses.
    pub names: bool,
    /// Applies `tls-replication`.
    pub dialer: Dialer,
    /// The log for TLS errors.
    pub tls_log: TlsLog,
}

/// An open connection.
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Opened {
    pub stream: Stream,
    /// The local IP address; empty if the system does not report it.
    pub local_ip: String,
}

/// The local address of outgoing connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Source {
    pub ip: IpAddr,
    /// True if it comes from `bind-source-addr` rather than from `bind`.
    pub explicit: bool,
}

impl Source {
    /// Returns true if this source should be used to reach `to`. An address taken from `bind` is
    /// skipped where it would make the host unreachable, as a loopback address can.
    fn suits(self, to: IpAddr) -> bool {
        let same_family = self.ip.is_ipv4() == to.is_ipv4();
        same_family && (self.explicit || self.ip.is_loopback() == to.is_loopback())
    }
}

impl Target {
    /// Returns the kind of a failure, and logs it if TLS caused it.
    pub(crate) fn failed(&self, error: &io::Error) -> DisconnectReason {
        self.tls_log.note(&self.addr.to_string(), error);
        reason(error)
    }

    /// Returns the handshake: AUTH if there are credentials, then CLIENT SETNAME.
    pub(crate) fn greeting(&self) -> Vec<Words> {
        let name = |command| renamed(&self.renames, command);
        let mut greeting = Vec::new();
        if let Some((user, pass)) = &self.credentials {
            let mut words = vec![name("AUTH")];
            words.extend(user.iter().map(|u| u.clone().into_bytes()));
            words.push(pass.clone().into_bytes());
            greeting.push(words);
        }
        greeting.push(vec![
            name("CLIENT"),
            b"SETNAME".to_vec(),
            self.client_name.clone().into_bytes(),
        ]);
        greeting
    }
}

/// Opens a connection.
///
/// # Errors
///
/// Returns the reason why the connection could not be opened.
pub(crate) async fn open(target: &Target) -> Result<Opened, DisconnectReason> {
    let opened = timeout(CONNECT_TIMEOUT, open_untimed(target)).await;
    opened.map_err(|_| DisconnectReason::TimedOut)?
}

/// Connects, and completes the TLS handshake. The caller limits the time.
pub(crate) async fn dial(target: &Target) -> io::Result<Stream> {
    let unresolved = || io::Error::other("its name does not resolve");
    let to = SocketAddr::new(target.ip.ok_or_else(unresolved)?, target.addr.port());
    let open = || async {
        let tcp = connect(target.source, to).await?;
        tcp.set_nodelay(true)?;
        Ok(tcp)
    };
    target.dialer.redis_over(target.addr.host(), open).await
}

async fn open_untimed(target: &Target) -> Result<Opened, DisconnectReason> {
    let stream = dial(target).await.map_err(|error| target.failed(&error))?;
    let local = stream
        .tcp()
        .local_addr()
        .map(|addr| addr.ip().to_canonical());
    let local_ip = local.map(|ip| ip.to_string()).unwrap_or_default();
    Ok(Opened { stream, local_ip })
}

async fn connect(source: Option<Source>, to: SocketAddr) -> io::Result<TcpStream> {
    let source = source.filter(|source| source.suits(to.ip()));
    match connect_from(source, to).await {
        Err(error) if source.is_some() && cannot_leave_from_there(&error) => {
            connect_from(None, to).await
        }
        other => other,
    }
}

async fn connect_from(source: Option<Source>, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source.ip, 0))?;
    }
    socket.connect(to).await
}

fn cannot_leave_from_there(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::AddrNotAvailable | io::ErrorKind::InvalidInput
    )
}

/// Classifies an I/O error for the machine.
pub(crate) fn reason(error: &io::Error) -> DisconnectReason {
    match error.kind() {
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset => {
            DisconnectReason::Refused
        }
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::NotConnected => DisconnectReason::Closed,
        io::ErrorKind::TimedOut => DisconnectReason::TimedOut,
        _ => DisconnectReason::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_implied_source_address_is_used_only_where_it_can_work() {
        let loopback: IpAddr = "127.0.0.5".parse().unwrap();
        let outside: IpAddr = "10.1.1.1".parse().unwrap();
        let implied = Source {
            ip: loopback,
            explicit: false,
        };
        assert!(implied.suits("127.0.0.1".parse().unwrap()));
        assert!(!implied.suits(outside));
        let explicit = Source {
            ip: loopback,
            explicit: true,
        };
        assert!(explicit.suits(outside));
        assert!(!explicit.suits("::1".parse().unwrap()));
    }

    #[test]
    fn a_dead_process_is_distinguished_from_a_slow_network() {
        let of = |kind: io::ErrorKind| reason(&kind.into());
        assert_eq!(
            of(io::ErrorKind::ConnectionRefused),
            DisconnectReason::Refused
        );
        assert_eq!(
            of(io::ErrorKind::ConnectionReset),
            DisconnectReason::Refused
        );
        assert_eq!(of(io::ErrorKind::UnexpectedEof), DisconnectReason::Closed);
        assert_eq!(of(io::ErrorKind::TimedOut), DisconnectReason::TimedOut);
        assert_eq!(of(io::ErrorKind::HostUnreachable), DisconnectReason::Other);
    }
}
