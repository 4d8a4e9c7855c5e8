//! Reads what the masters know: their settings, and the slots of their keys.

use std::collections::BTreeMap;

use codis_core::pins::Pins;
use codis_core::server_settings::{NOTE_SETTING, read_note};
use codis_runtime::peer::{Error, Peer};
use codis_topom::Cluster;
use codis_topom::recover::{self, Evidence};
use futures_util::future::join_all;

use super::ANSWER_MAX;
use crate::base::failure::Failure;
use crate::operations::pins;
use crate::peers::{identities, keyspace};
use crate::term::context::Context;

/// How many keys of each database are read to find those that a migration has left.
const SAMPLE_MAX: u64 = 100_000;

struct Master {
    peer: Peer,
    /// The note with its settings.
    note: Option<String>,
    /// The number of keys by database.
    databases: BTreeMap<u32, u64>,
    is_codis_server: bool,
}

async fn open(context: &Context, addr: &str) -> Result<Master, Error> {
    let login = context.settings.server_login();
    // The ids on record may be outdated too.
    let mut peer = Peer::connect_unchecked(addr, &login, ANSWER_MAX).await?;
    Ok(Master {
        note: identities::setting(&mut peer, NOTE_SETTING).await?,
        databases: keyspace::read(&mut peer).await?,
        is_codis_server: pins::is_codis_server(&mut peer).await?,
        peer,
    })
}

/// Adds the masters' settings and keys to the evidence. Unless an owner depends on the keys, they
/// are only sampled. Returns what could not be read.
pub(super) async fn read(
    context: &Context,
    cluster: &Cluster,
    masters: &BTreeMap<u32, String>,
    evidence: &mut Evidence,
) -> Result<Vec<String>, Failure> {
    let (mut peers, mut databases, mut errors) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    let opened = join_all(masters.values().map(|it| open(context, it))).await;
    for (&group, outcome) in masters.keys().zip(opened) {
        match outcome {
            Ok(master) => {
                let settings = master.note.map(|it| (group, read_note(&it)));
                evidence.settings.extend(settings);
                evidence
                    .copying
                    .extend((!master.is_codis_server).then_some(group));
                databases.insert(group, master.databases);
                peers.insert(group, master.peer);
            }
            Err(error) => errors.push((group, error)),
        }
    }
    let needs_keys = recover::needs_keys(evidence);
    if errors.is_empty() || !needs_keys {
        let pins = evidence.newest_proxy().map(|it| Pins::of_slots(&it.slots));
        let pins = pins.or_else(|| Some(cluster.pins().clone()).filter(|it| !it.is_empty()));
        let unsharded = match pins {
            Some(_) => BTreeMap::new(),
            None => recover::unsharded(&databases),
        };
        let (pins, skipped) = (
            pins.unwrap_or_default(),
            Vec::from_iter(unsharded.keys().copied()),
        );
        let limit = if needs_keys { u64::MAX } else { SAMPLE_MAX };
        let count = |peer| keyspace::count_by_slot(peer, &pins, &skipped, limit);
        let counted = join_all(peers.values_mut().map(count)).await;
        for (&group, outcome) in peers.keys().zip(counted) {
            match outcome {
                Ok(keys) => drop(evidence.keys.insert(group, keys)),
                Err(error) => errors.push((group, error)),
            }
        }
        evidence.pin(&unsharded);
    }
    if let Some((group, error)) = errors.first().filter(|_| needs_keys) {
        let text = format!("cannot count the keys of group {group} ({error}): start its master");
        return Err(Failure::new(text));
    }
    let describe = |(group, error)| format!("the settings and keys of group {group} ({error})");
    Ok(errors.into_iter().map(describe).collect())
}
