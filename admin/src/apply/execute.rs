//! Executes the steps of a plan with the code of the other sub-commands.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use codis_core::model::SlotMapping;
use codis_core::sites::Role;
use tokio::time::{Instant, timeout_at};

use super::file::Place;
use super::state::State;
use super::step::{self, Blocker, Step};
use super::{POLL, Run, STEP_MIN, is_permanent, note_line, plan};
use crate::command::{
    Databases, DbCommand, GroupCommand, HostCommand, ProxyCommand, ProxyName, SentinelCommand,
    SlotsCommand, SpareCommand,
};
use crate::dashboard::{
    databases, groups, hosts, proxies, sentinels, slots, spares, wait, write_ack,
};
use crate::output;

/// The longest delay before a failed call is repeated. Each one is audited, and may hold requests.
const RETRY_MAX: Duration = Duration::from_secs(5);

/// Describes the keys of a group without slots, whose number has not fallen for some time. The
/// advice comes before the step fails, but not while a sweep is likely to run.
fn keys_remain(master: &str, unchanged: Duration) -> String {
    let advice = match unchanged < STEP_MIN / 2 {
        true => "",
        false => {
            ". If they remain, no client can read them: save those that you need, and run \
             FLUSHALL there"
        }
    };
    format!("its master {master} still has keys{advice}")
}

impl Run<'_> {
    /// Repeats a step until it succeeds or the records show its effect, since a call may fail after
    /// it has made its change.
    pub(crate) async fn execute(&mut self, step: &Step) -> anyhow::Result<()> {
        let mut deadline = self.waiting.deadline(STEP_MIN);
        let (mut keys_least, mut failure) = (u64::MAX, None::<String>);
        let (mut delay, mut retry_at, mut fell_at) = (POLL, Instant::now(), Instant::now());
        loop {
            let state = match self.state().await {
                Ok(state) => state,
                Err(error) => {
                    self.waiting
                        .pause(deadline, &[format!("{error:#}")])
                        .await?;
                    continue;
                }
            };
            if step.is_done(&state) {
                self.dashboard.client.changes.note_stored();
                let failure =
                    failure.map(|error| format!("the records have this step, despite: {error}"));
                output::note(&failure.as_deref().map(note_line).unwrap_or_default());
                return Ok(());
            }
            let wanted = self.wanted.after_replacements(&state);
            let reason = match step.blocker(&wanted, &state, self.permits) {
                None if Instant::now() < retry_at => failure.clone().unwrap_or_default(),
                None => match self.send(step, &state).await {
                    Ok(()) => return Ok(()),
                    Err(error) if is_permanent(&error) => return Err(error),
                    Err(error) => {
                        (retry_at, delay) = (Instant::now() + delay, RETRY_MAX.min(delay * 2));
                        failure.insert(format!("{error:#}")).clone()
                    }
                },
                Some(Blocker::Migrations) => {
                    self.await_migrations(&state).await?;
                    deadline = self.waiting.deadline(STEP_MIN);
                    continue;
                }
                Some(Blocker::Keys { master, count }) => {
                    // The old keys of migrated slots are being deleted while their number falls.
                    if count < keys_least {
                        (keys_least, deadline) = (count, self.waiting.deadline(STEP_MIN));
                        fell_at = Instant::now();
                    }
                    keys_remain(&master, fell_at.elapsed())
                }
                Some(Blocker::Other(reason)) => reason,
            };
            let reasons = [reason];
            if let Some(cause) = plan::hopeless(&wanted, &state, &reasons) {
                bail!(cause);
            }
            self.waiting.pause(deadline, &reasons).await?;
        }
    }

    /// Waits for the migrations that `state` has, until the end of `--wait`.
    pub(crate) async fn await_migrations(&self, state: &State) -> anyhow::Result<()> {
        let Some(end) = self.waiting.end else {
            bail!("{}: add --wait, or run it later", state.migration_text());
        };
        let migrations = state.migrations().collect();
        if let Ok(outcome) = timeout_at(end, wait::until_moved(self.dashboard, &migrations)).await {
            return outcome;
        }
        let now = self.state().await;
        let text = now.as_ref().unwrap_or(state).migration_text();
        Err(anyhow!(text).context("the time of --wait is over"))
    }

    async fn send(&self, step: &Step, state: &State) -> anyhow::Result<()> {
        let dashboard = self.dashboard;
        let sentinel =
            async |command: SentinelCommand| sentinels::run(dashboard, &command).await.map(drop);
        let spare = async |command: SpareCommand| spares::run(dashboard, &command).await.map(drop);
        let db = async |command: DbCommand| databases::run(dashboard, &command).await.map(drop);
        match step.clone() {
            Step::CreateGroup { group } => self.group(GroupCommand::Create { group }).await,
            Step::AddServer {
                group,
                server,
                force,
            } => {
                let command = GroupCommand::AddServer {
                    group,
                    server,
                    datacenter: None,
                    force,
                };
                self.group(command).await
            }
            Step::Replicate { server, .. } => {
                let cancel = false;
                self.group(GroupCommand::Replicate {
                    server,
                    cancel,
                    force: false,
                })
                .await
            }
            Step::ReplaceMaster { group, .. } => self.replace_master(group, state).await,
            Step::RemoveServer { group, server } => {
                let command = GroupCommand::RemoveServer {
                    group,
                    server,
                    force: self.permits.force,
                };
                self.group(command).await
            }
            Step::RemoveGroup { group } => self.remove_group(group, state).await,
            Step::AddSentinel { addr } => sentinel(SentinelCommand::Add { addr }).await,
            Step::RemoveSentinel { addr, force } => {
                sentinel(SentinelCommand::Remove { addr, force }).await
            }
            Step::Zone { host, zone } => {
                let unset = zone.is_none();
                let command = HostCommand::Zone { host, zone, unset };
                hosts::run(dashboard, &command).await.map(drop)
            }
            Step::ZoneRole { zone, to, .. } => self.set_role(&zone, to).await,
            Step::AddSpare { addr } => spare(SpareCommand::Add { addr, force: false }).await,
            Step::RemoveSpare { addr } => spare(SpareCommand::Remove { addr }).await,
            Step::RemoveProxy { addr } => self.remove_proxy(addr).await,
            Step::WriteAck { to, .. } => write_ack::run(dashboard, &to.to_string()).await.map(drop),
            Step::AssignSlots { groups } => {
                // Clients are served from this step on.
                write_ack::await_default(dashboard).await?;
                self.assign(&groups).await
            }
            Step::Rebalance { .. } => self.rebalance().await,
            Step::Drain { group } => self.drain(group, state).await,
            Step::Pin { databases, place } => db(pin(&databases, place)?).await,
            Step::Unpin { databases } => {
                let dbs = argument(&databases)?;
                db(DbCommand::Unpin { dbs }).await
            }
        }
    }

    async fn group(&self, command: GroupCommand) -> anyhow::Result<()> {
        Box::pin(groups::run(self.dashboard, &command, false)).await?;
        Ok(())
    }

    async fn slots(&self, command: SlotsCommand) -> anyhow::Result<()> {
        Box::pin(slots::run(self.dashboard, &command, false)).await?;
        Ok(())
    }

    async fn set_role(&self, zone: &str, role: Role) -> anyhow::Result<()> {
        let (parameters, query) = (
            [zone, role.as_str()],
            self.permits.force.then_some("force=1"),
        );
        let answer = self
            .dashboard
            .put_with_query("zone/role", &parameters, query);
        answer.await.map(drop)
    }

    async fn remove_proxy(&self, addr: String) -> anyhow::Result<()> {
        let command = ProxyCommand::Remove {
            proxy: ProxyName::Addr(addr),
            force: true,
        };
        Box::pin(proxies::run(self.dashboard, &command, false)).await?;
        Ok(())
    }

    async fn replace_master(&self, group: u32, state: &State) -> anyhow::Result<()> {
        let wanted = self.wanted.after_replacements(state);
        let server = step::successor(&wanted, state, group).context("no replica is in sync")?;
        let command = GroupCommand::Promote {
            group,
            server: server.clone(),
            force: false,
            prints_listing: false,
        };
        // The plan knows neither the clock nor the memory of a successor.
        let mut dashboard = self.dashboard.clone();
        dashboard.is_checked = !self.permits.force;
        Box::pin(groups::run(&dashboard, &command, false)).await?;
        Ok(())
    }

    /// Removes the servers, the master last, and then the group.
    async fn remove_group(&self, group: u32, state: &State) -> anyhow::Result<()> {
        for server in state.servers(group).iter().rev().cloned() {
            let command = GroupCommand::RemoveServer {
                group,
                server,
                force: false,
            };
            self.group(command).await?;
        }
        self.group(GroupCommand::Remove { group }).await
    }

    /// Assigns all slots in one call, so that no interruption leaves a part of them offline.
    async fn assign(&self, groups: &[u32]) -> anyhow::Result<()> {
        let mapping = |(id, group_id)| SlotMapping {
            id,
            group_id,
            ..SlotMapping::default()
        };
        let all: Vec<_> = (0..).zip(step::first_owners(groups)).map(mapping).collect();
        let path = self.dashboard.path("slots/assign", &[]);
        slots::send(self.dashboard, &path, &all).await
    }

    async fn rebalance(&self) -> anyhow::Result<()> {
        let command = SlotsCommand::Rebalance {
            by: None,
            move_pinned: false,
            confirm: true,
            wait: false,
            force: self.permits.force,
        };
        self.slots(command).await
    }

    async fn drain(&self, group: u32, state: &State) -> anyhow::Result<()> {
        for (to, count) in step::shares(self.wanted, state, group) {
            let command = SlotsCommand::Move {
                slots: None,
                from: Some(group),
                count: Some(count),
                to,
                wait: false,
                force: self.permits.force,
            };
            self.slots(command).await?;
        }
        Ok(())
    }
}

fn pin(databases: &BTreeSet<u16>, place: Place) -> anyhow::Result<DbCommand> {
    let (slot, group) = match place {
        Place::Any => (None, None),
        Place::Group(group) => (None, Some(group)),
        Place::Slot(slot) => (Some(slot), None),
    };
    let dbs = argument(databases)?;
    Ok(DbCommand::Pin { dbs, slot, group })
}

fn argument(databases: &BTreeSet<u16>) -> anyhow::Result<Vec<Databases>> {
    let parsed = step::ranges(databases).parse::<Databases>();
    Ok(vec![parsed.map_err(anyhow::Error::msg)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushall_is_advised_only_for_keys_that_remain() {
        assert!(!keys_remain("a:1", POLL).contains("FLUSHALL"));
        assert!(keys_remain("a:1", STEP_MIN - POLL).ends_with("run FLUSHALL there"));
    }
}
