//! `SCAN`.

use bytes::Bytes;
use codis_core::command::Access;

use super::cursor::{self, Position};
use super::key_list::{KeyList, split_page};
use super::owners::{self, Owner, ROUNDS_MAX};
use super::parse_number;
use crate::data::jobs::{Answer, Task, encode};
use crate::data::reply::{self, Failure};

/// The `COUNT` of a request without that option, as in Redis.
const COUNT_DEFAULT: usize = 10;

/// Returns one page. `args` follow the command's name; the servers validate the options.
pub(crate) async fn scan(task: Task, args: Vec<Bytes>) -> Answer {
    let parsed = args.split_first();
    let parsed = parsed.and_then(|(cursor, options)| Some((parse_number(cursor)?, options)));
    let Some((cursor, options)) = parsed else {
        return Ok(reply::error("ERR invalid cursor"));
    };
    let (next, keys) = page(&task, cursor, options).await?;
    Ok(keys.into_page(next))
}

/// Returns the next cursor and the keys. A page that ends a group continues with the next one
/// until it has `COUNT` keys, so a small database takes one call.
pub(super) async fn page(
    task: &Task,
    mut cursor: u64,
    options: &[Bytes],
) -> Result<(u64, KeyList), Failure> {
    let task = &task.collecting();
    let mut pairs = options.chunks_exact(2);
    let count = pairs.rfind(|pair| pair[0].eq_ignore_ascii_case(b"COUNT"));
    let count = count.and_then(|pair| parse_number(&pair[1]));
    let pin = task.table().pins.slot(task.db);
    let slots = owners::slots_of(pin);
    let (mut keys, mut rounds) = (KeyList::default(), 0);
    while rounds < ROUNDS_MAX {
        let owners = owners::settled(task, &slots).await?;
        let at = cursor::decode(cursor, &owners);
        let owner = &owners[at.rank];
        let Some((next, found)) = read(task, owner, at, options).await? else {
            rounds += 1;
            continue;
        };
        for found in found {
            keys.extend(&found, |key| {
                owner.shows(key, pin.is_some()) && task.session.sees_key(task.db, key)
            })?;
        }
        cursor = cursor::encode(at.rank, next, &owners);
        if cursor == 0 || next != 0 || keys.len() >= count.unwrap_or(COUNT_DEFAULT) {
            return Ok((cursor, keys));
        }
    }
    Err(owners::too_many_rounds())
}

/// Returns the server's next cursor and its arrays of keys, or `None` if the owner has changed.
async fn read(
    task: &Task,
    owner: &Owner,
    at: Position,
    options: &[Bytes],
) -> Result<Option<(u64, Vec<Bytes>)>, Failure> {
    let (mut next, mut found) = (at.server, Vec::new());
    loop {
        let start = [Bytes::from_static(b"SCAN"), next.to_string().into()];
        let raw = encode(&[&start[..], options].concat());
        let answer = owner.send(task, Access::ReadMaster, raw).await;
        // A request that waited may have reached a master for which its cursor means nothing.
        if owners::is_apart(&answer) || (answer.is_ok() && !owner.is_current(&task.table())) {
            return Ok(None);
        }
        let keys;
        (next, keys) = split_page(answer)?;
        found.push(keys);
        if at.is_passed_by(next) {
            return Ok(Some((next, found)));
        }
    }
}
