//! What a proxy announces about itself. No clock, no I/O.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::model;
use codis_core::time::Time;
use serde::{Deserialize, Serialize};

/// How long a proxy must be ready before it gets clients back.
pub(crate) const SETTLE: Duration = Duration::from_secs(10);
/// After a stall this long, the other proxies have probably sent its clients away.
pub(crate) const STALL: Duration = Duration::from_secs(2);
/// A shorter lack of readiness changes nothing.
const UNREADY_GRACE: Duration = Duration::from_millis(1500);

/// The answer to `/proxy/announcement`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub product: String,
    pub standing: Standing,
    #[serde(flatten)]
    pub ports: Ports,
}

/// Whether a proxy should get clients, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Standing {
    /// It is stopping, or its host is drained.
    Leaving,
    Unready,
    /// It has been ready for less than [`SETTLE`].
    Returning,
    Settled,
}

impl Standing {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Leaving => "leaving",
            Self::Unready => "unready",
            Self::Returning => "returning",
            Self::Settled => "settled",
        }
    }
}

/// How a client connects. It reaches a sentinel and the master in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Plain,
    Tls,
}

/// The addresses at which a proxy serves clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ports {
    pub plain: Option<Addr>,
    pub tls: Option<Addr>,
    pub sentinel: Option<Addr>,
}

impl Ports {
    /// All ports are announced with the host that the proxy has published.
    pub(super) fn new(
        model: &model::Proxy,
        tls: Option<u16>,
        is_tls_only: bool,
        sentinel: Option<u16>,
    ) -> Self {
        let published = model.proxy_addr.parse::<Addr>().ok();
        let Some(published) = published.filter(|_| model.proto_type.starts_with("tcp")) else {
            return Self::default();
        };
        let at = |port: Option<u16>| port.map(|port| Addr::new(published.host(), port));
        let (plain, tls) = match is_tls_only {
            true => (None, Some(published.clone())),
            false => (Some(published.clone()), at(tls)),
        };
        let sentinel = at(sentinel);
        Self {
            plain,
            tls,
            sentinel,
        }
    }

    pub(crate) const fn data(&self, transport: Transport) -> Option<&Addr> {
        match transport {
            Transport::Plain => self.plain.as_ref(),
            Transport::Tls => self.tls.as_ref(),
        }
    }
}

/// The state of a proxy at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Leaving,
    Unready,
    Ready,
}

/// Derives the standing of a proxy from the history of its health.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    /// `None` while it is unready or leaving.
    settles_at: Option<Time>,
    unready_since: Option<Time>,
    observed_at: Option<Time>,
}

impl Presence {
    /// Returns that of a proxy which has been ready for long.
    pub(crate) fn settled() -> Self {
        Self {
            settles_at: Some(Time::from_millis(0)),
            ..Self::default()
        }
    }

    /// Must be called several times a second: a gap counts as a stall.
    pub(crate) fn observe(&mut self, now: Time, health: Health) -> Standing {
        let before = self.observed_at.replace(now);
        if before.is_some_and(|at| now.since(at) >= STALL) {
            self.settles_at = None;
        }
        match health {
            Health::Leaving => {
                self.settles_at = None;
                return Standing::Leaving;
            }
            Health::Unready => {
                if now.since(*self.unready_since.get_or_insert(now)) >= UNREADY_GRACE {
                    self.settles_at = None;
                }
            }
            Health::Ready => {
                self.unready_since = None;
                self.settles_at.get_or_insert(now + SETTLE);
            }
        }
        match self.settles_at {
            None => Standing::Unready,
            Some(at) if now < at => Standing::Returning,
            Some(_) => Standing::Settled,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_settles_after_ten_seconds_of_readiness() {
        use Standing::{Leaving, Returning, Settled, Unready};
        let (mut presence, mut now) = (Presence::default(), 0);
        for (millis, health, expected) in [
            (250, Health::Unready, Unready),
            (10_000, Health::Ready, Returning),
            (250, Health::Ready, Settled),
            (1500, Health::Unready, Settled),
            (250, Health::Ready, Settled),
            (1750, Health::Unready, Unready),
            (250, Health::Ready, Returning),
            (10_000, Health::Ready, Settled),
            (250, Health::Leaving, Leaving),
            (250, Health::Ready, Returning),
            (10_000, Health::Ready, Settled),
        ] {
            let mut standing = None;
            for _ in 0..millis / 250 {
                now += 250;
                standing = Some(presence.observe(Time::from_millis(now), health));
            }
            assert_eq!(standing, Some(expected), "at {now}");
        }
        let after_stall = Time::from_millis(now) + STALL;
        assert_eq!(presence.observe(after_stall, Health::Ready), Returning);
    }

    #[test]
    fn only_ports_that_serve_clients_are_announced() {
        let shown = |proto: &str, addr: &str, is_tls_only| {
            let model = model::Proxy {
                proto_type: proto.to_owned(),
                proxy_addr: addr.to_owned(),
                ..model::Proxy::default()
            };
            let ports = Ports::new(&model, Some(2), is_tls_only, Some(3));
            [ports.plain, ports.tls, ports.sentinel].map(|it| it.map_or(String::new(), Into::into))
        };
        assert_eq!(shown("tcp4", "a:1", false), ["a:1", "a:2", "a:3"]);
        assert_eq!(shown("tcp6", "[::1]:2", true), ["", "[::1]:2", "[::1]:3"]);
        assert_eq!(shown("unix", "/run/a:1", false), ["", "", ""]);
    }
}
