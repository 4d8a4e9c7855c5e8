//! `roll-out`: the job of the Helm chart (`docs/design/0037-updates-on-kubernetes.md`).
//!
//! It applies the description, and meanwhile replaces the outdated pods as [`decide`] allows. No
//! progress is stored, so a job that restarts continues.

mod api;
mod decide;
mod release;
mod shrink;
mod turns;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::env;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_core::addr::host_of;
use codis_core::api::Status;
use codis_runtime::peer::{self, Login};
use jiff::Timestamp;
use tokio::time::{Instant, sleep, timeout};

use self::api::{Api, Kind};
use self::decide::Next;
use self::release::{Release, Set};
use self::turns::Turn;
use crate::apply::file::{self, Description};
use crate::apply::plan::Permits;
use crate::apply::{Run, Waiting, lines, note_line};
use crate::command::RollOut;
use crate::dashboard::releases::TooOld;
use crate::dashboard::{Dashboard, LEADS_AFTER};
use crate::output::{self, Answer};
use crate::verbose_client::VerboseClient;

const PERIOD: Duration = Duration::from_secs(1);
const STATUS_MAX: Duration = Duration::from_secs(15);
/// A tool creates the pods of a revision at most this long before its job.
const REVISION_SPAN: Duration = Duration::from_secs(60);
const MATCHES: &str = "the pods and the product match the revision";
const SILENT: &str = "the dashboard does not answer";
const PRIORITY: &str = "replica-priority";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The annotation of each set that names its Helm release and its chart, as `RELEASE/PATH`.
const ORIGIN: &str = "codis-ha/origin";

/// The value of [`ORIGIN`] in this revision.
const ORIGIN_VARIABLE: &str = "CHART_ORIGIN";
/// The name of the job that runs this process.
const JOB_VARIABLE: &str = "CHART_JOB";
/// Warnings about the values, one in each line.
const WARNINGS_VARIABLE: &str = "CHART_WARNINGS";

struct Job<'a> {
    command: &'a RollOut,
    wanted: Description,
    api: Api,
    client: VerboseClient,
    addrs: Vec<String>,
    login: Login,
    /// The limit of `--wait`, which all parts share.
    waiting: Waiting,
    /// All pods were up to date and ready at the last look.
    is_updated: Cell<bool>,
}

/// Returns when the pods and the product match the revision.
pub(crate) async fn run(
    client: VerboseClient,
    addrs: Vec<String>,
    command: &RollOut,
) -> anyhow::Result<Answer> {
    let job = Job {
        command,
        wanted: file::load(&command.file)?,
        api: Api::in_cluster(&command.release)?,
        client,
        addrs,
        login: Login::from_environment(None)?,
        waiting: Waiting::new(Some(Duration::from_secs(command.wait))),
        is_updated: Cell::new(false),
    };
    if command.observe {
        let since = Timestamp::now();
        job.retry(async || job.check_rolled_out(since).await)
            .await?;
        return say(MATCHES).map(|()| Answer::Done);
    }
    for warning in env::var(WARNINGS_VARIABLE).unwrap_or_default().lines() {
        output::note(&note_line(&format!("warning: {warning}")));
    }
    if command.keep_groups {
        job.retry(async || job.keep_groups().await).await?;
        return Ok(Answer::Done);
    }
    if command.prepare {
        if let Some(name) = job.retry(async || job.other_name().await).await? {
            bail!(
                "the running release is named {name}, and cannot be renamed to {}: restore \
                 nameOverride and fullnameOverride",
                command.release
            );
        }
        job.check_releases().await?;
        let prepared = job.retry(async || job.prepare().await).await;
        prepared.context(
            "the release cannot change to this revision: repair the cluster, or keep the present \
             numbers of pods",
        )?;
        return Ok(Answer::Done);
    }
    let created = job.retry(async || job.take_over().await).await?;
    let created = created.context("another revision has taken over")?;
    job.retry(async || job.tie_budgets().await).await?;
    tokio::select! {
        done = job.configure(created) => done.map(|()| Answer::Done),
        Err(error) = job.update_pods() => Err(error),
    }
}

fn variable(name: &str) -> anyhow::Result<String> {
    env::var(name).with_context(|| format!("{name} is not set: use the chart of this version"))
}

fn say(text: &str) -> anyhow::Result<()> {
    output::print(format!("{text}\n").as_bytes())
}

impl Job<'_> {
    /// Repeats an attempt until `--wait` ends, and prints each failure once.
    async fn retry<T>(&self, attempt: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let mut waiting = self.waiting.clone();
        let deadline = waiting.deadline(Duration::ZERO);
        loop {
            match Box::pin(attempt()).await {
                Ok(value) => return Ok(value),
                Err(error) => waiting.pause(deadline, &[format!("{error:#}")]).await?,
            }
            sleep(PERIOD).await;
        }
    }

    async fn release(&self) -> anyhow::Result<Release> {
        Release::read(&self.api, &self.command.domain).await
    }

    async fn dashboard(&self) -> anyhow::Result<Dashboard> {
        Dashboard::connect(self.client.clone(), self.addrs.clone()).await
    }

    /// Waits for a leader only as long as a takeover lasts, because an upgrade may have to repair
    /// the dashboards.
    async fn check_releases(&self) -> anyhow::Result<()> {
        let release = self.retry(async || self.release().await).await?;
        let dashboards = release.sets.get("dashboard");
        if dashboards.is_none_or(|it| it.pods.is_empty()) {
            return Ok(());
        }
        let deadline = Instant::now() + LEADS_AFTER;
        loop {
            let found = async { self.dashboard().await?.old_programs().await };
            match timeout(STATUS_MAX, found).await.context(SILENT).flatten() {
                Ok(found) => return Ok(TooOld::refuse(found)?),
                Err(_) if Instant::now() < deadline => sleep(PERIOD).await,
                Err(error) => {
                    let warning = format!("warning: the running versions are unknown: {error:#}");
                    output::note(&note_line(&warning));
                    return Ok(());
                }
            }
        }
    }

    async fn status(&self) -> anyhow::Result<Status> {
        let status = async { self.dashboard().await?.status().await };
        let status = timeout(STATUS_MAX, status).await;
        status.context(SILENT)?
    }

    fn applying<'a>(&self, dashboard: &'a Dashboard, wanted: &'a Description) -> Run<'a> {
        Run {
            dashboard,
            wanted,
            permits: Permits::default(),
            login: self.login.clone(),
            waiting: self.waiting.clone(),
        }
    }

    /// Returns the sets of this revision, if all of them name this job.
    fn own_sets<'r>(&self, release: &'r Release) -> anyhow::Result<Vec<&'r Set>> {
        let groups = self.wanted.groups.keys().map(|id| format!("server-{id}"));
        let others = ["etcd", "sentinel", "dashboard", "proxy"].map(String::from);
        let own = |component: String| {
            let set = release.sets.get(&component);
            let set = set.filter(|it| it.job == self.command.job);
            set.with_context(|| format!("the stateful set {component} is not of this revision"))
        };
        others.into_iter().chain(groups).map(own).collect()
    }

    async fn turns(&self) -> anyhow::Result<Vec<Turn>> {
        let jobs = self.api.list(Kind::Job).await?;
        Ok(jobs.iter().filter_map(Turn::of).collect())
    }

    /// Returns the creation time of this job when it may act, or `None` if it never will.
    ///
    /// It deletes the jobs of earlier revisions. A tool that does not prune would otherwise find
    /// such a job complete, and not run it again.
    async fn take_over(&self) -> anyhow::Result<Option<Timestamp>> {
        let name = variable(JOB_VARIABLE)?;
        let (all, release) = (self.turns().await?, self.release().await?);
        let own = all.iter().find(|it| it.id.name == name);
        let own = own.context("this job has been deleted")?;
        match self.own_sets(&release) {
            Err(_) if own.is_manual() => return Ok(None),
            sets => sets?,
        };
        if let Some(other) = own.predecessor(&all) {
            bail!("job {} is still running", other.id.name);
        }
        let is_earlier = |it: &&Turn| it.revision != own.revision && it.created < own.created;
        for job in all.iter().filter(is_earlier).filter(|it| !it.is_manual()) {
            // A revision that was rendered without the cluster has no role for it.
            if let Err(error) = self.api.delete(Kind::Job, &job.id).await {
                output::note(&note_line(&format!(
                    "{error:#}; delete it before you return to its revision"
                )));
            }
        }
        Ok(Some(own.created))
    }

    /// Makes the budgets of the groups end with the release. Helm keeps them, and without
    /// sentinels they would refuse each drain.
    async fn tie_budgets(&self) -> anyhow::Result<()> {
        let (release, budgets) = (self.release().await?, self.api.list(Kind::Budget).await?);
        let sets = self.own_sets(&release)?.into_iter();
        let (groups, others): (Vec<_>, Vec<_>) = sets.partition(|it| it.group().is_some());
        let owners = Vec::from_iter(others.iter().map(|it| &it.id));
        for budget in budgets.iter().map(|it| &it.metadata) {
            if groups.iter().any(|it| it.id.name == budget.name) {
                self.api.set_owners(&budget.id(), &owners).await?;
            }
        }
        Ok(())
    }

    /// Returns the name under which this release runs, if that is not the name in this revision.
    async fn other_name(&self) -> anyhow::Result<Option<String>> {
        let origin = variable(ORIGIN_VARIABLE)?;
        let sets = self.api.of_all_releases(Kind::StatefulSet).await?;
        let is_own = |set: &&release::Object| set.metadata.annotation(ORIGIN) == Some(&origin);
        // An uninstall keeps only the servers, and these have no set while their volumes grow.
        let sets = sets
            .iter()
            .filter(|it| matches!(it.metadata.component(), "server-1" | "proxy"));
        let mut names = sets.filter(is_own).map(release::Object::instance);
        Ok(names
            .find(|it| *it != self.command.release)
            .map(str::to_owned))
    }

    /// Succeeds if a job has completed this revision, and all pods are up to date and ready.
    async fn check_rolled_out(&self, since: Timestamp) -> anyhow::Result<()> {
        let complete = turns::check_complete(&self.turns().await?, &self.command.job, since);
        complete.map_err(anyhow::Error::msg)?;
        for set in self.own_sets(&self.release().await?)? {
            let name = &set.id.name;
            ensure!(set.is_observed && set.is_whole(), "{name} is not ready");
            let is_outdated = set.pods.iter().any(|it| it.is_outdated);
            ensure!(
                !is_outdated,
                "{name} has changed since the job: start another one"
            );
        }
        Ok(())
    }

    async fn configure(&self, created: Timestamp) -> anyhow::Result<()> {
        self.retry(async || self.remove_gone().await).await?;
        self.retry(async || self.apply(created).await).await?;
        self.retry(async || self.remove_groups().await).await?;
        while !self.is_updated.get() {
            sleep(PERIOD).await;
        }
        if self.command.read_nodes {
            self.retry(async || self.record_zones().await).await?;
        }
        self.retry(async || self.check_kept().await).await?;
        say(MATCHES)
    }

    async fn apply(&self, created: Timestamp) -> anyhow::Result<()> {
        let release = self.release().await?;
        let is_new = |addr: &&String| {
            let pod = release.pod_at(addr);
            pod.is_none_or(|it| it.created >= created - REVISION_SPAN)
        };
        let servers = self.wanted.groups.values().flatten();
        let wanted = Description {
            returning: servers.filter(is_new).cloned().collect(),
            ..self.wanted.clone()
        };
        let status = self.status().await?;
        let servers = status.groups.iter().flat_map(|it| &it.servers);
        let recorded = BTreeSet::from_iter(servers.map(|it| &it.addr));
        for addr in wanted.returning.iter().filter(|it| !recorded.contains(it)) {
            self.restore_priority(addr).await?;
        }
        self.converge(&wanted).await
    }

    /// A dashboard sets the priority of a removed server to 0, which the server's volume keeps.
    async fn restore_priority(&self, addr: &str) -> anyhow::Result<()> {
        let (mut server, _) = peer::first_login(addr, &self.login, STATUS_MAX).await?;
        let config = |words: &[&str]| redis::cmd("CONFIG").arg(words).clone();
        let present: BTreeMap<String, String> = server.call(&config(&["GET", PRIORITY])).await?;
        if present.get(PRIORITY).is_some_and(|it| it == "0") {
            server
                .call::<()>(&config(&["SET", PRIORITY, "100"]))
                .await?;
            server.call::<()>(&config(&["REWRITE"])).await?;
        }
        Ok(())
    }

    async fn converge(&self, wanted: &Description) -> anyhow::Result<()> {
        let dashboard = self.dashboard().await?;
        let mut run = self.applying(&dashboard, wanted);
        let steps = run.check().await?.steps;
        if !steps.is_empty() {
            output::print(lines(&steps).as_bytes())?;
        }
        run.execute_all(&steps).await?;
        run.verify(!steps.is_empty(), crate::apply::Goal::Hosts)
            .await
            .map(drop)
    }

    async fn record_zones(&self) -> anyhow::Result<()> {
        let (release, status) = (self.release().await?, self.status().await?);
        let (mut nodes, mut zones) = (BTreeMap::new(), BTreeMap::new());
        let is_known = |host: &str| status.hosts.iter().any(|it| it.host == host);
        for pod in release.pods() {
            let Some(node) = pod.node.as_ref().filter(|_| is_known(&pod.host)) else {
                continue;
            };
            if !nodes.contains_key(node) {
                let mut labels = self.api.node(node).await?.metadata.labels;
                nodes.insert(node, labels.remove(ZONE_LABEL).filter(|it| !it.is_empty()));
            }
            zones.extend(nodes[node].clone().map(|zone| (pod.host.clone(), zone)));
        }
        let wanted = Description {
            zones: Some(zones),
            ..self.wanted.clone()
        };
        self.converge(&wanted).await
    }

    /// Reports the groups that a rollback has left. This revision cannot repair their pods.
    async fn check_kept(&self) -> anyhow::Result<()> {
        let (release, status) = (self.release().await?, self.status().await?);
        for (id, set) in self.surplus_groups(&release).rev() {
            let advice = format!("upgrade with groups={id}");
            let is_used = status.groups.iter().any(|it| it.id == id && it.slots > 0);
            ensure!(
                !is_used || set.is_whole(),
                "group {id} has slots and a pod that is not ready, but is not in this revision: \
                 {advice}"
            );
            output::note(&note_line(&format!(
                "group {id} is not in this revision, so it is kept and gets no updates: {advice}, \
                 or with allowShrink=true to remove it"
            )));
        }
        Ok(())
    }

    /// Keeps replacing outdated pods. It fails if another revision takes over, or `--wait` ends.
    async fn update_pods(&self) -> anyhow::Result<Infallible> {
        let mut waiting = self.waiting.clone();
        let deadline = waiting.deadline(Duration::ZERO);
        loop {
            let reasons = match self.release().await {
                Ok(release) => self.advance(&self.own_sets(&release)?).await,
                Err(error) => vec![format!("{error:#}")],
            };
            self.is_updated.set(reasons.is_empty());
            if !reasons.is_empty() {
                waiting.pause(deadline, &reasons).await?;
            }
            sleep(PERIOD).await;
        }
    }

    /// Replaces at most one pod of each set, and returns what remains to wait for.
    async fn advance(&self, sets: &[&Set]) -> Vec<String> {
        let mut pods = sets.iter().flat_map(|it| &it.pods);
        let status = match pods.any(|it| it.is_outdated) {
            true => self.status().await.map_err(|it| format!("{it:#}")),
            false => Err(String::new()),
        };
        let status = status.as_ref().map_err(String::as_str);
        let mut reasons = Vec::new();
        for next in decide::round(sets, status, Timestamp::now()) {
            reasons.extend(self.take(next).await.err().map(|it| format!("{it:#}")));
        }
        reasons
    }

    /// Succeeds only if the set needs nothing more.
    async fn take(&self, next: Next<'_>) -> anyhow::Result<()> {
        let pod = match next {
            Next::Done => return Ok(()),
            Next::Wait(reason) => bail!(reason),
            Next::Evict(pod) => self.api.evict(&pod.id).await.map(|()| pod)?,
            Next::Delete(pod) => self.api.delete(Kind::Pod, &pod.id).await.map(|()| pod)?,
        };
        say(&format!("replace pod {}", pod.id.name))?;
        bail!(decide::stopping(pod))
    }

    /// Returns true if an address is that of a pod of this release, even one that is gone.
    fn is_pod(&self, addr: &str) -> bool {
        let domain = host_of(addr).split_once('.').map(|it| it.1);
        domain == Some(&self.command.domain)
    }
}
