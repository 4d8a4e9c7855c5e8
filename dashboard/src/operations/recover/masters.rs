//! Reads what the masters know: their settings, and the slots of their keys.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::server_settings::{NOTE_SETTING, read_note};
use codis_runtime::peer::{Error, Peer};
use codis_topom::Cluster;
use codis_topom::recover::{self, Attempt};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::ANSWER_MAX;
use crate::base::failure::Failure;
use crate::operations::pins;
use crate::peers::withheld;
use crate::peers::{identities, keyspace, witnesses};
use crate::term::context::Context;

/// How many keys of each database are read to find those that a migration has left.
const SAMPLE_MAX: u64 = 100_000;
const RETRY: Duration = Duration::from_millis(500);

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

/// Runs [`Attempt::check_masters`], and waits for the polls to show a resync that has just ended.
pub(super) async fn until_confirmed(
    context: &Context,
    cluster: &Cluster,
    attempt: &Attempt<'_>,
) -> Result<(), Failure> {
    let deadline = Instant::now() + ANSWER_MAX;
    loop {
        let unconfirmed = witnesses::unconfirmed(context, cluster);
        // Even a group without slots on record needs its monitors.
        let is_doubted = |group: &u32| {
            unconfirmed.contains_key(group)
                || (cluster.has_sentinels() && !withheld::count(context, *group).remember())
        };
        match attempt.check_masters(is_doubted) {
            Err(_) if Instant::now() < deadline => sleep(RETRY).await,
            checked => return checked.map_err(Failure::new),
        }
    }
}

/// Adds the masters' settings and keys to the evidence. Unless an owner depends on the keys, they
/// are only sampled. Returns the error of each group that could not be read.
pub(super) async fn read(
    context: &Context,
    masters: &BTreeMap<u32, String>,
    attempt: &mut Attempt<'_>,
) -> BTreeMap<u32, String> {
    let (pins, evidence) = (attempt.pins(), &mut attempt.evidence);
    let (mut peers, mut databases) = (BTreeMap::new(), BTreeMap::new());
    let mut errors = BTreeMap::new();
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
            Err(error) => drop(errors.insert(group, error.to_string())),
        }
    }
    let needs_keys = recover::needs_keys(evidence);
    if errors.is_empty() || !needs_keys {
        let unsharded = match pins {
            Some(_) => BTreeMap::new(),
            None => recover::unsharded(&databases),
        };
        let pins = pins.unwrap_or_default();
        let skipped = Vec::from_iter(unsharded.keys().copied());
        let limit = if needs_keys { u64::MAX } else { SAMPLE_MAX };
        let count = |peer| keyspace::count_by_slot(peer, &pins, &skipped, limit);
        let counted = join_all(peers.values_mut().map(count)).await;
        for (&group, outcome) in peers.keys().zip(counted) {
            match outcome {
                Ok(keys) => drop(evidence.keys.insert(group, keys)),
                Err(error) => drop(errors.insert(group, error.to_string())),
            }
        }
        evidence.pin(&unsharded);
    }
    errors
}
