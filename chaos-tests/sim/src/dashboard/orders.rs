//! Calls of the machine as calls on the simulated wire.

use std::sync::Arc;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::epoch::Epoch;
use codis_core::model::ActionState;
use codis_core::table::{Layout, Revision};
use codis_core::time::Time;
use codis_topom::Change;
use codis_topom::dashboard::{self, Call, Input, ProxyAnswer, ProxyCall, Query, SentinelCall, Way};
use codis_topom::groups::inquiry::{Follows, ServerInfo, ServerState};
use codis_topom::slots::mover::{Outcome, SlotCopy};

use super::routes::{Kind, Route, Work};
use super::store::{Batch, Loader, Step};
use super::{Process, STORE_MAX};
use crate::sabotage::Sabotage;
use crate::wire::{self, Body, Server, ServerCall};

/// How long a server may take for one answer, where a call as a whole may take longer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long a server may take to obey an order.
const ORDER_MAX: Duration = Duration::from_secs(2);
/// How long an order waits for the fence. The real shell stops long before a job's limit too.
const CLEARANCE_MAX: Duration = Duration::from_secs(10);
/// How long a server may be silent while it is searched or copied.
const COPY_MAX: Duration = Duration::from_secs(10);

impl Process {
    /// Starts a call. Returns its answer if it involves no other process.
    pub(super) fn call(
        &mut self,
        now: Time,
        id: u64,
        mut limit: Duration,
        call: Call,
    ) -> Option<Input> {
        let cleared_by = now + limit.min(CLEARANCE_MAX);
        if self.begin_order(id, cleared_by, &call).is_some() {
            return None;
        }
        let (kind, to, call) = match call {
            Call::Commit(changes) => return self.commit(id, now + limit, &changes),
            Call::Load => return self.load(id, now + limit),
            Call::Proxy { proxy, call } => {
                let proxy = proxy.pid as usize;
                return self.call_proxy((id, limit), Kind::Proxy(proxy), proxy, call);
            }
            Call::Identify { addr } => return self.identify((id, limit), &addr),
            Call::CanMove(_)
            | Call::Search { .. }
            | Call::CheckSweep { .. }
            | Call::Sweep { .. }
            | Call::Copy(_)
            | Call::Complete(_) => return self.call_for_copy(id, call),
            Call::Migrate(_) if self.sabotage == Sabotage::NoSource => {
                let (left, next_db) = (0, None);
                let outcome = Outcome::Moved { left, next_db };
                return answer(id, dashboard::Answer::Slot(outcome));
            }
            Call::Migrate(command) => {
                let (slot, target) = (command.slot, Server::of(&command.target)?);
                let call = ServerCall::Migrate { slot, target };
                (Kind::Slot, command.source, call)
            }
            // A promotion that waits for no data takes both servers to be level, without asking.
            Call::Inspect { server, master } if self.sabotage == Sabotage::Rash => {
                return answer(id, dashboard::Answer::Server(level(server == master)));
            }
            Call::Fence {
                sentinel,
                group,
                epoch,
                floor,
            } => return self.fence((id, limit), sentinel, (group, epoch, floor)),
            Call::Server { server, call, .. } => {
                return self.call_server((id, limit), &server, &call);
            }
            Call::Query(Query::Polls) => return self.read_polls(now, id),
            Call::Forget { .. }
            | Call::CheckPins { .. }
            | Call::Sentinel { .. }
            | Call::Query(_) => return self.call_for_monitors(id, call),
            Call::Quiesce { source, .. } => {
                limit = ANSWER_MAX;
                (Kind::Slot, source, ServerCall::Ping)
            }
            Call::Knock { server } => (Kind::Info(server.clone()), server, ServerCall::Info),
            Call::Inspect { server, master } => (Kind::Info(master), server, ServerCall::Info),
            Call::Role { server } => (Kind::Role, server, ServerCall::Info),
            Call::Follow { server, master, .. } => {
                let master = master.as_deref().and_then(Server::of);
                (Kind::Order, server, ServerCall::Follow(master))
            }
        };
        let to = Server::of(&to)?;
        let route = Route::Dashboard { id, kind };
        self.routes.ask(route, limit, Body::Server { to, call });
        None
    }

    /// Calls about the monitors of sentinels. The jobs that make other calls, or these in a run
    /// with fixed monitors, wait for the rest of the term.
    fn call_for_monitors(&mut self, id: u64, call: Call) -> Option<Input> {
        self.options.as_ref()?;
        match call {
            Call::Forget { sentinel } => self.call_sentinel(id, sentinel, &SentinelCall::Forget),
            Call::Sentinel { sentinel, call, .. } => self.call_sentinel(id, sentinel, &call),
            Call::Query(Query::Groups(groups)) => return self.report_groups(id, &groups),
            _ => {}
        }
        None
    }

    fn call_server(
        &mut self,
        (id, limit): (u64, Duration),
        server: &str,
        call: &dashboard::ServerCall,
    ) -> Option<Input> {
        let (to, has_spares) = (Server::of(server)?, self.polls.is_some());
        // The real shell times out long before the limit of the whole call.
        let ask = |kind, limit, call| (kind, limit, Body::Server { to, call });
        let (kind, limit, body) = match call {
            dashboard::ServerCall::LastInfo => ask(Kind::Report, limit, ServerCall::Info),
            dashboard::ServerCall::Position => (Kind::Report, ANSWER_MAX, Body::Position(to)),
            dashboard::ServerCall::Identify if has_spares => {
                ask(Kind::Report, ANSWER_MAX, ServerCall::Describe)
            }
            dashboard::ServerCall::Demote(master, limit) if has_spares => ask(
                Kind::Order,
                *limit,
                ServerCall::Replicate(master.parse().ok()?),
            ),
            dashboard::ServerCall::Empty => ask(Kind::Order, ORDER_MAX, ServerCall::Empty),
            // The simulated network does not retransmit requests.
            dashboard::ServerCall::Disconnect(_) => {
                return answer(id, dashboard::Answer::Done(Ok(())));
            }
            // Servers have no settings. The jobs that make these calls wait for the whole term.
            _ => return None,
        };
        self.routes.ask(Route::Dashboard { id, kind }, limit, body);
        None
    }

    /// Calls for slots that are copied whole.
    fn call_for_copy(&mut self, id: u64, call: Call) -> Option<Input> {
        let done = dashboard::Answer::Slot(Outcome::Done);
        let (kind, to, call) = match call {
            Call::CanMove(_) => {
                let way = if self.is_stock {
                    Way::Copy
                } else {
                    Way::Commands
                };
                return answer(id, dashboard::Answer::Way(way));
            }
            Call::CheckSweep { .. } => return answer(id, dashboard::Answer::Done(Ok(()))),
            Call::Sweep { .. } if self.sabotage == Sabotage::NoSweep => return answer(id, done),
            Call::Complete(_) if self.sabotage == Sabotage::NoLastKeys => {
                return answer(id, done);
            }
            Call::Search { slot, server } => (Kind::Search, server, ServerCall::Count { slot }),
            Call::Sweep { slot, server } => (Kind::Slot, server, ServerCall::Sweep { slot }),
            Call::Copy(copy) => (Kind::Slot, copy.source.clone(), server_call(&copy, false)?),
            Call::Complete(copy) => (Kind::Slot, copy.source.clone(), server_call(&copy, true)?),
            _ => return None,
        };
        let to = Server::of(&to)?;
        let route = Route::Dashboard { id, kind };
        self.routes.ask(route, COPY_MAX, Body::Server { to, call });
        None
    }

    fn identify(&mut self, of: (u64, Duration), addr: &str) -> Option<Input> {
        let proxy = addr.strip_prefix('p')?.split(':').next()?.parse().ok()?;
        self.send(of, Kind::Identity(proxy), proxy, wire::ProxyCall::Model);
        None
    }

    fn fence(
        &mut self,
        (id, limit): (u64, Duration),
        sentinel: String,
        (group, epoch, floor): (u32, Epoch, Revision),
    ) -> Option<Input> {
        let fence = wire::Fence {
            group,
            epoch,
            floor,
        };
        let route = Route::Dashboard {
            id,
            kind: Kind::Fence,
        };
        self.routes.ask(route, limit, Body::Fence(sentinel, fence));
        None
    }

    fn load(&mut self, id: u64, until: Time) -> Option<Input> {
        let (loader, first) = Loader::new(self.guard?);
        let work = Work::Load(loader.into());
        let route = Route::Store { id, until, work };
        self.routes.ask(route, STORE_MAX, Body::Store(first));
        None
    }

    fn commit(&mut self, id: u64, until: Time, changes: &[Change]) -> Option<Input> {
        let changes: Vec<Change> = changes.iter().map(|it| self.spoil(it.clone())).collect();
        let mut batch = Batch::new(self.guard?, &changes)?;
        if let Step::Ask(first) = batch.next() {
            let work = Work::Commit(batch);
            let route = Route::Store { id, until, work };
            self.routes.ask(route, STORE_MAX, Body::Store(first));
        }
        None
    }

    /// What a broken dashboard stores instead.
    fn spoil(&self, mut change: Change) -> Change {
        match &mut change {
            Change::PutSlot(slot)
                if self.sabotage == Sabotage::SkipStep
                    && slot.action.state == ActionState::Preparing =>
            {
                slot.action.state = ActionState::Prepared;
            }
            // From a hundred to zero.
            Change::PutTopology(topology) if self.sabotage == Sabotage::OldEpoch => {
                topology.epoch = Epoch(100_u64.saturating_sub(topology.epoch.0));
            }
            _ => {}
        }
        change
    }

    fn call_proxy(
        &mut self,
        of: (u64, Duration),
        kind: Kind,
        proxy: usize,
        call: ProxyCall,
    ) -> Option<Input> {
        let is_rash = matches!(self.sabotage, Sabotage::NoWait | Sabotage::Rash);
        let is_fill = matches!(call, ProxyCall::Fill { .. });
        let call = match call {
            ProxyCall::Stats => wire::ProxyCall::Stats,
            ProxyCall::Connect { .. } => wire::ProxyCall::Connect,
            ProxyCall::Probe => wire::ProxyCall::Probe,
            ProxyCall::Digest => wire::ProxyCall::Digest,
            ProxyCall::Slots => wire::ProxyCall::Slots,
            ProxyCall::Fill {
                number,
                slots,
                layout,
            } => self.fill(proxy, number, &slots, layout),
            ProxyCall::LiftFence { stalls } => wire::ProxyCall::Lift { stalls },
            ProxyCall::Start(_) => wire::ProxyCall::Start,
            ProxyCall::Shutdown(_) => wire::ProxyCall::Shutdown,
            ProxyCall::Sentinels(_, list) => wire::ProxyCall::Sentinels(list.servers),
        };
        self.send(of, kind, proxy, call);
        // It is not waited for, and taken for done.
        let done = dashboard::Answer::Proxy(Ok(ProxyAnswer::Done));
        (is_rash && is_fill).then(|| answer(of.0, done)).flatten()
    }

    fn fill(
        &mut self,
        proxy: usize,
        number: u64,
        slots: &[Arc<Slot>],
        layout: Arc<Layout>,
    ) -> wire::ProxyCall {
        let slots: Vec<Slot> = slots.iter().map(|slot| Slot::clone(slot)).collect();
        if self.sabotage == Sabotage::TrustLiars {
            let sent = self.sent.entry(proxy).or_default();
            sent.extend(slots.iter().map(|slot| (slot.id, slot.clone())));
        }
        // No two terms of all dashboards number fills alike.
        let term = self.guard.map_or(0, |guard| guard.term.0);
        let run = (self.number as u64) << 32 | self.life << 16 | term;
        let fill = number;
        wire::ProxyCall::Fill {
            run,
            fill,
            slots,
            layout,
        }
    }

    fn send(
        &mut self,
        (id, limit): (u64, Duration),
        kind: Kind,
        proxy: usize,
        call: wire::ProxyCall,
    ) {
        let term = self.guard.map(|guard| guard.term).unwrap_or_default();
        let route = Route::Dashboard { id, kind };
        self.routes
            .ask(route, limit, Body::Proxy { proxy, term, call });
    }
}

fn server_call(copy: &SlotCopy, is_complete: bool) -> Option<ServerCall> {
    Some(ServerCall::Copy {
        slot: copy.slot,
        target: Server::of(&copy.target)?,
        is_complete,
    })
}

/// What a master and a replica that has all its data say.
const fn level(is_master: bool) -> ServerState {
    let follows = if is_master {
        Follows::Nobody
    } else {
        Follows::Master
    };
    ServerState::Info(ServerInfo {
        follows,
        linked: true,
        loading: false,
        offset: Some(0),
    })
}

const fn answer(id: u64, answer: dashboard::Answer) -> Option<Input> {
    Some(Input::Answered { id, answer })
}
