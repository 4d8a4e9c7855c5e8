//! A dashboard process: the real state machine with a simulated shell.
//!
//! The machine makes all decisions. This module turns its effects into calls on the simulated
//! network, and the responses into its inputs. It also renews the lock's lease and is the client of
//! the store. Deliberate defects ([`Sabotage`]) are applied here, to inputs or to effects.

mod answers;
mod fence;
mod fsync;
mod lock;
mod orders;
pub(crate) mod polls;
mod routes;
mod sentinels;
mod store;

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::model::Proxy;
use codis_core::records::Term;
use codis_core::stamp::ProductId;
use codis_core::time::Time;
use codis_topom::Dashboard;
use codis_topom::dashboard::{self, Audit, Decide, Effect, Request, Said, Task};
use codis_topom::groups::inquiry::Silent;
use codis_topom::leader;
use codis_topom::placement::spares::Policy;
use codis_topom::recover::{self, Evidence};
use codis_topom::sentinels::watchlist::{Fields, Leasing, Options};
use codis_topom::slots::mover::Limits;

use self::lock::Lock;
use self::routes::{Route, Routes, Work};
pub(crate) use self::sentinels::roster;
use self::store::{COMMIT_WRITES_MAX, Loader, Step};
use crate::plan::{PRODUCT, SLOTS};
use crate::sabotage::Sabotage;
use crate::wire::{Answer, Ask, Body, Server, TermRecord};

pub(crate) use self::fsync::FsyncPoll;

/// The id that the records get.
pub(crate) const PRODUCT_ID: ProductId = ProductId(1);
/// How long the client of the store waits.
const STORE_MAX: Duration = Duration::from_secs(5);
/// After so long without an answer a proxy that has a fence counts as stopped.
const SILENT_MAX: Duration = Duration::from_secs(3);
/// How long a migrate command may take.
const MIGRATE_MAX: Duration = Duration::from_secs(4);

/// What reaches a process.
pub(crate) enum Input {
    /// Time has passed.
    Tick,
    /// A call has ended.
    Answer { call: u64, answer: Answer },
    /// An operator's call.
    Operate(Decide),
    /// An operator's call to promote a server.
    Promote(Server),
    /// An operator's call to remove a proxy, whether it answers or not.
    Remove(usize),
    /// An operator's call to register one.
    Register(usize),
    /// An operator's call to remove the sentinel at an address, by force if true.
    RemoveSentinel(String, bool),
    /// An operator's call to confirm the records.
    KeepRecords,
    /// How a server syncs.
    Fsync(FsyncPoll),
    /// A message of a sentinel.
    Said(Said),
    /// What the monitors of the sentinel at an address show of leases and records.
    Leasing(String, BTreeMap<String, Fields>),
}

impl std::fmt::Debug for Input {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tick => f.write_str("tick"),
            Self::Answer { call, answer } => write!(f, "call {call}: {answer:?}"),
            Self::Said(Said::Record(it)) => {
                write!(f, "{} is {} at {}", it.name, it.master, it.epoch)
            }
            Self::Said(said) => write!(f, "{said:?}"),
            Self::Leasing(sentinel, seen) => {
                let (leasing, floor) = Leasing::of(seen);
                write!(f, "{sentinel} is {leasing:?} at {floor}")
            }
            Self::Fsync(poll) => write!(f, "{poll:?}"),
            Self::KeepRecords => f.write_str("an operator: keep the records"),
            Self::Operate(_) => f.write_str("an operator"),
            Self::Promote(server) => write!(f, "an operator: promote {}", server.addr()),
            Self::Remove(proxy) => write!(f, "an operator: remove proxy {proxy}"),
            Self::RemoveSentinel(addr, _) => write!(f, "an operator: remove sentinel {addr}"),
            Self::Register(proxy) => write!(f, "an operator: register proxy {proxy}"),
        }
    }
}

/// The settings of the simulated dashboards.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// How long the lock lasts.
    pub lease: Duration,
    /// `ha_lease`.
    pub proxy_lease: Duration,
    /// The limits on concurrent migrations.
    pub limits: Limits,
    /// The deliberate defect, if any.
    pub sabotage: Sabotage,
    /// Servers have no commands for slots.
    pub is_stock: bool,
    /// The settings of the monitors; `None` if the dashboard does not configure them.
    pub options: Option<Options>,
    /// `ha_replace_after`; zero in a run without spares.
    pub replace_after: Duration,
}

/// One run of a dashboard, from its start to its exit.
#[derive(Debug)]
pub(crate) struct Process {
    number: usize,
    life: u64,
    sabotage: Sabotage,
    is_stock: bool,
    options: Option<Options>,
    sentinels: BTreeMap<String, sentinels::Known>,
    /// The polls for replacements; `None` in a run without spares.
    polls: Option<polls::Cache>,
    machine: Dashboard,
    lock: Lock,
    routes: Routes,
    /// By call: the orders that pass the fence.
    orders: BTreeMap<u64, fence::Pending>,
    /// What the store requires of each write of this term.
    guard: Option<TermRecord>,
    tickets: u64,
    /// The ticket and the term of the unanswered request to remove a sentinel.
    removal: Option<(u64, Term)>,
    /// What each proxy was sent last; used only by the defect that trusts proxies without looking.
    sent: BTreeMap<usize, BTreeMap<u16, Slot>>,
}

impl Process {
    /// A dashboard that has just started.
    pub(crate) fn new(now: Time, number: usize, life: u64, settings: Settings) -> Self {
        let machine = dashboard::Settings {
            product: PRODUCT.to_owned(),
            slots: SLOTS,
            forward_method: 0,
            limits: settings.limits,
            migrate_max: MIGRATE_MAX,
            sync_parallel: 1,
            proxy_silent_max: SILENT_MAX,
            lease: settings.proxy_lease,
            commit_max: COMMIT_WRITES_MAX,
        };
        let (after, parallel) = (settings.replace_after, 1);
        let machine = Dashboard::new(now, machine).with_stamps(PRODUCT_ID);
        let prefix = (number as u64) << 48 | life << 24;
        Self {
            number,
            life,
            sabotage: settings.sabotage,
            is_stock: settings.is_stock,
            options: settings.options,
            sentinels: BTreeMap::new(),
            polls: (!after.is_zero()).then(polls::Cache::default),
            machine: machine.with_spares(Policy { after, parallel }),
            lock: Lock::new(prefix, settings.lease),
            routes: Routes::default(),
            orders: BTreeMap::new(),
            guard: None,
            tickets: 0,
            removal: None,
            sent: BTreeMap::new(),
        }
    }

    /// The machine.
    pub(crate) const fn machine(&self) -> &Dashboard {
        &self.machine
    }

    /// The term under which it believes to lead.
    pub(crate) fn term(&self) -> Option<Term> {
        self.machine.term()
    }

    /// Returns true while an operator waits for the removal of a sentinel.
    pub(crate) fn is_removing(&self) -> bool {
        self.removal
            .is_some_and(|(_, term)| self.term() == Some(term))
    }

    /// Handles an input, and returns the calls to send.
    pub(crate) fn handle(&mut self, now: Time, input: Input) -> Vec<Ask> {
        if let Some(until) = self.lock.until() {
            self.machine.handle(now, dashboard::Input::Renewed(until));
        }
        if let Some(lost) = self.lock.keep(now, &mut self.routes) {
            self.machine.handle(now, lost);
        }
        match input {
            Input::Tick => self.machine.handle(now, dashboard::Input::Tick),
            Input::Answer { call, answer } => self.answered(now, call, answer),
            Input::Said(said) => self.machine.handle(now, dashboard::Input::Said(said)),
            Input::Operate(decide) => self.ask(now, Request::Edit(operator(), decide)),
            Input::Leasing(sentinel, seen) => {
                self.testify(now, &sentinel, &seen);
                let (leasing, floor) = Leasing::of(&seen);
                let input = dashboard::Input::Leasing {
                    sentinel,
                    leasing,
                    floor,
                };
                self.machine.handle(now, input);
            }
            Input::Remove(proxy) => {
                let (audit, token, force) = (operator(), record_of(proxy, 0).token, true);
                self.ask(
                    now,
                    Request::Remove {
                        audit,
                        token,
                        force,
                    },
                );
            }
            Input::Register(proxy) => {
                let (audit, addr, is_new) = (operator(), record_of(proxy, 0).admin_addr, false);
                self.ask(
                    now,
                    Request::Register {
                        audit,
                        addr,
                        is_new,
                    },
                );
            }
            Input::RemoveSentinel(sentinel, force) => {
                let task = Task::RemoveSentinel { sentinel, force };
                self.ask(now, Request::Run(operator(), task));
                self.removal = self.term().map(|term| (self.tickets, term));
            }
            Input::Fsync(poll) => drop(self.update_fsync(now, &poll)),
            Input::Promote(server) => self.ask(now, self.promotion(server)),
            Input::KeepRecords => {
                let keep = |it: &_| Ok(vec![recover::keep(it, &Evidence::default())]);
                self.ask(now, Request::Confirm(operator(), Box::new(keep)));
            }
        }
        while let Some(effect) = self.machine.poll_effect() {
            self.carry_out(now, effect);
        }
        self.routes.take()
    }

    /// When the machine or the lock is due next.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let both = [self.machine.poll_timeout(), self.lock.poll_timeout()];
        both.into_iter().flatten().min()
    }

    fn promotion(&self, server: Server) -> Request {
        Request::Promote {
            audit: operator(),
            group: server.group,
            server: server.addr().to_string(),
            silent: match self.sabotage {
                Sabotage::Hasty => Silent::IsDead,
                _ => Silent::MayLive,
            },
        }
    }

    fn ask(&mut self, now: Time, request: Request) {
        self.tickets += 1;
        let ticket = self.tickets;
        self.machine
            .handle(now, dashboard::Input::Asked { ticket, request });
    }

    fn carry_out(&mut self, now: Time, effect: Effect) {
        let input = match effect {
            Effect::Leader(step) => self.lead(now, step),
            Effect::Call { id, limit, call } => self.call(now, id, limit, call),
            Effect::Cancel { id } => {
                self.routes.cancel(id);
                None
            }
            Effect::Reply { ticket, .. } => {
                self.removal.take_if(|(open, _)| *open == ticket);
                None
            }
            Effect::Recorded(_) | Effect::Count(_) => None,
        };
        if let Some(input) = input {
            self.machine.handle(now, input);
        }
    }

    /// Executes an effect of the leader election.
    fn lead(&mut self, now: Time, step: leader::Effect) -> Option<dashboard::Input> {
        match step {
            leader::Effect::TryLock => {
                self.lock.take(now, &mut self.routes);
                None
            }
            leader::Effect::Fence { to, .. } => {
                let same = self
                    .lock
                    .last
                    .filter(|_| self.sabotage == Sabotage::SameTerm);
                let guard = TermRecord {
                    term: same.map_or(to, |last| last.term),
                    board: self.number,
                    life: self.life,
                };
                self.guard = Some(guard);
                self.lock.fence(guard, &mut self.routes);
                None
            }
            leader::Effect::Load(_) => {
                if let Some(guard) = self.guard {
                    let (loader, first) = Loader::new(guard);
                    let route = Route::Begin(loader.into());
                    self.routes.ask(route, STORE_MAX, Body::Store(first));
                }
                None
            }
            leader::Effect::StepDown(_) => {
                self.routes.end_term();
                self.polls = self.polls.take().map(|_| polls::Cache::default());
                Some(dashboard::Input::SteppedDown)
            }
            leader::Effect::Release => self.lock.release(&mut self.routes),
            leader::Effect::Lead(_) => None,
        }
    }

    fn answered(&mut self, now: Time, call: u64, answer: Answer) {
        let Some(route) = self.routes.answered(call) else {
            return;
        };
        let of_store = |answer| match answer {
            Answer::Store(answer) => Some(answer),
            _ => None,
        };
        let input = match route {
            Route::Lock(step) => {
                let answer = of_store(answer);
                self.lock.handle((call, step), answer, &mut self.routes)
            }
            Route::Begin(mut loader) => match loader.handle(of_store(answer)) {
                Step::Ask(next) => {
                    let route = Route::Begin(loader);
                    self.routes.ask(route, STORE_MAX, Body::Store(next));
                    None
                }
                Step::Done(records) => Some(dashboard::Input::Loaded(Some(records.into()))),
                Step::Fenced | Step::Failed => Some(dashboard::Input::Loaded(None)),
            },
            Route::Store { id, until, work } => {
                let answer = of_store(answer).filter(|_| now < until);
                self.go_on(id, until, work, answer)
            }
            Route::Sentinel { id, round } => self.continue_round(now, id, round, answer),
            Route::Order { id } => self.continue_order(now, id, answer),
            Route::Poll(peer) => return self.note_poll(now, peer, answer),
            Route::Dashboard { id, kind } => {
                self.hear_of_others(now, &answer);
                let answer = self.translate(&kind, answer);
                Some(dashboard::Input::Answered { id, answer })
            }
        };
        if let Some(input) = input {
            self.machine.handle(now, input);
        }
    }

    /// Continues a multi-step store operation, and returns its result once it has ended.
    fn go_on(
        &mut self,
        id: u64,
        until: Time,
        mut work: Work,
        answer: Option<crate::wire::StoreAnswer>,
    ) -> Option<dashboard::Input> {
        let (next, answer) = match &mut work {
            Work::Commit(batch) => match batch.handle(answer) {
                Step::Ask(next) => (Some(next), None),
                Step::Done(()) => (None, Some(dashboard::Answer::Stored(Ok(())))),
                Step::Fenced => (None, Some(dashboard::Answer::Stored(Err(failure(true))))),
                Step::Failed => (None, Some(dashboard::Answer::Stored(Err(failure(false))))),
            },
            Work::Load(loader) => match loader.handle(answer) {
                Step::Ask(next) => (Some(next), None),
                Step::Done(records) => (None, Some(dashboard::Answer::Records(Ok(records.into())))),
                Step::Fenced => (None, Some(dashboard::Answer::Records(Err(failure(true))))),
                Step::Failed => (None, Some(dashboard::Answer::Records(Err(failure(false))))),
            },
        };
        if let Some(next) = next {
            let route = Route::Store { id, until, work };
            self.routes.ask(route, STORE_MAX, Body::Store(next));
        }
        answer.map(|answer| dashboard::Input::Answered { id, answer })
    }
}

fn operator() -> Audit {
    Audit::own("an operator")
}

fn failure(is_fenced: bool) -> dashboard::StoreFailure {
    dashboard::StoreFailure {
        text: "store: update failed".to_owned(),
        cause: "simulated".to_owned(),
        is_fenced,
    }
}

/// The record of one life of a proxy.
pub(crate) fn record_of(proxy: usize, life: u64) -> Proxy {
    Proxy {
        id: proxy as u32 + 1,
        token: format!("p{proxy}"),
        start_time: life.to_string(),
        admin_addr: format!("p{proxy}:1"),
        pid: proxy as u32,
        ..Proxy::default()
    }
}
