//! Records that go back in time (`docs/design/0033-older-state.md`).

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::RecoveryRequest;
use codis_core::paths::monitored_group;
use codis_core::write_ack::WriteAck;
use codis_topom::Cluster;
use codis_topom::dashboard::{Confirmation, Decide, Trust};
use codis_topom::recover::{Attempt, Decision, Evidence, ProxyEvidence, SentinelEvidence};
use codis_topom::sentinels::watchlist::stamps;

use super::{World, log};
use crate::dashboard::{Input, record_of};
use crate::node::Life;
use crate::plan::{PRODUCT, SLOTS};
use crate::wire::{Answer, SentinelCommand, sentinel_addr};

/// How long the dashboards are down while the records are replaced.
const RESTART: Duration = Duration::from_millis(500);

impl World {
    /// Restarts the dashboards with the copy of the records.
    ///
    /// A copy with the present version replaces the records. An older one is what the dashboards
    /// see, while the rules still judge by the present records. It is used only if a majority of
    /// the sentinels has stored a higher version: otherwise either of the two may prevail.
    pub(super) fn revert_records(&mut self) {
        let Some((copied, present)) = self.store.versions() else {
            return;
        };
        let knows_newer = |it: &&super::Process| {
            let mut masters = it.disk.held.masters.values();
            masters.any(|master| master.settings.product_version > copied)
        };
        let witnesses = self.sentinels.iter().filter(knows_newer).count();
        if copied == present || witnesses > self.sentinels.len() / 2 {
            log!(self, "the records go from version {present} to {copied}");
            self.stats.rollbacks += u64::from(copied < present);
            self.store.revert();
            self.restart_boards();
        }
    }

    /// Recovers the records if the dashboards see older ones. If a recovery is refused, an operator
    /// restores the present ones.
    pub(super) fn restore_records(&mut self) {
        let older = self.store.older().filter(|older| !older.has_edit());
        if let Some(cluster) = older.map(|older| Cluster::load(older.records()))
            && let Some(edit) = self.recover(&cluster)
            && let Ok(changes) = edit(&cluster)
        {
            self.stats.recoveries += 1;
            self.store.recover(changes);
            self.restart_boards();
        } else if self.store.restore() {
            log!(self, "an operator restores the present records");
            self.restart_boards();
        }
    }

    /// Runs `records keep --force` if the present records wait for an operator. Only the loss of a
    /// sentinel's state may require that, so any other wait fails the run.
    pub(super) fn confirm_records(&mut self) {
        let is_waiting = self.trust() == Some((Trust::Trusted, Confirmation::AwaitsOperator));
        let has_loss = self.sentinels.iter().any(|it| it.was_wiped || it.is_lost);
        if is_waiting && has_loss && self.store.older().is_none() {
            log!(self, "an operator confirms the records");
            self.call_leader(Input::KeepRecords);
        }
    }

    /// Returns the leader's verdict on its records.
    fn trust(&self) -> Option<(Trust, Confirmation)> {
        let machine = self.boards[self.leader()?].process.as_ref()?.machine();
        machine.trust().cloned().zip(machine.confirmation())
    }

    /// Runs `records recover --confirm`. The operator answers its questions with the true owners.
    fn recover(&mut self, cluster: &Cluster) -> Option<Decide> {
        let evidence = Evidence {
            proxies: self
                .registered()
                .filter_map(|it| self.ask_proxy(it))
                .collect(),
            sentinels: (0..self.sentinels.len())
                .filter_map(|it| self.ask_sentinel(it))
                .collect(),
            ..Evidence::default()
        };
        let mut request = RecoveryRequest {
            groups: (1..=self.plan.groups.len() as u32).collect(),
            confirm: true,
            ..RecoveryRequest::default()
        };
        // The second run names the slots with keys in several groups, and the third names all.
        for run in 0..3 {
            let decision = self.attempt(cluster, request.clone(), evidence.clone());
            let report = decision.as_ref().map(|decision| &decision.report);
            log!(self, "an operator recovers the records: {report:?}");
            let Decision { report, edit, .. } = decision.ok()?;
            if report.questions.is_empty() {
                return edit;
            }
            let questions = report.questions.join("\n");
            let named =
                (0..SLOTS).filter(|id| run > 0 || questions.contains(&format!("slot {id}:")));
            request.owners = named.map(|id| (id, self.store.owner(id))).collect();
        }
        None
    }

    /// Takes the steps of the dashboard's shell.
    fn attempt(
        &self,
        cluster: &Cluster,
        request: RecoveryRequest,
        evidence: Evidence,
    ) -> Result<Decision, String> {
        let master_at = |addr: &str| {
            let server = &self.nodes[self.node_at(&addr.parse().ok()?)?].node;
            (server.life == Life::Running && server.is_master()).then_some(server)
        };
        let of_new_leader = (Trust::Checking, Confirmation::AwaitsSentinels);
        let trust = self.trust().unwrap_or(of_new_leader);
        let mut attempt = Attempt::begin(cluster, trust, request, evidence)?;
        attempt.check_masters(|group| master_at(cluster.master(*group)).is_none())?;
        let mut unread = BTreeMap::new();
        for (group, addr) in attempt.masters(&[])? {
            let Some(master) = master_at(&addr) else {
                unread.insert(group, format!("{addr} is not a running master"));
                continue;
            };
            let counts = attempt.evidence.keys.entry(group).or_default();
            for key in master.keys.keys() {
                *counts.entry(key.0).or_default() += 1;
            }
            attempt.evidence.copying.insert(group);
        }
        attempt.finish(&unread, Some(WriteAck::Sync), String::new())
    }

    fn ask_proxy(&self, proxy: usize) -> Option<ProxyEvidence> {
        let process = self.proxies[proxy].process.as_ref()?;
        Some(ProxyEvidence {
            record: record_of(proxy, process.life),
            peers: Some(
                self.registered()
                    .map(|it| record_of(it, 0).admin_addr)
                    .collect(),
            ),
            ..process.evidence()
        })
    }

    fn ask_sentinel(&mut self, who: usize) -> Option<SentinelEvidence> {
        let Answer::Monitors(_, monitors) = self.serve_command(who, SentinelCommand::Masters)?
        else {
            return None;
        };
        let seen = BTreeMap::from_iter(monitors.into_iter().map(|it| (it.0, it.1.master)));
        let by_group =
            |(name, fields): (String, _)| Some((monitored_group(PRODUCT, &name)?, fields));
        let peers = (0..self.sentinels.len()).filter(|it| *it != who);
        Some(SentinelEvidence {
            addr: sentinel_addr(who).to_string(),
            stamp: stamps::of(&seen, None).0,
            monitors: seen.into_iter().filter_map(by_group).collect(),
            peers: peers.map(|it| sentinel_addr(it).to_string()).collect(),
            ..SentinelEvidence::default()
        })
    }

    fn restart_boards(&mut self) {
        (0..self.boards.len()).for_each(|board| self.crash_board(board, RESTART));
    }
}
