//! The preflight of a migration between instances of codis-server 3.2, which send the keys
//! themselves.

use std::collections::BTreeSet;

use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

use super::{Memory, Survey, count_databases};
use crate::error::Error;
use crate::link::{Link, broken, field};
use crate::obstacle::Obstacle;
use crate::sweep;

/// Checks that `target` has the databases of `source`, and room for the keys of `slots`. With
/// `may_evict`, a target that evicts keys needs no room.
///
/// # Errors
/// [`Error::Stopped`] if a check fails. Any other error if a server does not answer.
pub async fn check_migration(
    (source, target): (&str, &str),
    login: &Login,
    slots: &BTreeSet<SlotId>,
    may_evict: bool,
) -> Result<(), Error> {
    let (mut source, mut target) =
        tokio::try_join!(Link::open(source, login), Link::open(target, login))?;
    let (here, there) = tokio::try_join!(source.info("default"), target.info("default"))?;
    let last_db = sweep::databases_in(&here).last().map_or(0, |(db, _)| *db);
    let databases = match last_db {
        0 => 1,
        _ => count_databases(&mut target).await?,
    };
    let survey = Survey::of_info(target.addr(), &there, databases);
    let may_overflow = may_evict && survey.memory.evicts();
    let mut needed = 0;
    if survey.memory.free().is_some() && !may_overflow {
        needed = count_keys(&mut source, &here, slots).await? * key_bytes(&here);
    }
    let obstacles = survey.obstacles_as_target(last_db, needed);
    let first: Option<Obstacle> = obstacles.into_iter().next();
    first.map_or(Ok(()), |obstacle| Err(obstacle.into()))
}

/// Returns the number of keys of `slots` in all databases.
async fn count_keys(link: &mut Link, info: &str, slots: &BTreeSet<SlotId>) -> Result<u64, Error> {
    let mut keys = 0;
    for (db, _) in sweep::databases_in(info) {
        link.call(&["SELECT", &db.to_string()]).await?;
        let rows = link.call(&["SLOTSINFO"]).await?;
        let rows = rows.as_array();
        for row in rows.ok_or_else(|| broken(link.addr(), &"unexpected reply to SLOTSINFO"))? {
            if let Some([Value::Integer(slot), Value::Integer(count)]) = row.as_array()
                && let Some(slot) = u16::try_from(*slot).ok().and_then(SlotId::new)
                && slots.contains(&slot)
            {
                keys += count.unsigned_abs();
            }
        }
    }
    Ok(keys)
}

/// Returns the mean memory of a key. codis-server 3.2 has no `MEMORY USAGE`.
fn key_bytes(info: &str) -> u64 {
    let number = |name| field(info, name).and_then(|it| it.parse::<u64>().ok());
    let backlog = number("repl_backlog_size").filter(|_| number("repl_backlog_active") == Some(1));
    let overhead = backlog.unwrap_or(0) + number("used_memory_startup").unwrap_or(0);
    Memory::of(info).used.saturating_sub(overhead) / sweep::keys(info).max(1)
}
