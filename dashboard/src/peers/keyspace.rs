//! Reads which databases and slots of a server have keys.

use std::collections::BTreeMap;

use codis_core::pins::Pins;
use codis_core::slot::SlotId;
use codis_runtime::peer::{self, Peer};
use codis_transfer::Slots;

/// Keys per `SCAN` call: about a millisecond of work for the server.
const SCAN_COUNT: u32 = 2000;

/// Returns the number of keys in each non-empty database.
///
/// # Errors
/// See [`peer::Error`].
pub(crate) async fn read(peer: &mut Peer) -> Result<BTreeMap<u32, u64>, peer::Error> {
    let text: String = peer.call(redis::cmd("INFO").arg("keyspace")).await?;
    Ok(parse(&text))
}

/// Returns true if a server has a key of a slot. It uses `SCAN`, which any server has.
///
/// # Errors
/// See [`peer::Error`].
pub(crate) async fn has_slot(peer: &mut Peer, pins: &Pins, slot: u16) -> Result<bool, peer::Error> {
    has_keys(peer, &Slots::new(pins, SlotId::new(slot))).await
}

/// Like [`has_slot`], for any of several slots.
pub(crate) async fn has_keys(peer: &mut Peer, slots: &Slots) -> Result<bool, peer::Error> {
    let databases = read(peer).await?.into_keys();
    for db in databases.filter(|db| slots.has_database(*db)) {
        let () = peer.call(redis::cmd("SELECT").arg(db)).await?;
        let mut cursor = 0_u64;
        loop {
            let mut scan = redis::cmd("SCAN");
            scan.arg(cursor).arg("COUNT").arg(SCAN_COUNT);
            let (next, keys): (u64, Vec<Vec<u8>>) = peer.call(&scan).await?;
            if keys.iter().any(|key| slots.has_key(db, key)) {
                return Ok(true);
            }
            cursor = next;
            if cursor == 0 {
                break;
            }
        }
    }
    Ok(false)
}

/// Returns the number of keys in each slot that has any. It omits the `skipped` databases, and
/// reads about `limit` keys of each other one. A key may be counted twice.
///
/// # Errors
/// The server refuses, or does not answer.
pub(crate) async fn count_by_slot(
    peer: &mut Peer,
    pins: &Pins,
    skipped: &[u16],
    limit: u64,
) -> Result<BTreeMap<u16, u64>, peer::Error> {
    let mut counts = BTreeMap::new();
    for (db, keys) in read(peer).await? {
        let number = u16::try_from(db).unwrap_or(u16::MAX);
        let () = peer.call(redis::cmd("SELECT").arg(db)).await?;
        let mut cursor = Some(0_u64).filter(|_| keys > 0 && !skipped.contains(&number));
        let mut seen = 0;
        while let Some(at) = cursor {
            let mut scan = redis::cmd("SCAN");
            scan.arg(at).arg("COUNT").arg(SCAN_COUNT);
            let (next, keys): (u64, Vec<Vec<u8>>) = peer.call(&scan).await?;
            for key in &keys {
                *counts.entry(pins.slot_of(number, key).get()).or_default() += 1;
                seen += 1;
            }
            cursor = Some(next).filter(|it| *it != 0 && seen < limit);
        }
    }
    Ok(counts)
}

/// Parses lines such as `db0:keys=1,expires=0,avg_ttl=0`.
fn parse(text: &str) -> BTreeMap<u32, u64> {
    let line = |line: &str| {
        let (name, figures) = line.trim_end().strip_prefix("db")?.split_once(':')?;
        let keys = figures.split(',').find_map(|f| f.strip_prefix("keys="))?;
        Some((name.parse().ok()?, keys.parse().ok()?))
    };
    text.lines().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_numbers_with_numbers_of_keys() {
        let text = "# Keyspace\r\ndb0:keys=12,expires=0,avg_ttl=0\r\ndb11:keys=3,expires=1\r\n";
        assert_eq!(parse(text), BTreeMap::from([(0, 12), (11, 3)]));
        assert!(parse("# Keyspace\r\ndbx:keys=1\r\ndb1:expires=1\r\n").is_empty());
    }
}
