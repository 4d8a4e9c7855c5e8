//! `backup restore`: checks each group that the plan needs, and then copies one after another.

mod clean;
mod copy;
mod meter;
mod newer;
mod select;
mod words;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_backup::catalog::Catalog;
use codis_backup::index::{Place, Point};
use codis_backup::plan::{self, Plan, Request};
use codis_backup::slots::SlotSet;
use codis_core::api::{DatabaseStatus, Restored};
use codis_core::model::ActionState;
use codis_core::pins::Pins;
use codis_runtime::peer::Login;
use codis_transfer::KeyFilter;
use meter::Meter;
use select::{Needs, Selected};
use tokio_util::sync::CancellationToken;
use words::Outcome;

use super::catalog::{self, Depth};
use super::reader::{self, Reader};
use super::target::Target;
use super::{now_ms, product, report, unless};
use crate::command::BackupRestore;
use crate::dashboard::Dashboard;
use crate::import::masters::Masters;
use crate::output::Answer;

pub(crate) const INCOMPLETE: &str = "the restore is incomplete: repeat this command. Cause";
const UNCHANGED: &str = "nothing was changed";
/// The keys of the product's own steps.
const TEMPORARY: &[u8] = b"codis:tmp:";
const MIGRATIONS_MAX: Duration = Duration::from_secs(600);
/// Temporary servers with this much memory in all stay loaded after their check.
const KEPT_BYTES_MAX: u64 = 128 << 20;

/// What the restore of each group needs.
struct Restore<'a> {
    dashboard: &'a Dashboard,
    login: Login,
    wanted: &'a BackupRestore,
    request: &'a Request,
    /// The pins of the product once the restore has added those of the backup.
    pins: Pins,
    meter: Meter,
    stop: &'a CancellationToken,
}

/// One group at one cut.
struct Job<'a> {
    reader: &'a Reader<'a>,
    group: u32,
    place: &'a Place,
    /// The slots of the product that can receive its keys.
    slots: SlotSet,
    filter: KeyFilter,
    /// The size of its snapshot and its stream.
    bytes: u64,
}

pub(crate) async fn run(
    dashboard: &Dashboard,
    wanted: &BackupRestore,
    stop: &CancellationToken,
) -> anyhow::Result<Answer> {
    let (target, login) = (
        Target::open(&wanted.target)?,
        Login::from_environment(None)?,
    );
    let request = request(dashboard, wanted).await.context(UNCHANGED)?;
    let catalog = unless(stop, read_catalog(&target, wanted))
        .await
        .context(UNCHANGED)?;
    let plan = plan::plan(&catalog, &request, now_ms());
    let plan = plan
        .map_err(|it| words::refusal(&it, (&target, wanted), &request, &dashboard.addrs.join(",")))
        .context(UNCHANGED)?;
    // Only the newest time can have later writes.
    let is_newest =
        wanted.id.is_none() && wanted.time.is_none() && plan.pieces[0].older_ms.is_none();
    let mut readers = Vec::from_iter(
        plan.pieces
            .iter()
            .map(|it| Reader::new(&target, it.backup, it.moment)),
    );
    readers[0].reads_to_end = is_newest;
    let cuts = unless(stop, cuts(&readers)).await.context(UNCHANGED)?;
    let mut outcome = Outcome::new(&plan, &cuts, wanted);
    let mut places = Vec::from_iter(cuts.iter().map(|cut| Vec::from_iter(cut.groups.clone())));
    if is_newest {
        let found = newer::find(
            &readers[0],
            &cuts[0],
            request.slots_under(&cuts[0].pins),
            wanted.newer,
        );
        let found = unless(stop, found).await.context(UNCHANGED)?;
        outcome.newer = newer::Summary::of(&found, wanted.newer);
        if wanted.newer {
            found.extend(&mut places[0]);
        }
    }
    words::announce(&plan, (&target, wanted), &request);
    let pins = pins_after(dashboard, &request, &cuts[0].pins)
        .await
        .context(UNCHANGED)?;
    let restore = Restore {
        dashboard,
        login,
        wanted,
        request: &request,
        pins,
        meter: Meter::new(),
        stop,
    };
    let jobs = restore
        .jobs(&plan, &readers, &cuts, &places)
        .await
        .context(UNCHANGED)?;
    let has_older = catalog.backups.len() > 1 || wanted.slots.is_some();
    let work = restore.execute(&jobs, (&target, &plan), has_older, &mut outcome);
    restore.meter.show_during(work).await?;
    let is_whole = plan.missing.is_empty()
        && outcome.doubts.is_empty()
        && outcome.newer.as_ref().is_none_or(newer::Summary::is_whole);
    Ok(Answer::lines(outcome.describe(wanted), &outcome)?.unwell_if(!is_whole))
}

async fn read_catalog(target: &Target, wanted: &BackupRestore) -> anyhow::Result<Catalog> {
    let depth = match wanted.id.is_some() && !wanted.mixed {
        true => Depth::Newest,
        false => Depth::All,
    };
    catalog::read(target, depth)
        .await
        .inspect(catalog::warn_of_unusable)
}

async fn request(dashboard: &Dashboard, wanted: &BackupRestore) -> anyhow::Result<Request> {
    let pattern = wanted.pattern.as_deref().unwrap_or_default();
    ensure!(
        codis_core::glob::is_bounded(pattern.as_bytes()),
        "the pattern is too long"
    );
    let mut request = Request {
        product_id: product::id(dashboard).await?,
        ..Request::default()
    };
    (request.id, request.time_ms) = (wanted.id.clone(), wanted.time.map(|it| it.as_millisecond()));
    (request.occurrence, request.is_mixed) = (wanted.occurrence, wanted.mixed);
    (request.slots, request.db, request.pattern) =
        (wanted.slots, wanted.db, wanted.pattern.clone());
    Ok(request)
}

/// Returns the cut of each piece, and checks the files that no group has.
async fn cuts(readers: &[Reader<'_>]) -> anyhow::Result<Vec<Point>> {
    let mut cuts = Vec::new();
    for reader in readers {
        let others = reader
            .backup
            .manifest
            .files
            .iter()
            .filter(|it| it.part.is_none());
        reader::check(reader.folder(), others).await?;
        cuts.push(reader.cut().await?);
    }
    Ok(cuts)
}

/// Returns the pins of the product, and those of the backup whose databases are empty.
async fn pins_after(
    dashboard: &Dashboard,
    request: &Request,
    saved: &Pins,
) -> anyhow::Result<Pins> {
    let stats = dashboard.fresh_stats().await?;
    let (databases, mut pins) = (
        DatabaseStatus::all(&stats),
        Vec::from_iter(stats.pins.iter()),
    );
    for (db, slot) in saved.iter().filter(|it| stats.pins.slot(it.0).is_none()) {
        if request.db.is_some_and(|it| it != db)
            || request.slots.is_some_and(|it| !it.contains(slot))
        {
            continue;
        }
        match databases.iter().any(|it| it.db == db && it.keys > Some(0)) {
            true => report(format_args!(
                "warning: database {db} was pinned, and stays sharded because it has keys"
            )),
            false => pins.push((db, slot)),
        }
    }
    let pins = Pins::from_iter(pins);
    if request.slots.is_some() && pins != *saved {
        report(
            "warning: the pins differ from those of the backup, and --slots selects only the \
             keys that are in these slots under both",
        );
    }
    Ok(pins)
}

impl Restore<'_> {
    /// Checks the jobs, and writes their keys if that is confirmed.
    async fn execute(
        &self,
        jobs: &[Job<'_>],
        (target, plan): (&Target, &Plan<'_>),
        has_older: bool,
        outcome: &mut Outcome,
    ) -> anyhow::Result<()> {
        let wanted = self.wanted;

        let checked = unless(self.stop, Box::pin(self.check(jobs, outcome))).await;
        let (loaded, keys) = checked.context(UNCHANGED)?;
        // After a loss, the timer or the follower may have saved the empty servers.
        let is_chosen = wanted.id.is_none() && wanted.time.is_none() && has_older;
        ensure!(
            keys > 0 || !is_chosen || wanted.db.is_some() || wanted.pattern.is_some(),
            "the newest backup, {}, has no keys to restore: choose an earlier --time or --id",
            outcome.id
        );
        if !wanted.confirm {
            return Ok(());
        }
        self.audit(&format!("began {}", outcome.summary(target, wanted)), None)
            .await;
        let written = Box::pin(self.write(jobs.iter().zip(loaded), outcome)).await;
        let (end, mark) = if written.is_ok() {
            ("finished", plan.mark.as_ref())
        } else {
            ("failed", None)
        };
        self.audit(
            &format!("{end} {} with {} keys", outcome.id, outcome.keys),
            mark,
        )
        .await;
        written.context(INCOMPLETE)
    }

    /// Returns the groups that can have wanted keys.
    async fn jobs<'a>(
        &self,
        plan: &Plan<'_>,
        readers: &'a [Reader<'a>],
        cuts: &'a [Point],
        places: &'a [Vec<(u32, Place)>],
    ) -> anyhow::Result<Vec<Job<'a>>> {
        let mut jobs = Vec::new();
        for (((piece, reader), cut), places) in
            plan.pieces.iter().zip(readers).zip(cuts).zip(places)
        {
            for &(group, ref place) in places {
                let saved = place.slots & piece.slots & self.request.slots_under(&cut.pins);
                if saved.is_empty() {
                    continue;
                }
                let slots = if cut.pins == self.pins {
                    saved
                } else {
                    self.request.slots_under(&self.pins)
                };
                let ([own, newest, live], request) = (
                    [&cut.pins, &cuts[0].pins, &self.pins].map(Pins::clone),
                    self.request.clone(),
                );
                let is_wanted = move |db: u16, key: &[u8]| {
                    saved.contains(own.slot_of(db, key))
                        && (live.slot(db) == own.slot(db) || slots.contains(live.slot_of(db, key)))
                        // A database was empty when its pin changed.
                        && newest.slot(db) == own.slot(db)
                        && !key.starts_with(TEMPORARY)
                        && request.matches(db, key)
                };
                let filter: KeyFilter =
                    Arc::new(move |db, key| db.try_into().is_ok_and(|db| is_wanted(db, key)));
                let bytes = reader
                    .needed(group, place)
                    .await?
                    .iter()
                    .map(|it| it.1)
                    .sum();
                jobs.push(Job {
                    reader,
                    group,
                    place,
                    slots,
                    filter,
                    bytes,
                });
            }
        }
        Ok(jobs)
    }

    /// Loads each group, and checks that the product can take all of them. Returns the servers that
    /// stay loaded, and the number of keys.
    async fn check(
        &self,
        jobs: &[Job<'_>],
        outcome: &mut Outcome,
    ) -> anyhow::Result<(Vec<Option<Selected>>, u64)> {
        for (place, job) in jobs.iter().enumerate() {
            let writing = meter::COPY + meter::COMPARE + if place > 0 { meter::LOAD } else { 0 };
            let selecting = if self.must_scan() { meter::SELECT } else { 0 };
            self.meter.expect(
                job.bytes * (meter::LOAD + selecting + writing * u64::from(self.wanted.confirm)),
            );
        }
        self.masters(SlotSet::ALL).await?;
        let (mut loaded, mut needs, mut keys, mut memory) = (Vec::new(), Needs::default(), 0, 0);
        for (place, job) in jobs.iter().enumerate().rev() {
            let selected = self.select(job).await?;
            outcome.doubts.extend(selected.group.doubt.clone());
            self.add_needs(&selected, &mut needs).await?;
            outcome
                .doubts
                .extend(self.name_caveats(job, &selected).await?);
            // A lost group cannot have all the keys of the right time.
            let is_of_loss = self.wanted.slots.is_some() && self.wanted.missing;
            keys += selected.keys + if is_of_loss { 0 } else { selected.present };
            if !self.wanted.confirm {
                outcome.add(
                    selected.keys,
                    selected.present,
                    selected.group.expired().await?,
                );
            }
            memory += selected.group.figure("used_memory_rss").await?;
            let stays = self.wanted.confirm && (place == 0 || memory <= KEPT_BYTES_MAX);
            loaded.insert(0, stays.then_some(selected));
        }
        needs.check()?;
        Ok((loaded, keys))
    }

    async fn write<'a>(
        &self,
        jobs: impl Iterator<Item = (&'a Job<'a>, Option<Selected>)>,
        outcome: &mut Outcome,
    ) -> anyhow::Result<()> {
        self.pin().await?;
        for (job @ Job { group, .. }, loaded) in jobs {
            let selected = match loaded {
                Some(selected) => selected,
                None => unless(self.stop, self.select(job)).await?,
            };
            let writes = self.writes().await;
            let copied = self
                .copy(job, &selected)
                .await
                .with_context(|| format!("group {group}"))?;
            if copied.unverified > 0 {
                let writes = self.writes().await.since(&writes);
                outcome.doubts.extend(copied.doubt(*group, writes));
            }
            outcome.add(
                copied.keys,
                selected.present + copied.present,
                selected.group.expired().await?,
            );
            outcome.evictions += copied.evictions;
            outcome.evicted += copied.evicted;
            outcome.unverified += copied.unverified;
            report(format_args!(
                "restored {} keys of group {group}",
                copied.keys
            ));
        }
        Ok(())
    }

    /// Waits until no slot migrates, and returns the masters of these slots.
    async fn masters(&self, slots: SlotSet) -> anyhow::Result<Masters> {
        for second in 0..MIGRATIONS_MAX.as_secs() {
            let stats = self.dashboard.fresh_stats().await?;
            if (stats.slots.iter()).all(|it| it.action.state == ActionState::Nothing) {
                let mut masters = Masters::of(&stats)?;
                masters.by_slot.retain(|slot, _| slots.contains(*slot));
                masters.pins.clone_from(&self.pins);
                return Ok(masters);
            } else if stats.slot_action.disabled {
                break;
            } else if second == 0 {
                report("waiting until the migrations have finished");
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let text =
            "migrations are paused or slow: finish them, or run codis-admin slots cancel 0-1023";
        bail!(copy::Final(text.to_owned()))
    }

    /// Pins the databases that were pinned.
    async fn pin(&self) -> anyhow::Result<()> {
        let (now, mut new) = (
            self.dashboard.fresh_stats().await?.pins,
            BTreeMap::<_, Vec<_>>::new(),
        );
        for (db, slot) in self.pins.iter().filter(|it| now.slot(it.0).is_none()) {
            new.entry(slot.get()).or_default().push(db.to_string());
        }
        for (slot, dbs) in new {
            let dbs = dbs.join(",");
            let path = self.dashboard.path("db/pin", &[&dbs]) + &format!("?slot={slot}");
            self.dashboard.put_path::<serde_json::Value>(&path).await?;
            report(format_args!("pinned database {dbs}, as in the backup"));
        }
        Ok(())
    }

    /// Adds a step to the audit log. An emergency must not depend on that.
    async fn audit(&self, step: &str, mark: Option<&Restored>) {
        if let Err(error) = product::put(self.dashboard, ("backup/restore", &[step]), &mark).await {
            report(format_args!(
                "warning: the dashboard has not recorded the restore: {error}"
            ));
        }
    }
}
