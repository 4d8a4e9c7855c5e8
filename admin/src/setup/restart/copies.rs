//! Asks the other copies of a group right before a server stops, and protects a last one.
//!
//! A last copy confirms writes alone. If the operator has chosen `appendfsync everysec`, a power
//! cut would lose some of them, so it syncs each write until the server is back.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use codis_core::fsync::{ALWAYS, SETTING};
use codis_core::server_settings::{NOTE_SETTING, read_note};
use codis_runtime::peer::{Login, Peer};
use redis::cmd;

use crate::setup::join::host;
use crate::setup::running::ANSWER_MAX;
use crate::setup::{Access, remove_file, warn, write_file};

/// The changed servers with their earlier values, so that a later run can release them.
const NOTE: &str = "/etc/codis/restart.json";

type Note = BTreeMap<String, String>;

/// What a server shows of [`SETTING`].
struct Syncing {
    value: String,
    /// The value that the operator has set for the cluster, in the description or by `server set`.
    chosen: Option<String>,
    is_master: bool,
}

impl Syncing {
    /// The cluster itself relaxes the other replicas, and restores the value before a promotion.
    fn must_be_secured(&self) -> bool {
        self.value != ALWAYS && (self.is_master || self.chosen.is_some())
    }

    /// Returns the value to go back to. It is never the earlier one as such: the server may have
    /// become a master since then, or have restarted with the default.
    fn released(&self) -> Option<&str> {
        (self.chosen.as_deref()).filter(|it| self.value == ALWAYS && *it != ALWAYS)
    }
}

fn load() -> anyhow::Result<Note> {
    let note = host::read(NOTE)?.map(|it| serde_json::from_slice(&it));
    let note = note
        .transpose()
        .with_context(|| format!("{NOTE} is damaged: delete it"))?;
    Ok(note.unwrap_or_default())
}

fn store(note: &Note) -> anyhow::Result<()> {
    match note.is_empty() {
        true => remove_file(NOTE),
        false => write_file(Path::new(NOTE), &serde_json::to_vec(note)?, Access::PRIVATE),
    }
}

async fn get(peer: &mut Peer, name: &str) -> anyhow::Result<String> {
    let (_, value): (String, _) = peer.call(cmd("CONFIG").arg("GET").arg(name)).await?;
    Ok(value)
}

async fn read(addr: &str, login: &Login) -> anyhow::Result<(Peer, Syncing)> {
    let mut peer = Peer::connect_unchecked(addr, login, ANSWER_MAX).await?;
    let syncing = Syncing {
        value: get(&mut peer, SETTING).await?,
        chosen: read_note(&get(&mut peer, NOTE_SETTING).await?).remove(SETTING),
        is_master: (peer.info().await?.get("role")).is_some_and(|it| it == "master"),
    };
    Ok((peer, syncing))
}

async fn set(peer: &mut Peer, value: &str) -> anyhow::Result<()> {
    peer.call::<()>(cmd("CONFIG").arg("SET").arg(SETTING).arg(value))
        .await?;
    // Its companion reads the saved value, and would otherwise report a slow disk.
    Ok(peer.call(cmd("CONFIG").arg("REWRITE")).await?)
}

/// Fails unless all these copies answer. A single one then syncs each write, until [`release`].
pub(crate) async fn secure(copies: &[String], login: &Login) -> anyhow::Result<()> {
    for addr in copies {
        let (mut peer, syncing) = read(addr, login).await?;
        if copies.len() == 1 && syncing.must_be_secured() {
            let mut note = load()?;
            note.insert(addr.clone(), syncing.value);
            store(&note)?;
            set(&mut peer, ALWAYS).await?;
        }
    }
    Ok(())
}

/// Restores the operator's value at the servers that this run or an interrupted one has changed.
pub(crate) async fn release(login: &Login) -> anyhow::Result<()> {
    for addr in load()?.into_keys() {
        let restore = async {
            let (mut peer, syncing) = read(&addr, login).await?;
            match syncing.released() {
                Some(value) => set(&mut peer, value).await,
                None => Ok(()),
            }
        };
        if let Err(error) = restore.await {
            warn(&format!(
                "{addr} may sync each write until its next start ({error:#}). If the cluster has \
                 another value for {SETTING}, repeat its `codis-admin server set`"
            ));
        }
    }
    store(&Note::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_value_of_the_operator_returns_after_a_restart() {
        let (relaxed, written) = ("everysec", Some("everysec"));
        for (value, chosen, is_master, expected) in [
            (ALWAYS, None, true, (false, None)),
            (relaxed, None, false, (false, None)),
            // It runs with the file of an older version.
            (relaxed, None, true, (true, None)),
            (relaxed, written, true, (true, None)),
            (relaxed, written, false, (true, None)),
            (ALWAYS, written, true, (false, written)),
            (ALWAYS, Some(ALWAYS), false, (false, None)),
        ] {
            let syncing = Syncing {
                value: value.to_owned(),
                chosen: chosen.map(str::to_owned),
                is_master,
            };
            let found = (syncing.must_be_secured(), syncing.released());
            assert_eq!(found, expected, "{value} {chosen:?} {is_master}");
        }
    }
}
