//! Looks keys up at the servers.

mod big;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::api::{KeyInfo, KeyQuery};
use codis_core::escape::{escape, unescape};
use codis_runtime::peer::{Error, Peer};
use redis::{Value, cmd, pipe};

pub(crate) use big::start_scan;

use crate::base::failure::Failure;
use crate::peers::keyspace;
use crate::term::context::Context;

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Returns the key in each database that has it, or else the place where it would be.
pub(crate) async fn find(context: &Context, query: &KeyQuery) -> Result<Vec<KeyInfo>, Failure> {
    let (cluster, key) = (context.state.cluster(), unescape(&query.key));
    let slot_in = |db| cluster.slot(cluster.pins().slot_of(db, &key).get());
    let first = query.db.unwrap_or(0);
    let mut slots = BTreeSet::from([slot_in(first)?.id]);
    if query.db.is_none() {
        slots.extend(cluster.pins().iter().map(|it| it.1.get()));
        slots.insert(codis_core::slot::SlotId::of_key(&key).get());
    }
    let slots = slots.into_iter().filter_map(|it| cluster.slot(it).ok());
    // A migration key by key may have moved it already.
    let groups: BTreeSet<u32> = slots
        .flat_map(|it| [it.group_id, it.action.target_id])
        .collect();
    let mut found = BTreeMap::new();
    for group in groups
        .into_iter()
        .filter(|it| !cluster.master(*it).is_empty())
    {
        let master = cluster.master(group);
        let unread = |error| {
            Failure::new(format!(
                "cannot read group {group}, which may have it in one database (see --db): {error}"
            ))
        };
        let mut peer = context.connect(master, ANSWER_MAX).await.map_err(unread)?;
        let databases = keyspace::read(&mut peer).await.map_err(unread)?.into_keys();
        for db in databases.filter_map(|it| u16::try_from(it).ok()) {
            let slot = slot_in(db)?;
            let is_owner = slot.group_id == group;
            let may_have = is_owner || (slot.action.target_id == group && !cluster.is_copied(slot));
            if !may_have || query.db.is_some_and(|it| it != db) {
                continue;
            }
            let described = describe(&mut peer, db, &[&key]).await.map_err(unread)?;
            for info in described.into_iter().filter(KeyInfo::exists) {
                let slot = slot.id;
                found.insert(
                    db,
                    KeyInfo {
                        slot,
                        group,
                        ..info
                    },
                );
            }
        }
    }
    if found.is_empty() {
        let slot = slot_in(first)?;
        return Ok(vec![KeyInfo {
            db: first,
            key: escape(&key),
            slot: slot.id,
            group: slot.group_id,
            server: cluster.master(slot.group_id).to_owned(),
            kind: "none".to_owned(),
            ..KeyInfo::default()
        }]);
    }
    Ok(found.into_values().collect())
}

/// Reads the type, size and TTL of keys, in two round trips. Slot and group stay unset.
async fn describe(peer: &mut Peer, db: u16, keys: &[&[u8]]) -> Result<Vec<KeyInfo>, Error> {
    let () = peer.call(cmd("SELECT").arg(db)).await?;
    let mut asked = pipe();
    for key in keys {
        asked.cmd("TYPE").arg(key).cmd("PTTL").arg(key);
        asked.cmd("MEMORY").arg("USAGE").arg(key);
    }
    let replies = peer.call_all(&asked).await?;
    let (mut described, mut counted, mut lengths) = (Vec::new(), Vec::new(), pipe());
    for (key, [kind, ttl, memory]) in keys.iter().zip(replies.as_chunks().0) {
        let Value::SimpleString(kind) = kind else {
            return Err(Error::Refused(format!("{}: TYPE failed", peer.addr())));
        };
        if let Some(command) = length_command(kind) {
            lengths.cmd(command).arg(key);
            counted.push(described.len());
        }
        described.push(KeyInfo {
            db,
            key: escape(key),
            server: peer.addr().to_owned(),
            kind: kind.clone(),
            memory: number(memory),
            ttl_ms: number(ttl),
            ..KeyInfo::default()
        });
    }
    for (index, length) in counted.into_iter().zip(peer.call_all(&lengths).await?) {
        described[index].elements = number(&length);
    }
    Ok(described)
}

fn length_command(kind: &str) -> Option<&'static str> {
    match kind {
        "hash" => Some("HLEN"),
        "list" => Some("LLEN"),
        "set" => Some("SCARD"),
        "stream" => Some("XLEN"),
        "vectorset" => Some("VCARD"),
        "zset" => Some("ZCARD"),
        _ => None,
    }
}

/// Returns `None` for an error: the key may have changed its type, or the server lacks the command.
fn number(reply: &Value) -> Option<u64> {
    let Value::Int(number) = reply else {
        return None;
    };
    u64::try_from(*number).ok()
}
