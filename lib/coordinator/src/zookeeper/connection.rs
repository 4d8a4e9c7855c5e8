//! A session with the ensemble, which is replaced when it ends.
//!
//! When a connection breaks, the client library reconnects to another server and keeps the session.
//! It would queue requests for as long as that takes, so requests are only sent on a connected
//! session. A request that could not be sent is thus known to have had no effect.

use std::borrow::Cow;
use std::io;
use std::time::Duration;

use codis_core::addr::{Addr, to_dial};
use futures_util::future::{join_all, try_join_all};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::{Instant, timeout_at};
use zookeeper_client::{Client, Error as Fault, SessionState};

use super::nodes::directory;
use super::tunnel::Tunnel;
use crate::tls::{Certificates, Files};
use crate::{At, CALL_MAX, Credentials, Error, Member, OpenError};

/// Silence after which a connection counts as broken, when the session is long enough for that.
const SILENCE_MAX: Duration = Duration::from_secs(2);
const PORT_DEFAULT: u16 = 2181;
const TLS_SCHEME: &str = "tls://";

/// A connection to an ensemble, established on demand.
#[derive(Debug)]
pub(crate) struct Connection {
    /// `host:port,host:port`.
    servers: String,
    /// The node that all paths are below; empty for the root.
    root: String,
    auth: Option<Credentials>,
    /// Set for TLS.
    certificates: Option<Certificates>,
    /// With TLS, one for each server, from the first connection on.
    tunnels: OnceCell<Vec<Tunnel>>,
    session: Duration,
    client: Mutex<Option<Client>>,
}

impl Connection {
    /// Parses `host:port,host:port/root`. The prefix `tls://`, or files after a `?`, select TLS.
    pub(super) fn parse(
        addr: &str,
        auth: Option<Credentials>,
        session: Duration,
    ) -> Result<Self, OpenError> {
        let invalid = |reason: &str| OpenError::address("zookeeper", addr, reason);
        let (list, files) = Files::split(addr).map_err(|reason| invalid(&reason))?;
        let is_secure = files.is_some() || list.contains(TLS_SCHEME);
        let list = list.replace(TLS_SCHEME, "");
        let (servers, root) = match list.find('/') {
            Some(at) => list.split_at(at),
            None => (list.as_str(), ""),
        };
        let root = root.trim_end_matches('/');
        if !root.is_empty() {
            super::path::check(root).map_err(|error| invalid(&error.to_string()))?;
        }
        let servers = servers.split(',').map(|server| to_dial(server.trim()));
        let servers: Vec<_> = servers.collect();
        for server in &servers {
            check_server(server).ok_or_else(|| invalid("expected host:port,host:port/root"))?;
        }
        let certificates = is_secure.then(|| files.load()).transpose();
        Ok(Self {
            certificates: certificates.map_err(|reason| invalid(&reason))?,
            tunnels: OnceCell::new(),
            servers: servers.join(","),
            root: root.to_owned(),
            auth,
            session,
            client: Mutex::default(),
        })
    }

    /// Returns true if nodes get ACLs that admit only our user.
    pub(crate) const fn is_private(&self) -> bool {
        self.auth.is_some()
    }

    /// Returns the length of the root, which the servers see in front of every path.
    pub(crate) const fn root_bytes(&self) -> usize {
        self.root.len()
    }

    fn at(&self, operation: &'static str, path: &str) -> At {
        At {
            operation,
            path: path.to_owned(),
            store: format!("zookeeper {}{}", self.servers, self.root),
        }
    }

    /// Runs `call` on a connected session, all within [`CALL_MAX`]. The caller interprets errors
    /// about the node; see [`Connection::explain`].
    pub(super) async fn call<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        operation: &'static str,
        path: &str,
        call: impl FnOnce(Client) -> F,
    ) -> Result<Result<T, Fault>, Error> {
        let deadline = Instant::now() + CALL_MAX;
        let client = self.connected(operation, path, deadline).await?;
        self.answer(operation, path, deadline, call(client)).await
    }

    /// Returns a connected session, for several calls that must share one.
    pub(super) async fn session(
        &self,
        operation: &'static str,
        path: &str,
    ) -> Result<Client, Error> {
        let deadline = Instant::now() + CALL_MAX;
        self.connected(operation, path, deadline).await
    }

    /// Runs `call` on the given session. Fails without effect if that session has ended.
    pub(crate) async fn call_on<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        session: &Client,
        operation: &'static str,
        path: &str,
        call: impl FnOnce(Client) -> F,
    ) -> Result<Result<T, Fault>, Error> {
        let deadline = Instant::now() + CALL_MAX;
        match timeout_at(deadline, settled(session)).await {
            Ok(state) if !state.is_terminated() => {
                let call = call(session.clone());
                self.answer(operation, path, deadline, call).await
            }
            Ok(state) => {
                let reason = format!("the session ended: {state}");
                Err(self.unreachable(operation, path, reason))
            }
            Err(_) => {
                let reason = format!("timed out after {CALL_MAX:?}");
                Err(self.unreachable(operation, path, reason))
            }
        }
    }

    async fn connected(
        &self,
        operation: &'static str,
        path: &str,
        deadline: Instant,
    ) -> Result<Client, Error> {
        let servers = self.dialled().await.map_err(|error| {
            let reason = format!("cannot open a port on 127.0.0.1 for TLS: {error}");
            self.unreachable(operation, path, reason)
        })?;
        match timeout_at(deadline, self.client(&servers)).await {
            Ok(Ok(client)) => Ok(client),
            Ok(Err(fault)) => Err(self.unreachable(operation, path, fault.to_string())),
            Err(_) => {
                let reason = format!("timed out after {CALL_MAX:?}");
                Err(self.unreachable(operation, path, reason))
            }
        }
    }

    async fn answer<T>(
        &self,
        operation: &'static str,
        path: &str,
        deadline: Instant,
        call: impl Future<Output = Result<T, Fault>>,
    ) -> Result<Result<T, Fault>, Error> {
        match timeout_at(deadline, call).await {
            Ok(Err(fault)) if is_about_connection(&fault) => {
                Err(self.fault(operation, path, &fault))
            }
            Ok(answer) => Ok(answer),
            Err(_) => {
                let reason = format!("timed out after {CALL_MAX:?}");
                let at = self.at(operation, path);
                Err(Error::Unanswered { at, reason })
            }
        }
    }

    /// Converts a connection failure or a rejection by the server into an error.
    pub(super) fn fault(&self, operation: &'static str, path: &str, fault: &Fault) -> Error {
        if is_about_connection(fault) {
            let (at, reason) = (self.at(operation, path), fault.to_string());
            return Error::Unanswered { at, reason };
        }
        self.explain(operation, path, fault)
    }

    fn unreachable(&self, operation: &'static str, path: &str, mut reason: String) -> Error {
        // The library sees only that a tunnel has closed its connection.
        let tunnels = self.tunnels.get().into_iter().flatten();
        for failure in tunnels.filter_map(Tunnel::failure) {
            reason = format!("{reason}; {failure}");
        }
        let at = self.at(operation, path);
        Error::Unreachable { at, reason }
    }

    /// Converts an unexpected reply into an error.
    pub(super) fn explain(&self, operation: &'static str, path: &str, fault: &Fault) -> Error {
        let reason = match fault {
            Fault::NoAuth if self.auth.is_none() => "not authorized, and no user is set".to_owned(),
            other => other.to_string(),
        };
        self.refused(operation, path, reason)
    }

    /// Returns the error for a request that the servers reject.
    pub(super) fn refused(&self, operation: &'static str, path: &str, reason: String) -> Error {
        let at = self.at(operation, path);
        Error::Refused { at, reason }
    }

    /// Opens a session at each server, which is a write of the quorum.
    pub(super) async fn members(&self) -> Vec<Member> {
        let dialled = self.dialled().await.unwrap_or(Cow::Borrowed(&self.servers));
        let deadline = Instant::now() + SILENCE_MAX;
        let ask = |(addr, dialled): (String, String)| async move {
            let session = timeout_at(deadline, self.connect(&dialled)).await;
            Member {
                is_working: session.is_ok_and(|it| it.is_ok()),
                is_voter: timeout_at(deadline, is_voter(&dialled))
                    .await
                    .ok()
                    .flatten(),
                addr,
            }
        };
        let [addrs, dialled] =
            [&*self.servers, &*dialled].map(|it| Vec::from_iter(it.split(',').map(with_port)));
        join_all(addrs.into_iter().zip(dialled).map(ask)).await
    }

    /// Returns the addresses for the client library: the servers, or the tunnels to them.
    async fn dialled(&self) -> io::Result<Cow<'_, str>> {
        let Some(certificates) = &self.certificates else {
            return Ok(Cow::Borrowed(&self.servers));
        };
        let open = || {
            let servers = self.servers.split(',');
            try_join_all(servers.map(|server| Tunnel::open(server, certificates.clone())))
        };
        let tunnels = self.tunnels.get_or_try_init(open).await?;
        let addrs: Vec<_> = tunnels.iter().map(|it| it.addr().to_string()).collect();
        Ok(Cow::Owned(addrs.join(",")))
    }

    /// Returns a connected session, creating one if necessary.
    async fn client(&self, servers: &str) -> Result<Client, Fault> {
        let mut held = self.client.lock().await;
        if let Some(client) = &*held {
            if !settled(client).await.is_terminated() {
                return Ok(client.clone());
            }
            *held = None;
        }
        let client = self.connect(servers).await?;
        *held = Some(client.clone());
        Ok(client)
    }

    async fn connect(&self, servers: &str) -> Result<Client, Fault> {
        let mut connector = Client::connector()
            .with_session_timeout(self.session)
            .with_connection_timeout(SILENCE_MAX.min(self.session * 2 / 5))
            .with_fail_eagerly();
        if let Some(auth) = &self.auth {
            let identity = format!("{}:{}", auth.user, auth.password);
            connector = connector.with_auth("digest", identity.as_bytes());
        }
        let client = connector.connect(servers).await?;
        if self.root.is_empty() {
            return Ok(client);
        }
        if client.check_stat(&self.root).await?.is_none() {
            client
                .mkdir(&self.root, &directory(self.is_private()))
                .await?;
        }
        client
            .chroot(self.root.as_str())
            .map_err(|_| Fault::BadArguments(&"invalid root node"))
    }
}

fn with_port(server: &str) -> String {
    match server.parse::<Addr>() {
        Ok(_) => server.to_owned(),
        Err(_) => format!("{server}:{PORT_DEFAULT}"),
    }
}

/// Asks a server for its mode, with the one command that is allowed by default.
async fn is_voter(addr: &str) -> Option<bool> {
    let (mut stream, mut text) = (TcpStream::connect(addr).await.ok()?, String::new());
    stream.write_all(b"srvr").await.ok()?;
    stream.take(4096).read_to_string(&mut text).await.ok()?;
    let mode = text.lines().find_map(|it| it.strip_prefix("Mode: "))?;
    Some(mode != "observer")
}

/// Waits while the session is reconnecting, and returns its state.
async fn settled(client: &Client) -> SessionState {
    let mut states = client.state_watcher();
    let mut state = client.state();
    while state == SessionState::Disconnected {
        state = states.changed().await;
    }
    state
}

fn check_server(server: &str) -> Option<()> {
    let plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]%".contains(c);
    let end_of_host = server.rfind(']').map_or(0, |at| at + 1);
    let valid = !server.is_empty()
        && server.chars().all(plain)
        && match server[end_of_host..].rsplit_once(':') {
            None => true,
            Some((_, port)) => port.parse::<u16>().is_ok_and(|port| port > 0),
        };
    valid.then_some(())
}

/// Returns true if no reply arrived, so that the outcome is unknown.
pub(crate) fn is_about_connection(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::ConnectionLoss
            | Fault::SessionExpired
            | Fault::SessionMoved
            | Fault::AuthFailed
            | Fault::ClientClosed
            | Fault::Timeout
            | Fault::NoHosts
            | Fault::Custom(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_servers_and_a_root() {
        let read = |addr: &str| Connection::parse(addr, None, Duration::from_secs(9));
        let full = read("a:1, b,[::1]:2/codis/x/").unwrap();
        assert_eq!(
            (full.servers.as_str(), full.root.as_str()),
            ("a:1,b,[::1]:2", "/codis/x")
        );
        assert_eq!(read("a:1/").unwrap().root, "");
        assert_eq!(read(":2181").unwrap().servers, "127.0.0.1:2181");
        assert!(full.certificates.is_none());
        for secure in ["tls://a:1,b/x", "tls://a:1,tls://b/x"] {
            let secure = read(secure).unwrap();
            assert_eq!((&*secure.servers, &*secure.root), ("a:1,b", "/x"));
            assert!(secure.certificates.is_some());
        }
        for bad in [
            "a:1?ca=/nonexistent",
            "a:1?cert=/x",
            "tls://",
            "",
            "a,",
            "a:0",
            "a:x",
            "/root",
            "a:1/x//y",
            "tcp://a:1",
            "a b",
        ] {
            let told = read(bad).unwrap_err().to_string();
            assert!(told.contains("zookeeper"), "{bad}: {told}");
        }
    }
}
