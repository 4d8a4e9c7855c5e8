//! Checks that the sentinels of a source cannot replace it during the pause of the cut-over.
//!
//! Clients in Sentinel mode need those sentinels until they have moved. So they may keep watching,
//! if each of them would wait a day before it counts the source as down.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use codis_runtime::peer::{Login, Peer};
use codis_runtime::secret::Secret;
use codis_runtime::tls;
use codis_transfer::{Obstacle, Watcher};

use super::sources::{ANSWER_MAX, Source};

const DOWN_AFTER_MIN_MS: u64 = 86_400_000;
const PASSWORD: Secret = Secret::of("CODIS_FROM_SENTINEL_AUTH");

/// The fields of `SENTINEL MASTER`.
type Record = BTreeMap<String, String>;

/// Sentinels may promote a replica of a paused source.
#[derive(Debug, thiserror::Error)]
#[error("{obstacle}. Cause: {cause}")]
pub struct Armed {
    obstacle: Obstacle,
    cause: String,
}

/// Returns the `[USER:]PASSWORD` of the sentinels; empty for none.
pub fn auth() -> anyhow::Result<String> {
    Ok(PASSWORD.read(None)?.unwrap_or_default())
}

/// Returns the sentinels that watch a source.
pub async fn find(source: &Source) -> Result<Vec<Watcher>, codis_transfer::Error> {
    match source.is_file() {
        true => Ok(Vec::new()),
        false => codis_transfer::watchers(&source.addr, &source.login).await,
    }
}

/// Fails unless each of `watchers` shows that it cannot start a failover of the source.
pub async fn check(source: &Source, watchers: &[Watcher]) -> Result<(), Armed> {
    let addrs = watchers.iter().filter_map(|it| it.announced.as_ref());
    let count = BTreeSet::from_iter(addrs.map(|(addr, _)| addr)).len();
    for watcher in watchers {
        let judged = ask(source, watcher).await;
        if let Err(error) = judged.and_then(|it| judge(&it, source.run_id(), count)) {
            let sentinels = watchers.iter().map(|it| it.description.clone()).collect();
            let server = source.addr.clone();
            return Err(Armed {
                obstacle: Obstacle::Watched { server, sentinels },
                cause: format!("{}: {error:#}", watcher.description),
            });
        }
    }
    Ok(())
}

async fn ask(source: &Source, watcher: &Watcher) -> anyhow::Result<Record> {
    let announced = watcher.announced.as_ref();
    let (addr, name) = announced.context("it has announced no address, so it cannot be asked")?;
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
    let variable = PASSWORD.variable;
    answer.with_context(|| format!("cannot ask it; if it has a password, set {variable}"))
}

/// Judges the record of one of `count` sentinels that have been found.
fn judge(record: &Record, run_id: &str, count: usize) -> anyhow::Result<()> {
    let field = |name: &str| record.get(name).map_or("?", String::as_str);
    let (down_after, flags) = (field("down-after-milliseconds"), field("flags"));
    ensure!(
        field("runid") == run_id,
        "its master is another process, at {}:{}",
        field("ip"),
        field("port")
    );
    ensure!(
        down_after
            .parse()
            .is_ok_and(|it: u64| it >= DOWN_AFTER_MIN_MS),
        "its down-after-milliseconds is {down_after}"
    );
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
