//! Removes the members and the groups that a revision lacks.

use anyhow::{Context as _, ensure};
use codis_core::addr::host_of;

use super::api::Kind;
use super::release::{KEPT_FROM, Object, Release, Set};
use super::{Job, decide, say};
use crate::apply::file::Description;
use crate::apply::state::{Answer, State};
use crate::apply::step::Step;
use crate::apply::{lines, observe};
use crate::dashboard::Dashboard;
use crate::output;

/// The port of each server in the chart.
const SERVER_PORT: u16 = 6379;

impl Job<'_> {
    /// Keeps the controller from stopping a needed pod when the sets change. Members leave the
    /// product before their sets get fewer replicas.
    pub(super) async fn prepare(&self) -> anyhow::Result<()> {
        let release = self.release().await?;
        if let Some(set) = release.sets.get("proxy") {
            let first_ready = set.pods.iter().find(|it| it.is_ready());
            let remains = first_ready.is_none_or(|it| it.ordinal < self.command.proxies);
            ensure!(remains, "none of the remaining proxies is ready");
        }
        let listed = |set: &Set| match set.group() {
            Some(id) => self.wanted.groups.get(&id),
            None => self
                .wanted
                .sentinels
                .as_ref()
                .filter(|_| set.component == "sentinel"),
        };
        let shrinks = |set: &Set| listed(set).is_some_and(|it| it.len() < set.replicas);
        if !release.sets.values().any(shrinks) {
            return Ok(());
        }
        // The job of the present revision would add the members again, and count on their pods.
        for job in self.turns().await? {
            let is_present = release.sets.values().any(|it| it.job == job.revision);
            if !is_present || job.revision == self.command.job {
                continue;
            }
            // No role names a manual job.
            let deleted = self.api.delete(Kind::Job, &job.id).await;
            if job.outcome.is_none() {
                deleted.with_context(|| format!("wait for job {}, or delete it", job.id.name))?;
            }
        }
        let (dashboard, state) = self.judged_product().await?;
        self.execute(&dashboard, &self.removals(&state, &release))
            .await
    }

    /// Removes the members whose pods Kubernetes has scaled away.
    pub(super) async fn remove_gone(&self) -> anyhow::Result<()> {
        let release = self.release().await?;
        for set in self.own_sets(&release)? {
            let surplus = set.pods.last().filter(|it| it.ordinal >= set.replicas);
            surplus.map_or(Ok(()), |it| Err(anyhow::Error::msg(decide::stopping(it))))?;
        }
        let (dashboard, state) = self.judged_product().await?;
        self.execute(&dashboard, &self.removals(&state, &release))
            .await?;
        // An autoscaler may have changed their number, so the set is read after the records.
        let (proxies, release) = (dashboard.status().await?.proxies, self.release().await?);
        let count = release
            .sets
            .get("proxy")
            .map_or(usize::MAX, |it| it.replicas);
        let is_listed = |addr: &str| {
            let pod = addr.split('.').next().and_then(|it| it.rsplit_once('-'));
            let ordinal = pod.and_then(|it| it.1.parse::<usize>().ok());
            ordinal.is_none_or(|it| it < count) || release.pod_at(addr).is_some()
        };
        for proxy in proxies {
            if self.is_pod(&proxy.admin_addr) && !is_listed(&proxy.admin_addr) {
                say(&format!("remove proxy {}", proxy.admin_addr))?;
                dashboard.put("proxy/remove", &[&proxy.token, "1"]).await?;
            }
        }
        Ok(())
    }

    /// Returns the steps that remove the unlisted pods of listed groups, and of the sentinels.
    fn removals(&self, state: &State, release: &Release) -> Vec<Step> {
        let mut steps = Vec::new();
        for (&group, listed) in &self.wanted.groups {
            for (index, server) in state.servers(group).iter().cloned().enumerate() {
                if listed.contains(&server) || !self.is_pod(&server) {
                    continue;
                }
                steps.extend(Step::removal(group, index, server));
            }
        }
        let is_unlisted = |it: &&String| self.wanted.sentinels.iter().all(|all| !all.contains(it));
        let sentinels = state.sentinels.iter().filter(is_unlisted);
        for addr in sentinels.filter(|it| self.is_pod(it)).cloned() {
            let force = release.pod_at(&addr).is_none_or(|it| !it.is_running);
            steps.push(Step::RemoveSentinel { addr, force });
        }
        steps
    }

    /// Iterates over the sets of the groups that this revision lacks.
    pub(super) fn surplus_groups<'r>(
        &self,
        release: &'r Release,
    ) -> impl DoubleEndedIterator<Item = (u32, &'r Set)> {
        let groups = release
            .sets
            .values()
            .filter_map(|it| Some((it.group()?, it)));
        groups.filter(|(id, _)| !self.wanted.groups.contains_key(id))
    }

    /// Iterates over those that it may remove.
    fn doomed_groups<'r>(&self, release: &'r Release) -> impl Iterator<Item = (u32, &'r Set)> {
        let command = self.command;
        let surplus = self.surplus_groups(release);
        surplus.filter(|(_, set)| command.allow_shrink && set.kept_from != command.job)
    }

    /// Keeps the job of this revision from removing groups when a rollback runs it again.
    pub(super) async fn keep_groups(&self) -> anyhow::Result<()> {
        let (release, job) = (self.release().await?, &self.command.job);
        for (_, set) in self.surplus_groups(&release) {
            self.api.annotate_set(&set.id, KEPT_FROM, job).await?;
        }
        Ok(())
    }

    /// Migrates the slots of surplus groups, and then deletes their objects.
    pub(super) async fn remove_groups(&self) -> anyhow::Result<()> {
        let release = self.release().await?;
        let doomed = Vec::from_iter(self.doomed_groups(&release).map(|it| it.0));
        if doomed.is_empty() {
            return Ok(());
        }
        crate::spare::check_records(&self.status().await?).map_err(anyhow::Error::msg)?;
        let (dashboard, state) = self.judged_product().await?;
        let recorded = doomed.iter().filter(|it| state.groups.contains_key(it));
        let drains = recorded.clone().map(|&group| Step::Drain { group });
        let removals = recorded.map(|&group| Step::RemoveGroup { group });
        self.execute(&dashboard, &Vec::from_iter(drains.chain(removals)))
            .await?;
        // A later revision may have taken a set back meanwhile.
        let release = self.release().await?;
        self.own_sets(&release)?;
        for (id, set) in self
            .doomed_groups(&release)
            .filter(|it| doomed.contains(&it.0))
        {
            let is_empty = self.is_empty(id, set).await?;
            self.delete(set, is_empty).await?;
        }
        Ok(())
    }

    /// Returns false if a server does not answer, and fails if one has keys.
    async fn is_empty(&self, id: u32, set: &Set) -> anyhow::Result<bool> {
        let servers = set
            .pods
            .iter()
            .map(|it| format!("{}:{SERVER_PORT}", it.host));
        let group = Description {
            groups: [(id, servers.collect())].into(),
            sentinels: None,
            ..self.wanted.clone()
        };
        let mut state = State::default();
        observe::probe_new(&mut state, &group, &self.login).await;
        let mut empty = 0;
        for (addr, answer) in &state.answers {
            if let Answer::Up(info) = answer {
                ensure!(
                    info.key_count() == 0,
                    "{} has keys, although group {id} has no slots: save those that you need, and \
                     run FLUSHALL there",
                    host_of(addr)
                );
                empty += 1;
            }
        }
        Ok(empty == set.replicas)
    }

    /// The set goes first: the pods of a set that remains must not lose their volumes.
    async fn delete(&self, set: &Set, is_empty: bool) -> anyhow::Result<()> {
        let own = |it: &Object| it.metadata.component() == set.component;
        let budgets = self.api.list(Kind::Budget).await?;
        let claims = self.api.list(Kind::Claim).await?;
        self.api.delete(Kind::StatefulSet, &set.id).await?;
        for budget in budgets.into_iter().filter(own) {
            self.api.delete(Kind::Budget, &budget.metadata.id()).await?;
        }
        for claim in claims.into_iter().filter(own).filter(|_| is_empty) {
            self.api.delete(Kind::Claim, &claim.metadata.id()).await?;
        }
        let name = &set.id.name;
        say(&match is_empty {
            true => format!("delete {name} with its volumes"),
            false => {
                format!("delete {name}, and keep its volumes because a server does not answer")
            }
        })
    }

    /// Returns a dashboard that refuses harmful changes, and the state of its product.
    async fn judged_product(&self) -> anyhow::Result<(Dashboard, State)> {
        let mut dashboard = self.dashboard().await?;
        dashboard.is_checked = true;
        let state = observe::state(&dashboard.fresh_stats().await?);
        Ok((dashboard, state))
    }

    async fn execute(&self, dashboard: &Dashboard, steps: &[Step]) -> anyhow::Result<()> {
        if !steps.is_empty() {
            output::print(lines(steps).as_bytes())?;
        }
        let mut run = self.applying(dashboard, &self.wanted);
        run.execute_all(steps).await
    }
}
