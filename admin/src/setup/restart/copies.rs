//! Asks the other copies of a group right before a server stops, and protects a last one.
//!
//! A last copy confirms writes alone. With `appendfsync everysec`, a power cut would lose some of
//! them, so it syncs each write until the server is back.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use codis_runtime::peer::{Login, Peer};
use redis::cmd;

use crate::setup::join::host;
use crate::setup::running::ANSWER_MAX;
use crate::setup::{Access, remove_file, warn, write_file};

/// The earlier values of [`SETTING`] by address, so that a later run can restore them.
const NOTE: &str = "/etc/codis/restart.json";
const SETTING: &str = "appendfsync";
const ALWAYS: &str = "always";

type Note = BTreeMap<String, String>;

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

async fn read(addr: &str, login: &Login) -> anyhow::Result<(Peer, String)> {
    let mut peer = Peer::connect_unchecked(addr, login, ANSWER_MAX).await?;
    let (_, value): (String, _) = peer.call(cmd("CONFIG").arg("GET").arg(SETTING)).await?;
    Ok((peer, value))
}

async fn set(peer: &mut Peer, value: &str) -> anyhow::Result<()> {
    peer.call::<()>(cmd("CONFIG").arg("SET").arg(SETTING).arg(value))
        .await?;
    // Its companion reads the saved value, and would otherwise report a slow disk.
    Ok(peer.call(cmd("CONFIG").arg("REWRITE")).await?)
}

/// Fails unless all these copies answer. A single one then syncs each write, until [`release`].
pub async fn secure(copies: &[String], login: &Login) -> anyhow::Result<()> {
    for addr in copies {
        let (mut peer, value) = read(addr, login).await?;
        if copies.len() == 1 && value != ALWAYS {
            let mut note = load()?;
            note.insert(addr.clone(), value);
            store(&note)?;
            set(&mut peer, ALWAYS).await?;
        }
    }
    Ok(())
}

/// Restores what this run or an interrupted one has changed, unless [`ALWAYS`] is `wanted` now.
pub async fn release(login: &Login, wanted: &BTreeMap<String, String>) -> anyhow::Result<()> {
    let is_wanted = wanted.get(SETTING).is_some_and(|it| it == ALWAYS);
    for (addr, earlier) in load()?.into_iter().filter(|_| !is_wanted) {
        let restore = async {
            let (mut peer, value) = read(&addr, login).await?;
            match value == ALWAYS {
                true => set(&mut peer, &earlier).await,
                false => Ok(()),
            }
        };
        if let Err(error) = restore.await {
            warn(&format!(
                "{addr} may sync each write until its next start ({error:#}). If it still runs, \
                 send it `CONFIG SET {SETTING} {earlier}`"
            ));
        }
    }
    store(&Note::new())
}
