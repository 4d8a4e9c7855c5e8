//! Keeps the writes of a lost master until its successor shows what became of them.
//!
//! The rules are in [`codis_core::in_sync::outcome`]. Later requests stay in the queue of the new
//! master's connection meanwhile, and that queue is then sorted by ticket. A write that fails and
//! may be missing leaves a hole in its session, which stops the writes behind it.

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::in_sync::outcome::{Outcome, Reach, Resolver, Risk};
use codis_core::slot::SlotId;

use super::answered::{Answered, is_cut};
use super::conn::{Conn, State};
use super::loss;
use super::marks::Evidence;
use super::pool::Backends;
use super::retry::{self, Sent};
use crate::data::reply::{self, Reply};
use crate::data::request::{Composite, Lane, Request};
use crate::route::{BackendId, SlotSet};

/// How many microseconds later requests wait for a proof, once their group has a master again.
const PROOF_MAX: u64 = 4_000_000;

/// The unconfirmed requests of one link that has ended.
#[derive(Debug)]
pub(super) struct Undecided {
    master: (BackendId, Arc<str>),
    /// Any slot of the group.
    slot: SlotId,
    db: u16,
    lane: Lane,
    /// Why the link has ended.
    reason: String,
    deadline: u64,
    evidence: Evidence,
    /// Oldest first, with the positions of their ends.
    entries: Vec<(u64, Entry)>,
}

#[derive(Debug)]
enum Entry {
    Answered(Answered),
    InFlight(Request, Reach),
}

impl Entry {
    const fn request(&self) -> &Request {
        match self {
            Self::Answered(Answered { request, .. }) | Self::InFlight(request, _) => request,
        }
    }

    fn into_request(self) -> Request {
        match self {
            Self::Answered(answered) => answered.into_parts().0,
            Self::InFlight(request, _) => request,
        }
    }

    const fn reach(&self) -> Reach {
        match self {
            Self::Answered(_) => Reach::Answered,
            Self::InFlight(_, reach) => *reach,
        }
    }

    fn judge(&self, resolver: &mut Resolver, end: u64) -> Outcome {
        let (request, reach) = (self.request(), self.reach());
        match request.access {
            Access::Write => resolver.write((session_of(request), end), reach, risk(request)),
            Access::Read | Access::ReadMaster => resolver.read((session_of(request), end), reach),
        }
    }

    /// Applies the rules for a request without a proof. Returns a read that is to be repeated.
    fn give_up(self, backends: &Backends, master: &str, reason: &str) -> Option<Request> {
        match self {
            Self::Answered(answered) => answered.give_up(&backends.local, master, reason),
            Self::InFlight(request, reach) => {
                let sent = loss::suspect(&request, Sent::Whole, reach == Reach::Hung);
                loss::give_up(backends, request, sent, reason)
            }
        }
    }
}

fn session_of(request: &Request) -> u64 {
    request.session().map_or(0, |it| it.id)
}

fn risk(request: &Request) -> Option<Risk> {
    let may_resend = request.resent_to.is_none()
        && loss::may_repeat(request)
        && request.composite().is_none_or(Composite::may_resend)
        && !retry::generates_value(&request.raw);
    may_resend.then(|| retry::risk(&request.raw))
}

/// Fails a write that has provably not run.
fn withhold(backends: &Backends, request: Request) {
    let error = match request.is_behind_hole() {
        true => reply::BEHIND_HOLE,
        false => reply::WITHHELD,
    };
    request.leave_hole(&backends.table.borrow());
    request.undo_attempt();
    request.finish(Reply::Shared(error), reply::Outcome::Failed);
}

impl State {
    /// Returns how far the unanswered request has got that ends at this byte of the link.
    fn reach(&self, end: u64) -> Reach {
        match (self.stalled, self.received) {
            (false, _) => Reach::Lost,
            (true, Some(received)) if received < end => Reach::Unreceived,
            (true, _) => Reach::Hung,
        }
    }
}

impl Conn {
    /// Returns true if a lost write stops the writes behind it. Without a set, a failover can lose
    /// acknowledged writes too, so that would promise nothing.
    pub(crate) fn stops_pipelines(&self, backends: &Backends) -> bool {
        self.marks.is_on() && backends.settings().ha_resend
    }

    /// Takes the writes for which a failover may bring a proof, and the reads that depend on them.
    pub(super) fn keep_undecided(&self, backends: &Backends, reason: &str) {
        let mut state = self.state.borrow_mut();
        let (mut writers, mut slot) = (HashSet::new(), None);
        let mut note = |request: &Request| {
            if request.effect() == Effect::Write {
                writers.insert(session_of(request));
                request.any_slot(|it| slot.replace(it).is_some());
            }
        };
        self.marks.for_each(&mut note);
        let sent = state.flight.partition_point(|it| it.end <= state.sent);
        state
            .flight
            .range(..sent)
            .flat_map(|it| &it.request)
            .for_each(note);
        let slot = slot.filter(|_| !state.overdue && backends.hold() > 0);
        let Some((slot, mut evidence)) =
            slot.and_then(|it| Some((it, self.marks.take_evidence()?)))
        else {
            if self.stops_pipelines(backends) {
                // No proof can come, so the caller fails them all.
                let leave_hole = |request: &Request| request.leave_hole(&backends.table.borrow());
                self.marks.for_each(leave_hole);
                let flights = state.flight.range(..sent);
                flights
                    .flat_map(|flight| &flight.request)
                    .for_each(leave_hole);
            }
            return;
        };
        let is_kept = |it: &Request| match it.effect() {
            Effect::Read => it.is_unrepeatable() && writers.contains(&session_of(it)),
            effect => effect == Effect::Write,
        };
        let answered = self.marks.take_if(|it| is_kept(&it.request)).into_iter();
        let mut entries = Vec::from_iter(answered.map(|(end, it)| (end, Entry::Answered(it))));
        for index in 0..sent {
            let (reach, flight) = (
                state.reach(state.flight[index].end),
                &mut state.flight[index],
            );
            let end = evidence.sent.position(flight.end);
            let kept = flight.request.take_if(|it| is_kept(it));
            entries.extend(kept.map(|it| (end, Entry::InFlight(it, reach))));
            let other = flight
                .request
                .iter()
                .filter(|it| it.access == Access::Write);
            evidence
                .overtakers
                .extend(other.map(|it| (session_of(it), end)));
        }
        drop(state);
        self.kill(reason);
        evidence.sample();
        backends.local.mark_busy();
        backends.undecided.borrow_mut().push(Undecided {
            master: (self.backend, self.address.clone()),
            slot,
            db: self.db,
            lane: self.lane,
            reason: reason.to_owned(),
            deadline: backends.local.now() + backends.hold(),
            evidence,
            entries,
        });
    }
}

impl Undecided {
    pub(super) fn requests(&self) -> impl Iterator<Item = &Request> {
        self.entries.iter().map(|it| it.1.request())
    }

    /// Returns the proof, if there is one. `conn` leads to the present master of the group.
    fn poll_proof(&mut self, backends: &Backends, conn: &Conn) -> Poll<Option<Resolver>> {
        let (now, is_replaced) = (backends.local.now(), conn.backend != self.master.0);
        conn.want();
        if is_replaced || conn.is_up() {
            self.deadline = self.deadline.min(now + PROOF_MAX);
        }
        if now > self.deadline {
            Poll::Ready(None)
        } else if !conn.is_up() || !conn.follow_set(backends) {
            Poll::Pending
        } else if !is_replaced {
            Poll::Ready(None)
        } else {
            self.evidence.poll_proof(conn)
        }
    }

    /// Carries out the outcomes. Returns the requests to send again.
    fn resolve(self, backends: &Rc<Backends>, conn: &Conn, mut resolver: Resolver) -> Vec<Request> {
        for (session, end) in self.evidence.overtakers {
            resolver.note_run(session, end);
        }
        let judge = |(end, entry): (u64, Entry)| (entry.judge(&mut resolver, end), end, entry);
        let judged = Vec::from_iter(self.entries.into_iter().rev().map(judge));
        let (counters, mut again) = (backends.local.counters(), Vec::new());
        // Oldest first, so that each write meets the holes that earlier ones have left.
        for (outcome, end, entry) in judged.into_iter().rev() {
            let is_write = entry.request().access == Access::Write;
            let is_unexecuted = is_write && resolver.is_unexecuted(end, entry.reach());
            match (outcome, entry) {
                (Outcome::Deliver, Entry::Answered(answered))
                    if !is_cut(&answered.request, conn.backend, &backends.table.borrow()) =>
                {
                    counters.recovered.add(is_write.into());
                    let (request, reply) = answered.into_parts();
                    backends.confirm(conn.backend, request, reply);
                }
                (Outcome::Resend, entry) if is_write && !entry.request().is_behind_hole() => {
                    counters.resent.add(1);
                    let mut request = entry.into_request();
                    request.resent_to = conn.marks.lineage();
                    again.push(loss::again(&backends.local, request, false));
                }
                (_, entry) if is_unexecuted && entry.request().place().is_some() => {
                    withhold(backends, entry.into_request());
                }
                (outcome, mut entry) => {
                    if !resolver.has(end) {
                        entry.request().leave_hole(&backends.table.borrow());
                    }
                    if outcome == Outcome::Resend && !is_write {
                        let (Entry::Answered(Answered { request, .. })
                        | Entry::InFlight(request, _)) = &mut entry;
                        loss::allow_last_repeat(request);
                    }
                    again.extend(entry.give_up(backends, &self.master.1, &self.reason));
                }
            }
        }
        again
    }
}

impl Backends {
    /// Returns true if the queue of a connection must wait for earlier writes.
    #[inline]
    pub(super) fn holds_back(&self, conn: &Conn) -> bool {
        let is_ahead = |it: &Undecided| {
            it.db == conn.db
                && (it.lane == conn.lane || it.master.0 != conn.backend)
                && self.table.borrow().route(it.slot).master == Some(conn.backend)
        };
        self.undecided.borrow().iter().any(is_ahead)
    }

    /// Resolves the writes for which there is a proof now, or will be none.
    pub(crate) fn decide(self: &Rc<Self>) {
        for mut link in self.undecided.take() {
            let master = self.table.borrow().route(link.slot).master;
            let conn = self.conn(master.unwrap_or(link.master.0), link.db, link.lane);
            let Poll::Ready(proof) = link.poll_proof(self, &conn) else {
                self.undecided.borrow_mut().push(link);
                continue;
            };
            for request in link.resolve(self, &conn, proof.unwrap_or_default()) {
                self.reroute(request);
            }
            let mut queue = conn.state.borrow_mut().take_queue(|_| true);
            queue.sort_by_key(|it| it.ticket);
            queue
                .into_iter()
                .for_each(|it| conn.state.borrow_mut().enqueue(it));
            self.resume();
        }
    }

    /// Abandons the links with a request for a slot that has left its group. A copy may have taken
    /// their writes along.
    pub(super) fn give_up_moved(&self, moved: &SlotSet) -> Vec<Request> {
        let has_moved = |it: &Request| it.any_slot(|slot| moved.contains(slot.get()));
        let links = Vec::from_iter(
            self.undecided
                .borrow_mut()
                .extract_if(.., |it| it.requests().any(has_moved)),
        );
        let mut again = Vec::new();
        for link in links {
            for (_, entry) in link.entries {
                entry.request().leave_hole(&self.table.borrow());
                again.extend(entry.give_up(self, &link.master.1, &link.reason));
            }
            self.resume();
        }
        again
    }

    /// Samples the members and checks the deadlines. Returns the number of requests that wait.
    pub(crate) fn sweep_undecided(self: &Rc<Self>) -> usize {
        self.decide();
        let links = self.undecided.borrow();
        links.iter().for_each(|it| it.evidence.sample());
        links.iter().map(|it| it.entries.len()).sum()
    }
}
