//! A model of a proxy: routes, waiting requests and requests in flight, fills that wait for those,
//! the term, the order of fills, and the stall fence (docs/design/0007).

mod kept;
mod leases;
mod links;
mod op;
mod requests;
mod undecided;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::guard::Reads;
use codis_core::in_sync::Member;
use codis_core::lease::Claim;
use codis_core::records::Term;
use codis_core::table::{Layout, Revision};
use codis_core::time::Time;
use codis_topom::dashboard::ProxyFigures;

pub(crate) use self::leases::Cache;
use self::leases::Keeper;
pub(crate) use self::links::Push;
pub(crate) use self::op::{Found, Kind, Leg, Op, Reply};
use self::requests::Request;
use crate::keyspace::Key;
use crate::plan::SLOTS;
use crate::sabotage::Sabotage;
use crate::wire::{ProxyAnswer, ProxyCall, Server};

/// How long a request may wait (`ha_hold`).
pub(crate) const HOLD: Duration = Duration::from_secs(3);
/// After half of [`HOLD`], a fill aborts the requests in flight.
const DRAIN_MAX: Duration = Duration::from_millis(1500);
/// The shortest pause of the process that counts as a stall.
const STALL_MIN: Duration = Duration::from_millis(2500);

/// The sender of a call: a dashboard, its life, and the call's id.
pub(crate) type From = (usize, u64, u64);

/// An effect of a proxy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Do {
    /// Responds to a dashboard.
    Answer(From, ProxyAnswer),
    /// Sends a request, or the move before it, to a server.
    Send {
        op: Op,
        /// Which part of the request is sent.
        leg: Leg,
        to: Server,
        /// This proxy is known to serve by routes that no dashboard has confirmed.
        excused: bool,
    },
    /// Waits for the mark behind a request at a member of the in-sync set.
    Await(Op, Member),
    /// Ask a member for its replication state, on the subscription for the marks of a write.
    Sample(Op, Server),
    /// Sends a reply to a client.
    Tell(Op, Reply),
    /// Opens a link to a server, in place of the last one.
    Subscribe(Server),
    /// Sends a numbered probe on a link.
    Probe(Server, u64),
    /// Passes a message to its subscribers.
    Message(u64),
    /// Reports a gap to its subscribers.
    CloseSubscribers,
    /// Sends claims to a sentinel, at this time.
    Claim(usize, Time, Vec<(u32, Claim)>),
    /// Registers again with the dashboard, which then sends all slots.
    Register,
    /// Asks the sentinels for their lists.
    List,
    /// Requests a timer at this time.
    Wake(Time),
}

#[derive(Debug)]
struct Fill {
    from: From,
    stamp: (u64, u64),
    slots: Vec<Slot>,
    layout: Arc<Layout>,
    /// The slots that are being drained, and the deadline.
    draining: Option<(BTreeSet<u16>, Time)>,
}

/// One run of a proxy, from its start to its exit.
#[derive(Debug)]
pub(crate) struct Proxy {
    /// Distinguishes the runs of this proxy.
    pub life: u64,
    /// It is a Codis 3.2 proxy: no term, no fence, no order of fills, no digests.
    pub original: bool,
    sabotage: Sabotage,
    online: bool,
    term: Term,
    table: Vec<Slot>,
    run: u64,
    stamps: BTreeMap<u16, u64>,
    held: BTreeSet<u16>,
    fills: VecDeque<Fill>,
    requests: BTreeMap<u64, Request>,
    /// Those among them that were sent under an in-sync set.
    kept: BTreeMap<u64, kept::Kept>,
    armed: bool,
    stalls: u64,
    lifted: u64,
    /// The stall for which requests are held, and when the fence expires.
    fence: Option<(u64, Time)>,
    /// The stall whose fence has expired without being lifted.
    fell: Option<u64>,
    /// It has received a shutdown.
    pub has_ended: bool,
    /// It acknowledges fills but applies none.
    pub lies: bool,
    lied: BTreeSet<u16>,
    /// The product has sentinels, so epochs order the masters of a group.
    pub has_sentinels: bool,
    /// `ha_read_lease` and `proxy_read_ack`.
    pub reads: Reads,
    /// It has subscribers, and clients with a cache.
    pub has_links: bool,
    links: links::Links,
    /// What its clients have cached, and from which server.
    pub cached: BTreeMap<Key, (Option<u64>, Server)>,
    /// The scripts whose text it has.
    scripts: BTreeSet<usize>,
    keeper: Keeper,
    out: Vec<Do>,
}

impl Proxy {
    /// A proxy that has just started, with nothing.
    pub(crate) fn new(life: u64, original: bool, sabotage: Sabotage) -> Self {
        let slot = |id| Slot {
            id,
            ..Slot::default()
        };
        Self {
            life,
            original,
            sabotage,
            online: false,
            term: Term::default(),
            table: (0..SLOTS).map(slot).collect(),
            run: 0,
            stamps: BTreeMap::new(),
            held: BTreeSet::new(),
            fills: VecDeque::new(),
            requests: BTreeMap::new(),
            kept: BTreeMap::new(),
            armed: false,
            stalls: 0,
            lifted: 0,
            fence: None,
            fell: None,
            has_ended: false,
            lies: false,
            lied: BTreeSet::new(),
            has_sentinels: false,
            reads: Reads::Unleased,
            has_links: false,
            links: links::Links::default(),
            cached: BTreeMap::new(),
            scripts: BTreeSet::new(),
            keeper: Keeper::default(),
            out: Vec::new(),
        }
    }

    /// The routes.
    pub(crate) fn table(&self) -> &[Slot] {
        &self.table
    }

    /// Whether clients may connect.
    pub(crate) const fn is_online(&self) -> bool {
        self.online
    }

    /// Returns true if it forwards requests for a slot, by routes that a dashboard has confirmed.
    pub(crate) fn serves(&self, slot: u16) -> bool {
        let held = self.held.contains(&slot) || self.is_locked(&self.table[usize::from(slot)]);
        self.online && !held && self.fence.is_none() && !self.is_excused(slot)
    }

    /// Whether requests for a slot of this form wait.
    fn is_locked(&self, form: &Slot) -> bool {
        form.locked && self.sabotage != Sabotage::NoLock
    }

    /// Returns true if its routes are unconfirmed: it lied, or no dashboard reached it for too long
    /// after a stall.
    pub(crate) fn is_excused(&self, slot: u16) -> bool {
        self.fell.is_some() || self.lied.contains(&slot)
    }

    /// Handles a call from a dashboard.
    pub(crate) fn call(&mut self, now: Time, from: From, term: Term, call: ProxyCall) {
        let heeds = !self.original && self.sabotage != Sabotage::NoTerms;
        if heeds && term < self.term {
            let stale = ProxyAnswer::Stale(self.term);
            return self.out.push(Do::Answer(from, stale));
        }
        self.term = self.term.max(term);
        let answer = match call {
            ProxyCall::Stats => ProxyAnswer::Stats(ProxyFigures {
                is_idle: !self.online,
                stall_fence: !self.original,
                stalls: self.stalls,
                table: (!self.original).then(|| self.keeper.table.announced()),
                is_fenced: self.keeper.is_fenced(now),
                stamp: None,
            }),
            ProxyCall::Connect | ProxyCall::Probe => ProxyAnswer::Done,
            ProxyCall::Digest if self.original => ProxyAnswer::Unknown,
            ProxyCall::Digest => ProxyAnswer::Digested(self.table.clone()),
            ProxyCall::Slots => ProxyAnswer::Slots(self.table.clone()),
            ProxyCall::Model => ProxyAnswer::Model(self.life),
            ProxyCall::Sentinels(sentinels) => {
                self.watch(sentinels);
                ProxyAnswer::Done
            }
            ProxyCall::Shutdown => {
                self.has_ended = true;
                ProxyAnswer::Done
            }
            ProxyCall::Lift { .. } if self.original => ProxyAnswer::Unknown,
            ProxyCall::Lift { stalls } => {
                self.armed = true;
                self.lifted = self.lifted.max(stalls);
                self.fell.take_if(|stall| *stall <= stalls);
                ProxyAnswer::Done
            }
            ProxyCall::Start => {
                self.online = true;
                ProxyAnswer::Done
            }
            ProxyCall::Fill { layout, .. }
                if is_from_older_records(&layout, self.keeper.table.announced()) =>
            {
                ProxyAnswer::Unknown
            }
            ProxyCall::Fill {
                run,
                fill,
                slots,
                layout,
            } => {
                self.fills.push_back(Fill {
                    from,
                    stamp: (run, fill),
                    slots,
                    layout,
                    draining: None,
                });
                return;
            }
        };
        self.out.push(Do::Answer(from, answer));
    }

    /// Resumes after a stall of `gap`.
    pub(crate) fn wake(&mut self, now: Time, gap: Duration) -> Vec<Do> {
        if gap > STALL_MIN && !self.original {
            self.stalls += 1;
            if self.armed && self.sabotage != Sabotage::NoFence {
                self.fence = Some((self.stalls, now + HOLD));
            }
        }
        self.run(now)
    }

    /// Does the work that is due, and returns the effects. Call it after every input.
    pub(crate) fn run(&mut self, now: Time) -> Vec<Do> {
        self.check_fence(now);
        self.run_fills(now);
        self.run_kept(now);
        self.keep_leases(now);
        self.run_links(now);
        self.run_requests(now);
        self.next_wake();
        std::mem::take(&mut self.out)
    }

    fn check_fence(&mut self, now: Time) {
        let Some((stall, until)) = self.fence else {
            return;
        };
        if self.lifted >= stall {
            self.fence = None;
        } else if until <= now {
            self.fence = None;
            self.fell = Some(stall);
        }
    }

    fn run_fills(&mut self, now: Time) {
        let mut at = 0;
        while at < self.fills.len() {
            if self.run_fill(now, at) {
                self.fills.remove(at);
                at = 0;
            } else {
                at += 1;
            }
        }
    }

    /// Continues a fill, and returns true if it has ended.
    fn run_fill(&mut self, now: Time, at: usize) -> bool {
        let fill = &self.fills[at];
        if let Some((moving, until)) = &fill.draining {
            let (moving, until) = (moving.clone(), *until);
            if self.in_flight(&moving).next().is_some() && now < until {
                return false;
            }
            self.cut(&moving);
            self.apply(at);
            return true;
        }
        let ids: BTreeSet<u16> = fill.slots.iter().map(|slot| slot.id).collect();
        let overlaps = |other: &Fill| other.slots.iter().any(|slot| ids.contains(&slot.id));
        if self.fills.iter().take(at).any(overlaps) {
            return false;
        }
        let (from, stamp) = (fill.from, fill.stamp);
        if !self.takes(stamp, &ids) {
            self.out
                .push(Do::Answer(from, ProxyAnswer::Refused("overtaken")));
            return true;
        }
        if self.lies {
            let differs = |slot: &&Slot| self.table[usize::from(slot.id)] != **slot;
            let lied = self.fills[at].slots.iter().filter(differs);
            self.lied.extend(lied.map(|slot| slot.id));
            self.out.push(Do::Answer(from, ProxyAnswer::Done));
            return true;
        }
        if !self.original {
            self.keeper.table.announce(Some(&self.fills[at].layout));
            self.keeper.table.settle(&self.table);
        }
        let moving = self.barrier(&self.fills[at].slots);
        let busy = self.in_flight(&moving).next().is_some();
        if !busy || self.sabotage == Sabotage::NoDrain {
            self.apply(at);
            return true;
        }
        self.held.extend(&moving);
        self.fills[at].draining = Some((moving, now + DRAIN_MAX));
        false
    }

    /// Whether a fill is the newest of each of its slots.
    fn takes(&mut self, (run, fill): (u64, u64), slots: &BTreeSet<u16>) -> bool {
        if self.original || self.sabotage == Sabotage::NoStamps {
            return true;
        }
        if self.run != run {
            self.run = run;
            self.stamps.clear();
        }
        if slots
            .iter()
            .any(|slot| self.stamps.get(slot).is_some_and(|newest| *newest > fill))
        {
            return false;
        }
        self.stamps.extend(slots.iter().map(|slot| (*slot, fill)));
        true
    }

    /// The slots whose requests in flight must end before they are filled.
    fn barrier(&self, slots: &[Slot]) -> BTreeSet<u16> {
        let planned = |new: &&Slot| {
            let old = &self.table[usize::from(new.id)];
            let moves = old.backend_addr_group_id != new.backend_addr_group_id
                || old.migrate_from_group_id != new.migrate_from_group_id;
            let is_new = self.is_locked(new) && !old.locked;
            !old.backend_addr.is_empty() && (moves || is_new)
        };
        slots.iter().filter(planned).map(|slot| slot.id).collect()
    }

    fn apply(&mut self, at: usize) {
        let fill = &mut self.fills[at];
        let (from, revision, slots) = (
            fill.from,
            fill.layout.revision,
            std::mem::take(&mut fill.slots),
        );
        for slot in &slots {
            self.held.remove(&slot.id);
            self.lied.remove(&slot.id);
        }
        let admits = |new: &Slot| {
            self.keeper
                .table
                .admits(revision, &self.table[usize::from(new.id)], new)
        };
        if !slots.iter().all(admits) {
            return self
                .out
                .push(Do::Answer(from, ProxyAnswer::Refused("overtaken")));
        }
        self.fill(slots);
        self.out.push(Do::Answer(from, ProxyAnswer::Done));
    }

    fn next_wake(&mut self) {
        let parked = self.requests.values().filter_map(Request::deadline);
        let drains = self.fills.iter().filter_map(|fill| fill.draining.as_ref());
        let fence = self.fence.map(|(_, until)| until);
        let all = parked
            .chain(drains.map(|(_, until)| *until))
            .chain(fence)
            .chain(self.kept.values().filter_map(|it| it.look_at))
            .chain(self.links.poll_timeout())
            .chain(self.keeper.poll_timeout());
        if let Some(at) = all.min() {
            self.out.push(Do::Wake(at));
        }
    }
}

/// Returns true if a later term has sent the layout, but from older records than the one held.
fn is_from_older_records(layout: &Layout, held: Revision) -> bool {
    layout.revision > held && layout.revision.predates(held.version())
}
