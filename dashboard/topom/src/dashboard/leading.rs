//! What belongs to one term: all parts of a dashboard that leads, and who is handed what.

use std::collections::BTreeMap;

use codis_core::records::Term;
use codis_core::stamp::{ProductId, UNWITNESSED};
use codis_core::time::Time;
use codis_core::write_ack::WriteAck;

use super::Settings;
use super::calls::{Calls, Purpose, Sign};
use super::context::Context;
use super::coverage::Coverage;
use super::fences::{Fences, Held};
use super::health::Health;
use super::input::{Answer, Audit, EditError, Push, Reply, Request, Said, Task, Ticket};
use super::marks::Marks;
use super::pinning::Pinning;
use super::promotions::Promotions;
use super::proxies::{Over, Proxies, ProxyState, Waiter};
use super::records::{Caller, Ended, Owner};
use super::removals::Removals;
use super::runner::Runner;
use super::sentinels::Sentinels;
use super::slots::Slots;
use super::starts::{Starts, Wisher};
use super::syncs::Syncs;
use super::trust::{Trust, Witnesses};
use super::watchers::Watchers;
use crate::Records;
use crate::placement::spares::Policy;

/// A step has fewer rounds than this, or it runs in a circle.
const ROUNDS_MAX: usize = 10_000;

/// One term.
#[derive(Debug)]
pub(crate) struct Leading {
    pub cx: Context,
    pub sentinels: Sentinels,
    pub slots: Slots,
    pub promotions: Promotions,
    pub coverage: Coverage,
    fences: Fences,
    pub pinning: Pinning,
    health: Health,
    starts: Starts,
    syncs: Syncs,
    marks: Marks,
    removals: Removals,
    pub jobs: Runner,
    pub watchers: Watchers,
    pub witnesses: Witnesses,
    /// The requests that wait until the witnesses were asked.
    early: Vec<(Ticket, Request)>,
    /// Only what was asked for before is still stored.
    is_closing: bool,
}

impl Leading {
    /// Begins a term with what was read.
    pub(super) fn new(
        (now, date): (Time, &str),
        term: Term,
        records: Records,
        (settings, write_ack, new_id, spares): (
            &Settings,
            Option<WriteAck>,
            Option<ProductId>,
            Policy,
        ),
        calls: Calls,
    ) -> Self {
        let records = Owner::new(term, records, settings.commit_max);
        let (cluster, layout) = (records.cluster().clone(), records.view().layout.clone());
        Self {
            cx: Context {
                now,
                date: date.to_owned(),
                records,
                proxies: Proxies::new(settings.slots, settings.forward_method),
                calls,
            },
            sentinels: Sentinels::new(now, &settings.product, &cluster),
            slots: Slots::new(settings.limits, settings.migrate_max),
            promotions: Promotions::default(),
            coverage: Coverage::new(!settings.lease.is_zero()),
            fences: Fences::new(settings.lease, layout),
            pinning: Pinning::default(),
            health: Health::new(settings.proxy_silent_max),
            starts: Starts::default(),
            syncs: Syncs::new(settings.sync_parallel),
            marks: Marks::default(),
            removals: Removals::default(),
            jobs: Runner::new(write_ack, spares, term.0),
            watchers: Watchers::default(),
            witnesses: Witnesses::new(now, &cluster, new_id),
            early: Vec::new(),
            is_closing: false,
        }
    }

    /// Begins nothing new.
    pub(super) const fn close(&mut self) {
        self.is_closing = true;
    }

    /// Runs rounds until no part has work left.
    pub(super) fn run(&mut self, now: Time) {
        self.cx.now = now;
        for _ in 0..ROUNDS_MAX {
            if !self.round() && !self.cx.records.has_work() {
                return;
            }
        }
        panic!("a step of the dashboard does not terminate");
    }

    /// Has each part do what it can; false when none did anything that concerns another one.
    fn round(&mut self) -> bool {
        let (now, cx) = (self.cx.now, &mut self.cx);
        if self.witnesses.are_replaced(cx.records.cluster()) {
            // The new verdict must apply to the edits in the queue too.
            self.witnesses.run(cx);
        }
        cx.records.run(now, &mut cx.calls);
        let mut has_moved = false;
        while let Some(ended) = self.cx.records.next_ended() {
            has_moved = true;
            self.edited(ended);
        }
        if self.is_closing {
            return has_moved;
        }
        let cx = &mut self.cx;
        cx.proxies.update(now, cx.records.view());
        self.witnesses.run(cx);
        if *self.witnesses.trust() != Trust::Checking {
            for (ticket, request) in std::mem::take(&mut self.early) {
                has_moved = true;
                self.ask(ticket, request);
            }
        }
        if *self.witnesses.trust() == Trust::Trusted {
            return self.act() || has_moved;
        }
        // Only the polls continue.
        self.health.run(&mut self.cx);
        for token in self.health.take_idle() {
            self.health.handle_started(now, &token);
        }
        self.end_waits() || has_moved
    }

    fn end_waits(&mut self) -> bool {
        let cx = &mut self.cx;
        let all = cx.proxies.take_over(cx.now, cx.records.cluster());
        let has_moved = !all.is_empty();
        all.into_iter().for_each(|over| self.waited(over));
        has_moved
    }

    /// Has each part that relies on the records do what it can.
    fn act(&mut self) -> bool {
        let (now, cx) = (self.cx.now, &mut self.cx);
        self.sentinels.run(cx);
        let permit_slots = self.witnesses.permit_slots();
        self.coverage.run(cx, permit_slots);
        if permit_slots {
            cx.proxies
                .call(now, &cx.records.view().layout, &mut cx.calls);
        }
        let mut has_moved = self.end_waits();
        let cx = &mut self.cx;
        self.health.run(cx);
        for token in self.health.take_idle() {
            has_moved = true;
            if let Some(addr) = cx.proxies.record(&token).map(|it| it.admin_addr.clone()) {
                let audit = Audit::own(format!("proxy/online {addr}"));
                let wisher = Wisher::Health { token };
                self.starts.register(cx, (wisher, audit), addr, false);
            }
        }
        for token in self.starts.take_ended() {
            self.health.handle_started(now, &token);
        }
        if permit_slots {
            for (held, result) in self.fences.run(cx) {
                match held {
                    Held::Slot(slot) => self.slots.handle_fenced(slot, result),
                    Held::All => self.pinning.handle_fenced(cx, result),
                }
            }
            self.pinning.run(cx);
            has_moved |= self.slots.run(cx, &self.witnesses);
        }
        has_moved |= self.promotions.run(cx);
        has_moved |= self.syncs.run(cx);
        has_moved |= self.jobs.run(cx);
        self.removals.run(cx);
        for token in self.starts.take_interrupted() {
            self.watchers.resend(&token);
        }
        self.watchers.run(cx, permit_slots);
        self.marks.run(cx, &self.sentinels);
        has_moved
    }

    /// When to call [`Leading::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let records = self.cx.records.poll_timeout();
        if self.is_closing {
            return records;
        }
        if *self.witnesses.trust() != Trust::Trusted {
            let verdict = self.witnesses.poll_timeout(self.cx.now);
            let waits = self.cx.proxies.next_wait_end();
            let all = [records, verdict, waits, self.health.poll_timeout()];
            return all.into_iter().flatten().min();
        }
        let of_slots = [
            self.cx.proxies.next_call(),
            self.fences.poll_timeout(),
            self.pinning.poll_timeout(),
            self.slots.poll_timeout(),
        ];
        let of_slots = of_slots.into_iter().flatten().min();
        let all = [
            of_slots.filter(|_| self.witnesses.permit_slots()),
            records,
            self.cx.proxies.next_wait_end(),
            self.sentinels.poll_timeout(),
            self.coverage.poll_timeout(),
            self.health.poll_timeout(),
            self.promotions.poll_timeout(),
            self.syncs.poll_timeout(),
            self.jobs.poll_timeout(),
            self.marks.poll_timeout(),
            self.removals.poll_timeout(),
            self.watchers.poll_timeout(self.cx.records.cluster()),
        ];
        all.into_iter().flatten().min()
    }

    /// Returns the state of each proxy, by token.
    pub(crate) fn proxy_states(&self, now: Time) -> BTreeMap<String, ProxyState> {
        let mut states = self.cx.proxies.states(now);
        let why = match self.witnesses.trust() {
            Trust::Outdated(objection) => objection.to_string(),
            Trust::Trusted if !self.witnesses.permit_slots() => UNWITNESSED.to_owned(),
            Trust::Trusted | Trust::Checking => return states,
        };
        for state in states.values_mut() {
            state.status.failing = Some(why.clone());
        }
        states
    }

    /// A request.
    pub(super) fn ask(&mut self, ticket: Ticket, request: Request) {
        let why = match self.witnesses.trust() {
            Trust::Checking => return self.early.push((ticket, request)),
            Trust::Trusted => match self.needs_witnesses(&request) {
                Some(why) => why,
                None => return self.begin(ticket, request),
            },
            Trust::Outdated(objection) => objection.to_string(),
        };
        let reply = match request {
            Request::Recover(..) | Request::Confirm(..) | Request::Reload => {
                return self.begin(ticket, request);
            }
            Request::Edit(..) => Reply::Edited(Err(EditError::Store(why))),
            Request::Push(_) => Reply::Pushed(self.cx.proxies.all_behind()),
            Request::Refill(_)
            | Request::Promote { .. }
            | Request::Register { .. }
            | Request::Start { .. }
            | Request::Remove { .. }
            | Request::Settle
            | Request::Pins(..)
            | Request::Run(..) => Reply::Done(Err(why)),
        };
        self.cx.calls.reply(ticket, reply);
    }

    /// Returns why a request must wait until the records are confirmed.
    fn needs_witnesses(&self, request: &Request) -> Option<String> {
        if self.witnesses.permit_slots() {
            return None;
        }
        // It would leave the records before it is asked, and that could end the wait.
        if let Request::Run(_, Task::RemoveSentinel { force: false, .. }) = request {
            return Some(format!(
                "{UNWITNESSED}; add --force only for one that is permanently lost"
            ));
        }
        matches!(request, Request::Pins(..)).then(|| UNWITNESSED.to_owned())
    }

    fn begin(&mut self, ticket: Ticket, request: Request) {
        let cx = &mut self.cx;
        let now = cx.now;
        match request {
            Request::Edit(audit, decide) => {
                cx.records.ask(Caller::Ticket(ticket), audit, decide);
            }
            Request::Recover(audit, decide) => {
                cx.records.ask(Caller::Recovery(ticket), audit, decide);
            }
            Request::Confirm(audit, decide) => {
                cx.records.ask(Caller::Confirmation(ticket), audit, decide);
            }
            Request::Reload => cx.records.reload(Caller::Ticket(ticket)),
            Request::Push(Push {
                slots,
                revision,
                limit,
            }) => {
                cx.proxies.update(now, cx.records.view());
                let who = Waiter::Ticket(ticket);
                cx.proxies.wait(now, who, slots, revision, limit);
            }
            Request::Refill(slots) => {
                cx.proxies.update(now, cx.records.view());
                cx.proxies.refill(now, None, Some(&slots));
                cx.calls.reply(ticket, Reply::Done(Ok(())));
            }
            Request::Promote {
                audit,
                group,
                server,
                silent,
            } => {
                let (cluster, who) = (cx.records.cluster(), (ticket, audit));
                let begun = self
                    .promotions
                    .begin(cluster, who, (group, &server), silent);
                if let Err(refusal) = begun {
                    let outcome = Err(refusal.to_string());
                    cx.calls.reply(ticket, Reply::Done(outcome));
                }
            }
            Request::Register {
                audit,
                addr,
                is_new,
            } => {
                let who = (Wisher::Ticket(ticket), audit);
                self.starts.register(cx, who, addr, is_new);
            }
            Request::Start { audit, token } => self.starts.start(cx, ticket, audit, &token),
            Request::Remove {
                audit,
                token,
                force,
            } => self.removals.begin(cx, (ticket, audit), token, force),
            Request::Settle => self.sentinels.settle(cx, ticket),
            Request::Pins(audit, change) => self.pinning.begin(cx, (ticket, audit), change),
            Request::Run(audit, task) => self.jobs.begin(cx, ticket, audit, task),
        }
    }

    /// Handles a sentinel's report.
    pub(super) fn handle_said(&mut self, said: Said) {
        if !matches!(self.witnesses.trust(), Trust::Outdated(_)) {
            self.sentinels.handle(&mut self.cx, said);
        }
    }

    /// A call has ended.
    pub(super) fn answered(&mut self, id: u64, answer: Answer) {
        let Some(purpose) = self.cx.calls.answered(id) else {
            return;
        };
        let cx = &mut self.cx;
        let now = cx.now;
        match purpose {
            Purpose::Records => cx.records.handle(now, answer, &mut cx.calls),
            Purpose::Row(of) => {
                cx.proxies.handle(now, of, answer, &mut cx.calls);
                self.marks.handle_progress(now);
            }
            Purpose::Health { token, sign } => {
                if sign == Sign::Stats {
                    self.witnesses.handle_poll(cx, &token, &answer);
                }
                self.health.handle(cx, token, sign, answer);
            }
            Purpose::Routes(token) => self.witnesses.handle_routes(cx, token, answer),
            Purpose::Layout => {}
            Purpose::Fence { fence, sentinel } => self.fences.handle(now, fence, sentinel, answer),
            Purpose::Start(id) => self.starts.handle(cx, id, answer),
            Purpose::Removal(token) => self.removals.handle(cx, &token, answer),
            Purpose::Watcher(token, servers) => self.watchers.handle(now, &token, servers, answer),
            Purpose::Leaving(addr) => self.watchers.handle_left(cx, &addr, answer),
            Purpose::Slot(slot) => self.slots.handle(slot, answer),
            Purpose::CanMove(slot) => self.slots.handle_checked(cx, slot, answer),
            Purpose::Search(slot) => self.slots.handle_searched(cx, slot, answer),
            Purpose::Disconnect(server, tokens) => {
                let sweeps = &mut self.slots.sweeps;
                sweeps.handle_disconnected(cx, &(server, tokens), answer);
            }
            Purpose::CheckSweep(slot, server) => {
                self.slots.sweeps.handle_checked(cx, slot, server, answer);
            }
            Purpose::Pins => self.pinning.handle_checked(cx, answer),
            Purpose::Promotion { group, server } => {
                self.promotions.handle(now, (group, server), answer);
            }
            Purpose::Sync(server) => self.syncs.handle(&server, answer),
            Purpose::Job(job, index) => self.jobs.handle(job, index, answer),
            Purpose::Conflict { group, is_claimed } => {
                self.sentinels.handle_role(cx, (group, is_claimed), answer);
            }
        }
    }

    /// A change is stored, or is not.
    fn edited(&mut self, ended: Ended) {
        let Ended { caller, outcome } = ended;
        let cx = &mut self.cx;
        match caller {
            Caller::Ticket(ticket) => cx.calls.reply(ticket, Reply::Edited(outcome)),
            Caller::Recovery(ticket) | Caller::Confirmation(ticket) => {
                if outcome.is_ok() {
                    let by_operator = matches!(caller, Caller::Confirmation(_));
                    self.witnesses.handle_recovered(by_operator);
                }
                cx.calls.reply(ticket, Reply::Edited(outcome));
            }
            Caller::Slot(slot) => self.slots.handle_stored(cx, slot, outcome),
            Caller::Promotion(group) => self.promotions.handle_stored(group, outcome),
            Caller::Sync(server) => self.syncs.handle_stored(cx, &server, outcome),
            Caller::Start(id) => self.starts.handle_stored(cx, id, outcome),
            Caller::Removal(token) => self.removals.handle_stored(cx, &token, outcome),
            Caller::Adoption(group) => self.sentinels.handle_adopted(cx, group, outcome),
            Caller::Overruling(group) => self.sentinels.handle_overruled(cx, group, outcome),
            Caller::Drift(group) => self.sentinels.handle_drift(cx, group, &outcome),
            Caller::Fence => self.coverage.handle_stored(cx.now, outcome),
            Caller::Pins => self.pinning.handle_stored(cx, outcome),
            Caller::Job(job) => {
                let outcome = outcome.map(drop).map_err(|error| error.to_string());
                self.jobs.handle(job, 0, Answer::Done(outcome));
            }
            Caller::Nobody(what) => {
                if let Err(error) = outcome {
                    tracing::warn!(%error, "{what}");
                }
            }
        }
    }

    /// Ends a wait for the proxies: they hold the slots, or the time limit has passed.
    fn waited(&mut self, over: Over) {
        let cx = &mut self.cx;
        match over.who.clone() {
            Waiter::Ticket(ticket) => cx.calls.reply(ticket, Reply::Pushed(over.behind)),
            Waiter::Slot(slot) => {
                if !(over.blocking().is_empty() && self.fences.begin(cx, slot)) {
                    self.slots.handle_pushed(slot, &over);
                }
            }
            Waiter::Sweep(slot, server) => self.slots.sweeps.disconnect(cx, slot, server, over),
            Waiter::Pins | Waiter::PinsOpen => {
                self.pinning.handle_pushed(cx, &mut self.fences, &over)
            }
            Waiter::Promotion(group) => self.promotions.handle_pushed(cx.now, group, &over),
            Waiter::Fence { token, stalls } => {
                let is_held = over.behind.is_empty();
                self.health.handle_caught_up(cx, token, stalls, is_held);
            }
            Waiter::Job(job) => self.jobs.handle_pushed(job, &over.behind),
            Waiter::Start(id) if !self.witnesses.permit_slots() => {
                self.starts.end(cx, id, Err(UNWITNESSED.to_owned()));
            }
            Waiter::Start(id) => self.starts.handle_filled(cx, id, &over),
        }
    }
}
