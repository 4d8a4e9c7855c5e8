//! Takes the hosts through the rounds of a rotation (docs/design/0059).

use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::Run;
use super::remote::Remote;
use crate::apply::Goal;
use crate::apply::cluster::Role;
use crate::output::note;
use crate::setup::content::Content;
use crate::setup::files::DASHBOARD_UNIT;
use crate::setup::folder::Folder;
use crate::setup::rotation::cluster::{self, Confirmation};
use crate::setup::warn;

/// Writes the bundles that an interrupted run has not written for its next round.
pub(crate) fn repair(folder: &Folder) -> anyhow::Result<()> {
    if !folder.state()?.rotation.is_interrupted {
        return Ok(());
    }
    let (_lock, mut content) = (folder.lock()?, Content::load(folder)?);
    content.publish(folder, None)
}

impl Run<'_> {
    /// Returns the line of the plan, during a rotation.
    pub(super) fn rounds(&self) -> Option<String> {
        let round = self.content.round()?;
        let mut next = self.content.clone();
        next.advance(std::collections::BTreeSet::new());
        Some(match next.round() {
            None => round,
            Some(_) => format!(
                "{round}. The next rounds follow, and restart proxies, dashboards, web pages and \
                 the follower as needed"
            ),
        })
    }

    /// Clients need no dashboard, and a leaked password cannot wait for the host of the other one.
    pub(super) fn is_last_dashboard(&self, remote: &Remote<'_>, unit: &str) -> bool {
        let mut hosts = self.content.layout.cluster.hosts_with(Role::Dashboard);
        unit == DASHBOARD_UNIT
            && self.content.round().is_some()
            && hosts.all(|it| *it == remote.shell.host || self.is_skipped(it))
    }

    /// Runs the remaining rounds. `receipts` are those of the one that the hosts have now.
    pub(super) async fn rotate(
        &mut self,
        remotes: &[Remote<'_>],
        mut receipts: Vec<String>,
    ) -> anyhow::Result<()> {
        let is_due = |run: &Self| {
            let progress = &run.content.state.rotation;
            (remotes.iter()).any(|it| progress.needs_receipt_of(&it.shell.host))
        };
        while is_due(self) {
            self.advance(&receipts).await?;
            let Some(round) = self.content.round() else {
                note("the hosts have confirmed the passwords. Back up the folder now\n");
                self.apply(Goal::Records).await?;
                break;
            };
            note(&format!("next round: {round}\n"));
            // A sentinel that restarts may no longer accept the password of the earlier lock.
            self.lock = None;
            self.take_lock().await?;
            for remote in remotes {
                self.join(remote, &[]).await?;
            }
            self.apply(Goal::Records).await?;
            receipts = self.restart_all(remotes).await?;
        }
        (cluster::reminders(&self.folder, &self.content).iter()).for_each(|it| warn(it));
        Ok(())
    }

    async fn advance(&mut self, receipts: &[String]) -> anyhow::Result<()> {
        self.await_hosts().await?;
        self.check_lock().await?;
        let (folder, mut waiting) = (&self.folder, self.waiting());
        let (_lock, mut content) = (folder.lock()?, Content::load(folder)?);
        content.revise()?;
        ensure!(
            content.state.revision.content == self.content.state.revision.content,
            "the folder has changed meanwhile: run `init`"
        );
        let confirmation = Confirmation {
            receipts,
            skipped: &self.command.skip,
        };
        let deadline = waiting.deadline(Duration::ZERO);
        let waiting = (&mut waiting, deadline);
        let running = cluster::advance((folder, &mut content), confirmation, self.common, waiting);
        let running = running.await.context("the next round cannot begin")?;
        folder.store_passwords(&content.secrets)?;
        content.publish(folder, running.in_use)?;
        (self.content, self.password) =
            (content, folder.login(crate::setup::Secret::Admin)?.password);
        Ok(())
    }
}
