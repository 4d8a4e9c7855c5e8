//! Leaves only the wanted keys and libraries in the temporary server.

use std::collections::BTreeMap;

use codis_core::glob;
use codis_core::slot::{SLOTS, SlotId};
use codis_runtime::peer::{Login, Peer};
use codis_transfer::Slots;
use redis::{Value, cmd};

use super::super::report;
use super::{Restore, STAGING};
use crate::dashboard::import::masters::Masters;
use crate::dashboard::import::sources::{self, Source};

/// The keys of the product's own steps.
const TEMPORARY: &[u8] = b"codis:tmp:";
const PAGE_KEYS: u32 = 1000;

/// The keys of one database, page by page.
pub struct Pages {
    pub peer: Peer,
    pattern: String,
    cursor: Option<u64>,
}

impl Pages {
    pub async fn of(server: (&str, &Login), db: u16, prefix: &str) -> anyhow::Result<Self> {
        Ok(Self {
            peer: Restore::connect(server, db).await?,
            pattern: format!("{prefix}*"),
            cursor: Some(0),
        })
    }

    pub async fn next(&mut self) -> anyhow::Result<Option<Vec<Vec<u8>>>> {
        let Some(cursor) = self.cursor else {
            return Ok(None);
        };
        let mut scan = cmd("SCAN");
        scan.arg(cursor)
            .arg("MATCH")
            .arg(&self.pattern)
            .arg("COUNT")
            .arg(PAGE_KEYS);
        let (cursor, keys) = self.peer.call(&scan).await?;
        self.cursor = Some(cursor).filter(|it| *it != 0);
        Ok(Some(keys))
    }

    /// Returns the number of keys that it has deleted.
    pub async fn delete(&mut self, keys: &[Vec<u8>]) -> anyhow::Result<u64> {
        match keys {
            [] => Ok(0),
            _ => Ok(self.peer.call(cmd("UNLINK").arg(keys)).await?),
        }
    }
}

/// Connections to the product's masters, in one database.
pub struct Owners<'a> {
    masters: &'a Masters,
    db: u16,
    peers: BTreeMap<&'a String, Peer>,
}

impl<'a> Owners<'a> {
    pub async fn connect(masters: &'a Masters, login: &Login, db: u16) -> anyhow::Result<Self> {
        let mut peers = BTreeMap::new();
        for addr in masters.addrs() {
            peers.insert(addr, Restore::connect((addr, login), db).await?);
        }
        Ok(Self { masters, db, peers })
    }

    /// Sends a command for each key to its owner. Returns the keys with the replies.
    pub async fn ask(
        &mut self,
        mut keys: Vec<Vec<u8>>,
        command: impl Fn(&[u8]) -> redis::Cmd,
    ) -> anyhow::Result<Vec<(Vec<u8>, Value)>> {
        let mut answers = Vec::new();
        for (addr, peer) in &mut self.peers {
            let own = Vec::from_iter(
                keys.extract_if(.., |it| self.masters.of_key(self.db, it) == Some(addr)),
            );
            if !own.is_empty() {
                let mut commands = redis::pipe();
                for key in &own {
                    commands.add_command(command(key));
                }
                answers.extend(own.into_iter().zip(peer.call_all(&commands).await?));
            }
        }
        Ok(answers)
    }
}

/// Returns the databases that have keys.
pub async fn databases((addr, login): (&str, &Login)) -> anyhow::Result<Vec<u16>> {
    let names = sources::info(addr, login).await?.into_keys();
    Ok(names
        .filter_map(|it| it.strip_prefix("db")?.parse().ok())
        .collect())
}

/// Returns the name that a staged key stands for.
pub fn unstaged(key: &[u8]) -> &[u8] {
    key.iter()
        .position(|it| *it == b'}')
        .map_or(key, |at| &key[at + 1..])
}

impl Restore<'_> {
    /// Returns the number of keys that are left, and of those that were dropped because the product
    /// has them.
    pub(super) async fn select(&self, source: &Source, group: u32) -> anyhow::Result<(u64, u64)> {
        let ranges = self.point.groups[&group].slots.iter();
        let slots = Slots::new(
            &self.point.pins,
            ranges.flat_map(|it| it.0..=it.1).filter_map(SlotId::new),
        );
        let (wanted, masters, mut present) = (self.wanted, self.settled_masters().await?, 0);
        for db in databases(source.server()).await? {
            let mut pages = Pages::of(source.server(), db, "").await?;
            if wanted.db.is_some_and(|it| it != db) || !slots.has_database(db.into()) {
                pages.peer.call::<()>(cmd("FLUSHDB").arg("ASYNC")).await?;
                continue;
            }
            let is_wanted = |key: &Vec<u8>| {
                slots.has_key(db.into(), key)
                    && !key.starts_with(TEMPORARY)
                    && wanted
                        .pattern
                        .as_ref()
                        .is_none_or(|it| glob::matches(it.as_bytes(), key))
            };
            let mut owners = match wanted.missing || !wanted.confirm {
                true => Some(Owners::connect(&masters, &self.login, db).await?),
                false => None,
            };
            while let Some(keys) = pages.next().await? {
                let (keys, unwanted): (Vec<_>, Vec<_>) = keys.into_iter().partition(is_wanted);
                pages.delete(&unwanted).await?;
                let Some(owners) = &mut owners else {
                    continue;
                };
                let mut existing = Vec::new();
                for (key, reply) in owners.ask(keys, |it| cmd("EXISTS").arg(it).take()).await? {
                    existing.extend((reply.extract_error()? == Value::Int(1)).then_some(key));
                }
                present += pages.delete(&existing).await?;
            }
            if wanted.missing && wanted.confirm {
                stage(Pages::of(source.server(), db, "").await?).await?;
            }
        }
        self.select_libraries(source, &masters).await?;
        Ok((
            sources::keys_at(&source.addr, &source.login).await? as u64,
            present,
        ))
    }

    /// A partial restore has no libraries, and no restore replaces one.
    async fn select_libraries(&self, source: &Source, masters: &Masters) -> anyhow::Result<()> {
        let mut peer = Self::connect(source.server(), 0).await?;
        let mut own = libraries(&mut peer).await;
        own.remove(codis_core::copy::RECEIPT_LIBRARY);
        if own.is_empty() {
            return Ok(());
        } else if self.wanted.db.is_some() || self.wanted.pattern.is_some() {
            return Ok(peer.call(cmd("FUNCTION").arg("FLUSH")).await?);
        }
        for addr in masters.addrs() {
            for (name, code) in libraries(&mut Self::connect((addr, &self.login), 0).await?).await {
                if own.get(&name).is_some_and(|it| *it != code) {
                    report(format_args!(
                        "warning: the product keeps its own code of the library {name}"
                    ));
                    peer.call::<()>(cmd("FUNCTION").arg("DELETE").arg(&name))
                        .await?;
                    own.remove(&name);
                }
            }
        }
        Ok(())
    }
}

/// Returns the code of each library. The copy reports a server that refuses this.
async fn libraries(peer: &mut Peer) -> BTreeMap<String, Value> {
    let listed = peer
        .call::<Vec<BTreeMap<String, Value>>>(cmd("FUNCTION").arg("LIST").arg("WITHCODE"))
        .await;
    let library = |mut it: BTreeMap<String, Value>| {
        Some((
            redis::from_redis_value(it.remove("library_name")?).ok()?,
            it.remove("library_code")?,
        ))
    };
    listed.into_iter().flatten().filter_map(library).collect()
}

/// Renames each key to a temporary name of the same slot.
async fn stage(mut pages: Pages) -> anyhow::Result<()> {
    let mut tags = BTreeMap::new();
    for tag in (0_u32..).map(|it| it.to_string()) {
        tags.entry(SlotId::of_key(tag.as_bytes())).or_insert(tag);
        if tags.len() == SLOTS {
            break;
        }
    }
    while let Some(keys) = pages.next().await? {
        let mut commands = redis::pipe();
        for key in keys.iter().filter(|it| !it.starts_with(TEMPORARY)) {
            let prefix = format!("{STAGING}{{{}}}", tags[&SlotId::of_key(key)]);
            commands
                .cmd("RENAME")
                .arg(key)
                .arg([prefix.as_bytes(), key].concat());
        }
        if !commands.is_empty() {
            // A key may have expired, or be listed twice.
            for error in pages
                .peer
                .call_all(&commands)
                .await?
                .into_iter()
                .filter_map(|it| it.extract_error().err())
            {
                anyhow::ensure!(error.to_string().contains("no such key"), error);
            }
        }
    }
    Ok(())
}
