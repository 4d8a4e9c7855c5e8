//! Loads a group, leaves only the wanted keys and libraries, and checks that the product has room.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use codis_backup::slots::SlotSet;
use codis_runtime::peer::{Login, Peer};
use codis_transfer::{Accepted, ELEMENT_LENGTH, Survey};
use redis::{Value, cmd};

use super::super::load::{Group, Loading};
use super::super::report;
use super::copy::{Final, retry};
use super::{Job, Restore, meter};
use crate::import::masters::Masters;
use crate::import::sources::{self, Source};

const SKEW_SECONDS_MAX: u64 = 60;
const PAGE_KEYS: u32 = 1000;
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// A group that is ready to be copied.
pub(crate) struct Selected {
    pub group: Group,
    /// The slots of the product that receive its keys or libraries.
    pub slots: SlotSet,
    /// Its keys, without those that are counted as present.
    pub keys: u64,
    /// The keys that the product has. A restore that overwrites them does not count them.
    pub present: u64,
}

/// What all groups together need of each master: its highest database, and bytes of memory.
#[derive(Default)]
pub(crate) struct Needs(BTreeMap<String, (Survey, u32, u64)>);

impl Needs {
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let obstacles = self.0.values().flat_map(|(survey, last_db, bytes)| {
            survey
                .obstacles_as_target(*last_db, *bytes)
                .into_iter()
                .chain(survey.state_obstacle())
        });
        let obstacles = Vec::from_iter(obstacles.map(|it| it.to_string()));
        ensure!(obstacles.is_empty(), obstacles.join("; "));
        Ok(())
    }
}

/// Connects to a server, and selects a database.
pub(crate) async fn connect((addr, login): (&str, &Login), db: u16) -> anyhow::Result<Peer> {
    let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await?;
    // The dashboard takes a writer without such a name for an application.
    let _optional = peer
        .call::<()>(cmd("CLIENT").arg(&["SETNAME", "codis-admin"]))
        .await;
    peer.call::<()>(cmd("SELECT").arg(db)).await?;
    Ok(peer)
}

/// The keys of one database, page by page.
pub(crate) struct Pages {
    pub peer: Peer,
    cursor: Option<u64>,
}

impl Pages {
    pub(super) async fn of(server: (&str, &Login), db: u16) -> anyhow::Result<Self> {
        Ok(Self {
            peer: connect(server, db).await?,
            cursor: Some(0),
        })
    }

    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Vec<Vec<u8>>>> {
        let Some(cursor) = self.cursor else {
            return Ok(None);
        };
        let mut scan = cmd("SCAN");
        scan.arg(cursor).arg("COUNT").arg(PAGE_KEYS);
        let (cursor, keys) = self.peer.call(&scan).await?;
        self.cursor = Some(cursor).filter(|it| *it != 0);
        Ok(Some(keys))
    }

    /// Returns the number of keys that it has deleted.
    pub(super) async fn delete(&mut self, keys: &[Vec<u8>]) -> anyhow::Result<u64> {
        match keys {
            [] => Ok(0),
            _ => Ok(self.peer.call(cmd("UNLINK").arg(keys)).await?),
        }
    }
}

/// Returns those of the keys that a server has.
pub(crate) async fn existing(peer: &mut Peer, keys: Vec<Vec<u8>>) -> anyhow::Result<Vec<Vec<u8>>> {
    let count = if keys.is_empty() {
        0
    } else {
        peer.call(cmd("EXISTS").arg(&keys)).await?
    };
    if count == keys.len() {
        return Ok(keys);
    }
    let (mut commands, mut found) = (redis::pipe(), Vec::new());
    if count > 0 {
        for key in &keys {
            commands.exists(key);
        }
        for (key, reply) in keys.into_iter().zip(peer.call_all(&commands).await?) {
            found.extend((reply.extract_error()? == Value::Int(1)).then_some(key));
        }
    }
    Ok(found)
}

/// Returns the databases that have keys.
pub(crate) async fn databases((addr, login): (&str, &Login)) -> anyhow::Result<Vec<u16>> {
    let names = sources::info(addr, login).await?.into_keys();
    Ok(names
        .filter_map(|it| it.strip_prefix("db")?.parse().ok())
        .collect())
}

/// Keys expire by the clock of the temporary server, so that must be about the master's.
async fn check_clock(source: (&str, &Login), (addr, login): (&str, &Login)) -> anyhow::Result<()> {
    let (here, there) = (
        sources::info(source.0, source.1).await?,
        sources::info(addr, login).await?,
    );
    let has_ttls = here.get("expired_keys").is_some_and(|it| it != "0")
        || here
            .values()
            .any(|it| it.starts_with("keys=") && !it.contains(",expires=0,"));
    let [own, other] = [here, there].map(|it| it.get("server_time_usec")?.parse::<u64>().ok());
    let seconds = own
        .zip(other)
        .map_or(0, |it| it.0.abs_diff(it.1) / 1_000_000);
    ensure!(
        seconds <= SKEW_SECONDS_MAX || !has_ttls,
        Final(format!(
            "the clocks of this host and of {addr} differ by {seconds} s, so keys would get \
             wrong TTLs: correct the clock"
        ))
    );
    Ok(())
}

impl Restore<'_> {
    /// Returns false if almost all keys are copied, so that the filter of the copy suffices.
    pub(super) fn must_scan(&self) -> bool {
        !self.request.is_whole() || self.wanted.missing || !self.wanted.confirm
    }

    pub(super) async fn select(&self, job: &Job<'_>) -> anyhow::Result<Selected> {
        let progress = &|bytes| self.meter.advance(bytes as u64 * meter::LOAD);
        let loading = Loading {
            reader: job.reader,
            group: job.group,
            place: job.place,
            progress,
        };
        let context = || format!("group {}", job.group);
        let group = Box::pin(loading.run(job.filter.clone()))
            .await
            .with_context(context)?;
        let (source, mut deleted) = (&group.source, 0);
        let select = async || {
            let masters = self.masters(job.slots).await?;
            self.select_libraries(source, &masters).await?;
            self.scan(job, (source, &masters), &mut deleted).await
        };
        let (mut slots, keys, overwritten) =
            retry(self.stop, select).await.with_context(context)?;
        if self.wanted.db.is_none() && self.wanted.pattern.is_none() {
            slots = job.slots;
        }
        Ok(Selected {
            group,
            slots,
            keys: keys.saturating_sub(overwritten),
            present: overwritten + deleted,
        })
    }

    /// Deletes the unwanted keys, and with `--missing` those that the product has. Returns the
    /// slots of the others, their number, and how many of them a counting run has found there.
    async fn scan(
        &self,
        job: &Job<'_>,
        (source, masters): (&Source, &Masters),
        deleted: &mut u64,
    ) -> anyhow::Result<(SlotSet, u64, u64)> {
        let count =
            async || anyhow::Ok(sources::keys_at(&source.addr, &source.login).await? as u64);
        let (mut slots, mut overwritten, mut seen) = (SlotSet::NONE, 0, 0);
        let show = self.meter.step(job.bytes * meter::SELECT, count().await?);
        for db in databases(source.server())
            .await?
            .into_iter()
            .filter(|_| self.must_scan())
        {
            let (mut pages, mut peers) = (Pages::of(source.server(), db).await?, BTreeMap::new());
            if self.wanted.db.is_some_and(|it| it != db) {
                pages.peer.call::<()>(cmd("FLUSHDB").arg("ASYNC")).await?;
            }
            while let Some(keys) = pages.next().await? {
                seen += keys.len() as u64;
                let (mut batches, mut unwanted) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
                for key in keys {
                    match (job.filter)(db.into(), &key)
                        .then(|| masters.of_key(db, &key))
                        .flatten()
                    {
                        None => unwanted.push(key),
                        Some(addr) => {
                            slots.insert(masters.pins.slot_of(db, &key));
                            batches.entry(addr).or_default().push(key);
                        }
                    }
                }
                pages.delete(&unwanted).await?;
                for (addr, keys) in batches
                    .into_iter()
                    .filter(|_| self.wanted.missing || !self.wanted.confirm)
                {
                    let peer = match peers.entry(addr) {
                        Entry::Occupied(known) => known.into_mut(),
                        Entry::Vacant(new) => new.insert(connect((addr, &self.login), db).await?),
                    };
                    let present = existing(peer, keys).await?;
                    match self.wanted.missing {
                        true => *deleted += pages.delete(&present).await?,
                        false => overwritten += present.len() as u64,
                    }
                }
                show(seen);
            }
        }
        Ok((slots, count().await?, overwritten))
    }

    /// Adds what a group needs of the masters. Keys that it overwrites count as free room.
    pub(super) async fn add_needs(
        &self,
        selected: &Selected,
        needs: &mut Needs,
    ) -> anyhow::Result<()> {
        let source = selected.group.source.server();
        let last_db = databases(source).await?.into_iter().max().unwrap_or(0);
        let measure = async || {
            let (masters, mut all) = (self.masters(selected.slots).await?, Vec::new());
            for addr in masters.addrs() {
                let survey = masters.survey(addr, &self.login).await?;
                check_clock(source, (addr, &self.login)).await?;
                let keys = (source, &masters.slots_of(addr));
                let bytes = survey
                    .needed_room(&self.login, keys, masters.may_evict)
                    .await?;
                all.push((survey, bytes.unwrap_or(0)));
            }
            Ok(all)
        };
        for (survey, bytes) in retry(self.stop, measure).await? {
            let need = needs.0.entry(survey.addr.clone()).or_insert((survey, 0, 0));
            (need.1, need.2) = (need.1.max(last_db.into()), need.2 + bytes);
        }
        Ok(())
    }

    /// Names what a group cannot bring back, and returns what it certainly loses.
    pub(super) async fn name_caveats(
        &self,
        job: &Job<'_>,
        selected: &Selected,
    ) -> anyhow::Result<Vec<String>> {
        // Such elements are copied by commands, which is safe.
        let accepted = Accepted::Words([ELEMENT_LENGTH.to_owned()].into());
        let search = async || {
            let masters = self.masters(selected.slots).await?;
            masters
                .caveats(&selected.group.source, &self.login, &accepted)
                .await
        };
        let mut losses = Vec::new();
        for caveat in retry(self.stop, search).await? {
            let text = format!("In group {}, {caveat}.", job.group);
            report(format_args!("warning: {text}"));
            losses.extend(caveat.is_loss().then_some(text));
        }
        Ok(losses)
    }

    /// A partial restore has no libraries, and no restore replaces one.
    async fn select_libraries(&self, source: &Source, masters: &Masters) -> anyhow::Result<()> {
        let mut peer = connect(source.server(), 0).await?;
        let mut own = libraries(&mut peer).await;
        own.remove(codis_core::copy::RECEIPT_LIBRARY);
        if own.is_empty() {
            return Ok(());
        } else if self.wanted.db.is_some() || self.wanted.pattern.is_some() {
            return Ok(peer.call(cmd("FUNCTION").arg("FLUSH")).await?);
        }
        for addr in masters.addrs() {
            for (name, code) in libraries(&mut connect((addr, &self.login), 0).await?).await {
                if own.get(&name).is_some_and(|it| *it != code) {
                    report(format_args!(
                        "warning: the cluster keeps its own code of the library {name}"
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
