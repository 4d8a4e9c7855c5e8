//! Which sentinels the proxies watch, and whether the sentinels hold what the records say.
//!
//! The list is sent to each proxy until it accepts it, so one that hangs delays no other and misses
//! nothing. The sentinels' mark `out_of_sync` is cleared when every reachable proxy and sentinel is
//! in sync, and so is a majority of the sentinels. An unreachable peer is corrected when it
//! returns. The monitors of a removed sentinel are deleted even if the dashboard that removed it
//! died midway.
//!
//! With leases, a proxy gets the list only after the slots of confirmed records. A sentinel that
//! remains after a forced removal may have missed a floor, and would lease an outdated table.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::backoff::Backoff;
use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::{Call, ProxyCall};
use super::input::{Answer, Audit, SyncStatus, View};
use crate::proxies::pulse::CallResult;
use crate::{Cluster, edit};

/// How long a proxy may take to answer.
const PROXY_MAX: Duration = Duration::from_secs(3);
/// How long a sentinel may take to forget the product.
const FORGET_MAX: Duration = Duration::from_secs(60);
/// Pauses after an attempt that failed, and before a sentinel that left is made to forget.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest of them.
const RETRY_MAX: Duration = Duration::from_secs(15);
/// How often to check whether a proxy has received its slots.
const SLOTS_POLL: Duration = Duration::from_millis(100);

/// A proxy or a sentinel that is called until it accepts.
#[derive(Debug)]
struct Peer {
    backoff: Backoff,
    /// A call is out.
    is_asked: bool,
    ask_at: Time,
    /// What it took last.
    taken: Option<Vec<String>>,
    /// How the last call ended, and with which list.
    last: Option<(SyncStatus, Vec<String>)>,
}

/// All of them.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    /// By token and admin address.
    proxies: BTreeMap<(String, String), Peer>,
    /// By address: those that are still to forget the product.
    leaving: BTreeMap<String, Peer>,
    /// By address: the records that a sentinel was compared with, and how that went.
    sentinels: BTreeMap<String, (u64, SyncStatus)>,
    /// The records in which the mark was cleared.
    cleared: u64,
    /// The revision of the records that was last checked; 0 after any other change.
    seen: u64,
    /// The revision since which the records are confirmed.
    confirmed: Option<u64>,
}

impl Watchers {
    /// Makes the calls that are due, and clears the mark when it can go.
    pub(super) fn run(&mut self, cx: &mut Context, is_confirmed: bool) {
        let view = cx.records.view().clone();
        self.confirmed = is_confirmed.then(|| self.confirmed.unwrap_or(view.revision));
        let is_due = self.poll_timeout(&view.cluster);
        if view.revision == self.seen && is_due.is_none_or(|at| at > cx.now) {
            return;
        }
        self.seen = view.revision;
        self.retain(&view.cluster);
        let sentinel = view.cluster.sentinel();
        self.send_list(cx, &view.cluster);
        for addr in &view.cluster.leaving().servers {
            let soon = cx.now + RETRY_MIN;
            let peer = self.leaving.entry(addr.clone());
            let peer = peer.or_insert_with(|| Peer::new(soon));
            if peer.is_due(cx.now) {
                peer.is_asked = true;
                let sentinel = addr.clone();
                let purpose = Purpose::Leaving(addr.clone());
                cx.calls
                    .call(purpose, FORGET_MAX, Call::Forget { sentinel });
            }
        }
        if sentinel.out_of_sync && self.cleared != view.revision && self.is_settled(&view) {
            self.cleared = view.revision;
            let servers = sentinel.servers.clone();
            let clear = move |cluster: &Cluster| match cluster.sentinel().servers == servers {
                true => edit::mark_sentinels(cluster, false),
                false => Ok(Vec::new()),
            };
            let audit = "sentinels/in-sync".to_owned();
            let what = "sentinels not marked as in sync";
            cx.records.note(what, audit, clear);
        }
    }

    /// Sends the list to each proxy that lacks it and may have it.
    fn send_list(&mut self, cx: &mut Context, cluster: &Cluster) {
        let sentinel = cluster.sentinel();
        for proxy in cluster.proxies() {
            let key = (proxy.token.clone(), proxy.admin_addr.clone());
            let peer = self.proxies.entry(key).or_insert_with(|| Peer::new(cx.now));
            if peer.taken.as_ref() == Some(&sentinel.servers) || !peer.is_due(cx.now) {
                continue;
            }
            let slots = cx.proxies.status(&proxy.token).zip(self.confirmed);
            if cluster.fence().leases && slots.is_none_or(|(it, since)| it.acked < since) {
                peer.ask_at = cx.now + SLOTS_POLL;
                // The mark waits only for a proxy whose slots are on their way.
                if slots.is_none_or(|(it, _)| it.failing.is_some()) {
                    peer.last = Some((SyncStatus::Unreachable, sentinel.servers.clone()));
                }
                continue;
            }
            peer.is_asked = true;
            let purpose = Purpose::Watcher(proxy.token.clone(), sentinel.servers.clone());
            let call = ProxyCall::Sentinels(Audit::own("sentinels/tell"), sentinel.clone());
            let proxy = proxy.clone().into();
            let call = Call::Proxy { proxy, call };
            cx.calls.call(purpose, PROXY_MAX, call);
        }
    }

    /// Sends the list to a proxy again: the process that accepted it may have ended.
    pub(super) fn resend(&mut self, token: &str) {
        for (_, peer) in self.proxies.iter_mut().filter(|(key, _)| key.0 == token) {
            peer.taken = None;
        }
    }

    fn retain(&mut self, cluster: &Cluster) {
        let is_known = |token: &str, addr: &str| {
            let proxy = cluster.proxy(token);
            proxy.is_ok_and(|proxy| proxy.admin_addr == addr)
        };
        self.proxies
            .retain(|(token, addr), _| is_known(token, addr));
        let leaving = &cluster.leaving().servers;
        self.leaving.retain(|addr, _| leaving.contains(addr));
        let servers = &cluster.sentinel().servers;
        self.sentinels.retain(|addr, _| servers.contains(addr));
    }

    /// When to call [`Watchers::run`] at the latest.
    pub(super) fn poll_timeout(&self, cluster: &Cluster) -> Option<Time> {
        let servers = Some(&cluster.sentinel().servers);
        let late = |peer: &&Peer| peer.taken.as_ref() != servers;
        let proxies = self.proxies.values().filter(late);
        let peers = proxies.chain(self.leaving.values());
        let waiting = peers.filter(|peer| !peer.is_asked);
        waiting.map(|peer| peer.ask_at).min()
    }

    /// A sentinel was compared with these records.
    pub(crate) fn handle_sync_status(
        &mut self,
        sentinel: String,
        revision: u64,
        status: SyncStatus,
    ) {
        self.sentinels.insert(sentinel, (revision, status));
        self.seen = 0;
    }

    /// A proxy took the list, or did not.
    pub(super) fn handle(&mut self, now: Time, token: &str, servers: Vec<String>, answer: Answer) {
        self.seen = 0;
        let mut proxies = self.proxies.iter_mut();
        let Some((_, peer)) = proxies.find(|((known, _), _)| known == token) else {
            return;
        };
        let status = match answer.of_proxy() {
            Ok(_) => SyncStatus::InStep,
            Err(failure) if failure.result == CallResult::Answer => SyncStatus::Refusing,
            Err(_) => SyncStatus::Unreachable,
        };
        // A call without an answer may have replaced the list that it had taken.
        peer.taken = (status == SyncStatus::InStep).then(|| servers.clone());
        peer.end(now, status, servers);
    }

    /// A sentinel that left has forgotten the product, or has not.
    pub(crate) fn handle_left(&mut self, cx: &mut Context, addr: &str, answer: Answer) {
        self.seen = 0;
        let Some(peer) = self.leaving.get_mut(addr) else {
            return;
        };
        match answer.of_order() {
            Ok(()) => {
                peer.end(cx.now, SyncStatus::InStep, Vec::new());
                // Until that is stored.
                peer.ask_at = cx.now + RETRY_MAX;
                tracing::info!(
                    sentinel = addr,
                    "removed sentinel no longer monitors this cluster"
                );
                let (audit, left) = (format!("sentinels/del {addr}"), addr.to_owned());
                let leave = move |cluster: &Cluster| edit::sentinel_left(cluster, &left);
                cx.records.note("sentinel not removed", audit, leave);
            }
            Err(why) => {
                if peer.last.is_none() {
                    tracing::warn!(
                        sentinel = addr,
                        why,
                        "removed sentinel still monitors this cluster; retrying SENTINEL REMOVE"
                    );
                }
                peer.end(cx.now, SyncStatus::Unreachable, Vec::new());
            }
        }
    }

    /// Returns true if no reachable peer lags, and a majority of the sentinels is in sync.
    fn is_settled(&self, view: &View) -> bool {
        let servers = &view.cluster.sentinel().servers;
        let has_list = |peer: &Peer| {
            let last = peer.last.as_ref();
            last.is_some_and(|(status, list)| *status != SyncStatus::Refusing && list == servers)
        };
        let statuses = servers.iter().map(|addr| {
            let (revision, status) = self.sentinels.get(addr)?;
            (*revision >= view.revision).then_some(*status)
        });
        let Some(statuses) = statuses.collect::<Option<Vec<SyncStatus>>>() else {
            return false;
        };
        let count = |wanted| statuses.iter().filter(|it| **it == wanted).count();
        self.proxies.len() == view.cluster.proxies().count()
            && self.proxies.values().all(has_list)
            && count(SyncStatus::Refusing) == 0
            && (servers.is_empty() || count(SyncStatus::InStep) > servers.len() / 2)
    }
}

impl Peer {
    fn new(ask_at: Time) -> Self {
        Self {
            backoff: Backoff::new(RETRY_MIN, RETRY_MAX, 0),
            is_asked: false,
            ask_at,
            taken: None,
            last: None,
        }
    }

    fn is_due(&self, now: Time) -> bool {
        !self.is_asked && self.ask_at <= now
    }

    fn end(&mut self, now: Time, status: SyncStatus, list: Vec<String>) {
        self.is_asked = false;
        self.last = Some((status, list));
        if status == SyncStatus::InStep {
            self.backoff.reset();
            self.ask_at = now;
        } else {
            self.ask_at = now + self.backoff.next_delay();
        }
    }
}
