//! `KEYS`, `DBSIZE` and `RANDOMKEY` in a sharded database.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::Value;

use super::key_list::KeyList;
use super::owners::{self, Owner};
use super::{accepted, parse, parse_count, scan};
use crate::data::jobs::{Answer, Task, encode};
use crate::data::reply::{self, Failure};

/// How often `RANDOMKEY` draws before it scans for a key that is not a copy.
const DRAWS_MAX: usize = 16;

/// Returns the keys of each slot as its owner lists them.
pub(crate) async fn keys(task: Task, raw: Bytes) -> Answer {
    let (task, mut keys) = (task.collecting(), KeyList::default());
    for (owner, answer) in owners::run_on_all(&task, Access::ReadMaster, &raw).await? {
        let is_shown = |key: &[u8]| owner.shows(key, false) && task.session.sees_key(task.db, key);
        keys.extend(&accepted(answer)?, is_shown)?;
    }
    Ok(keys.into_array())
}

/// Returns the sum of the sizes, which includes the copies of a migration.
pub(crate) async fn size(task: Task) -> Answer {
    Ok(reply::integer(total(&sizes(&task).await?)))
}

async fn sizes(task: &Task) -> Result<Vec<(Owner, u64)>, Failure> {
    let raw = encode(&["DBSIZE"]);
    let mut sizes: Vec<(Owner, u64)> = Vec::new();
    for (owner, answer) in owners::run_on_all(task, Access::ReadMaster, &raw).await? {
        sizes.retain(|(earlier, _)| earlier.master != owner.master);
        sizes.push((owner, parse_count(answer)?));
    }
    Ok(sizes)
}

fn total(sizes: &[(Owner, u64)]) -> u64 {
    sizes.iter().fold(0, |sum, it| sum.saturating_add(it.1))
}

/// Returns a key of a group that is chosen in proportion to its size.
pub(crate) async fn random_key(task: Task) -> Answer {
    let (sizes, random) = (sizes(&task).await?, RandomState::new());
    for draw in 0..DRAWS_MAX {
        let Some(mut position) = random.hash_one(draw).checked_rem(total(&sizes)) else {
            break;
        };
        let contains = |(_, size): &&(Owner, u64)| {
            let is_here = position < *size;
            position = position.saturating_sub(*size);
            is_here
        };
        let Some((owner, _)) = sizes.iter().find(contains) else {
            break;
        };
        let raw = encode(&["RANDOMKEY"]);
        let answer = owner.send(&task, Access::ReadMaster, raw).await;
        if owners::is_apart(&answer) {
            break;
        }
        if let Some(key) = parse(answer)?
            .as_bytes()
            .filter(|it| owner.shows(it, false) && task.session.sees_key(task.db, it))
        {
            return Ok(reply::bulk(key));
        }
    }
    scan_for_key(task).await
}

/// Returns a key of the first page that has one. Only a whole scan shows that there is no key.
pub(crate) async fn scan_for_key(task: Task) -> Answer {
    let random = RandomState::new();
    let (mut cursor, options) = (0, ["COUNT", "1000"].map(Bytes::from));
    while !task.session.is_closed() {
        let (next, keys) = scan::page(&task, cursor, &options).await?;
        let at = (random.hash_one(cursor) as usize).checked_rem(keys.len());
        if let Some(key) = at.and_then(|at| keys.get(at)) {
            return Ok(key);
        }
        if next == 0 {
            break;
        }
        cursor = next;
    }
    Ok(Value::Null.to_bytes_as(task.lane.protocol))
}
