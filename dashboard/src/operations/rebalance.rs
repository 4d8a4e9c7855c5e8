//! Collects the weights for a rebalance from the servers, and queues its plan.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use codis_core::api::MemoryForecast;
use codis_runtime::peer::{self, Peer};
use codis_topom::slots::goal::{Counted, Weights};
use codis_topom::slots::rebalance::{Memory, Plan};
use codis_topom::{Cluster, Refusal, edit};
use tokio::task::JoinSet;

use crate::base::failure::Failure;
use crate::peers::{keyspace, memory};
use crate::term::context::Context;
use crate::term::state::Audit;

pub(crate) use codis_topom::slots::goal::{By, Goal};

/// How long a server may take to count the keys of its slots.
const COUNT_MAX: Duration = Duration::from_secs(3);
/// How long it may take to say how many keys there are in all: one that hangs is given up by then.
const GREET_MAX: Duration = Duration::from_millis(700);

/// The slots that should move.
///
/// # Errors
/// There is nothing to level, or a server does not tell what must be known.
pub(crate) async fn plan(context: &Context, goal: impl Into<Goal>) -> Result<Plan, Failure> {
    let Goal { by, moves_pinned } = goal.into();
    let weights = Basis::collect(context, by).await?;
    Ok(weights.plan(&context.state.cluster(), moves_pinned)?)
}

/// Queues the current plan and returns it.
///
/// # Errors
/// As [`plan`], or the store refused.
pub(crate) async fn carry_out(
    context: &Context,
    audit: Audit,
    goal: impl Into<Goal>,
) -> Result<Plan, Failure> {
    let Goal { by, moves_pinned } = goal.into();
    let weights = Basis::collect(context, by).await?;
    let made = Arc::new(Mutex::new(Plan::new()));
    let kept = made.clone();
    let queue = move |cluster: &Cluster| {
        let plan = weights.plan(cluster, moves_pinned)?;
        let queued = edit::queue_all(cluster, &plan);
        *kept.lock().unwrap_or_else(PoisonError::into_inner) = plan;
        queued
    };
    context.state.edit(audit, queue).await?;
    let mut made = made.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(std::mem::take(&mut *made))
}

/// Returns the memory of each group before and after a plan.
pub(crate) async fn forecast(
    context: &Context,
    plan: &Plan,
) -> Result<Vec<MemoryForecast>, Failure> {
    let memory = memory::measure(context).await?;
    Ok(memory.forecast(&context.state.cluster(), plan))
}

/// Describes each group that a plan would fill nearly to its limit. A cache is always that full.
pub(crate) async fn overfilled(context: &Context, plan: &Plan) -> Vec<String> {
    let groups = match forecast(context, plan).await {
        _ if plan.is_empty() => return Vec::new(),
        Ok(groups) => groups,
        Err(error) => return vec![format!("the memory of the groups is unknown ({error})")],
    };
    let cluster = context.state.cluster();
    let is_cache = |group| {
        let info = context.polls.server(cluster.master(group));
        let policy = info.as_ref().and_then(|it| it.get("maxmemory_policy"));
        context.settings.migration_allow_eviction && policy.is_some_and(|it| it != "noeviction")
    };
    let gains =
        |it: &&MemoryForecast| plan.values().any(|to| *to == it.group) && !is_cache(it.group);
    let describe = |it: &MemoryForecast| {
        let (group, percent) = (it.group, it.overfull_percent()?);
        Some(format!(
            "group {group} would use about {percent} % of its maxmemory"
        ))
    };
    groups.iter().filter(gains).filter_map(describe).collect()
}

/// What a plan is made from.
enum Basis {
    Weights(Weights),
    /// Pinned databases take a part of the memory.
    Memory(Memory),
}

impl Basis {
    async fn collect(context: &Context, by: By) -> Result<Self, Failure> {
        Ok(Self::Weights(match by {
            By::Slots => Weights::None,
            By::Keys => Weights::Keys(count_all(context).await?),
            By::Memory => match memory::measure(context).await? {
                memory if memory.has_pinned() => return Ok(Self::Memory(memory)),
                _ => Weights::Memory(maxmemory(context)),
            },
        }))
    }

    fn plan(&self, cluster: &Cluster, moves_pinned: bool) -> Result<Plan, Refusal> {
        match self {
            Self::Weights(weights) => weights.plan(cluster, moves_pinned),
            Self::Memory(memory) => memory.plan(cluster, moves_pinned),
        }
    }
}

/// Returns the memory limits that the masters last reported, also of those that hang.
fn maxmemory(context: &Context) -> BTreeMap<u32, u64> {
    let of_master = |group: &codis_core::model::Group| {
        let master = &group.servers.first()?.addr;
        Some((group.id, context.polls.maxmemory(master)?))
    };
    context
        .state
        .cluster()
        .groups()
        .filter_map(of_master)
        .collect()
}

/// Counts the keys of each slot at the master that owns it.
async fn count_all(context: &Context) -> Result<BTreeMap<u16, u64>, Failure> {
    let cluster = context.state.cluster();
    let mut counting = JoinSet::new();
    for group in cluster.groups() {
        let Some(master) = group.servers.first() else {
            continue;
        };
        let (id, addr) = (group.id, master.addr.clone());
        let login = context.settings.server_login();
        counting.spawn(async move {
            let counted = tokio::time::timeout(COUNT_MAX, count(&addr, &login)).await;
            let late = peer::Error::TimedOut { addr };
            (id, counted.unwrap_or(Err(late)))
        });
    }
    let mut keys: BTreeMap<u16, u64> = BTreeMap::new();
    while let Some(counted) = counting.join_next().await {
        let (group, counted) = counted.map_err(|error| Failure::new(error.to_string()))?;
        counted?.add_to(&mut keys, &cluster, group);
    }
    Ok(keys)
}

async fn count(addr: &str, login: &peer::Login) -> Result<Counted, peer::Error> {
    let greeted = async {
        let mut peer = Peer::connect_as(addr, login, COUNT_MAX).await?;
        let dbs = keyspace::read(&mut peer).await?;
        Ok((peer, dbs))
    };
    let late = |_| peer::Error::TimedOut {
        addr: addr.to_owned(),
    };
    let greeted: Result<_, peer::Error> = tokio::time::timeout(GREET_MAX, greeted)
        .await
        .map_err(late)?;
    let (mut peer, dbs) = greeted?;
    let mut slots = BTreeMap::new();
    for db in dbs.keys() {
        let () = peer.call(redis::cmd("SELECT").arg(db)).await?;
        let pairs: Result<Vec<(u16, u64)>, _> = peer.call(&redis::cmd("SLOTSINFO")).await;
        match pairs {
            Ok(pairs) => {
                for (slot, keys) in pairs {
                    *slots.entry(slot).or_default() += keys;
                }
            }
            // A stock server does not know its slots.
            Err(error) if error.is_refusal() && !error.is_state() => {
                return Ok(Counted::ByDatabase(dbs));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Counted::BySlot(slots))
}
