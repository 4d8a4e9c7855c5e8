//! Listening sockets that another process opened: systemd (`LISTEN_FDS`), or a predecessor.

use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::os::fd::OwnedFd;

use anyhow::{Context, anyhow, ensure};
use listenfd::ListenFd;

use crate::data::net::socket::{Bound, Listener, Purpose};
use crate::data::reply;
use crate::settings::Settings;

/// The socket units that are switched on and off separately from their settings, with the setting
/// and the error that their clients get without it.
const OPTIONAL_UNITS: [(&str, &str, &[u8]); 2] = [
    ("codis-proxy-tls.socket", "proxy_tls_addr", reply::TLS_OFF),
    (
        "codis-proxy-sentinel.socket",
        "proxy_sentinel_addr",
        reply::SENTINEL_OFF,
    ),
];

/// Listening sockets, by purpose.
#[derive(Debug, Default)]
pub struct Inherited {
    /// For clients. An address that has none is opened here.
    pub clients: Vec<Listener>,
    /// For the admin API; opened here when `None`.
    pub admin: Option<TcpListener>,
}

impl Inherited {
    /// The sockets that systemd passed to this process, if it did.
    ///
    /// # Errors
    /// A socket does not match the settings.
    pub(crate) fn from_systemd(settings: &Settings) -> anyhow::Result<Option<Self>> {
        let names = std::env::var("LISTEN_FDNAMES").unwrap_or_default();
        let mut passed = ListenFd::from_env();
        let mut sockets = Vec::new();
        for n in 0..passed.len() {
            // A socket of another family is left where it is.
            let fd = match passed.take_tcp_listener(n) {
                Ok(taken) => taken.map(OwnedFd::from),
                Err(_) => passed
                    .take_unix_listener(n)
                    .with_context(|| format!("socket {n} of LISTEN_FDS"))?
                    .map(OwnedFd::from),
            };
            sockets.extend(fd.map(|fd| (fd, names.split(':').nth(n))));
        }
        if sockets.is_empty() {
            return Ok(None);
        }
        let mut inherited = Self::default();
        for (fd, name) in sockets {
            let Some(mut unused) = inherited.sort_in(settings, fd).context("LISTEN_FDS")? else {
                continue;
            };
            let bound = unused.bound()?;
            let optional = OPTIONAL_UNITS.iter().find(|it| Some(it.0) == name);
            let Some((unit, key, refusal)) = optional else {
                return Err(unexpected(settings, &bound).context("LISTEN_FDS"));
            };
            tracing::warn!(
                %bound,
                "refusing the clients of {unit}: set {key} to its address, or disable the unit"
            );
            unused.purpose = Purpose::Unused(refusal);
            inherited.clients.push(unused);
        }
        Ok(Some(inherited))
    }

    /// The sockets of a predecessor. Its optional listeners are closed if the settings no longer
    /// have their addresses.
    pub(super) fn from_predecessor(settings: &Settings, fds: Vec<OwnedFd>) -> anyhow::Result<Self> {
        let (mut inherited, mut unused) = (Self::default(), Vec::new());
        for fd in fds {
            if let Some(listener) = inherited.sort_in(settings, fd)?
                && let bound = listener.bound()?
                && !unused.contains(&bound)
            {
                unused.push(bound);
            }
        }
        for bound in unused {
            let has_clients = inherited
                .clients
                .iter()
                .any(|it| it.purpose == Purpose::Main);
            if !has_clients || inherited.admin.is_none() {
                return Err(unexpected(settings, &bound));
            }
            tracing::warn!(%bound, "closing an address of the old proxy that no setting names");
        }
        Ok(inherited)
    }

    /// Classifies a socket by its address. Returns it if no setting has that address.
    fn sort_in(&mut self, settings: &Settings, fd: OwnedFd) -> anyhow::Result<Option<Listener>> {
        let mut listener = Listener::adopt(fd)?;
        let bound = listener.bound()?;
        let is_for = |wanted: &str| match &bound {
            Bound::Unix(path) => path.as_os_str() == wanted,
            Bound::Tcp(addr) => is_at(*addr, wanted),
        };
        let mut purposes = Purpose::SERVED.into_iter();
        if let Some(purpose) = purposes.find(|it| is_for(super::address(settings, *it))) {
            listener.purpose = purpose;
            self.clients.push(listener);
        } else if matches!(bound, Bound::Tcp(_)) && is_for(&settings.admin_addr) {
            ensure!(self.admin.is_none(), "two sockets for admin_addr {bound}");
            self.admin = Some(listener.into());
        } else {
            return Ok(Some(listener));
        }
        Ok(None)
    }
}

fn unexpected(settings: &Settings, bound: &Bound) -> anyhow::Error {
    anyhow!(
        "a socket listens on {bound}, which is neither proxy_addr {} nor admin_addr {} nor \
         proxy_pinned_addr nor proxy_tls_addr nor proxy_sentinel_addr",
        settings.proxy_addr,
        settings.admin_addr
    )
}

/// Whether a socket that is bound to `addr` is one for `wanted`, as `host:port`.
fn is_at(addr: SocketAddr, wanted: &str) -> bool {
    let port = |text: &str| {
        text.rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok())
    };
    if wanted.starts_with(':') {
        return addr.ip().is_unspecified() && port(wanted) == Some(addr.port());
    }
    let found = wanted.to_socket_addrs().map(Iterator::collect::<Vec<_>>);
    found.unwrap_or_default().iter().any(|one| {
        let any = one.ip().is_unspecified() && addr.ip().is_unspecified();
        one.port() == addr.port() && (any || one.ip() == addr.ip())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_known_by_their_address() {
        let at = |addr: &str, wanted: &str| is_at(addr.parse().unwrap(), wanted);
        assert!(at("0.0.0.0:19", "0.0.0.0:19"));
        assert!(at("[::]:19", "0.0.0.0:19"), "all addresses, both families");
        assert!(at("[::]:19", ":19"));
        assert!(!at("127.0.0.1:19", "0.0.0.0:19"));
        assert!(!at("127.0.0.1:19", "127.0.0.1:20"));
    }

    #[test]
    fn a_socket_for_nothing_is_refused() {
        let held = TcpListener::bind("127.0.0.1:0").unwrap();
        let settings = Settings {
            proxy_addr: held.local_addr().unwrap().to_string(),
            ..Settings::default()
        };
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let own = vec![held.try_clone().unwrap().into()];
        let inherited = Inherited::from_predecessor(&settings, own).unwrap();
        assert_eq!(inherited.clients.len(), 1);
        let both = vec![held.into(), other.into()];
        let error = Inherited::from_predecessor(&settings, both).unwrap_err();
        assert!(error.to_string().contains("proxy_addr"), "{error}");
    }
}
