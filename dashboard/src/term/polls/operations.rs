//! What drains, syncs and server settings need of the polls.

use std::time::Duration;

use codis_core::time::Time;
use codis_findings::SettingDiffers;
use codis_topom::servers::replication::{Reading, Replication, Silence};
use tokio::time::Instant;

use super::aged::Failure;
use super::{Polls, held};

/// A standby calls the leader every second.
const STANDBY_SILENCE_MAX: Duration = Duration::from_secs(3);
const STANDBYS_MAX: usize = 64;

impl Polls {
    /// Passes the polls of servers to `replication`, unless it has them.
    pub(crate) fn report_to(&self, replication: &mut Replication) {
        let servers = held(&self.servers).clone();
        for (addr, info, at) in servers.answering() {
            let at = Time::from_origin(self.pace.elapsed_at(at));
            if replication.read_at(addr) != Some(at) {
                replication.handle_reading(at, addr, Reading::of(|name| info.field(name)));
            }
        }
        for (addr, failure) in servers.failing() {
            let silence = match failure {
                Failure::TimedOut => Silence::Timeout,
                Failure::Error(_) => Silence::Error,
            };
            replication.handle_silence(addr, silence);
        }
    }

    /// Returns the digest of a proxy's membership, if its last poll has one.
    pub(crate) fn membership(&self, token: &str) -> Option<u32> {
        held(&self.proxies).newest(token)?.membership
    }

    /// Returns true if a proxy has answered its last poll, and was ready.
    pub(crate) fn is_proxy_ready(&self, token: &str) -> bool {
        held(&self.proxies).newest(token).and_then(|it| it.ready) == Some(true)
    }

    /// Returns true if both servers answer, and their replies to `INFO` pass a test.
    pub(crate) fn test_pair(&self, one: &str, other: &str, test: fn(&str, &str) -> bool) -> bool {
        let servers = held(&self.servers);
        let both = servers.newest(one).zip(servers.newest(other));
        both.is_some_and(|(one, other)| test(one.text(), other.text()))
    }

    /// Returns the number of keys that the proxies listen to; `None` beside one of Codis 3.2.
    pub(crate) fn tracked_keys(&self) -> Option<u64> {
        let proxies = held(&self.proxies);
        proxies.good().map(|(_, it)| it.tracked_keys).sum()
    }

    /// Returns the priority of a replica at its last poll.
    pub(crate) fn priority(&self, addr: &str) -> Option<u32> {
        held(&self.servers)
            .newest(addr)?
            .field("slave_priority")?
            .parse()
            .ok()
    }

    /// Records that the standby with this admin address has called.
    pub(crate) fn handle_standby(&self, addr: &str) {
        let mut all = held(&self.standbys);
        all.retain(|_, at| at.elapsed() <= STANDBY_SILENCE_MAX);
        if all.len() < STANDBYS_MAX {
            all.insert(addr.to_owned(), Instant::now());
        }
    }

    /// Records that the standby with this admin address offers to lead.
    pub(crate) fn set_offer(&self, addr: &str) {
        *held(&self.offer) = Some(addr.to_owned());
    }

    /// Takes the last offer. A standby repeats it with each call.
    pub(crate) fn take_offer(&self) -> Option<String> {
        held(&self.offer).take()
    }

    /// Returns the admin addresses of the standbys that are running.
    pub(crate) fn standbys(&self) -> Vec<String> {
        let all = held(&self.standbys);
        let recent = all
            .iter()
            .filter(|it| it.1.elapsed() <= STANDBY_SILENCE_MAX);
        recent.map(|it| it.0.clone()).collect()
    }

    /// Records whether all servers of a group sync each write to disk.
    pub(crate) fn set_syncs_each_write(&self, group: u32, syncs: bool) {
        held(&self.syncs_each_write).insert(group, syncs);
    }

    /// Returns that, if it is known in this term.
    pub(crate) fn syncs_each_write(&self, group: u32) -> Option<bool> {
        held(&self.syncs_each_write).get(&group).copied()
    }

    /// Replaces the settings in which the servers of a group differ from the product.
    pub(crate) fn set_setting_differences(&self, group: u32, differences: Vec<SettingDiffers>) {
        let mut all = held(&self.setting_differences);
        all.retain(|it| it.group != group);
        all.extend(differences);
    }

    /// Returns those of all groups.
    pub(crate) fn setting_differences(&self) -> Vec<SettingDiffers> {
        held(&self.setting_differences).clone()
    }
}
