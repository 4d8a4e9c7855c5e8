//! Settings: of one monitored master, and of the whole sentinel.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::identity::Roster;
use codis_core::sites::SiteList;
use codis_core::stamp::ProductId;
use codis_core::table::Floor;

use crate::ids::SentinelId;
use crate::recorded::AddrList;

/// The settings of one monitored master: the directives of `sentinel.conf` that carry its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MasterSettings {
    /// `down-after-milliseconds`: an instance is S_DOWN after this long without a valid reply. More
    /// than 0.
    pub down_after: Duration,
    /// `failover-timeout`. More than 0.
    pub failover_timeout: Duration,
    /// `parallel-syncs`: replicas reconfigured at the same time, at least 1.
    pub parallel_syncs: u32,
    /// `notification-script`.
    pub notification_script: Option<String>,
    /// `client-reconfig-script`.
    pub client_reconfig_script: Option<String>,
    /// `script-stdin-json`: scripts can read a record from their standard input.
    pub script_stdin_json: bool,
    /// `auth-user`.
    pub auth_user: Option<String>,
    /// `auth-pass`.
    pub auth_pass: Option<String>,
    /// `rename-command`, old name in upper case to new name. Applied by the shell.
    pub renamed_commands: BTreeMap<String, String>,
    /// `master-reboot-down-after-period`; zero is off.
    pub reboot_down_after: Duration,
    /// `forget-after`: replicas and sentinels that were unreachable for longer are forgotten; zero
    /// is off.
    pub forget_after: Duration,
    /// `refused-after-milliseconds`: connections refused for this long make the master S_DOWN
    /// before down-after; zero is off.
    pub refused_after: Duration,
    /// `unreachable-after-milliseconds`: a master whose host acknowledges nothing for this long is
    /// S_DOWN before down-after, if its in-sync set has a member; zero is off.
    pub unreachable_after: Duration,
    /// `lease-milliseconds`: how long a proxy may write to the master, counted from its lease
    /// request; zero is off.
    pub lease: Duration,
    /// `lease-floor`: the lowest revision of the slot table that may get a lease.
    pub lease_floor: Floor,
    /// `master-wait-milliseconds`: how long a master that is down has to return before a replica
    /// that may lack some of its data is promoted; zero keeps the rules of Redis Sentinel.
    pub master_wait: Duration,
    /// `write-ack-replicas`: how many replicas have each acknowledged write. It counts only with
    /// `master_wait`.
    pub write_ack: u32,
    /// `write-ack-sync`: each epoch has an in-sync set. It counts only with `lease`.
    pub write_ack_sync: bool,
    /// `in-sync-min`: with fewer members in the set, proxies refuse writes.
    pub in_sync_min: u8,
    /// `unclean-after-milliseconds`: how long a master may be down before a replica outside the set
    /// is promoted; zero is never.
    pub unclean_after: Duration,
    /// `servers-fsync-always`: each server has a write on its disk before it confirms that write.
    pub fsync_always: bool,
    /// `failover-paused-until`: before this time, in seconds since 1970, the sentinel starts no
    /// failover by itself, unless a restarted master endangers the data of its replicas.
    pub paused_until: u64,
    /// `product-sentinels`: how many sentinels a dashboard has on record; zero is unknown.
    /// Majorities are of at least this many.
    pub product_sentinels: u32,
    /// `product-servers`: the servers of the group that a dashboard has on record.
    pub product_servers: AddrList,
    /// `product-sites`: the servers in standby zones.
    pub product_sites: SiteList,
    /// `removed-sentinels`: the sentinels whose hellos are ignored.
    pub removed_sentinels: AddrList,
    /// `product-ids`: their ids, and the names under which they are monitored.
    pub product_ids: Roster,
    /// `product-id`: the product whose dashboard has configured this monitor.
    pub product_id: Option<ProductId>,
    /// `product-version`: the version of the newest records that a dashboard has announced.
    pub product_version: u64,
    /// `master-lost-data-failover`: a master that restarted with less data than its replicas is
    /// failed over, and not only reported.
    pub lost_data_failover: bool,
    /// `master-write-check`.
    pub write_check: WriteCheck,
}

/// A forget-after below this multiple of down-after forgets instances that are only slow to return.
const FORGET_AFTER_DOWN_AFTERS: u32 = 10;

/// With an in-sync set a promotion loses nothing, so it need not wait for a restart in place.
const REFUSED_AFTER_IN_SYNC: Duration = Duration::from_millis(10);

impl MasterSettings {
    /// Returns the minimum size of the in-sync set, if there should be one.
    pub(crate) const fn wanted_min(&self) -> Option<u8> {
        if self.write_ack_sync && !self.lease.is_zero() {
            Some(self.in_sync_min)
        } else {
            None
        }
    }

    /// Returns the shortest time for which refused connections can make the master S_DOWN.
    pub(crate) fn refusal_span(&self) -> Duration {
        match self.wanted_min() {
            Some(_) => self.refused_after.min(REFUSED_AFTER_IN_SYNC),
            None => self.refused_after,
        }
    }

    /// Returns a warning about settings that are probably unintended.
    pub fn doubt(&self) -> Option<String> {
        let least = self.down_after.saturating_mul(FORGET_AFTER_DOWN_AFTERS);
        let short = !self.forget_after.is_zero() && self.forget_after < least;
        short.then(|| {
            let (given, least) = (self.forget_after.as_millis(), least.as_millis());
            format!(
                "forget-after {given} is short: {FORGET_AFTER_DOWN_AFTERS} x down-after is {least}"
            )
        })
    }
}

/// How a master that answers but refuses writes is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum WriteCheck {
    /// Refusals that PING and INFO show are reported.
    #[default]
    No,
    /// Writes are probed too, and refusals reported.
    Report,
    /// As `Report`, and a refusal that lasts down-after causes S_DOWN.
    Yes,
}

impl WriteCheck {
    /// Parses the value in the config file, ignoring case.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [Self::No, Self::Report, Self::Yes];
        all.into_iter()
            .find(|it| it.as_str().eq_ignore_ascii_case(word))
    }

    /// Returns the value as the config file spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Report => "report",
            Self::Yes => "yes",
        }
    }
}

impl Default for MasterSettings {
    fn default() -> Self {
        Self {
            down_after: Duration::from_secs(30),
            failover_timeout: Duration::from_secs(180),
            parallel_syncs: 1,
            notification_script: None,
            client_reconfig_script: None,
            script_stdin_json: false,
            auth_user: None,
            auth_pass: None,
            renamed_commands: BTreeMap::new(),
            reboot_down_after: Duration::ZERO,
            forget_after: Duration::ZERO,
            refused_after: Duration::ZERO,
            unreachable_after: Duration::ZERO,
            lease: Duration::ZERO,
            lease_floor: Floor::NONE,
            master_wait: Duration::ZERO,
            write_ack: 0,
            write_ack_sync: false,
            in_sync_min: 0,
            unclean_after: Duration::ZERO,
            fsync_always: false,
            paused_until: 0,
            product_sentinels: 0,
            product_servers: AddrList::default(),
            product_sites: SiteList::default(),
            removed_sentinels: AddrList::default(),
            product_ids: Roster::default(),
            product_id: None,
            product_version: 0,
            lost_data_failover: true,
            write_check: WriteCheck::No,
        }
    }
}

/// The settings of the whole sentinel.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Our id: 40 lower-case hex characters.
    pub myid: SentinelId,
    /// The port that hellos announce.
    pub announce_port: u16,
    /// The address that hellos announce; the local address of each link when absent.
    pub announce_ip: Option<String>,
    /// Seeds every random delay.
    pub seed: u64,
}
