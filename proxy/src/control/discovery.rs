//! The Sentinel port, on which clients ask for a proxy
//! (`docs/design/0051-the-sentinel-port.md`).
//!
//! Each proxy judges its own `standing`. One with the port also `poll`s the others, and its
//! `roster` decides which of them are named. The `port` runs a `session` for each client. Its
//! `seats` limit them. Only `poll` and `port` do I/O.

mod instances;
mod poll;
mod port;
mod roster;
mod seats;
mod session;
mod standing;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use codis_core::model;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Control;
use crate::data::shared::Shared;
pub(crate) use port::Port;
use roster::View;
use standing::{Announcement, Health, Ports, Presence, Standing};

/// How long a proxy holds a question while its standing is the one that the caller has seen.
const HOLD: Duration = Duration::from_secs(1);

/// The state that the admin API, the polls and the port share.
#[derive(Debug)]
pub(super) struct Discovery {
    presence: Mutex<Presence>,
    announcement: watch::Sender<Announcement>,
    /// `None` until the proxy is online and has asked its peers.
    view: watch::Sender<Option<Arc<View>>>,
    pub seats: Arc<seats::Seats>,
}

/// The query of `/proxy/announcement`.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Question {
    seen: Option<Standing>,
}

impl Discovery {
    pub(super) fn new(shared: &Shared, model: &model::Proxy) -> Self {
        let tls = shared.tls_port.as_ref().map(|port| port.number);
        let is_tls_only = shared.settings.proxy_tls.only;
        Self {
            presence: Mutex::default(),
            announcement: watch::Sender::new(Announcement {
                product: model.product_name.clone(),
                standing: Standing::Unready,
                ports: Ports::new(model, tls, is_tls_only, shared.sentinel_port),
            }),
            view: watch::Sender::default(),
            seats: Arc::default(),
        }
    }

    /// Returns the URL at which clients reach this proxy, without a password or a database.
    pub(super) fn url(&self) -> Option<String> {
        let ports = &self.announcement.borrow().ports;
        let plain = ports.plain.as_ref().map(|addr| format!("redis://{addr}"));
        plain.or_else(|| ports.tls.as_ref().map(|addr| format!("rediss://{addr}")))
    }

    pub(crate) fn named_count(&self) -> usize {
        self.view.borrow().as_ref().map_or(0, |it| it.named_count())
    }
}

impl Control {
    /// Judges whether this proxy should get clients, and announces a change.
    pub(crate) fn update_standing(&self) {
        // From now on the successor answers for these addresses.
        if self.shared.handed_over.load(Ordering::Relaxed) {
            return;
        }
        let is_ready = self.is_ready_or_full();
        let health = if self.shutdown.is_requested() || self.membership.borrow().is_drained {
            Health::Leaving
        } else if is_ready {
            Health::Ready
        } else {
            Health::Unready
        };
        let standing = self.presence().observe(self.uptime(), health);
        let update =
            |it: &mut Announcement| std::mem::replace(&mut it.standing, standing) != standing;
        self.discovery.announcement.send_if_modified(update);
    }

    /// Keeps the clients of the process that this one has replaced.
    pub(crate) fn inherit_standing(&self) {
        *self.presence() = Presence::settled();
        self.update_standing();
    }

    fn presence(&self) -> std::sync::MutexGuard<'_, Presence> {
        let presence = self.discovery.presence.lock();
        presence.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the announcement when its standing is news to the caller, or after [`HOLD`].
    pub(super) async fn announce(&self, question: Question) -> impl serde::Serialize + use<> {
        let mut announcement = self.discovery.announcement.subscribe();
        tokio::select! {
            _ = announcement.wait_for(|it| Some(it.standing) != question.seen) => {}
            () = self.shutdown.requested() => {}
            () = sleep(HOLD) => {}
        }
        if self.shutdown.is_requested() {
            self.update_standing();
        }
        self.discovery.announcement.borrow().clone()
    }
}
