//! What `apply` does with the revision and the settings of a description that has hosts.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use codis_core::addr::host_of;
use codis_core::api::Stats;
use codis_core::description::{DescribedHost, NO_REVISION, StoredDescription};
use codis_core::server_settings::Values;
use codis_topom::servers::settings::{MAXMEMORY, POLICY};

use super::finish::Entrance;
use super::values::{self, Change, Sources};
use super::{CHECK_MIN, Run, drift, is_permanent, list, observe};
use crate::output::bytes;
use crate::setup::{Content, Folder, Layout, Running, missed_change};

const UNVERIFIED: &str = "tables or files have changed, and `apply` cannot verify [sentinel], \
                          [page], web-users, alerts.conf or a deleted key: run `join` and \
                          `restart` on each host, unless you have done so";

const ROTATING: &str = "warning: the change of passwords is not complete, so an old one may still \
                        be valid: run `deploy`, or `init --advance` with the hosts' receipts";

/// The part of one run that needs `[cluster]`.
pub(crate) struct Described<'a> {
    pub layout: Layout,
    /// The folder and what it has, unless the file is in none.
    pub folder: Option<(&'a Folder, Content)>,
    /// The id that the cluster has, if this run stores its description.
    expected: Option<String>,
    applied: Values,
    /// The servers that the records had before this run.
    recorded: BTreeSet<String>,
    pub changes: Vec<Change>,
    pub notes: Vec<String>,
}

impl<'a> Described<'a> {
    /// Refuses a description that has missed a change, or would undo a `server set`.
    pub(super) async fn check(
        run: &mut Run<'_>,
        layout: Layout,
        folder: Option<&'a Folder>,
    ) -> anyhow::Result<Self> {
        let content = folder
            .map(|it| Content::for_apply(it, &layout))
            .transpose()?;
        let (stored, stats) = read(run).await?;
        let mut this = Self {
            applied: layout.cluster.live_values(),
            layout,
            folder: folder.zip(content),
            expected: None,
            recorded: stats.group.stats.keys().cloned().collect(),
            changes: Vec::new(),
            notes: Vec::new(),
        };
        if let Some((_, content)) = &this.folder {
            let problems = this.layout.wanted.group_problems();
            ensure!(problems.is_empty() || run.permits.force, list(&problems));
            this.applied = (content.state.former_values.clone()).unwrap_or(this.applied);
        }
        this.compare(run, stored, &stats)?;
        this.decide_values(&stats)?;
        Ok(this)
    }

    fn compare(
        &mut self,
        run: &Run<'_>,
        stored: Option<Box<StoredDescription>>,
        stats: &Stats,
    ) -> anyhow::Result<()> {
        match (stored, &mut self.folder) {
            (Some(stored), Some((folder, content))) => {
                content.follow(folder, &stored.revision)?;
                let settings = &self.layout.cluster.settings;
                let is_same = Layout::parse(&stored.text)
                    .is_ok_and(|it| it.cluster.settings == *settings)
                    && stored.files == content.state.files;
                let note = match content.state.rotation.needs_receipts() {
                    true => Some(ROTATING),
                    false => (!is_same).then_some(UNVERIFIED),
                };
                self.notes.extend(note.map(str::to_owned));
                (self.expected, self.applied) = (Some(stored.revision.id), stored.server_values);
            }
            (Some(stored), None) => {
                let is_same = Layout::parse(&stored.text).is_ok_and(|it| it == self.layout);
                ensure!(is_same, missed_change("FOLDER"));
                self.applied = stored.server_values;
            }
            (None, folder) => {
                let state = observe::state(stats);
                let lacking = drift::of_hosts(&self.layout.cluster, stats.group.stats.keys());
                if let Some(lacking) = lacking.as_ref().filter(|_| run.permits.prune) {
                    ensure!(run.permits.force, "{lacking}, or add --force");
                }
                // Nothing else shows that this is an old copy of the folder.
                let is_listed = |id| self.layout.wanted.groups.contains_key(id);
                let removed = self.layout.cluster.removed.iter();
                let ends = |id| removed.clone().any(|it| it.groups.contains(id));
                let is_whole = state.groups.keys().all(|id| is_listed(id) || ends(id));
                let is_current = run.permits.prune || (is_whole && lacking.is_none());
                self.expected = (folder.is_some() && is_current).then(|| NO_REVISION.to_owned());
            }
        }
        Ok(())
    }

    fn decide_values(&mut self, stats: &Stats) -> anyhow::Result<()> {
        let Layout { wanted, cluster } = &self.layout;
        let limits = |info: &Values| {
            let fields = [(MAXMEMORY, "maxmemory"), (POLICY, "maxmemory_policy")].into_iter();
            Values::from_iter(
                fields.filter_map(|it| Some((it.0.to_owned(), info.get(it.1)?.clone()))),
            )
        };
        let mut decision = values::decide(Sources {
            wanted: &cluster.live_values(),
            applied: &self.applied,
            stored: &stats.server_settings.all,
            running: &Vec::from_iter(stats.group.stats.values().map(|it| limits(&it.stats))),
        });
        let raises = |it: &Change| it.name == MAXMEMORY && !it.is_late;
        for host in (cluster.hosts.iter()).filter(|_| decision.changes.iter().any(raises)) {
            let mut own = (stats.group.stats.iter()).filter(|it| host.is_named(host_of(it.0)));
            let total = own.find_map(|it| it.1.stats.get("total_system_memory")?.parse().ok());
            let needed = wanted.memory_of(cluster, host);
            decision
                .refusals
                .extend(total.filter(|it| *it < needed).map(|total| {
                    let (host, total, needed) = (host.label(), bytes(total), bytes(needed));
                    format!("{host} has {total} of memory, and needs {needed}: lower `maxmemory`")
                }));
        }
        ensure!(decision.refusals.is_empty(), list(&decision.refusals));
        self.changes = decision.changes;
        self.notes.extend(decision.notes);
        Ok(())
    }

    /// Stores the description, and makes the changes that precede the steps of the plan.
    pub(super) async fn begin(&mut self, run: &Run<'_>) -> anyhow::Result<()> {
        if let Some((folder, content)) = &mut self.folder {
            content.note_applying(folder)?;
        }
        self.store(run).await?;
        self.set_values(run, false).await
    }

    /// Makes the remaining changes, and writes the bundles that end unused servers.
    pub(super) async fn finish(&mut self, run: &Run<'_>) -> anyhow::Result<()> {
        let is_migrating = run.state().await?.migrations().next().is_some();
        if is_migrating && self.changes.iter().any(|it| it.is_late) {
            bail!("`maxmemory` is lowered only after the migrations: repeat this with --wait");
        }
        self.set_values(run, true).await?;
        let wanted = self.layout.cluster.live_values();
        if self.applied != wanted {
            self.applied = wanted;
            self.store(run).await?;
        }
        let Some((folder, content)) = &self.folder else {
            return Ok(());
        };
        let running = Running::read(run.dashboard).await?;
        let notes = content.after_removals(folder, &self.recorded, &running);
        (self.notes).extend(notes.context("the cluster is changed, but its bundles are not")?);
        Ok(())
    }

    async fn set_values(&mut self, run: &Run<'_>, is_late: bool) -> anyhow::Result<()> {
        let (wanted, before) = (self.layout.cluster.live_values(), self.applied.clone());
        for change in self.changes.iter().filter(|it| it.is_late == is_late) {
            let name = change.name.as_str();
            let set = match &change.value {
                Some(value) => run.dashboard.put("server/set", &["0", name, value]).await,
                None => run.dashboard.put("server/unset", &["0", name]).await,
            };
            set.with_context(|| {
                format!("cannot {change}; only `server set` takes --force for it")
            })?;
            (self.applied).extend(wanted.get(name).map(|it| (name.to_owned(), it.clone())));
        }
        match self.applied == before {
            true => Ok(()),
            false => self.store(run).await,
        }
    }

    async fn store(&mut self, run: &Run<'_>) -> anyhow::Result<()> {
        let Some((expected, (_, content))) = self.expected.as_mut().zip(self.folder.as_ref())
        else {
            return Ok(());
        };
        let Layout { wanted, cluster } = &self.layout;
        let hosts = cluster.hosts.iter().map(|host| {
            let backup = self.layout.follows_backup(host).then_some("backup");
            let roles = host.roles.iter().map(|it| it.as_str()).chain(backup);
            DescribedHost {
                address: host.address.to_string(),
                name: host.name.clone().unwrap_or_default(),
                roles: roles.map(str::to_owned).collect(),
            }
        });
        let record = StoredDescription {
            revision: content.state.revision.clone(),
            text: wanted.text(cluster),
            files: content.state.files.clone(),
            server_values: self.applied.clone(),
            hosts: hosts.collect(),
            access: Entrance::of(wanted, cluster, None).access(),
            rotation: content.rotation(),
        };
        let stored = run.dashboard.store_description(expected, &record).await;
        stored?;
        *expected = record.revision.id;
        Ok(())
    }
}

async fn read(run: &mut Run<'_>) -> anyhow::Result<(Option<Box<StoredDescription>>, Stats)> {
    let deadline = run.waiting.deadline(CHECK_MIN);
    loop {
        let dashboard = run.dashboard;
        let both = async {
            Ok((
                dashboard.description().await?,
                dashboard.fresh_stats().await?,
            ))
        };
        match both.await {
            Err(error) if !is_permanent(&error) => {
                run.waiting.pause(deadline, &[format!("{error:#}")]).await?;
            }
            outcome => return outcome,
        }
    }
}
