//! The calls of the dashboard's machine: each is a task of its own, and its answer an input.

mod fence;
mod migrate;
mod proxies;
mod queries;
mod sentinels;
mod servers;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use codis_topom::dashboard::{Answer, Call, Reading, StoreFailure};
use codis_topom::sentinels::adopt::Seen;
use codis_topom::slots::mover::{Command, Outcome};
use codis_topom::{Change, Records};
use futures_util::future::{BoxFuture, FutureExt};

use crate::base::counters::RefusedBy;
use crate::base::failure::Failure;
use crate::base::store;
use crate::operations::pins;
use crate::operations::promote::Inspected;
use crate::peers::orders;
use crate::peers::servers::{info, knock};
use crate::peers::slot_copies::Copies;
use crate::term::context::Context;
use crate::term::state::Audit;
use crate::watchers::migrations;
use crate::watchers::sentinels::{Reconciler, forget};

/// How long a call may exceed its limit: its own error is more informative than a timeout.
const GRACE: Duration = Duration::from_millis(100);

/// The state that calls share.
#[derive(Debug)]
pub(crate) struct Caller {
    context: Arc<Context>,
    proxies: proxies::Kept,
    sources: migrate::Connections,
    sentinels: fence::Connections,
    copies: Copies,
    inspected: Inspected,
    reconciler: Reconciler,
}

impl Caller {
    /// Creates the caller of a term.
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            proxies: proxies::Kept::default(),
            sources: migrate::Connections::new(&context.settings),
            sentinels: fence::Connections::default(),
            copies: Copies::new(context.clone()),
            inspected: Inspected::default(),
            reconciler: Reconciler::default(),
            context,
        }
    }

    /// Makes a call, and passes its answer to the machine.
    pub(crate) async fn make(self: Arc<Self>, id: u64, limit: Duration, call: Call) {
        // Boxed, so that the futures that contain this one stay small and quick to compile.
        let answer: BoxFuture<'_, Answer> = Box::pin(self.answer((id, limit), call));
        // A job waits for each answer, so a call that panics must have one too.
        let answer = AssertUnwindSafe(answer).catch_unwind();
        let answered = tokio::time::timeout(limit + GRACE, answer).await;
        let answer = answered
            .ok()
            .and_then(Result::ok)
            .unwrap_or(Answer::Nothing);
        self.context.state.handle_answer(id, answer).await;
    }

    async fn answer(&self, (id, limit): (u64, Duration), call: Call) -> Answer {
        let context = &*self.context;
        match call {
            Call::Commit(changes) => Answer::Stored(commit(context, &changes).await),
            Call::Load => Answer::Records(load(context).await.map(Box::new)),
            Call::Proxy { proxy, call } => {
                Answer::Proxy(proxies::call(context, &self.proxies, &proxy, call).await)
            }
            Call::Identify { addr } => Answer::Identity(proxies::identify(context, &addr).await),
            Call::CanMove(slot) => Answer::Way(migrations::way(context, &slot).await),
            Call::Search { slot, server } => Answer::Done(self.copies.search(slot, &server).await),
            Call::CheckSweep { slot, server } => {
                Answer::Done(self.copies.check_sweep(slot, &server).await)
            }
            Call::Sweep { slot, server } => {
                Answer::Slot(self.copies.sweep(id, slot, &server).await)
            }
            Call::Copy(copy) => Answer::Slot(self.copies.copy(id, &copy).await),
            Call::Complete(copy) => Answer::Slot(self.copies.complete(id, &copy).await),
            Call::CheckPins {
                databases,
                is_pinning,
                is_held,
            } => done(pins::check(context, &databases, is_pinning, is_held).await),
            Call::Fence {
                sentinel,
                group,
                epoch,
                floor,
            } => {
                let order = (group, epoch, floor);
                Answer::Fence(self.sentinels.fence(context, &sentinel, order).await)
            }
            Call::Migrate(command) => Answer::Slot(self.migrate(&command).await),
            Call::Quiesce { slot, source } => Answer::Slot(self.quiesce(slot, &source).await),
            Call::Knock { server } => Answer::Server(knock(&server).await),
            Call::Inspect { server, master } => {
                Answer::Server(self.inspected.inspect(context, &server, &master).await)
            }
            Call::Role { server } => Answer::Role(role(context, &server).await),
            Call::Forget { sentinel } => {
                let audit = Audit::own(format!("sentinels/del {sentinel}"));
                done(forget(context, &audit, &sentinel).await)
            }
            Call::Follow {
                audit,
                server,
                master,
            } => done(orders::sync(context, &audit, &server, master.as_deref(), limit).await),
            Call::Server {
                audit,
                server,
                call,
            } => read(servers::call(context, &audit, &server, call).await),
            Call::Sentinel {
                audit,
                sentinel,
                call,
            } => {
                let to = (&audit, sentinel.as_str());
                read(sentinels::call(context, &self.reconciler, to, limit, call).await)
            }
            Call::Query(query) => read(Ok(queries::answer(context, query).await)),
        }
    }

    /// Migrates some keys of a slot.
    async fn migrate(&self, command: &Command) -> Outcome {
        let moved = ordered(&self.context, self.sources.migrate(command)).await;
        let counters = &self.context.counters;
        counters.migrate_commands.inc();
        if matches!(moved, Outcome::Failed(_)) {
            counters.migrate_commands_failed.inc();
        }
        moved
    }

    /// Ensures that no earlier migrate command still runs at the source. A source without migrate
    /// commands has never run one.
    async fn quiesce(&self, slot: u16, source: &str) -> Outcome {
        ordered(&self.context, async {
            if let Some(group) = migrations::stranded(&self.context, slot).await? {
                return Ok(Outcome::Stranded { group });
            }
            self.sources.quiesce(source).await?;
            Ok::<_, Failure>(Outcome::Done)
        })
        .await
    }
}

fn read(reading: Result<Reading, codis_runtime::peer::Error>) -> Answer {
    Answer::Read(reading.map(Box::new).map_err(|error| error.to_string()))
}

fn done<E: ToString>(outcome: Result<(), E>) -> Answer {
    Answer::Done(outcome.map_err(|error| error.to_string()))
}

async fn commit(context: &Context, changes: &[Change]) -> Result<(), StoreFailure> {
    let committed = context.store.commit(changes).await;
    committed.map_err(|error| {
        context.counters.write_failed();
        failure(context, error)
    })
}

async fn load(context: &Context) -> Result<Records, StoreFailure> {
    context.store.load().await.map_err(|error| {
        context.counters.load_failed();
        failure(context, error)
    })
}

/// Converts an error of the store. A refusal because another dashboard leads ends the term.
fn failure(context: &Context, error: store::Error) -> StoreFailure {
    let (text, is_fenced) = (error.to_string(), error.is_fenced());
    if is_fenced {
        let why = format!("{text}: {}", error.cause);
        context.lease.refuse(RefusedBy::Store, why, None);
    }
    StoreFailure {
        text,
        cause: error.cause,
        is_fenced,
    }
}

async fn role(context: &Context, server: &str) -> Seen {
    match info(context, server).await {
        Ok(info) if info.get("role").is_some_and(|role| role == "master") => Seen::Leads,
        Ok(_) => Seen::Follows,
        Err(_) => Seen::Silent,
    }
}

/// Sends a command to a server unless the term has ended, and returns the outcome.
async fn ordered<E: ToString>(
    context: &Context,
    work: impl Future<Output = Result<Outcome, E>>,
) -> Outcome {
    if let Err(failure) = context.order() {
        return Outcome::Failed(failure.to_string());
    }
    let outcome = work.await;
    outcome.unwrap_or_else(|error| Outcome::Failed(error.to_string()))
}
