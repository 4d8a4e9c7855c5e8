//! The requests of clients: parked, sent, and answered, by the rules of [`codis_core::guard`].

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use codis_core::api::Slot;
use codis_core::guard::code::{Step, next_step};
use codis_core::guard::cursor::Process;
use codis_core::guard::{Answer, Effect, Fallback, Hazards, Verdict, fallback};
use codis_core::time::Time;

use super::{Do, Found, HOLD, Kind, Leg, Op, Proxy, Reply};
use crate::keyspace::Key;
use crate::sabotage::Sabotage;
use crate::wire::Server;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum At {
    /// It waits for its admission.
    Parked,
    /// It waits for a notice that its queue has changed.
    Listening,
    Tagging {
        from: Server,
        to: Server,
    },
    Running {
        to: Server,
        effect: Effect,
        is_leased: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    op: Op,
    until: Time,
    at: At,
    /// The answer to its inspection, and the server that sent it.
    inspected: Option<(Server, Found)>,
    hazards: Hazards,
    /// Its key may have changed since it was last sent.
    is_invalid: bool,
    /// The lineage of the set whose master lacks its first attempt.
    resent_to: Option<NonZeroU32>,
}

impl Request {
    /// When it fails, unless it is in flight.
    pub(super) fn deadline(&self) -> Option<Time> {
        matches!(self.at, At::Parked | At::Listening).then_some(self.until)
    }
}

impl Proxy {
    /// A client asks.
    pub(crate) fn request(&mut self, now: Time, op: Op) {
        if op.kind == Kind::Pipeline {
            let (id, kind, write) = (op.id + 1, Kind::Set, Some(op.id + 1));
            let set = Op {
                id,
                kind,
                write,
                ..op
            };
            self.request(now, set);
        }
        if let Kind::Eval(script) = op.kind {
            self.scripts.insert(script);
        }
        let hazards = Hazards {
            is_overtaken: false,
            // These reads stand for expensive ones, which are not repeated.
            is_suspect: op.kind == Kind::Own,
        };
        let request = Request {
            op,
            until: now + HOLD,
            at: At::Parked,
            inspected: None,
            hazards,
            is_invalid: false,
            resent_to: None,
        };
        self.requests.insert(op.id, request);
    }

    /// A server answers, or refuses. Returns true if the request is acknowledged at once.
    pub(crate) fn answered(&mut self, now: Time, op: Op, result: Result<Found, ()>) -> bool {
        let request = self.requests.get(&op.id).filter(|it| it.op.sent == op.sent);
        let Some(request) = request.copied().filter(|_| !self.is_undecided(op.id)) else {
            return false;
        };
        match request.at {
            At::Parked | At::Listening => {}
            At::Tagging { .. } if result.is_err() => self.end(op, Reply::Failed),
            At::Tagging { from, to } => {
                self.park(op.id, At::Parked, None);
                let is_same = route(&self.table[usize::from(op.key.0)]) == Some((Some(from), to));
                if is_same && self.fence.is_none() {
                    self.begin(now, request, to);
                }
            }
            At::Running { to, effect, .. } => {
                let answer = result.map_or(Answer::Refusal, Found::answer);
                let has_set = self.kept.contains_key(&op.id);
                let verdict = self.permit(now, to.group).judge(effect, answer, has_set);
                match (verdict, result) {
                    (_, Err(())) => self.end(op, Reply::Failed),
                    (Verdict::Deliver, Ok(found)) => self.deliver(now, op.id, found),
                    (Verdict::AwaitSet, Ok(found)) => self.keep(now, op.id, found),
                    (Verdict::Unconfirmed, Ok(found)) => self.give_up(op.id, Some(found)),
                }
                return verdict == Verdict::Deliver && result.is_ok() && effect != Effect::Inspect;
            }
        }
        false
    }

    /// Continues a request with a reply that counts.
    pub(super) fn deliver(&mut self, now: Time, id: u64, found: Found) {
        let Request { op, at, .. } = self.requests[&id];
        let At::Running {
            to,
            effect,
            is_leased,
        } = at
        else {
            return;
        };
        let reply = match op.kind {
            _ if op.blocks() && found.value.is_none() => return self.listen(id),
            _ if effect == Effect::Inspect => return self.park(id, At::Parked, Some((to, found))),
            Kind::Scan(_) => {
                let cursor = self.cursors_of(found).client_cursor(found.cursor);
                Reply::Scanned(found.value, cursor)
            }
            _ if is_leased => Reply::Done(found.value),
            _ => Reply::Unconfirmed(found.value),
        };
        if op.kind == Kind::Get && is_leased && !self.requests[&id].is_invalid {
            self.cache_reply(now, op.key, to, found.value);
        }
        self.end(op, reply);
    }

    /// Resolves a request whose reply is lost, or cannot be confirmed.
    pub(super) fn give_up(&mut self, id: u64, found: Option<Found>) {
        let request = self.requests[&id];
        let effect = match request.at {
            At::Running { effect, .. } => effect,
            _ => request.op.effect(),
        };
        let effect = match (effect, self.sabotage) {
            (Effect::Claim, Sabotage::ClaimsAsPops) => Effect::Pop,
            _ => effect,
        };
        let reply = match fallback(effect, found.map(Found::answer), request.hazards) {
            Fallback::Deliver => Reply::Unconfirmed(found.and_then(|it| it.value)),
            Fallback::Repeat => return self.park(id, At::Parked, None),
            Fallback::Fail if request.op.blocks() => return self.park(id, At::Parked, None),
            Fallback::Fail => Reply::Failed,
            Fallback::Unknown => Reply::Unknown,
        };
        self.end(request.op, reply);
    }

    /// Sends a write again, under a set with this lineage only.
    pub(super) fn resend(&mut self, now: Time, id: u64, lineage: NonZeroU32) {
        self.park(id, At::Parked, None);
        if let Some(request) = self.requests.get_mut(&id) {
            (request.resent_to, request.until) = (Some(lineage), now + HOLD);
        }
    }

    pub(super) fn is_resent(&self, id: u64) -> bool {
        self.requests[&id].resent_to.is_some()
    }

    /// Makes a client wait for a notice, unless one has arrived already.
    fn listen(&mut self, id: u64) {
        match self.requests[&id].is_invalid {
            true => self.park(id, At::Parked, None),
            false => self.park(id, At::Listening, None),
        }
    }

    fn park(&mut self, id: u64, at: At, inspected: Option<(Server, Found)>) {
        self.kept.remove(&id);
        if let Some(request) = self.requests.get_mut(&id) {
            (request.at, request.inspected) = (at, inspected);
        }
    }

    /// Handles the notice that a key has changed; without a key, that any may have.
    pub(super) fn invalidate(&mut self, key: Option<Key>) {
        let is_hit = |other: &Key| key.is_none_or(|key| key == *other);
        self.cached.retain(|key, _| !is_hit(key));
        for request in self.requests.values_mut().filter(|it| is_hit(&it.op.key)) {
            request.is_invalid = true;
            if request.at == At::Listening {
                request.at = At::Parked;
            }
        }
    }

    pub(super) fn in_flight<'a>(
        &'a self,
        slots: &'a BTreeSet<u16>,
    ) -> impl Iterator<Item = Op> + 'a {
        let flies = |it: &&Request| it.deadline().is_none() && slots.contains(&it.op.key.0);
        self.requests.values().filter(flies).map(|it| it.op)
    }

    pub(super) fn cut(&mut self, slots: &BTreeSet<u16>) {
        let ops: Vec<Op> = self.in_flight(slots).collect();
        for op in ops {
            self.give_up(op.id, self.kept_reply(op));
        }
    }

    /// Sends the requests that may be sent, and fails those that have waited too long.
    pub(super) fn run_requests(&mut self, now: Time) {
        let is_due =
            |it: &&Request| it.at == At::Parked || it.deadline().is_some_and(|at| at <= now);
        let due: Vec<Request> = self.requests.values().filter(is_due).copied().collect();
        for request in due {
            let op = request.op;
            if request.until <= now {
                self.end(op, Reply::Failed);
                continue;
            }
            let form = &self.table[usize::from(op.key.0)];
            let waits = self.is_locked(form)
                || self.held.contains(&op.key.0)
                || self.fence.is_some()
                || self.is_behind_read(op);
            match route(form).filter(|_| !waits) {
                Some((None, to)) => self.begin(now, request, to),
                Some((Some(from), to)) if self.permit(now, to.group).admits(op.effect()) => {
                    self.send(op, Leg::Tag { to }, from, At::Tagging { from, to });
                }
                _ => {}
            }
        }
    }

    /// Returns true if the read before this write is unanswered. Simulated requests overtake each
    /// other, so this keeps the order of a pipeline.
    fn is_behind_read(&self, op: Op) -> bool {
        let is_unanswered = |read: &Request| self.kept_reply(read.op).is_none();
        op.kind == Kind::Set && self.requests.get(&(op.id - 1)).is_some_and(is_unanswered)
    }

    /// Sends the next part of a request, if the lease admits it.
    fn begin(&mut self, now: Time, request: Request, to: Server) {
        let op = request.op;
        let Some((leg, kind)) = self.next_leg(request, to) else {
            return self.end(op, Reply::Failed);
        };
        let effect = match leg {
            Leg::Inspect => Effect::Inspect,
            _ => op.effect(),
        };
        let permit = self.permit(now, to.group);
        if !permit.admits(effect) {
            return;
        }
        let lineage = || self.keeper.leases.set(to.group).map(|it| it.lineage());
        if request.resent_to.is_some() && request.resent_to != lineage() {
            return self.end(op, Reply::Unknown);
        }
        let at = At::Running {
            to,
            effect,
            is_leased: permit.lease.lasts(),
        };
        let sent = self.send(Op { kind, ..op }, leg, to, at);
        self.begin_kept(sent, to.group);
        self.begin_evidence(now, sent);
        if kind == Kind::Set
            && let Some(read) = self.requests.get_mut(&(op.id - 1))
        {
            read.hazards.is_overtaken = self.sabotage != Sabotage::NeverOvertaken;
        }
    }

    /// Returns what a server is sent next, or `None` if the request is aborted.
    fn next_leg(&self, request: Request, to: Server) -> Option<(Leg, Kind)> {
        let kind = request.op.kind;
        let binds = self.sabotage != Sabotage::UnboundCalls || !matches!(kind, Kind::EvalSha(_));
        let inspected = request.inspected.filter(|(at, _)| *at == to || !binds);
        let inspected = inspected.map(|(_, found)| found);
        let bound = inspected.filter(|_| binds);
        let bound = bound.map_or(Leg::Run, |found| Leg::Bound(found.process));
        Some(match (kind, inspected) {
            (Kind::Pop, _) if self.sabotage == Sabotage::PopsAtServer => (Leg::Run, kind),
            (Kind::Pop | Kind::Claim | Kind::Scan(_), None) => (Leg::Inspect, kind),
            (Kind::Scan(cursor), Some(found)) => {
                let cursor = self.cursors_of(found).server_cursor(cursor);
                (bound, Kind::Scan(cursor))
            }
            (Kind::EvalSha(script), _) => {
                let server_has = match self.sabotage {
                    Sabotage::UncheckedCalls => Some(true),
                    _ => inspected.map(|found| found.value.is_some()),
                };
                match next_step(self.scripts.contains(&script), server_has) {
                    Step::Load => (Leg::Run, Kind::Eval(script)),
                    Step::Check => (Leg::Inspect, kind),
                    Step::CallThere => (bound, kind),
                    Step::Abort => return None,
                }
            }
            _ => (Leg::Run, kind),
        })
    }

    /// The process that cursors name for the server of a reply.
    fn cursors_of(&self, found: Found) -> Process {
        match self.sabotage {
            Sabotage::PlainCursors => Process::of_run_id(b""),
            _ => found.process,
        }
    }

    fn end(&mut self, op: Op, reply: Reply) {
        self.kept.remove(&op.id);
        self.requests.remove(&op.id);
        self.out.push(Do::Tell(op, reply));
    }

    /// Returns the request as it was sent.
    fn send(&mut self, mut op: Op, leg: Leg, to: Server, at: At) -> Op {
        op.sent += 1;
        if let Some(request) = self.requests.get_mut(&op.id) {
            (request.op.sent, request.at, request.is_invalid) = (op.sent, at, false);
        }
        let excused = self.is_excused(op.key.0);
        self.out.push(Do::Send {
            op,
            leg,
            to,
            excused,
        });
        op
    }
}

/// Returns the source of the slot's migration, if there is one, and the server for its requests.
fn route(form: &Slot) -> Option<(Option<Server>, Server)> {
    Some((
        Server::of_group(&form.migrate_from, form.migrate_from_group_id),
        Server::of_group(&form.backend_addr, form.backend_addr_group_id)?,
    ))
}
