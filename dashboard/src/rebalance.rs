//! Plans that level the groups, and what they need to know of the servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use codis_core::pins::Pins;
use codis_runtime::peer::{self, Peer};
use codis_topom::rebalance::{self, Plan};
use codis_topom::{Change, Cluster, Refusal, edit};
use tokio::task::JoinSet;

use crate::context::Context;
use crate::failure::Failure;
use crate::keyspace;
use crate::state::Audit;

/// How long a server may take to count the keys of its slots.
const COUNT_MAX: Duration = Duration::from_secs(3);
/// How long it may take to say how many keys there are in all: one that hangs is given up by then.
const GREET_MAX: Duration = Duration::from_millis(700);

/// What is levelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum By {
    /// The number of slots, exactly as the original does.
    Slots,
    /// The number of slots in proportion to `maxmemory`, as Codis 2 did.
    Memory,
    /// The number of keys.
    Keys,
}

/// What a plan balances, and which slots it may migrate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goal {
    /// What is balanced.
    pub by: By,
    /// Slots with pinned databases may migrate too.
    pub moves_pinned: bool,
}

impl From<By> for Goal {
    fn from(by: By) -> Self {
        let moves_pinned = false;
        Self { by, moves_pinned }
    }
}

/// What a plan is made from, besides the records.
#[derive(Clone, Debug)]
enum Weights {
    None,
    /// `maxmemory` of each group's master.
    Memory(BTreeMap<u32, u64>),
    /// The keys of each slot.
    Keys(BTreeMap<u16, u64>),
}

/// The slots that should move.
///
/// # Errors
/// There is nothing to level, or a server does not tell what must be known.
pub async fn plan(context: &Context, goal: impl Into<Goal>) -> Result<Plan, Failure> {
    let Goal { by, moves_pinned } = goal.into();
    let weights = weights(context, by).await?;
    Ok(weights.plan(&context.state.cluster(), moves_pinned)?)
}

/// Queues the current plan and returns it.
///
/// # Errors
/// As [`plan`], or the store refused.
pub async fn carry_out(
    context: &Context,
    audit: Audit,
    goal: impl Into<Goal>,
) -> Result<Plan, Failure> {
    let Goal { by, moves_pinned } = goal.into();
    let weights = weights(context, by).await?;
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

impl Weights {
    fn plan(&self, cluster: &Cluster, moves_pinned: bool) -> Result<Plan, Refusal> {
        if moves_pinned {
            let mut unpinned = cluster.clone();
            unpinned.apply(&Change::PutPins(Pins::default()));
            return self.plan(&unpinned, false);
        }
        match self {
            Self::None => rebalance::plan(cluster),
            Self::Memory(memory) => rebalance::by_memory(cluster, memory),
            Self::Keys(keys) => rebalance::by_keys(cluster, keys),
        }
    }
}

async fn weights(context: &Context, by: By) -> Result<Weights, Failure> {
    match by {
        By::Slots => Ok(Weights::None),
        By::Memory => Ok(Weights::Memory(maxmemory(context))),
        By::Keys => count_all(context).await.map(Weights::Keys),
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

/// The keys of each slot at the master that owns it. A master that cannot tell by slot is taken to
/// have the keys of sharded databases spread evenly.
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
        let owned: BTreeSet<u16> = cluster
            .slots()
            .iter()
            .filter(|slot| slot.group_id == group)
            .map(|slot| slot.id)
            .collect();
        match counted? {
            Counted::BySlot(slots) => {
                keys.extend(slots.into_iter().filter(|(slot, _)| owned.contains(slot)));
            }
            Counted::ByDatabase(dbs) => {
                let mut sum = 0;
                for (db, count) in dbs {
                    match u16::try_from(db)
                        .ok()
                        .and_then(|db| cluster.pins().slot(db))
                    {
                        Some(slot) if owned.contains(&slot.get()) => {
                            *keys.entry(slot.get()).or_default() += count;
                        }
                        // A copy that the group does not serve.
                        Some(_) => {}
                        None => sum += count,
                    }
                }
                let each = sum / u64::try_from(owned.len().max(1)).unwrap_or(1);
                for slot in owned {
                    *keys.entry(slot).or_default() += each;
                }
            }
        }
    }
    Ok(keys)
}

enum Counted {
    BySlot(BTreeMap<u16, u64>),
    ByDatabase(BTreeMap<u32, u64>),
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
