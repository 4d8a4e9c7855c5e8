//! Writes that wait for the members of the in-sync set: `proxy_write_ack = "sync"`
//! (`docs/design/0019-the-in-sync-set.md`).
//!
//! Behind each batch of writes a connection sends a *mark*: `PUBLISH` of its own position, the
//! number of bytes that it has sent. A member delivers the mark to its subscriber only after it has
//! applied those writes. A reply is released when all members have delivered a mark behind it, and
//! only while a lease lasts. So a write that waits through an election is judged by the next set.
//! Confirmed reads wait in the same way, and so do others if their lease has ended meanwhile.
//!
//! With `ha_resend`, a mark also precedes each batch. That is the [`evidence`] after a failover.
//!
//! If a member delivers no mark, [`silent`] asks the sentinels.
//!
//! A server matches each `PUBLISH` against all patterns of its subscribers. So a mark is a
//! `SPUBLISH` once one of those has reached each member, which takes Redis 7 and the right to it.

mod alone;
mod evidence;
mod silent;
mod subscriber;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use codis_core::command::Access;
use codis_core::in_sync::InSyncSet;
use codis_core::in_sync::marks::{self, Form};
use codis_core::in_sync::vouch::ASK_AFTER;
use codis_core::time::Time;

use self::alone::Presence;
pub(super) use self::evidence::Evidence;
use self::subscriber::Subscriber;
use super::answered::Answered;
use super::conn::Conn;
use super::pool::Backends;
use crate::data::reply::Reply;
use crate::data::request::{Outcome, Request, raw};
use crate::route::WriteLease;

/// Writes wait at least this long, however short `ha_hold` is: by then a hung member has been
/// removed from the set.
const WAIT_MIN: Duration = Duration::from_secs(2);
/// A write that has waited this long gets another mark at each sweep.
const REPEAT_AFTER: Duration = Duration::from_millis(100);
/// A mark: a position in hex digits on a channel of 26 bytes.
pub(super) type Mark = [u8; 74];

const OTHER_MASTER: &str = "the master restarted or was replaced";
const TIMED_OUT: &str = "the in-sync set has not confirmed it, and the sentinels have not replaced \
                         the set in time";

/// The marks of one connection, and the writes that wait for them.
#[derive(Debug)]
pub(crate) struct Marks {
    channel: String,
    /// The marks of position 0, as `PUBLISH` and as `SPUBLISH`.
    blanks: [Mark; 2],
    /// The last lease had a set.
    is_on: Cell<bool>,
    state: RefCell<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The set of the last lease.
    set: Option<Arc<InSyncSet>>,
    /// One for each member, from the first write on.
    subscribers: Vec<Subscriber>,
    /// Exists if this set has no members, and follows another one on the present link.
    presence: Option<Rc<Presence>>,
    /// Oldest first.
    writes: VecDeque<(Place, Answered)>,
    /// The number of the last reply that was kept.
    last_reply: u64,
    /// No write times out before this time, because a sentinel has excused a member.
    awaited_until: u64,
    sent: marks::Marks,
    /// When the last mark was sent.
    marked_at: Time,
    /// The session and the end of each request whose reply has overtaken a write that waits.
    overtakers: VecDeque<(u64, u64)>,
    /// When the master is next asked for its `busy-reply-threshold`.
    threshold_at: Time,
    /// A mark must be sent although no write is.
    is_due: bool,
    /// When the master was last found stalled. That is no fault of a member.
    stalled_at: u64,
}

/// What a confirmation must reach to cover a write.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// For a mark: the position of the request's end.
    end: u64,
    /// For a sentinel: the number of the reply.
    reply: u64,
}

impl State {
    /// Returns true if the subscribers stand for a set that may confirm writes.
    fn can_confirm(&self) -> bool {
        let set = self.set.as_ref();
        set.is_none_or(|set| !set.is_short() && self.subscribers.len() >= set.members.len())
            && self.presence.as_ref().is_none_or(|it| it.is_proven())
    }

    /// Returns true if a write needs no confirmation.
    fn is_alone(&self) -> bool {
        self.subscribers.is_empty() && self.can_confirm()
    }

    /// Returns how many of the oldest writes all members have. Their ends are not sorted: a reply
    /// of another connection overtakes those in flight.
    fn confirmed(&self) -> usize {
        let all = if self.can_confirm() {
            self.writes.len()
        } else {
            0
        };
        self.subscribers.iter().fold(all, |count, member| {
            let writes = self.writes.iter().take(count);
            writes.take_while(|it| member.has(it.0)).count()
        })
    }
}

impl Marks {
    pub(crate) fn new() -> Self {
        let channel = format!("codis:ack:{:016x}", RandomState::new().hash_one(0));
        // One more zero makes both forms equally long.
        let blanks = [("PUBLISH", 17), ("SPUBLISH", 16)].map(|(name, digits)| {
            let blank = raw::encode(&[name, &channel, &"0".repeat(digits)]);
            std::array::from_fn(|at| blank[at])
        });
        Self {
            channel,
            blanks,
            is_on: Cell::new(false),
            state: RefCell::default(),
        }
    }

    /// Returns true if the last lease had a set.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.get()
    }

    /// Returns the number of writes that wait.
    pub(crate) fn len(&self) -> usize {
        self.state.borrow().writes.len()
    }

    /// Calls `visit` for each write that waits.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&Request)) {
        let state = self.state.borrow();
        state
            .writes
            .iter()
            .for_each(|(_, write)| visit(&write.request));
    }

    /// Like [`Marks::for_each`], in reverse order.
    pub(crate) fn for_each_newest_first(&self, visit: impl FnMut(&mut Request)) {
        let mut state = self.state.borrow_mut();
        let all = state.writes.iter_mut().rev();
        all.map(|(_, write)| &mut write.request).for_each(visit);
    }

    /// Returns the position up to which writes cannot be confirmed.
    pub(crate) fn void_to(&self) -> u64 {
        self.state.borrow().sent.void_to()
    }

    /// Returns the first byte of the link, from `taken` on, at which a write can be confirmed.
    pub(crate) fn past_void(&self, taken: u64) -> u64 {
        self.state.borrow().sent.past_void(taken)
    }

    /// Frees the memory of a long queue.
    pub(crate) fn trim(&self, kept: usize) {
        let mut state = self.state.borrow_mut();
        state.writes.shrink_to(kept);
        state.overtakers.shrink_to(kept);
    }

    /// Returns the mark to send after `taken` bytes of the link, if one is needed.
    #[inline]
    pub(super) fn next(&self, is_awaited: bool, taken: u64, now: Time) -> Option<Mark> {
        if !self.is_on.get() {
            return None;
        }
        let mut state = self.state.borrow_mut();
        let is_due = std::mem::take(&mut state.is_due) || is_awaited;
        if !is_due || state.subscribers.is_empty() {
            return None;
        }
        let is_shard = state
            .subscribers
            .iter()
            .all(Subscriber::receives_shard_marks);
        let form = if is_shard { Form::Shard } else { Form::Plain };
        state.marked_at = now;
        let position = state.sent.send(now, taken, form);
        let mut mark = self.blanks[usize::from(is_shard)];
        for (place, digit) in mark.iter_mut().rev().skip(2).take(16).enumerate() {
            *digit = b"0123456789abcdef"[(position >> (4 * place) & 15) as usize];
        }
        Some(mark)
    }
}

impl Conn {
    /// Adopts the set of the present epoch, once it is known. Returns false if no lease lasts.
    #[inline]
    pub(crate) fn follow_set(&self, backends: &Backends) -> bool {
        let table = backends.table.borrow();
        let lease = table.lease(self.backend);
        // In this order: the set is stored before the lease begins.
        let lasts = lease.is_none_or(|lease| lease.lasts(backends.local.now()));
        let set = lease.and_then(WriteLease::in_sync);
        let held = || self.marks.state.borrow().set.as_ref().map(Arc::as_ptr);
        if (set.is_some() || (lasts && self.marks.is_on.get())) && held() != set.map(Arc::as_ptr) {
            self.adopt_set(backends, set.cloned());
        }
        lasts
    }

    #[cold]
    fn adopt_set(&self, backends: &Backends, set: Option<Arc<InSyncSet>>) {
        self.marks.is_on.set(set.is_some());
        let mut state = self.marks.state.borrow_mut();
        let members = set.as_ref().map_or(&[][..], |set| &set.members);
        state
            .subscribers
            .retain(|it| it.is_of(members) && !it.was_reported());
        state
            .subscribers
            .iter_mut()
            .for_each(|it| it.voucher.cancel());
        // The time for a new member counts from now.
        state.stalled_at = backends.local.now();
        let before = std::mem::replace(&mut state.set, set.clone());
        let continues = set
            .as_ref()
            .zip(before)
            .map(|(set, before)| set.continues(&before));
        state.presence = (continues == Some(true) && members.is_empty()).then(Rc::default);
        if continues == Some(false) {
            state.sent.void(self.state.borrow().taken);
            drop(state);
            for (_, write) in self.marks.take_if(|_| true) {
                write.abandon(&backends.local, &self.address, OTHER_MASTER);
            }
        }
    }

    /// Keeps the reply to a write that ended at byte `end` of the link until all members have it.
    pub(crate) fn keep_marked(
        &self,
        backends: &Backends,
        (request, end): (Request, u64),
        reply: Reply<'_>,
    ) {
        let is_alone = || self.marks.state.borrow().is_alone();
        // The lease may belong to a new set.
        let is_done = is_alone() && self.follow_set(backends) && is_alone();
        let mut state = self.marks.state.borrow_mut();
        let end = state.sent.position(end);
        if is_done && end > state.sent.void_to() && self.acks.get().is_none() {
            drop(state);
            return request.finish_from(&self.address, reply, Outcome::Answered);
        }
        let write = Answered::new(request, reply, backends.local.now());
        if end <= state.sent.void_to() {
            drop(state);
            return write.abandon(&backends.local, &self.address, OTHER_MASTER);
        }
        state.last_reply += 1;
        let reply = state.last_reply;
        state.writes.push_back((Place { end, reply }, write));
    }

    /// Releases the replies that all members have confirmed, and sends a mark for the others.
    #[inline]
    pub(crate) fn confirm_marked(self: &Rc<Self>, backends: &Rc<Backends>) {
        if self.marks.len() > 0 && self.follow_set(backends) {
            self.subscribe(backends);
            self.ask_presence(backends);
            if self
                .marks
                .state
                .borrow()
                .subscribers
                .iter()
                .any(Subscriber::needs_sentinels)
            {
                self.consult_sentinels(backends);
            }
            self.release_marked(backends);
            self.release_unconfirmable_reads(backends);
        }
    }

    fn subscribe(self: &Rc<Self>, backends: &Rc<Backends>) {
        let state = &mut *self.marks.state.borrow_mut();
        let members = state.set.as_ref().map_or(&[][..], |set| &set.members);
        if state.subscribers.len() < members.len() {
            for member in members {
                if !state.subscribers.iter().any(|it| it.member() == member) {
                    state
                        .subscribers
                        .push(Subscriber::start(backends, self, member));
                }
            }
        }
        let is_unmarked = state
            .writes
            .back()
            .is_some_and(|it| it.0.end > state.sent.last());
        if is_unmarked && !members.is_empty() {
            state.is_due = true;
            self.state.borrow_mut().wake();
        }
    }

    fn release_marked(&self, backends: &Backends) {
        let count = self.marks.state.borrow().confirmed();
        // No reply is kept meanwhile: that needs a turn of this connection.
        let mut writes = std::mem::take(&mut self.marks.state.borrow_mut().writes);
        let (now, mut waited, mut written) = (backends.local.now(), 0, 0);
        // The proxy's own `proxy_write_ack` applies in addition.
        let counted = self.acks.get().filter(|acks| acks.is_on());
        for (_, write) in writes.drain(..count) {
            let is_write = write.request.access == Access::Write;
            if is_write {
                waited += now.saturating_sub(write.since);
                written += 1;
            }
            match counted.filter(|_| is_write) {
                Some(acks) => acks.push(write),
                None => write.confirm(&self.address),
            }
        }
        let oldest = writes
            .iter()
            .find(|it| !it.1.request.is_unrepeatable())
            .map_or(u64::MAX, |it| it.0.end);
        {
            let mut state = self.marks.state.borrow_mut();
            while state.overtakers.pop_front_if(|it| it.1 < oldest).is_some() {}
            state.writes = writes;
        }
        if count > 0 {
            let counters = backends.local.counters();
            counters.ack_writes.add(written);
            counters.ack_micros.add(waited);
            // An isolated read waits until no write is unconfirmed.
            self.state.borrow_mut().resume();
            backends.ask_replicas();
            backends.check_drained();
        }
    }

    /// Reports late members, and fails the writes that have waited too long.
    pub(crate) fn sweep_marked(self: &Rc<Self>, backends: &Rc<Backends>) {
        self.confirm_marked(backends);
        let now = backends.local.now();
        let mut state = self.marks.state.borrow_mut();
        if self.state.borrow().stalled {
            state.stalled_at = now;
            state.subscribers.iter().for_each(Subscriber::ask);
        }
        let Some(oldest) = state.writes.front().map(|(_, write)| write.since) else {
            return;
        };
        let waited = now.saturating_sub(oldest.max(state.stalled_at));
        // A master that was busy has refused the mark.
        if waited > REPEAT_AFTER.as_micros() as u64 && !state.subscribers.is_empty() {
            state.is_due = true;
            self.state.borrow_mut().wake();
        }
        drop(state);
        if waited > ASK_AFTER.as_micros() as u64 && self.follow_set(backends) {
            self.consult_sentinels(backends);
        }
        let limit = backends.hold().max(WAIT_MIN.as_micros() as u64);
        if now.saturating_sub(oldest) > limit && now > self.marks.state.borrow().awaited_until {
            let is_over = |write: &Answered| now.saturating_sub(write.since) > limit;
            for (_, write) in self.marks.take_if(is_over) {
                let is_write = write.request.access == Access::Write;
                backends.local.counters().ack_failures.add(is_write.into());
                write.abandon(&backends.local, &self.address, TIMED_OUT);
            }
        }
    }

    /// Abandons the replies for whose requests `is_cut` holds. Returns the reads to send again.
    #[must_use]
    pub(super) fn give_up_marked(
        &self,
        backends: &Backends,
        is_cut: impl Fn(&Request) -> bool,
        reason: &str,
    ) -> Vec<Request> {
        let lost = self.marks.take_if(|it| is_cut(&it.request)).into_iter();
        lost.filter_map(|(_, it)| it.give_up(&backends.local, &self.address, reason))
            .collect()
    }

    /// The link is lost. A mark on the next one says nothing about the requests of this one.
    /// Returns the reads to send again.
    #[must_use]
    pub(super) fn lose_marks(&self, backends: &Backends, reason: &str) -> Vec<Request> {
        let again = self.give_up_marked(backends, |_| true, reason);
        let (mut state, conn) = (self.marks.state.borrow_mut(), self.state.borrow());
        state.sent.end_link(conn.taken);
        state.overtakers.clear();
        state.presence = None;
        state.threshold_at = Time::ZERO;
        if conn.closing {
            state.subscribers.clear();
        }
        again
    }
}
