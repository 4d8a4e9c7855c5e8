//! Records that go back in time (`docs/design/0033-older-state.md`).

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::paths::monitored_group;
use codis_core::write_ack::WriteAck;
use codis_topom::dashboard::{Confirmation, Trust};
use codis_topom::recover::{self, Evidence, ProxyEvidence, SentinelEvidence};
use codis_topom::watchlist::stamps;
use codis_topom::{Change, Cluster};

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
        if let Some(changes) = self.plan_recovery() {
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
        let leader = self
            .leader()
            .and_then(|it| self.boards[it].process.as_ref());
        let is_waiting = leader.is_some_and(|it| {
            it.machine().confirmation() == Some(Confirmation::AwaitsOperator)
                && it.machine().trust() == Some(&Trust::Trusted)
        });
        let has_loss = self.sentinels.iter().any(|it| it.was_wiped || it.is_lost);
        if is_waiting && has_loss && self.store.older().is_none() {
            log!(self, "an operator confirms the records");
            self.call_leader(Input::KeepRecords);
        }
    }

    /// Runs `records recover`. The operator answers its questions with the true owners.
    fn plan_recovery(&mut self) -> Option<Vec<Change>> {
        let cluster = Cluster::load(self.store.older().filter(|it| !it.has_edit())?.records());
        let mut evidence = Evidence {
            proxies: self
                .registered()
                .filter_map(|it| self.ask_proxy(it))
                .collect(),
            sentinels: (0..self.sentinels.len())
                .filter_map(|it| self.ask_sentinel(it))
                .collect(),
            ..Evidence::default()
        };
        for (group, master) in recover::masters(&cluster, &evidence) {
            let server = &self.nodes[self.node_at(&master.parse().ok()?)?].node;
            (server.life == Life::Running && server.is_master()).then_some(())?;
            let counts = evidence.keys.entry(group).or_default();
            server
                .keys
                .keys()
                .for_each(|key| *counts.entry(key.0).or_default() += 1);
            evidence.copying.insert(group);
        }
        let plan = |evidence: &Evidence| recover::plan(&cluster, evidence, (WriteAck::Sync, ""));
        let questions = plan(&evidence).1.questions;
        let is_asked = |slot: &u16| {
            questions
                .iter()
                .any(|it| it.starts_with(&format!("slot {slot}:")))
        };
        let asked = (0..SLOTS).filter(is_asked);
        evidence.owners = asked.map(|it| (it, self.store.owner(it))).collect();
        if !plan(&evidence).1.questions.is_empty() {
            evidence.owners = (0..SLOTS).map(|it| (it, self.store.owner(it))).collect();
        }
        let (changes, report) = plan(&evidence);
        log!(
            self,
            "an operator recovers the records, and answers {questions:?}: {report:?}"
        );
        Some(changes)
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
