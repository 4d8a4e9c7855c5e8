//! `backup restore`: finds the cut, and restores one group after another.

mod copy;
mod select;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_core::api::DatabaseStatus;
use codis_core::model::ActionState;
use codis_runtime::peer::{Login, Peer};
use jiff::Timestamp;
use serde::Serialize;

use super::catalog::{self, Backup};
use super::index::{EARLIER_MS_MAX, Index, LATER_MS_MAX, Point};
use super::spool::Spool;
use super::stage::{self, Staged};
use super::target::Target;
use super::{list, report};
use crate::command::Restoring;
use crate::dashboard::Dashboard;
use crate::dashboard::import::masters::Masters;
use crate::output::{Answer, local_time};
use crate::progress::Bar;

pub const INCOMPLETE: &str = "the restore is incomplete: repeat this command. Cause";
const UNCHANGED: &str = "nothing was changed";
/// The names of keys that are being restored with `--missing`.
const STAGING: &str = "codis:tmp:restore:";
const MIGRATIONS_MAX: Duration = Duration::from_secs(600);
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// What a restore has done, or would do.
#[derive(Debug, Default, Serialize)]
struct Outcome {
    id: String,
    time_ms: i64,
    confirmed: bool,
    /// The keys that are written.
    keys: u64,
    /// The keys that the product has already. A restore that overwrites them does not count them.
    present: u64,
    /// The keys that clients may have changed before the comparison.
    unverified: u64,
}

/// What the restore of each group needs.
struct Restore<'a> {
    dashboard: &'a Dashboard,
    login: Login,
    wanted: &'a Restoring,
    point: &'a Point,
}

pub async fn run(dashboard: &Dashboard, wanted: &Restoring) -> anyhow::Result<Answer> {
    let (target, spool) = (Target::open(&wanted.target)?, Spool::temporary(u64::MAX)?);
    let pattern = wanted.pattern.as_deref().unwrap_or_default();
    ensure!(
        codis_core::glob::is_bounded(pattern.as_bytes()),
        "the pattern is too long"
    );
    let login = Login::from_environment(None)?;
    let (backup, indexes, point, is_chosen) = find(&target, wanted).await.context(UNCHANGED)?;
    let restore = Restore {
        dashboard,
        login,
        wanted,
        point: &point,
    };
    restore.masters().await.context(UNCHANGED)?;
    let groups = prepare((&target, &backup), &indexes, &point, &spool)
        .await
        .context(UNCHANGED)?;
    let mut outcome = Outcome {
        id: backup.id,
        time_ms: point.time_ms,
        confirmed: wanted.confirm,
        ..Outcome::default()
    };
    let work = async {
        restore.pin().await?;
        for (group, staged) in groups {
            restore
                .group(group, staged, &mut outcome)
                .await
                .with_context(|| format!("group {group}"))?;
        }
        anyhow::Ok(())
    };
    let worked = work.await;
    let swept = match wanted.missing && wanted.confirm {
        true => restore.sweep().await,
        false => Ok(()),
    };
    worked.and(swept).context(if wanted.confirm {
        INCOMPLETE
    } else {
        UNCHANGED
    })?;
    let is_whole = wanted.db.is_none() && wanted.pattern.is_none();
    // After a total loss, the timer may have saved the new, empty product.
    ensure!(
        !is_chosen || !is_whole || outcome.keys + outcome.present > 0,
        "the newest backup, {}, has no keys: choose an older one with --id or --time",
        outcome.id
    );
    Answer::lines(outcome.describe(wanted), &outcome)
}

impl Outcome {
    fn describe(&self, wanted: &Restoring) -> String {
        let Self {
            id,
            keys,
            present,
            unverified,
            ..
        } = self;
        let time = if self.time_ms == 0 {
            String::new()
        } else {
            format!(", as of {}", local_time(self.time_ms / 1000))
        };
        let what = match (wanted.confirm, wanted.missing) {
            (true, true) => format!("restored {keys} keys, and left {present} that exist"),
            (true, false) => format!("restored {keys} keys"),
            (false, true) => format!("would create {keys} keys, and leave {present} that exist"),
            (false, false) => format!("would create {keys} keys, and overwrite {present}"),
        };
        let end = match (wanted.confirm, unverified) {
            (false, _) => "\nNothing was changed; add --confirm.".to_owned(),
            (true, 0) => String::new(),
            (true, _) => format!("\n{unverified} of them differ by now, and clients were writing."),
        };
        format!("backup {id}{time}: {what}{end}\n")
    }
}

/// Returns the backup, its indexes up to the cut, the cut, and whether it is just the newest of
/// several.
async fn find(
    target: &Target,
    wanted: &Restoring,
) -> anyhow::Result<(Backup, Vec<Index>, Point, bool)> {
    let mut all = catalog::some(target, wanted.id.as_deref()).await?;
    let (backup, time_ms, is_chosen) = if let Some(time) = wanted.time {
        (covering(all, time)?, time.as_millisecond(), false)
    } else {
        let end = |(id, it): &(String, anyhow::Result<Backup>)| {
            it.as_ref()
                .map_or(super::index::time_of(id).unwrap_or(0), |it| {
                    it.last.end_ms()
                })
        };
        all.sort_by_key(end);
        let (id, newest) = all.pop().context("no backup")?;
        let newest = newest.with_context(|| {
            format!("backup {id} is unusable: choose another with --id or --time")
        })?;
        if wanted.id.is_some() {
            (newest, i64::MIN, false)
        } else {
            ensure!(
                all.is_empty() || newest.last.end_ms() < super::now_ms() + super::SKEW_MS_MAX,
                "{id} is dated in the future, so the newest backup is unknown: choose one with --id"
            );
            if let Some(number) = newest.hole {
                let name = super::index::name(number);
                bail!(
                    "{target}/{id}/{name} is damaged or missing: choose an earlier time with --time"
                );
            }
            let end = newest.last.end_ms();
            (newest, end, !all.is_empty())
        }
    };
    let indexes = backup.indexes(target, time_ms).await?;
    let cuts = || indexes.iter().flat_map(|it| &it.cuts);
    let earlier =
        cuts().rfind(|it| (time_ms.saturating_sub(EARLIER_MS_MAX)..=time_ms).contains(&it.time_ms));
    let later = || {
        cuts().find(|it| {
            it.time_ms > time_ms && (wanted.time.is_none() || it.time_ms <= time_ms + LATER_MS_MAX)
        })
    };
    let point = earlier
        .or_else(later)
        .context("the backup has no cut for that time")?
        .clone();
    if backup.manifest.files.iter().any(|it| it.sha256.is_empty()) {
        report(format_args!("warning: {target} has no checksums"));
    }
    Ok((backup, indexes, point, is_chosen))
}

/// Returns the newest backup that has this time.
fn covering(all: Vec<(String, anyhow::Result<Backup>)>, time: Timestamp) -> anyhow::Result<Backup> {
    let (time_ms, mut spans, mut hints) = (time.as_millisecond(), Vec::new(), Vec::new());
    for (id, backup) in all.into_iter().rev() {
        match backup {
            Ok(backup) if backup.last.covers(time_ms) => return Ok(backup),
            Ok(backup) => spans.extend(backup.last.spans_ms),
            Err(error) => hints.push(format!("; backup {id} is unusable: {error:#}")),
        }
    }
    let before = spans
        .iter()
        .filter(|it| it.1 < time_ms)
        .max_by_key(|it| it.1);
    let after = spans.iter().filter(|it| it.0 > time_ms).min();
    let nearest = [
        before.map(|it| list::seconds(*it)[1].clone()),
        after.map(|it| list::seconds(*it)[0].clone()),
    ];
    let nearest = Vec::from_iter(
        nearest
            .into_iter()
            .flatten()
            .map(|it| format!("--time '{it}'")),
    );
    let time = local_time(time.as_second());
    bail!(
        "no backup has {time}; the nearest are: {}{}",
        nearest.join(" and "),
        hints.concat()
    )
}

/// Checks all files that the cut needs.
async fn prepare(
    from @ (_, backup): (&Target, &Backup),
    indexes: &[Index],
    point: &Point,
    spool: &Spool,
) -> anyhow::Result<Vec<(u32, Staged)>> {
    for file in backup.manifest.files.iter().filter(|it| it.part.is_none()) {
        stage::copy(from, file, 0, &mut std::io::sink()).await?;
    }
    let (bar, mut groups) = (Bar::new("groups checked", point.groups.len()), Vec::new());
    for (&group, place) in &point.groups {
        groups.push((
            group,
            Staged::new(from, &stage::needed(indexes, group, place)?, spool).await?,
        ));
        bar.step();
    }
    Ok(groups)
}

impl Restore<'_> {
    /// Waits until no slot migrates.
    async fn masters(&self) -> anyhow::Result<Masters> {
        for second in 0..MIGRATIONS_MAX.as_secs() {
            let stats = self.dashboard.fresh_stats().await?;
            if (stats.slots.iter()).all(|it| it.action.state == ActionState::Nothing) {
                return Masters::of(&stats);
            } else if stats.slot_action.disabled {
                break;
            } else if second == 0 {
                report("waiting until the migrations have finished");
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let text = "migrations are paused or slow: finish them, or run codis-admin slots cancel \
                    0-1023";
        bail!(copy::Final(text.to_owned()))
    }

    /// Connects to a server, and selects a database.
    async fn connect((addr, login): (&str, &Login), db: u16) -> anyhow::Result<Peer> {
        let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await?;
        peer.call::<()>(redis::cmd("SELECT").arg(db)).await?;
        Ok(peer)
    }

    /// Pins the databases that were pinned, if they are empty.
    async fn pin(&self) -> anyhow::Result<()> {
        let stats = self.dashboard.fresh_stats().await?;
        let (databases, mut empty) = (DatabaseStatus::all(&stats), BTreeMap::<_, Vec<_>>::new());
        for (db, slot) in self.point.pins.iter() {
            if stats.pins.slot(db).is_some() || self.wanted.db.is_some_and(|it| it != db) {
                continue;
            }
            match databases.iter().any(|it| it.db == db && it.keys > Some(0)) {
                true => report(format_args!(
                    "warning: database {db} was pinned, and stays sharded because it has keys"
                )),
                false => empty.entry(slot.get()).or_default().push(db.to_string()),
            }
        }
        for (slot, dbs) in empty.into_iter().filter(|_| self.wanted.confirm) {
            let dbs = dbs.join(",");
            let path = self.dashboard.path("db/pin", &[&dbs]) + &format!("?slot={slot}");
            self.dashboard.put_path::<serde_json::Value>(&path).await?;
            report(format_args!("pinned database {dbs}, as in the backup"));
        }
        Ok(())
    }

    async fn group(&self, group: u32, staged: Staged, outcome: &mut Outcome) -> anyhow::Result<()> {
        let source = [staged.load().await?];
        let (keys, present) = self.select(&source[0], group).await?;
        outcome.present += present;
        if !self.wanted.confirm {
            outcome.keys += keys;
            return Ok(());
        }
        let copied = self.copy(&source).await?;
        outcome.keys += keys.saturating_sub(copied.present);
        outcome.present += copied.present;
        outcome.unverified += copied.unverified;
        report(format_args!("restored {keys} keys of group {group}"));
        Ok(())
    }
}
