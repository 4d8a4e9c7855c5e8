//! Applications that share keys, queues, scripts and a channel, and the rules for what they get
//! (docs/design/0026).
//!
//! They send a request at each tick, through any proxy. Its id is the time of that tick, and also
//! the value, the job or the message that it writes. When a group continues with a master that was
//! in no in-sync set, data may be lost, so the checks forget what clients have seen before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::guard::Reads;
use codis_core::guard::gaps::{CACHE_GRACE, PROBE_PERIOD};

use super::commands::{ELEMENTS, QUEUED};
use super::jobs::Job;
use super::proxies::Arrival;
use super::{Happening, World, log};
use crate::check::Rule;
use crate::keyspace::{Key, raise};
use crate::moment::Moment;
use crate::node::Life;
use crate::proxy::{Kind, Op, Reply};

/// Each of these slots has a shared key, a queue for pops, and one for claims.
const SLOTS: [u16; 2] = [1, 6];
/// The owners in these keys, which are no clients.
const SHARED: usize = 10;
const POPPED: usize = 11;
const CLAIMED: usize = 12;
/// What the ticks add to the time in which a cache must be flushed.
const SLACK: Duration = Duration::from_millis(100);

/// A scan of the set in the first slot.
#[derive(Debug, Default)]
struct Scan {
    /// The id of its last request.
    asked: u64,
    cursor: u64,
    /// The elements that were returned, as bits.
    seen: u64,
}

/// What the applications know.
#[derive(Debug, Default)]
pub(super) struct Apps {
    /// The scripts of each server process, by its start.
    pub(super) scripts: BTreeSet<(usize, Moment, usize)>,
    /// By request: the job that it has taken.
    pub(super) taken: BTreeMap<u64, u64>,
    /// The pops that wait at servers.
    pub(super) blocked: Vec<(usize, Job)>,
    scan: Scan,
    known: Known,
}

/// What clients have seen since data could last be lost.
#[derive(Debug, Default)]
struct Known {
    since: Moment,
    /// By key: the highest acknowledged value.
    written: BTreeMap<Key, u64>,
    /// By key: the highest value of a confirmed read.
    read: BTreeMap<Key, u64>,
    /// By read: the least value that it may return.
    floors: BTreeMap<u64, u64>,
    claimed: BTreeSet<u64>,
    /// By proxy and key: since when a client has cached an outdated value.
    stale: BTreeMap<(usize, Key), Moment>,
}

impl World {
    /// Moves the links, checks the rules that need no reply, and sends a request.
    pub(super) fn tick_apps(&mut self) {
        self.pump_links();
        self.unblock_pops();
        self.check_gaps();
        self.check_caches();
        self.check_confirmed();
        if !self.phase.is_quiet() {
            self.send_request();
        }
        let at = self.now + self.peer_rng.millis(10..30);
        self.queue.push(at, Happening::Apps);
    }

    /// Notes that a group continues with a master that may lack data.
    pub(super) fn excuse_apps(&mut self) {
        self.apps.known = Known {
            since: self.now,
            ..Known::default()
        };
    }

    fn send_request(&mut self) {
        let rng = &mut self.peer_rng;
        let (proxy, slot) = (rng.index(self.proxies.len()), SLOTS[rng.index(SLOTS.len())]);
        let (id, shared) = (self.now.0, (slot, SHARED, 0));
        let (kind, key, write) = match rng.index(50) {
            0..10 => (Kind::Get, shared, None),
            10..13 => (Kind::Set, shared, Some(id)),
            // On a key of its own, no later write hides that a repeated read has seen its `SET`.
            17..19 if self.plan.reads == Reads::Confirmed => {
                (Kind::Pipeline, (slot, SHARED, id), None)
            }
            13..19 => (Kind::Pipeline, shared, None),
            // Pops wait for jobs, while claims have a backlog.
            19..21 => (Kind::Push, (slot, POPPED, 0), Some(QUEUED)),
            21..24 => (Kind::Pop, (slot, POPPED, 0), None),
            24..28 => (Kind::Push, (slot, CLAIMED, 0), Some(QUEUED)),
            28..31 => (Kind::Claim, (slot, CLAIMED, 0), None),
            31..36 => (Kind::Publish, (0, SHARED, 0), None),
            // Only one proxy gets the text of a script, and it rarely loads it.
            36 => (Kind::Eval(proxy), shared, Some(id)),
            37 => (Kind::EvalSha(proxy), shared, Some(id)),
            38..44 => (Kind::EvalSha(proxy ^ 1), shared, Some(id)),
            _ => {
                self.apps.scan.asked = id;
                (
                    Kind::Scan(self.apps.scan.cursor),
                    (SLOTS[0], SHARED, 1),
                    None,
                )
            }
        };
        let known = &mut self.apps.known;
        let floor = known.written.get(&key).max(known.read.get(&key));
        if let (Some(floor), Kind::Get | Kind::Pipeline) = (floor, kind) {
            known.floors.insert(id, *floor);
        }
        let op = Op {
            id,
            sent: 0,
            client: SHARED,
            kind,
            key,
            write,
        };
        let at = self.now + self.delay();
        let arrival = Box::new(Arrival::Request(op));
        self.queue.push(at, Happening::Proxy(proxy, arrival));
    }

    /// An application receives a reply.
    pub(super) fn app_replied(&mut self, op: Op, reply: Reply) {
        log!(self, "client gets {reply:?} for {op:?}");
        let is_known = Moment(op.id) > self.apps.known.since;
        match (op.kind, reply) {
            (Kind::Get | Kind::Pipeline, Reply::Done(value) | Reply::Unconfirmed(value)) => {
                self.check_read(op, value);
            }
            (Kind::Set | Kind::Eval(_) | Kind::EvalSha(_), Reply::Done(_)) if is_known => {
                raise(&mut self.apps.known.written, op.key, op.id);
            }
            (Kind::Pop | Kind::Claim, Reply::Done(Some(job)) | Reply::Unconfirmed(Some(job))) => {
                self.stats.jobs += 1;
                if op.kind == Kind::Claim && is_known && !self.apps.known.claimed.insert(job) {
                    self.fail(Rule::DoubleClaim, format!("job {job} is claimed twice"));
                }
            }
            (Kind::Pop | Kind::Claim, Reply::Failed) if self.apps.taken.contains_key(&op.id) => {
                self.fail(
                    Rule::LostJob,
                    format!("{op:?} takes a job, and returns none"),
                );
            }
            (Kind::Publish, Reply::Done(_)) => {
                self.links.acked.insert(op.id);
            }
            (_, Reply::Scanned(Some(element), cursor)) if op.id == self.apps.scan.asked => {
                self.check_scan(element, cursor);
            }
            _ => {}
        }
    }

    fn check_read(&mut self, op: Op, value: Option<u64>) {
        let known = &mut self.apps.known;
        let floor = known.floors.remove(&op.id);
        let is_confirmed = self.plan.reads == Reads::Confirmed && Moment(op.id) > known.since;
        if let Some(value) = value.filter(|_| is_confirmed) {
            raise(&mut known.read, op.key, value);
        }
        if value < floor && self.plan.reads != Reads::Unleased {
            let text = format!("{op:?} returns {value:?}, but a client had {floor:?} before");
            self.fail(Rule::StaleRead, text);
        }
        if value == Some(op.id + 1) {
            let text = format!("{op:?} returns the write that follows it");
            self.fail(Rule::Reordered, text);
        }
    }

    fn check_scan(&mut self, element: u64, cursor: u64) {
        let scan = &mut self.apps.scan;
        (scan.cursor, scan.seen) = (cursor, scan.seen | 1 << element);
        if cursor == 0 {
            let seen = std::mem::take(&mut scan.seen);
            self.stats.scans += 1;
            if u64::from(seen.count_ones()) < ELEMENTS {
                self.fail(Rule::ShortScan, format!("a scan ends with {seen:#010b}"));
            }
        }
    }

    /// The master of each shared key has what a confirmed read has returned.
    fn check_confirmed(&mut self) {
        for (key, read) in self.apps.known.read.clone() {
            let node = self.master_of(self.owner_of(key.0));
            let server = &self.nodes[node].node;
            let has = server.keys.get(key);
            // A parked master serves no read. It is judged when it opens.
            if server.life != Life::Dead && !server.is_parked_master() && has < Some(read) {
                let text = format!("{key:?} was read as {read}, but n{} has {has:?}", node + 1);
                self.fail(Rule::TakenBack, text);
            }
        }
    }

    /// No cache keeps a value of a former master for long after the key has changed.
    fn check_caches(&mut self) {
        let (known, mut stale) = (&self.apps.known, BTreeMap::new());
        for proxy in 0..self.proxies.len() {
            for (key, (value, from)) in self.running(proxy).iter().flat_map(|it| &it.cached) {
                let is_outdated = value.as_ref() < known.written.get(key);
                if is_outdated && !self.is_writer(self.index(*from), key.0) {
                    let since = known.stale.get(&(proxy, *key));
                    stale.insert((proxy, *key), since.copied().unwrap_or(self.now));
                }
            }
        }
        for ((proxy, key), since) in &stale {
            if self.now.since(*since) > PROBE_PERIOD + CACHE_GRACE + SLACK {
                let text = format!("a client of proxy {proxy} has an old {key:?} since {since}");
                self.fail(Rule::StaleCache, text);
            }
        }
        self.apps.known.stale = stale;
    }
}
