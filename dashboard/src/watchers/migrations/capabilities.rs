//! How servers can move slots.
//!
//! codis-server 3.2 has migrate commands, which are used between two such servers while a proxy of
//! Codis 3.2 is on record. All other slots are copied.
//!
//! A dashboard that did not check may have left a slot migrating by commands that its
//! servers lack. No key can have moved then, so the slot belongs to the group that has its keys.

use std::time::Duration;

use codis_core::model::{ActionState, SlotMapping};
use codis_core::slot::SlotId;
use codis_runtime::peer::{Error, Peer};
use codis_topom::dashboard::Way;
use codis_transfer::check_migration;
use futures_util::future::join_all;

use crate::base::config::MigrationMethod;
use crate::base::failure::Failure;
use crate::peers::keyspace;
use crate::peers::slot_copies::describe;
use crate::term::context::Context;

/// How long a master may take to answer.
const ANSWER_MAX: Duration = Duration::from_millis(400);
/// How long a server may take for a step through its keys.
const SCAN_MAX: Duration = Duration::from_secs(3);
/// A key that does not exist.
const NO_KEY: &str = "codis-ha:no-such-key:2f6d1c9e";

/// How the keys of a slot can go to its target.
pub(crate) async fn way(context: &Context, slot: &SlotMapping) -> Way {
    let cluster = context.state.cluster();
    let groups = [slot.group_id, slot.action.target_id];
    let masters = groups.map(|group| cluster.master(group));
    if masters[0].is_empty() && !cluster.is_copied(slot) {
        // A slot without a source brings no keys.
        return Way::Commands;
    }
    if cluster.fence().sync || !context.polls.has_foreign_proxy(&cluster) {
        // The commands delete a key at the source before a replica of the target has it.
        return Way::Copy;
    }
    if cluster.has_pins() {
        // The commands select keys by their hash in every database.
        return Way::Copy;
    }
    let settings = &context.settings;
    if settings.migration_allow_eviction && settings.migration_method != MigrationMethod::Sync {
        // The target could evict a large key between two of its chunks.
        return Way::Copy;
    }
    let servers = masters.iter().filter(|master| !master.is_empty());
    let known = join_all(servers.map(|master| has_commands(context, master))).await;
    match known.into_iter().collect::<Result<Vec<bool>, Error>>() {
        Ok(known) if known.iter().all(|is_mover| *is_mover) => preflight(context, slot).await,
        Ok(_) => Way::Copy,
        Err(error) => Way::Blocked(error.to_string()),
    }
}

/// Checks that the target of a move by commands can take all slots that are queued for it from the
/// same source. It runs before each slot starts, because a move by commands cannot stop halfway.
async fn preflight(context: &Context, slot: &SlotMapping) -> Way {
    let cluster = context.state.cluster();
    let groups = |slot: &SlotMapping| [slot.group_id, slot.action.target_id];
    let [source, target] = groups(slot).map(|group| cluster.master(group));
    if source.is_empty() || target.is_empty() {
        return Way::Commands;
    }
    let is_queued = |it: &&SlotMapping| it.action.state != ActionState::Nothing;
    let queued = cluster.slots().iter().filter(is_queued);
    let queued = queued.filter(|it| groups(it) == groups(slot));
    let slots = queued.filter_map(|it| SlotId::new(it.id)).collect();
    let login = context.settings.server_login();
    let may_evict = context.settings.migration_allow_eviction;
    match check_migration((source, target), &login, &slots, may_evict).await {
        Ok(()) => Way::Commands,
        Err(error) => {
            let obstacle = error.obstacle();
            Way::Blocked(
                obstacle
                    .as_ref()
                    .map_or_else(|| error.to_string(), describe),
            )
        }
    }
}

/// Whether a server has the commands.
async fn has_commands(context: &Context, addr: &str) -> Result<bool, Error> {
    if let Some(is_mover) = context.polls.is_mover(addr) {
        return Ok(is_mover);
    }
    let asked = async {
        let mut peer = context.connect(addr, ANSWER_MAX).await?;
        ask(&mut peer, context.settings.migration_method).await
    };
    let asked = tokio::time::timeout(ANSWER_MAX, asked).await;
    let addr = addr.to_owned();
    let is_mover = asked.unwrap_or(Err(Error::TimedOut { addr: addr.clone() }))?;
    context.polls.handle_mover(&addr, is_mover);
    Ok(is_mover)
}

/// Returns a migrate command for a missing key, which has no effect, and the command's name.
fn question(method: MigrationMethod, addr: &str) -> (&'static str, redis::Cmd) {
    let (host, port) = addr.rsplit_once(':').unwrap_or((addr, "0"));
    let (name, rest) = match method {
        MigrationMethod::Sync => ("SLOTSMGRTTAGONE", vec![host, port, "100", NO_KEY]),
        MigrationMethod::SemiAsync => ("SLOTSMGRT-EXEC-WRAPPER", vec![NO_KEY, "EXISTS", NO_KEY]),
    };
    let mut command = redis::cmd(name);
    command.arg(rest);
    (name, command)
}

async fn ask(peer: &mut Peer, method: MigrationMethod) -> Result<bool, Error> {
    let (_, command) = question(method, peer.addr());
    match peer.call::<redis::Value>(&command).await {
        Err(Error::Refused(text)) if text.to_lowercase().contains("unknown command") => Ok(false),
        Ok(_) | Err(Error::Refused(_)) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Returns the group that a migrating slot belongs to, if its source cannot migrate keys. Both
/// masters are scanned, because the migration may have been reversed.
///
/// # Errors
/// A master does not answer, or both have keys of the slot.
pub(crate) async fn stranded(context: &Context, slot: u16) -> Result<Option<u32>, Failure> {
    let cluster = context.state.cluster();
    let record = cluster.slot(slot)?;
    let (source, target) = (record.group_id, record.action.target_id);
    let mut peer = context.connect(cluster.master(source), SCAN_MAX).await?;
    if ask(&mut peer, context.settings.migration_method).await? {
        return Ok(None);
    }
    let mut other = context.connect(cluster.master(target), SCAN_MAX).await?;
    let here = keyspace::has_slot(&mut peer, cluster.pins(), slot).await?;
    match (
        here,
        keyspace::has_slot(&mut other, cluster.pins(), slot).await?,
    ) {
        (true, true) => Err(Failure::new(format!(
            "group-[{source}] and group-[{target}] both have keys of slot-[{slot}], and \
             server-[{}] can't migrate them: delete the outdated keys, and the migration ends",
            peer.addr()
        ))),
        (false, true) => Ok(Some(target)),
        (_, false) => Ok(Some(source)),
    }
}
