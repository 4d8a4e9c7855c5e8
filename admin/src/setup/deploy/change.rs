//! Carries out the plan of `deploy`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use codis_core::api::Code;

use super::plan::Plan;
use super::remote::Remote;
use super::ssh::{Shell, Unreachable};
use super::{Run, say};
use crate::apply::{self, Goal};
use crate::changes::Changes;
use crate::command::Apply;
use crate::dashboard::hosts;
use crate::output::{Answer, note};
use crate::setup::content::Content;
use crate::setup::folder::State;
use crate::setup::join::Report;
use crate::setup::restart::decide::{self, Member, View};
use crate::setup::running::Running;
use crate::setup::{refuse, warn};

impl Run<'_> {
    pub(super) async fn change(
        &mut self,
        remotes: &[Remote<'_>],
        plan: &Plan,
    ) -> anyhow::Result<Answer> {
        for (remote, packages) in remotes.iter().filter_map(|it| Some((it, it.packages?))) {
            self.check_lock().await?;
            say(&remote.label(), "install the packages");
            self.step(remote, async || remote.install(packages).await)
                .await?;
        }
        let mut joining = Vec::from_iter(remotes.iter().zip(&plan.hosts));
        joining.sort_by_key(|it| it.1.join.has_joined);
        let mut shrinking = Vec::new();
        for (remote, planned) in joining {
            let flags = if planned.join.has_joined {
                &[]
            } else {
                self.flags()
            };
            let ports = self.join(remote, flags).await?.former_servers;
            shrinking.extend((!ports.is_empty()).then_some((remote, ports)));
        }
        if self.lock.is_none() {
            self.take_lock().await?;
        }
        self.apply(Goal::Records).await?;
        let receipts = self.restart_all(remotes).await?;
        self.end_former_servers(shrinking).await?;
        self.end_removed_hosts().await?;
        self.rotate(remotes, receipts).await?;
        if !self.command.skip.is_empty() {
            let text = format!(
                "the other hosts are changed. {} is unchanged, and the cluster is not verified: \
                 repeat this without --skip when it is back\n",
                self.command.skip.join(", ")
            );
            return Ok(Answer::lines(text, plan)?.unwell_if(true));
        } else if self.folder.state()?.is_unbalanced {
            self.check_lock().await?;
            note("spread the masters over the hosts\n");
            hosts::balance(&self.dashboard().await?, false).await?;
            self.remember(|it| it.is_unbalanced = false)?;
        }
        self.apply(Goal::Hosts).await
    }

    /// A new cluster has no lock until its sentinels run.
    pub(super) async fn check_lock(&self) -> anyhow::Result<()> {
        match &self.lock {
            Some(lock) => lock.check().await,
            None => Ok(()),
        }
    }

    fn remember(&self, change: impl FnOnce(&mut State)) -> anyhow::Result<()> {
        let (_lock, mut state) = (self.folder.lock()?, self.folder.state()?);
        change(&mut state);
        self.folder.store_state(&state)
    }

    pub(super) async fn join(&self, remote: &Remote<'_>, flags: &[&str]) -> anyhow::Result<Report> {
        self.check_lock().await?;
        let bundle = self.bundle(&remote.shell.host)?;
        let report = self
            .step(remote, async || remote.join(&bundle, flags).await)
            .await?;
        refuse(&report.undone).context(remote.label())?;
        say(&remote.label(), "joined");
        Ok(report)
    }

    pub(super) async fn apply(&self, goal: Goal) -> anyhow::Result<Answer> {
        self.check_lock().await?;
        let command = Apply {
            file: self.folder.description().display().to_string(),
            dry_run: false,
            wait: Some(self.command.wait),
            prune: self.command.prune,
            force: self.command.force,
        };
        let client = crate::client(&self.password, self.common, &Changes::default());
        Box::pin(apply::run_until(client, self.common, &command, Some(goal))).await
    }

    /// Returns the receipts of the hosts, during a rotation.
    pub(super) async fn restart_all(&self, remotes: &[Remote<'_>]) -> anyhow::Result<Vec<String>> {
        let (mut due, wait) = (Vec::new(), format!("--wait={}s", self.command.wait));
        let restart = async |remote: &Remote<'_>, words: &[&str]| {
            let step = async || remote.restart(words, &self.password).await;
            self.step(remote, step).await
        };
        for remote in remotes {
            let outdated = restart(remote, &["--dry-run"]).await?.outdated;
            due.extend(outdated.into_iter().map(|unit| (remote, unit)));
        }
        let all = due.len();
        while !due.is_empty() {
            let view = self.await_hosts().await?;
            let member = |(remote, unit): &(&Remote<'_>, String)| {
                Member::of(&remote.shell.host, unit, Some(&view))
            };
            let next = decide::first(due.iter().map(member), Some(&view));
            let place = due.iter().position(|it| Some(member(it)) == next);
            let (remote, unit) = due.remove(place.unwrap_or(0));
            if next.is_some_and(|it| it.kind.is_server()) {
                self.remember(|it| it.is_unbalanced = true)?;
            }
            self.check_lock().await?;
            say(
                &remote.label(),
                &format!("{unit} is next ({} of {all})", all - due.len()),
            );
            match self.is_last_dashboard(remote, &unit) {
                true => restart(remote, &[&unit, &wait, "--force"]).await?,
                false => restart(remote, &[&unit, &wait]).await?,
            };
        }
        // This verifies each host, and undoes what an interrupted restart has left.
        let mut receipts = Vec::new();
        for remote in remotes {
            receipts.extend(restart(remote, &[&wait]).await?.receipt);
        }
        Ok(receipts)
    }

    /// Waits until a dashboard leads, and no host is down that the operator has not skipped.
    pub(super) async fn await_hosts(&self) -> anyhow::Result<View> {
        let (mut waiting, hosts) = (self.waiting(), &self.content.layout.cluster.hosts);
        let deadline = waiting.deadline(Duration::ZERO);
        let is_needed = |name: &str| {
            hosts
                .iter()
                .any(|it| it.is_named(name) && !self.is_skipped(it))
        };
        loop {
            let reason = match async { View::read(&self.dashboard().await?).await }.await {
                Ok(view) => {
                    let down = view
                        .findings(Code::HostDown)
                        .find(|it| is_needed(&it.object));
                    match down.map(|it| format!("{} is down", it.object)) {
                        Some(reason) => reason,
                        None => return Ok(view),
                    }
                }
                Err(error) => format!("{error:#}"),
            };
            waiting.pause(deadline, &[reason]).await?;
        }
    }

    /// Ends the servers at these ports, if the records no longer have them.
    async fn end_former_servers(
        &self,
        mut shrinking: Vec<(&Remote<'_>, Vec<u16>)>,
    ) -> anyhow::Result<()> {
        if shrinking.is_empty() {
            return Ok(());
        }
        let in_use = Running::read(&self.dashboard().await?).await?.in_use;
        let in_use = in_use.context("the records may be incomplete, so no server ends")?;
        let has_unused = |remote: &Remote<'_>, ports: &[u16]| {
            (ports.iter()).any(|port| !in_use.contains(&remote.shell.host.addr(*port)))
        };
        shrinking.retain(|(remote, ports)| has_unused(remote, ports));
        if !shrinking.is_empty() {
            // An interrupted `apply` may have left the older bundles.
            Content::for_apply(&self.folder, &self.content.layout)?
                .write_bundles(&self.folder, &in_use)?;
        }
        for (remote, _) in shrinking {
            let left = self.join(remote, &[]).await?.former_servers;
            let host = remote.label();
            ensure!(
                !has_unused(remote, &left),
                "{host} still runs a removed server"
            );
        }
        Ok(())
    }

    /// Runs the last `join` on each removed host that has not left yet.
    async fn end_removed_hosts(&self) -> anyhow::Result<()> {
        let removed = self
            .content
            .layout
            .cluster
            .removed
            .iter()
            .map(|it| it.host());
        for host in removed.filter(|it| !self.content.state.departed.contains(&it.address)) {
            let (bundle, label, address) = (self.bundle(&host)?, host.label(), host.address);
            let remote = match Remote::open(Shell::new(host, self.command), None).await {
                Err(error) if error.is::<Unreachable>() => {
                    warn(&format!(
                        "the removed host may still have its secrets, and must stay off: \
                         {error:#}. If it is gone, delete its [[removed]] section"
                    ));
                    continue;
                }
                opened => opened.context(
                    "cannot stop the removed host. If you have erased it, delete its [[removed]] \
                     section, and run `init`",
                )?,
            };
            let left = self
                .step(&remote, async || remote.join(&bundle, &[]).await)
                .await;
            remote.clean_up(left.is_ok()).await;
            left?;
            self.remember(|it| it.departed.push(address))?;
            say(&label, "has left the cluster, and keeps no secret");
        }
        Ok(())
    }
}
