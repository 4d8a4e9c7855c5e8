//! Writes that wait for the members of the in-sync set: `proxy_write_ack = "sync"`
//! (`docs/design/0019-the-in-sync-set.md`).
//!
//! Behind each batch of writes a connection sends a *mark*: `PUBLISH` of its own position, the
//! number of bytes that it has sent. A member delivers the mark to its subscriber only after it has
//! applied those writes. A reply is released when all members have delivered a mark behind it, and
//! only while a lease lasts. So a write that waits through an election is judged by the next set.
//! Reads wait in the same way with `proxy_read_ack`, or if their lease has ended meanwhile.
//!
//! If a member delivers no mark, [`silent`] asks the sentinels.
//!
//! A server matches each `PUBLISH` against all patterns of its subscribers. So a mark is a
//! `SPUBLISH` once one of those has reached each member, which takes Redis 7 and the right to it.

mod silent;
mod subscriber;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io::Write as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use codis_core::command::Access;
use codis_core::in_sync::InSyncSet;
use codis_core::in_sync::vouch::ASK_AFTER;

use self::subscriber::Subscriber;
use super::answered::Answered;
use super::conn::Conn;
use super::pool::Backends;
use crate::data::reply::Reply;
use crate::data::request::{Outcome, Request};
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
    /// Oldest first.
    writes: VecDeque<(Place, Answered)>,
    /// The number of the last reply that was kept.
    last_reply: u64,
    /// No write times out before this time, because a sentinel has excused a member.
    awaited_until: u64,
    /// The position at which the present link began.
    base: u64,
    /// The position of the last mark.
    marked: u64,
    /// A mark must be sent although no write is.
    is_due: bool,
    /// Requests up to this position were sent to a master that may have lost them.
    void_to: u64,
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
    pub fn new() -> Self {
        Self {
            channel: format!("codis:ack:{:016x}", RandomState::new().hash_one(0)),
            is_on: Cell::new(false),
            state: RefCell::default(),
        }
    }

    /// Returns true if the last lease had a set.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.get()
    }

    /// Returns the number of writes that wait.
    pub fn len(&self) -> usize {
        self.state.borrow().writes.len()
    }

    /// Calls `visit` for each write that waits.
    pub fn for_each(&self, mut visit: impl FnMut(&Request)) {
        let state = self.state.borrow();
        state
            .writes
            .iter()
            .for_each(|(_, write)| visit(&write.request));
    }

    /// Like [`Marks::for_each`], in reverse order.
    pub fn for_each_newest_first(&self, visit: impl FnMut(&mut Request)) {
        let mut state = self.state.borrow_mut();
        let all = state.writes.iter_mut().rev();
        all.map(|(_, write)| &mut write.request).for_each(visit);
    }

    /// Returns the position up to which writes cannot be confirmed.
    pub fn void_to(&self) -> u64 {
        self.state.borrow().void_to
    }

    /// Returns the first byte of the link, from `taken` on, at which a write can be confirmed.
    pub fn past_void(&self, taken: u64) -> u64 {
        let state = self.state.borrow();
        taken.max((state.void_to + 1).saturating_sub(state.base))
    }

    /// Frees the memory of a long queue.
    pub fn trim(&self, kept: usize) {
        self.state.borrow_mut().writes.shrink_to(kept);
    }

    /// Returns the mark to send after `taken` bytes of the link, if one is needed.
    #[inline]
    pub(super) fn next(&self, is_awaited: bool, taken: u64) -> Option<Mark> {
        if !self.is_on.get() {
            return None;
        }
        let mut state = self.state.borrow_mut();
        let is_due = std::mem::take(&mut state.is_due) || is_awaited;
        if !is_due || state.subscribers.is_empty() {
            return None;
        }
        state.marked = state.base + taken;
        let (mut mark, channel, position) = ([0; _], &self.channel, state.marked);
        // A leading zero makes both forms equally long.
        let encoded = if state
            .subscribers
            .iter()
            .all(Subscriber::receives_shard_marks)
        {
            write!(
                &mut mark[..],
                "*3\r\n$8\r\nSPUBLISH\r\n$26\r\n{channel}\r\n$16\r\n{position:016x}\r\n"
            )
        } else {
            write!(
                &mut mark[..],
                "*3\r\n$7\r\nPUBLISH\r\n$26\r\n{channel}\r\n$17\r\n{position:017x}\r\n"
            )
        };
        encoded.ok().map(|()| mark)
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
        if set
            .zip(before)
            .is_some_and(|(set, before)| !set.continues(&before))
        {
            state.void_to = state.base + self.state.borrow().taken;
            drop(state);
            for write in self.take_marked(|_| true) {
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
        let end = state.base + end;
        if is_done && end > state.void_to && self.acks.get().is_none() {
            drop(state);
            return request.finish_from(&self.address, reply, Outcome::Answered);
        }
        let write = Answered::new(request, reply, backends.local.now());
        if end <= state.void_to {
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
            .is_some_and(|it| it.0.end > state.marked);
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
        self.marks.state.borrow_mut().writes = writes;
        if count > 0 {
            let counters = backends.local.counters();
            counters.ack_writes.add(written);
            counters.ack_micros.add(waited);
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
            for write in self.take_marked(is_over) {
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
        let lost = self.take_marked(|it| is_cut(&it.request)).into_iter();
        lost.filter_map(|it| it.give_up(&backends.local, &self.address, reason))
            .collect()
    }

    /// The link is lost. A mark on the next one says nothing about the requests of this one.
    /// Returns the reads to send again.
    #[must_use]
    pub(super) fn lose_marks(&self, backends: &Backends, reason: &str) -> Vec<Request> {
        let again = self.give_up_marked(backends, |_| true, reason);
        let (mut state, conn) = (self.marks.state.borrow_mut(), self.state.borrow());
        state.base += conn.taken;
        if conn.closing {
            state.subscribers.clear();
        }
        again
    }

    fn take_marked(&self, test: impl Fn(&Answered) -> bool) -> Vec<Answered> {
        let writes = &mut self.marks.state.borrow_mut().writes;
        let (taken, kept): (VecDeque<_>, _) = writes.drain(..).partition(|it| test(&it.1));
        *writes = kept;
        taken.into_iter().map(|(_, write)| write).collect()
    }
}
