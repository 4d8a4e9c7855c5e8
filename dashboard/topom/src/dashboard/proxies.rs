//! The proxies: what each should and does hold, the calls that close the gap, and who waits for
//! that.

mod waits;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::{Slot, slots_digest};
use codis_core::model::Proxy;
use codis_core::table::{Layout, Revision};
use codis_core::time::Time;

use super::calls::{Calls, Purpose, RowCall};
use super::effect::{Call, ProxyCall};
use super::input::{Answer, ProxyAnswer, ProxyFigures, View};
use crate::proxies::form::{self, Viewer};
use crate::proxies::form_cache::{Forms, Wanted};
use crate::proxies::pulse::{CallResult, Liveness, Pulse};
use crate::proxies::row::{Effect, Row, Status};

use waits::Wait;
pub(crate) use waits::{Over, Waiter};

/// How long a call may take.
const CALL_MAX: Duration = Duration::from_secs(3);

/// How far a proxy is, and what it is to clients.
#[derive(Clone, Debug)]
pub struct ProxyState {
    /// How far it is.
    pub status: Status,
    /// What it is to clients.
    pub peer: Liveness,
}

/// One proxy process. Another process of the same proxy is another one.
#[derive(Debug)]
struct Known {
    proxy: Arc<Proxy>,
    /// Counts the processes, so that a late answer of an earlier one is dropped.
    number: u64,
    row: Row,
    /// The status that waiters have seen.
    seen: Status,
    /// It may have the route for digests.
    digests: bool,
    pulse: Pulse,
    /// The newest layout that it has or was sent; `None` unless it is known to support layouts.
    table: Option<Revision>,
    /// Whether it last reported that the slot fence covers it.
    is_fenced: Option<bool>,
    /// A slot has stopped waiting for it, and it has accepted no fill since.
    is_late: bool,
    /// When it has last answered a poll.
    polled_at: Option<Time>,
}

/// All proxies on record.
#[derive(Debug)]
pub(super) struct Proxies {
    slots: u16,
    forms: Forms,
    names: BTreeMap<String, IpAddr>,
    revision: u64,
    known: BTreeMap<String, Known>,
    numbers: u64,
    fills: u64,
    /// It is known who is master, so slots may be sent.
    is_open: bool,
    waits: Vec<Wait>,
    /// Something has changed that a waiter may wait for.
    changed: bool,
    /// The product has used leases in this term.
    had_leases: bool,
}

impl Proxies {
    /// Creates an empty set. `slots` is the number of slots, which migrate by `method`.
    pub(super) const fn new(slots: u16, method: u8) -> Self {
        Self {
            slots,
            forms: Forms::of_first(slots as usize, method),
            names: BTreeMap::new(),
            revision: 0,
            known: BTreeMap::new(),
            numbers: 0,
            fills: 0,
            is_open: false,
            waits: Vec::new(),
            changed: false,
            had_leases: false,
        }
    }

    /// All slots.
    pub(crate) fn all_slots(&self) -> Vec<u16> {
        (0..self.slots).collect()
    }

    /// Takes over the newest records.
    pub(super) fn update(&mut self, now: Time, view: &View) {
        if view.revision == self.revision {
            return;
        }
        self.revision = view.revision;
        let mut old = std::mem::take(&mut self.known);
        for proxy in view.cluster.proxies() {
            let same = old.remove(&proxy.token);
            let known = match same.filter(|known| is_same_process(&known.proxy, proxy)) {
                Some(known) => known,
                None => self.begin(now, proxy),
            };
            self.known.insert(proxy.token.clone(), known);
        }
        self.want(view);
    }

    /// Takes over the addresses of host names.
    pub(crate) fn handle_names(&mut self, names: BTreeMap<String, IpAddr>, view: &View) {
        if self.names != names {
            self.names = names;
            self.want(view);
        }
    }

    fn begin(&mut self, now: Time, proxy: &Proxy) -> Known {
        self.numbers += 1;
        let seed = u64::from(proxy.pid) ^ u64::from(proxy.id) << 32;
        Known {
            proxy: Arc::new(proxy.clone()),
            number: self.numbers,
            row: Row::new(now, self.is_open, seed),
            seen: Status::default(),
            digests: true,
            pulse: Pulse::default(),
            table: None,
            is_fenced: None,
            is_late: false,
            polled_at: None,
        }
    }

    fn want(&mut self, view: &View) {
        let read = form::resolved(&view.cluster, &self.names);
        for known in self.known.values_mut() {
            let viewer = Viewer::of(&known.proxy, read.as_ref(), &self.names);
            let wanted = self.forms.of(view.revision, &view.cluster, &viewer);
            known.row.handle_wanted(view.revision, wanted);
        }
        self.changed = true;
    }

    /// It is known who is master: slots may be sent.
    pub(super) fn open(&mut self) {
        self.is_open = true;
        for known in self.known.values_mut() {
            known.row.handle_open();
        }
    }

    /// The record of a proxy.
    pub(super) fn record(&self, token: &str) -> Option<&Arc<Proxy>> {
        self.known.get(token).map(|known| &known.proxy)
    }

    /// What is known of a proxy process.
    pub(super) fn pulse(&mut self, token: &str) -> Option<&mut Pulse> {
        self.known.get_mut(token).map(|known| &mut known.pulse)
    }

    /// Has a proxy sent what it lacks at once.
    pub(crate) fn nudge(&mut self, now: Time, token: &str) {
        if let Some(known) = self.known.get_mut(token) {
            known.row.handle_nudge(now);
        }
    }

    /// Records that a proxy supports the extensions of Codis HA.
    pub(crate) fn is_ours(&mut self, now: Time, token: &str) {
        if let Some(known) = self.known.get_mut(token) {
            known.row.handle_ours(now);
        }
    }

    /// Takes what the statistics of a proxy say about the slot fence.
    pub(crate) fn handle_figures(&mut self, now: Time, token: &str, figures: &ProxyFigures) {
        if let Some(known) = self.known.get_mut(token) {
            (known.table, known.is_fenced) = (figures.table, Some(figures.is_fenced));
            (known.is_late, known.polled_at) = (false, Some(now));
        }
    }

    /// Returns whether a proxy reports that the slot fence covers it; `None` before it answers.
    pub(crate) fn reports_fence(&self, token: &str) -> Option<bool> {
        self.known.get(token)?.is_fenced
    }

    /// Has one proxy, or all, sent slots again, whatever was seen there; all slots without a list.
    pub(super) fn refill(&mut self, now: Time, only: Option<&str>, slots: Option<&[u16]>) {
        for (token, known) in &mut self.known {
            if only.is_none_or(|only| only == token) {
                known.row.handle_refill(now, slots);
            }
        }
    }

    /// Returns how up to date a proxy is.
    pub(super) fn status(&self, token: &str) -> Option<&Status> {
        self.known.get(token).map(|known| known.row.status())
    }

    /// How far each proxy is.
    pub(crate) fn states(&self, now: Time) -> BTreeMap<String, ProxyState> {
        let state = |(token, known): (&String, &Known)| {
            let status = known.row.status().clone();
            let peer = known.pulse.liveness(now);
            (token.clone(), ProxyState { status, peer })
        };
        self.known.iter().map(state).collect()
    }

    /// Returns all proxies as ones that may serve, and lack the slots.
    pub(crate) fn all_behind(&self) -> Vec<super::Behind> {
        let behind = |token: &String| super::Behind {
            token: token.clone(),
            peer: Liveness::Serving,
        };
        self.known.keys().map(behind).collect()
    }

    /// Whether these slots are at every proxy that answers as `revision` wants them, and any does.
    pub(crate) fn agree(&self, slots: &[u16], revision: u64) -> bool {
        let answers = |known: &&Known| known.row.status().failing.is_none();
        let mut answering = self.known.values().filter(answers).peekable();
        (self.known.is_empty() || answering.peek().is_some())
            && answering.all(|known| known.row.holds(slots, revision))
    }

    /// Returns true if every proxy has confirmed a slot as of `revision`, or later.
    pub(crate) fn all_hold(&self, slot: u16, revision: u64) -> bool {
        let mut all = self.known.values();
        all.all(|known| known.row.holds(&[slot], revision))
    }

    /// Makes the calls that are due.
    pub(super) fn call(&mut self, now: Time, layout: &Arc<Layout>, calls: &mut Calls) {
        self.had_leases |= layout.leases;
        for (token, known) in &mut self.known {
            while let Some(effect) = known.row.poll_effect(now) {
                let (id, expected, call) = match effect {
                    Effect::Look { id } => match known.row.expected().filter(|_| known.digests) {
                        Some(expected) => (id, Some(expected.clone()), ProxyCall::Digest),
                        None => (id, None, ProxyCall::Slots),
                    },
                    Effect::Fill { id, slots } => {
                        self.fills += 1;
                        (id, None, known.fill(self.fills, slots, layout))
                    }
                };
                let purpose = Purpose::Row(RowCall {
                    token: token.clone(),
                    number: known.number,
                    id,
                    expected,
                });
                let proxy = known.proxy.clone();
                calls.call(purpose, CALL_MAX, Call::Proxy { proxy, call });
            }
            // A proxy that lacks no slot still needs the revision for its leases. The first layout
            // without leases is sent too.
            let lacks_version = |it: Revision| it.version() < layout.revision.version();
            let is_needed = layout.leases
                || self.had_leases
                || known.is_fenced == Some(true)
                || known.table.is_some_and(lacks_version);
            if is_needed && !known.is_late && known.table.is_some_and(|it| it < layout.revision) {
                let (proxy, call) = (known.proxy.clone(), known.fill(0, Vec::new(), layout));
                calls.call(Purpose::Layout, CALL_MAX, Call::Proxy { proxy, call });
            }
        }
    }

    /// A call of a row has ended.
    pub(super) fn handle(&mut self, now: Time, of: RowCall, answer: Answer, calls: &mut Calls) {
        let same = self.known.get_mut(&of.token);
        let Some(known) = same.filter(|known| known.number == of.number) else {
            return;
        };
        let was_failing = known.row.status().failing.is_some();
        match answer.of_proxy() {
            Ok(ProxyAnswer::Digest(digest)) => {
                known.pulse.handle(CallResult::Answer);
                let expected = of.expected.as_ref();
                if expected.is_some_and(|it| digest_of(&mut self.forms, it) == digest) {
                    known.row.handle_unchanged(now, of.id);
                } else {
                    return fetch_slots(known, of, calls);
                }
            }
            Ok(ProxyAnswer::Slots(slots)) => {
                known.pulse.handle(CallResult::Answer);
                known.row.handle_seen(now, of.id, slots);
            }
            Ok(ProxyAnswer::Done | ProxyAnswer::Stats(_)) => {
                known.pulse.handle(CallResult::Answer);
                known.is_late = false;
                known.row.handle_filled(now, of.id);
            }
            // It lacks the route.
            Err(failure) if of.expected.is_some() && failure.result == CallResult::Answer => {
                known.digests = false;
                known.pulse.handle(CallResult::Answer);
                return fetch_slots(known, of, calls);
            }
            Err(failure) => {
                known.pulse.handle(failure.result);
                if !was_failing {
                    let (addr, reason) = (&known.proxy.admin_addr, &failure.text);
                    tracing::warn!(
                        proxy = of.token,
                        addr,
                        reason,
                        "cannot send slots to the proxy"
                    );
                }
                return known.row.handle_failure(now, of.id, failure.text);
            }
        }
        if was_failing && known.row.status().failing.is_none() {
            tracing::info!(proxy = of.token, "the proxy accepts slots again");
        }
    }

    /// When to call [`Proxies::call`] at the latest.
    pub(crate) fn next_call(&self) -> Option<Time> {
        let rows = self.known.values().map(|known| known.row.poll_timeout());
        rows.flatten().min()
    }

    /// When the next wait ends at the latest.
    pub(crate) fn next_wait_end(&self) -> Option<Time> {
        self.waits.iter().map(|wait| wait.due).min()
    }
}

impl Known {
    fn fill(&mut self, number: u64, slots: Vec<Arc<Slot>>, layout: &Arc<Layout>) -> ProxyCall {
        self.table = self.table.map(|_| layout.revision);
        ProxyCall::Fill {
            number,
            slots,
            layout: layout.clone(),
        }
    }
}

/// Asks for the slots themselves.
fn fetch_slots(known: &Known, of: RowCall, calls: &mut Calls) {
    let (proxy, call) = (known.proxy.clone(), ProxyCall::Slots);
    let purpose = Purpose::Row(RowCall {
        expected: None,
        ..of
    });
    calls.call(purpose, CALL_MAX, Call::Proxy { proxy, call });
}

/// Whether two records are of one process, which sees the servers from one place.
fn is_same_process(one: &Proxy, other: &Proxy) -> bool {
    let identity = |proxy: &Proxy| {
        let Proxy {
            admin_addr,
            start_time,
            datacenter,
            ..
        } = proxy;
        [admin_addr, start_time, datacenter].map(String::clone)
    };
    identity(one) == identity(other)
}

fn digest_of(forms: &mut Forms, wanted: &Wanted) -> String {
    forms.digest_of(wanted).unwrap_or_else(|| {
        let digest = slots_digest(wanted.iter().map(|slot| &**slot));
        forms.keep_digest(wanted, &digest);
        digest
    })
}
