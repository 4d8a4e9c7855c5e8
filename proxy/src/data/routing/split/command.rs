//! Sends the parts of a split command, and delivers the merged reply.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::slot::SlotId;

use super::Split;
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::raw::Raw;
use crate::data::request::{Caller, Composite, Origin, Request};
use crate::data::routing::dispatch::{Head, Rejection, Router, Target};
use crate::data::session::Session;
use crate::route::Method;

/// With the semi-async method a server runs a command where one key is, not where several are. So
/// the keys of a split command are sent one by one, unless there are more than this.
const KEYS_APART_MAX: usize = 64;

/// A split command in progress.
#[derive(Debug)]
pub(crate) struct SplitCommand {
    router: Rc<Router>,
    caller: Caller,
    writes_sent: Cell<u32>,
    split: RefCell<Split>,
    /// The bytes so far of the large replies that are arriving, by part.
    arriving: RefCell<BTreeMap<u32, usize>>,
    /// The worst outcome of a part so far.
    outcome: Cell<Outcome>,
}

impl SplitCommand {
    /// Admits the command if there is room wherever one of its slots leads.
    pub(crate) fn admit(
        router: &Router,
        session: &Rc<Session>,
        head: Head,
        slots: impl Iterator<Item = SlotId>,
    ) -> Result<(), Rejection> {
        let mut previous = None;
        for slot in slots {
            let target = router.target(slot, head.access, head.db, head.lane);
            match target {
                _ if previous.replace(target) == Some(target) => {}
                Target::To(backend) => drop(router.admit_at(session, head, backend)?),
                Target::Park | Target::Migrate(_) => router.admit_waiting(head.len)?,
                Target::Offline => {}
            }
        }
        Ok(())
    }

    /// Returns the origin of the request for all keys.
    pub(crate) fn origin(router: Rc<Router>, caller: Caller, split: Split) -> Origin {
        let whole = Self {
            router,
            caller,
            writes_sent: Cell::new(0),
            split: split.into(),
            arriving: RefCell::default(),
            outcome: Outcome::Answered.into(),
        };
        Origin::Composite(Rc::new(whole), 0)
    }

    /// Groups the keys of a part by their targets.
    fn regroup(&self, part: usize, like: &Request) -> Vec<(usize, Target)> {
        let target_of = |slot| self.router.target(slot, like.access, like.db, like.lane);
        let mut split = self.split.borrow_mut();
        let mut groups = Vec::new();
        for (part, target) in split.regroup(part, target_of) {
            let is_single = |slot| self.is_semi_async(slot) && split.is_few(part, KEYS_APART_MAX);
            if matches!(target, Target::Migrate(slot) if is_single(slot)) {
                let mut numbers = 0_usize..;
                let apart = split.regroup(part, |_| numbers.next());
                groups.extend(apart.into_iter().map(|(part, _)| (part, target)));
            } else {
                groups.push((part, target));
            }
        }
        groups
    }

    fn is_semi_async(&self, slot: SlotId) -> bool {
        let migration = self.router.backends.table.borrow().route(slot).migration;
        migration.is_some_and(|migration| migration.method == Method::SemiAsync)
    }
}

impl Composite for SplitCommand {
    fn session(&self) -> &Rc<Session> {
        &self.caller.session
    }

    fn on_reply(
        &self,
        part: u32,
        request: &Request,
        backend: &str,
        reply: Reply<'_>,
        outcome: Outcome,
    ) {
        let outcome = outcome.max(self.outcome.get());
        self.outcome.set(outcome);
        self.arriving.borrow_mut().remove(&part);
        let session = self.session();
        let reply = if session.is_closed() {
            Bytes::new()
        } else {
            reply.into_bytes()
        };
        let mut split = self.split.borrow_mut();
        let before = split.kept_bytes();
        let merged = split.answer(part as usize, reply);
        session.count_parts(before, split.kept_bytes());
        drop(split);
        if let Some(mut merged) = merged {
            if outcome != Outcome::Answered
                && self.writes_sent.get() > 0
                && [reply::WITHHELD, reply::BEHIND_HOLE].contains(&merged)
            {
                session.local.counters().unknown.add(1);
                merged = reply::outcome_unknown("a master has failed, and lacks its part");
            }
            let took = session.complete(self.caller.place, Reply::Shared(merged), outcome);
            session.note_time(took, request.since, self.split.borrow().raw(), backend);
        }
    }

    fn on_partial_reply(&self, part: u32, len: usize) -> usize {
        let mut arriving = self.arriving.borrow_mut();
        arriving.insert(part, len);
        self.split.borrow().kept_bytes() + arriving.values().sum::<usize>()
    }

    fn dispatch(self: Rc<Self>, part: u32, like: Request) {
        for (part, target) in self.regroup(part as usize, &like) {
            let request = Request {
                raw: Raw::from(self.split.borrow().encode(part)),
                origin: Origin::Composite(self.clone(), part as u32),
                ..like
            };
            self.router.send(request, target);
        }
    }

    fn may_resend(&self) -> bool {
        true
    }

    fn place(&self) -> Option<u64> {
        Some(self.caller.place)
    }

    fn writes_sent(&self) -> Option<&Cell<u32>> {
        Some(&self.writes_sent)
    }

    fn any_slot(&self, part: u32, test: &mut dyn FnMut(SlotId) -> bool) -> bool {
        self.split.borrow().slots(part as usize).any(test)
    }

    fn discard_replies(&self) {
        self.split.borrow_mut().forget();
    }
}
