//! Checks that the sentinels of a source cannot replace it during the pause of the cut-over.
//!
//! Clients in Sentinel mode need those sentinels until they have moved. So they may keep watching,
//! if each of them would wait a day before it counts the source as down. They must also keep
//! answering: a sentinel that has left a source may have replaced it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, ensure};
use codis_runtime::peer::{Login, Peer};
use codis_runtime::secret::Secret;
use codis_runtime::tls;
use codis_transfer::Watcher;
use futures_util::future::join_all;

use super::sources::{ANSWER_MAX, Source};

const DOWN_AFTER_MIN_MS: u64 = 86_400_000;
const PASSWORD: Secret = Secret::of("CODIS_FROM_SENTINEL_AUTH");

/// The fields of `SENTINEL MASTER`.
type Record = BTreeMap<String, String>;

/// The sentinels that have announced themselves at a source during this import.
#[derive(Debug, Default)]
pub(crate) struct Known(Mutex<BTreeSet<Watcher>>);

/// Why the sentinels of a source prevent a cut-over.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Danger {
    #[error(
        "the sentinels have replaced {server} by {master}, which has newer writes: import from \
         that master; this cluster keeps the keys that were copied"
    )]
    Replaced { server: String, master: String },
    #[error(
        "cannot ask the sentinel {0}, which may have replaced the source: {1:#}. Start it or \
         repair the network, or else import again. If it has a password, set {variable}",
        variable = PASSWORD.variable
    )]
    Silent(String, anyhow::Error),
    #[error("the sentinel {0} could replace the source during the pause: {1:#}")]
    Armed(String, anyhow::Error),
}

/// Returns the `[USER:]PASSWORD` of the sentinels; empty for none.
pub(crate) fn auth() -> anyhow::Result<String> {
    Ok(PASSWORD.read(None)?.unwrap_or_default())
}

/// Returns the sentinels that watch a source, or have done so during this import.
pub(crate) async fn find(source: &Source) -> Result<Vec<Watcher>, codis_transfer::Error> {
    if source.is_file() {
        return Ok(Vec::new());
    }
    let found = codis_transfer::watchers(&source.addr, &source.login).await?;
    let (announced, others): (Vec<_>, _) = found.into_iter().partition(|it| it.announced.is_some());
    Ok([source.sentinels.add(announced), others].concat())
}

impl Known {
    pub(super) fn is_empty(&self) -> bool {
        self.add(Vec::new()).is_empty()
    }

    /// Adds sentinels, and returns all.
    fn add(&self, found: Vec<Watcher>) -> Vec<Watcher> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.extend(found);
        known.iter().cloned().collect()
    }
}

/// Fails unless each of `watchers` shows that it cannot start a failover of the source.
pub(crate) async fn check(source: &Source, watchers: &[Watcher]) -> Result<(), Danger> {
    let addrs = watchers.iter().filter_map(|it| it.announced.as_ref());
    let count = BTreeSet::from_iter(addrs.map(|(addr, _)| addr)).len();
    for (name, record) in records(source, watchers).await? {
        judge(&record, source.run_id(), count).map_err(|why| Danger::Armed(name, why))?;
    }
    Ok(())
}

/// Fails unless each known sentinel confirms the source as its master. It works during a pause.
pub(crate) async fn check_master(source: &Source) -> Result<(), Danger> {
    let known = source.sentinels.add(Vec::new());
    for (name, record) in records(source, &known).await? {
        confirm(&record, source.run_id()).map_err(|why| Danger::Armed(name, why))?;
    }
    Ok(())
}

/// Returns the description and the record of each sentinel. A replacement outranks other errors.
async fn records(source: &Source, watchers: &[Watcher]) -> Result<Vec<(String, Record)>, Danger> {
    let answers = join_all(watchers.iter().map(|it| ask(source, it))).await;
    // A sentinel that has just started knows no run id yet.
    let is_other = |it: &&Record| !["", source.run_id()].contains(&field(it, "runid"));
    if let Some(record) = answers.iter().flatten().find(is_other) {
        let master = format!("{}:{}", field(record, "ip"), field(record, "port"));
        let server = source.addr.clone();
        return Err(Danger::Replaced { server, master });
    }
    let names = watchers.iter().map(|it| it.description.clone());
    let named = names.zip(answers).map(|(name, answer)| match answer {
        Ok(record) => Ok((name, record)),
        Err(why) => Err(Danger::Silent(name, why)),
    });
    named.collect()
}

fn field<'a>(record: &'a Record, name: &str) -> &'a str {
    record.get(name).map_or("", String::as_str)
}

async fn ask(source: &Source, watcher: &Watcher) -> anyhow::Result<Record> {
    let announced = watcher.announced.as_ref();
    let (addr, name) = announced.context("it has announced no address")?;
    let addr = addr.to_string();
    tls::set_dialer(&addr, tls::redis_dialer(&source.addr));
    let auth = auth()?;
    // A password may contain a colon, so both readings are tried.
    let as_user = auth
        .split_once(':')
        .map(|(user, pass)| Login::of_product(user, pass, ""));
    let call = async |login: &Login| {
        let mut peer = Peer::connect_as(&addr, login, ANSWER_MAX).await?;
        peer.call(redis::cmd("SENTINEL").arg("MASTER").arg(name))
            .await
    };
    let answer = match (call(&Login::of_product("", "", &auth)).await, as_user) {
        (Err(_), Some(login)) => call(&login).await,
        (answer, _) => answer,
    };
    Ok(answer?)
}

/// Fails unless a sentinel has the process `run_id` as its master, and is not replacing it.
fn confirm(record: &Record, run_id: &str) -> anyhow::Result<()> {
    let is_same = field(record, "runid") == run_id;
    ensure!(is_same, "it has not identified its master yet");
    let mut flags = field(record, "flags").split(',');
    let is_replacing = flags.any(|it| it == "failover_in_progress");
    ensure!(!is_replacing, "it has begun a failover");
    Ok(())
}

/// Judges the record of one of `count` sentinels that have been found.
fn judge(record: &Record, run_id: &str, count: usize) -> anyhow::Result<()> {
    let field = |name| field(record, name);
    let (down_after, flags) = (field("down-after-milliseconds"), field("flags"));
    ensure!(
        down_after
            .parse()
            .is_ok_and(|it: u64| it >= DOWN_AFTER_MIN_MS),
        "its down-after-milliseconds is {down_after}. Run `SENTINEL SET {} \
         down-after-milliseconds {DOWN_AFTER_MIN_MS}` on each sentinel",
        field("name")
    );
    confirm(record, run_id)?;
    ensure!(flags == "master", "it shows the master as {flags}");
    let others = field("num-other-sentinels");
    ensure!(
        others.parse().is_ok_and(|it: usize| it < count),
        "it knows {others} other sentinels, and not all of them run: start them, or run \
         `SENTINEL RESET NAME` if they are permanently gone"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_run_id_without_a_failover_confirms_a_master() {
        for (id, flags, is_confirmed) in [
            ("id", "master,disconnected", true),
            ("", "master", false),
            ("id", "master,failover_in_progress", false),
        ] {
            let fields = [("runid", id), ("flags", flags)];
            let record = fields.map(|(key, value)| (key.to_owned(), value.to_owned()));
            assert_eq!(confirm(&record.into(), "id").is_ok(), is_confirmed);
        }
    }

    #[test]
    fn only_a_patient_sentinel_of_this_process_and_without_absent_peers_is_harmless() {
        let judged = |key: &str, value: &str| {
            let fields = [
                ("runid", "id"),
                ("flags", "master"),
                ("down-after-milliseconds", "86400000"),
                ("num-other-sentinels", "2"),
                (key, value),
            ];
            let record = fields.map(|(key, value)| (key.to_owned(), value.to_owned()));
            judge(&record.into(), "id", 3)
        };
        judged("quorum", "2").unwrap();
        for (key, value) in [
            ("runid", "other"),
            ("flags", "master,failover_in_progress"),
            ("down-after-milliseconds", "300000"),
            ("down-after-milliseconds", ""),
            ("num-other-sentinels", "3"),
        ] {
            assert!(judged(key, value).is_err(), "{key}");
        }
    }
}
