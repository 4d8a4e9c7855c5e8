//! Counts and deletes the keys of slots that a server does not serve.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::copy::SWEPT_KEY;
use codis_core::pins::Pins;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

use crate::error::{Error, PINS_CHANGED, Refusal};
use crate::fence::Name;
use crate::link::Link;
use crate::markers;
use crate::read::command;
use crate::replicas::replicate;
use crate::scan::Page;
use crate::slots::Slots;

/// `COUNT` of a `SCAN`: it takes a fraction of a millisecond.
const SCAN_COUNT: &str = "200";

/// What to do with the keys of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Act {
    /// Count them.
    Count,
    /// Delete them.
    Delete,
}

/// The databases of a server that have keys, and whether any of these has a TTL.
pub(crate) async fn databases(link: &mut Link) -> Result<Vec<(u32, bool)>, Error> {
    let info = link.info("keyspace").await?;
    Ok(databases_in(&info))
}

/// Like [`databases`], from the text of `INFO`, which has a line `db0:keys=1,expires=0,avg_ttl=0`
/// for each.
pub(crate) fn databases_in(info: &str) -> Vec<(u32, bool)> {
    let line = |line: &str| {
        let (name, figures) = line.trim_end().strip_prefix("db")?.split_once(':')?;
        let ends = figures.split(',').any(|figure| figure == "expires=0");
        Some((name.parse().ok()?, !ends))
    };
    info.lines().filter_map(line).collect()
}

/// The number of keys in all databases, by the text of `INFO`.
pub(crate) fn keys(info: &str) -> u64 {
    keys_by_database(info).values().sum()
}

/// The number of keys in each database that has any, by the text of `INFO`.
pub(crate) fn keys_by_database(info: &str) -> BTreeMap<u32, u64> {
    let keys = |line: &str| {
        let (db, figures) = line.strip_prefix("db")?.split_once(":keys=")?;
        Some((db.parse().ok()?, figures.split(',').next()?.parse().ok()?))
    };
    info.lines().filter_map(keys).collect()
}

/// [`sweep_pinned`] for a product without pins. In any other it would pick the wrong keys.
pub async fn sweep(
    server: (&str, &Login),
    name: &Name,
    slots: &BTreeSet<SlotId>,
    act: Act,
) -> Result<BTreeMap<SlotId, u64>, Error> {
    sweep_pinned(server, name, slots, Pins::default, act).await
}

/// Scans the databases of a server that can have keys of `slots`, once. Returns the number of keys
/// in each slot. `current_pins` returns the pins of the product.
///
/// # Errors
/// The server fails, this process may no longer write, or the pins change.
pub async fn sweep_pinned(
    (addr, login): (&str, &Login),
    name: &Name,
    slots: &BTreeSet<SlotId>,
    current_pins: impl Fn() -> Pins,
    act: Act,
) -> Result<BTreeMap<SlotId, u64>, Error> {
    let pins = current_pins();
    let (swept, slots) = (slots, Slots::new(&pins, slots.iter().copied()));
    let mut link = Link::open(addr, login).await?;
    name.take(&mut link).await?;
    // A server that is loading refuses this. Its `INFO` would lack the databases that come later.
    link.call(&["DBSIZE"]).await?;
    if act == Act::Delete {
        // A paused proxy would report the deletions to its subscribers. And a backup has no other
        // sign that an empty slot has left.
        markers::publish(&mut link, "lost", swept).await?;
    }
    let mut found = BTreeMap::new();
    for (db, _) in databases(&mut link).await? {
        if !slots.has_database(db) {
            continue;
        }
        link.call(&["SELECT", &db.to_string()]).await?;
        let mut cursor = "0".to_owned();
        loop {
            let is_wanted = |key: &[u8]| slots.has_key(db, key);
            let page = Page::call(&mut link, (&cursor, SCAN_COUNT), is_wanted).await?;
            if current_pins() != pins {
                return Err(Error::Fenced(PINS_CHANGED.to_owned()));
            }
            let keys = page.keys;
            for key in &keys {
                *found.entry(slots.slot_of(db, key)).or_insert(0) += 1;
            }
            if act == Act::Delete && !keys.is_empty() {
                name.check()?;
                delete(
                    &mut link,
                    command(&[b"UNLINK", SWEPT_KEY.as_bytes()], &keys),
                )
                .await?;
            }
            cursor = page.cursor;
            if cursor == "0" {
                break;
            }
        }
    }
    if act == Act::Delete {
        // Otherwise the promotion of a replica restores the keys.
        replicate(&mut link).await?;
    }
    Ok(found)
}

/// Servers before Redis 4 do not have `UNLINK`.
async fn delete(link: &mut Link, mut command: Vec<&[u8]>) -> Result<(), Error> {
    match link.call(&command).await {
        Err(error) if error.refusal() == Some(Refusal::UnknownCommand) => {
            command[0] = b"DEL";
            link.call(&command).await.map(drop)
        }
        outcome => outcome.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::{databases_in, keys};

    #[test]
    fn databases_are_listed_with_whether_keys_end_in_them() {
        let text = "# Keyspace\r\ndb0:keys=12,expires=0,avg_ttl=0\r\ndb11:keys=3,expires=1\r\n";
        assert_eq!(databases_in(text), [(0, false), (11, true)]);
        assert_eq!(keys(text), 15);
    }
}
