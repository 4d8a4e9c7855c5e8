//! Rebuilds the records from what the running product knows (`docs/design/0033-older-state.md`).
//!
//! The shell collects the [`Evidence`], and an [`Attempt`] decides what follows from it. No change
//! makes the dashboard delete a key.

mod attempt;
mod groups;
mod keys;
mod questions;
mod slots;

use std::collections::{BTreeMap, BTreeSet};

use codis_core::api::{Recovery, Slot};
use codis_core::defaults;
use codis_core::model::{Proxy, Sentinel};
use codis_core::pins::Pins;
use codis_core::records::{Fence, LeavingSentinels, ServerSettings};
use codis_core::server_settings::Values;
use codis_core::slot::SlotId;
use codis_core::stamp::{Conflict, ProductId, ProductRecord, Stamp};
use codis_core::table::Revision;
use codis_core::write_ack::WriteAck;

use crate::records::stamp;
use crate::sentinels::watchlist::{Fields, Leasing, WRITE_ACK_SYNC, stamps};
use crate::{Change, Cluster, edit};

pub use attempt::{Attempt, Decision, may_be_lost};
pub use keys::gaps;
pub use slots::misplaced;

/// How far [`keep`] raises the version, so that it also passes that of a witness that is down.
const KEEP_JUMP: u64 = 100_000;
/// How far the end of a held copy raises it. Records with its lost flip are then outdated.
const RELEASE_JUMP: u64 = 1000;
/// A sentinel's field for the age of the last request for a lease.
const LEASED_TIME: &str = "leased-time";
/// A running proxy renews its leases more often than this.
const RUNNING_MILLIS: u64 = 2500;

/// What a proxy knows.
#[derive(Clone, Debug, Default)]
pub struct ProxyEvidence {
    /// Its record.
    pub record: Proxy,
    /// The newest records that it has seen.
    pub stamp: Stamp,
    /// The revision of its table. Each hold raises it.
    pub revision: Option<Revision>,
    /// All its slots.
    pub slots: Vec<Slot>,
    /// Those that differ from its newest layout.
    pub behind: Vec<u16>,
    /// Those of them that it still holds, each with its owner in that layout.
    pub opened: BTreeMap<u16, u32>,
    /// The sentinels that it follows.
    pub sentinels: Vec<String>,
    /// The admin addresses of the other proxies, if it keeps them.
    pub peers: Option<Vec<String>>,
    /// The number of replicas that must have a write.
    pub write_ack: u16,
    /// The slot fence covers it, so the product uses leases.
    pub is_fenced: bool,
}

/// What a sentinel knows.
#[derive(Clone, Debug, Default)]
pub struct SentinelEvidence {
    /// Its address.
    pub addr: String,
    /// The newest records that it has seen.
    pub stamp: Stamp,
    /// The fields of its monitors, by group.
    pub monitors: BTreeMap<u32, Fields>,
    /// The replicas that it has found, by group.
    pub replicas: BTreeMap<u32, Vec<String>>,
    /// The other sentinels that it knows.
    pub peers: Vec<String>,
}

/// What the running product knows, and what the operator has decided.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The proxies that answer.
    pub proxies: Vec<ProxyEvidence>,
    /// The sentinels that answer.
    pub sentinels: Vec<SentinelEvidence>,
    /// A proxy of other records that another dashboard calls.
    pub led_proxy: Option<String>,
    /// Another dashboard that calls a proxy with newer or other records.
    pub rival: Option<String>,
    /// A proxy that has the id of these records.
    pub own_proxy: Option<String>,
    /// The host names in records and slot tables, by the address that each resolves to.
    pub names: BTreeMap<String, String>,
    /// The settings of the product that each group's master has.
    pub settings: BTreeMap<u32, Values>,
    /// The number of keys by group and slot. Unless [`needs_keys`], it may be that of a sample.
    pub keys: BTreeMap<u32, BTreeMap<u16, u64>>,
    /// The owners that the operator has chosen, by slot.
    pub owners: BTreeMap<u16, u32>,
    /// The groups whose master is not codis-server 3.2, so that their slots migrate as copies.
    pub copying: BTreeSet<u32>,
    /// The pins that follow from where the keys are.
    pub pins: Pins,
}

impl Evidence {
    /// Returns the stamps of all witnesses.
    pub fn stamps(&self) -> impl Iterator<Item = Stamp> {
        let of_proxies = self.proxies.iter().map(|it| it.stamp);
        of_proxies.chain(self.sentinels.iter().map(|it| it.stamp))
    }

    /// Drops the witnesses of other products than `id`.
    pub fn retain(&mut self, id: Option<ProductId>) {
        let is_own = |it: Stamp| it.id.is_none() || it.id == id;
        self.proxies.retain(|it| is_own(it.stamp));
        self.sentinels.retain(|it| is_own(it.stamp));
    }

    /// Returns the proxy with the newest slot table, if any has one.
    pub(crate) fn newest_proxy(&self) -> Option<&ProxyEvidence> {
        let has_table = |it: &&ProxyEvidence| it.slots.iter().any(|it| !it.backend_addr.is_empty());
        let filled = self.proxies.iter().filter(has_table);
        filled.max_by_key(|it| (it.stamp.version, it.behind.is_empty()))
    }

    /// Pins each of these databases to a slot of its group, of which no other group has keys.
    /// The group then has keys of that slot.
    pub fn pin(&mut self, databases: &BTreeMap<u16, u32>) {
        let mut pins = Vec::new();
        for (&db, &group) in databases {
            let has_keys = |group: &u32, slot: &SlotId| {
                let keys = self.keys.get(group);
                keys.is_some_and(|it| it.contains_key(&slot.get()))
            };
            let is_free = |slot: &SlotId| match self.owners.get(&slot.get()) {
                Some(owner) => *owner == group,
                None => self
                    .keys
                    .keys()
                    .all(|it| *it == group || !has_keys(it, slot)),
            };
            let free = SlotId::all().filter(is_free);
            if let Some(slot) = free.min_by_key(|it| !has_keys(&group, it)) {
                let keys = self.keys.entry(group).or_default();
                keys.entry(slot.get()).or_insert(1);
                pins.push((db, slot));
            }
        }
        self.pins = Pins::from_iter(pins);
    }

    /// Returns why a recovery could take the witnesses away from a running product.
    pub fn other_user(&self) -> Option<String> {
        if let Some(addr) = &self.led_proxy {
            return Some(format!(
                "another dashboard manages proxy {addr}, so its records are not lost; use another \
                 product_name, or stop that dashboard first"
            ));
        }
        if let Some(addr) = &self.rival {
            return Some(format!(
                "dashboard {addr} manages the proxies by its own records; use that one, or stop \
                 it first"
            ));
        }
        let monitors = self.sentinels.iter().flat_map(|it| it.monitors.values());
        let mut ages = monitors.filter_map(|it| it.get(LEASED_TIME)?.parse().ok());
        let is_used = ages.any(|millis: u64| millis < RUNNING_MILLIS);
        (is_used && self.newest_proxy().is_none()).then(|| {
            "a proxy that is not known here uses these sentinels, and has their slot table; name \
             its admin address with --from, or stop it first"
                .to_owned()
        })
    }

    /// Returns the revisions of the proxies if a migration holds slots there, and the proxies show
    /// whether it has been committed. A recovery then needs no decision by an operator.
    pub fn abandoned_hold(&self) -> Option<BTreeMap<String, Option<Revision>>> {
        let newest = self.newest_proxy()?;
        // One without a table may have served clients by a newer one.
        let is_known = |it: &ProxyEvidence| {
            it.stamp.version > 0 && it.behind.iter().all(|slot| it.opened.contains_key(slot))
        };
        let mut slots = self.proxies.iter().flat_map(|it| &it.slots);
        let is_certain = self.has_all_peers(newest)
            && newest.stamp.version == self.newest().version
            && self.proxies.iter().all(is_known)
            && slots.any(slots::is_held);
        let revision = |it: &ProxyEvidence| (it.record.admin_addr.clone(), it.revision);
        is_certain.then(|| self.proxies.iter().map(revision).collect())
    }

    /// Returns true if all proxies that this one knows have answered.
    fn has_all_peers(&self, proxy: &ProxyEvidence) -> bool {
        let answers = |addr: &String| self.proxies.iter().any(|it| it.record.admin_addr == *addr);
        let peers = proxy.peers.as_ref();
        peers.is_some_and(|it| it.iter().all(answers))
    }

    /// Returns true if most sentinels of `cluster` have answered with a version from their disks.
    fn has_stored_majority(&self, cluster: &Cluster) -> bool {
        stamp::is_majority(&cluster.sentinel().servers, |addr| {
            let answers = self.sentinels.iter().filter(|found| found.addr == addr);
            let monitors = answers.flat_map(|found| found.monitors.values());
            let (_, stored) = stamps::of_monitors(monitors, None);
            stored > Some(0)
        })
    }

    fn newest_sentinel(&self) -> Option<&SentinelEvidence> {
        let monitoring = self.sentinels.iter().filter(|it| !it.monitors.is_empty());
        monitoring.max_by_key(|it| it.stamp.version)
    }

    fn newest(&self) -> Stamp {
        Stamp {
            id: self.stamps().find_map(|it| it.id),
            version: self.stamps().map(|it| it.version).max().unwrap_or(0),
        }
    }

    /// Returns an address as the records or the proxies spell it.
    fn named(&self, addr: &str) -> String {
        self.names.get(addr).map_or(addr, String::as_str).to_owned()
    }
}

/// Returns the master of each group that the evidence shows.
pub(crate) fn masters(cluster: &Cluster, evidence: &Evidence) -> BTreeMap<u32, String> {
    let groups = groups::all(cluster, evidence).into_iter();
    let master = |(id, it): (u32, groups::Found)| Some((id, it.servers.into_iter().next()?));
    groups.filter_map(master).collect()
}

/// Returns the databases that only one of several groups has keys of, each with that group. Such a
/// database was probably pinned, and a pin keeps all its keys reachable in any case. `databases`
/// has the number of keys by group and database.
pub fn unsharded(databases: &BTreeMap<u32, BTreeMap<u32, u64>>) -> BTreeMap<u16, u32> {
    let mut found = BTreeMap::new();
    for (group, own) in databases.iter().filter(|_| databases.len() > 1) {
        let is_alone = |db: &&u32| databases.values().filter(|it| it.contains_key(db)).count() == 1;
        let alone = own.keys().filter(|db| **db > 0).filter(is_alone);
        found.extend(alone.filter_map(|db| Some((u16::try_from(*db).ok()?, *group))));
    }
    found
}

/// Returns true if the owner of some slot depends on where its keys are.
pub fn needs_keys(evidence: &Evidence) -> bool {
    let mut unsettled = slots::unsettled(evidence).into_iter();
    unsettled.any(|slot| !evidence.owners.contains_key(&slot))
}

/// Returns the changes that make the records match the evidence, and their description. They must
/// not be stored while the description has questions. `mode` is that of `dashboard.toml`.
pub fn plan(
    cluster: &Cluster,
    evidence: &Evidence,
    (mode, at): (Option<WriteAck>, &str),
) -> (Vec<Change>, Recovery) {
    let mut report = Recovery::default();
    let found = groups::all(cluster, evidence);
    let mut changes = groups::changes(cluster, &found, at, &mut report);
    changes.extend(slots::changes(cluster, evidence, &found, &mut report));
    changes.extend(sentinels(cluster, evidence, &mut report));
    changes.extend(proxies(cluster, evidence, &mut report));
    changes.extend(guards(cluster, evidence, mode, &mut report));
    changes.extend(settings(cluster, evidence, &mut report));
    let mut after = cluster.clone();
    changes.iter().for_each(|it| after.apply(it));
    let step = if slots::ends_hold(evidence) {
        RELEASE_JUMP
    } else if let Some(doubt) = doubt(cluster.stamp(), &after, evidence) {
        report.unknown.push(doubt.to_owned());
        // A higher version could hide that a witness is ahead.
        0
    } else {
        1
    };
    let stamp = above(cluster, evidence, step);
    changes.push(Change::PutProduct(ProductRecord { stamp, digest: 0 }));
    let text = "spares, replaced servers, zones, data centres, empty groups, drained hosts, \
                pauses, followed backups, the interval of migrations and acknowledged \
                findings: they stay as the records have them";
    report.unknown.push(text.to_owned());
    (changes, report)
}

/// Returns why the records `after` a recovery from the stamp `own` will still need a confirmation.
fn doubt(own: Stamp, after: &Cluster, evidence: &Evidence) -> Option<&'static str> {
    let is_silent = |addr: &String| evidence.sentinels.iter().all(|it| it.addr != *addr);
    if !after.fence().leases || evidence.has_stored_majority(after) {
        None
    } else if after.sentinel().servers.iter().any(is_silent) {
        Some(
            "changes that only the silent sentinels know: no slots are sent until a majority has \
             confirmed these records",
        )
    } else {
        let is_contradicted = evidence.stamps().any(|it| own.conflict(it).is_some());
        is_contradicted.then_some(
            "changes that the sentinels have forgotten: if the status then shows \
             records-unconfirmed, no slots are sent until you follow its advice",
        )
    }
}

/// Returns the change after which the witnesses accept the records as they are.
pub fn keep(cluster: &Cluster, evidence: &Evidence) -> Change {
    let stamp = above(cluster, evidence, KEEP_JUMP);
    Change::PutProduct(ProductRecord { stamp, digest: 0 })
}

fn above(cluster: &Cluster, evidence: &Evidence, step: u64) -> Stamp {
    let (own, seen) = (cluster.stamp(), evidence.newest());
    // The version of other records says nothing about these witnesses.
    let highest = match own.conflict(seen) {
        Some(Conflict::Foreign) if step == 0 => seen.version,
        Some(_) | None => own.version.max(seen.version),
    };
    Stamp {
        id: seen.id.or(own.id),
        version: highest.saturating_add(step),
    }
}

fn sentinels(cluster: &Cluster, evidence: &Evidence, report: &mut Recovery) -> Vec<Change> {
    let of_sentinel = evidence.newest_sentinel().map(|it| {
        let all = it.peers.iter().chain([&it.addr]);
        let mut all = Vec::from_iter(all.map(|addr| evidence.named(addr)));
        all.sort_unstable();
        all
    });
    let of_proxy = evidence.newest_proxy().map(|it| it.sentinels.clone());
    let Some(servers) = of_proxy.filter(|it| !it.is_empty()).or(of_sentinel) else {
        return Vec::new();
    };
    if servers == cluster.sentinel().servers {
        return Vec::new();
    }
    let (before, after) = (list(&cluster.sentinel().servers), list(&servers));
    report
        .changes
        .push(format!("sentinels: {before} -> {after}"));
    let out_of_sync = true;
    vec![
        Change::PutSentinel(Sentinel {
            servers,
            out_of_sync,
        }),
        Change::PutLeaving(LeavingSentinels::default()),
    ]
}

fn proxies(cluster: &Cluster, evidence: &Evidence, report: &mut Recovery) -> Vec<Change> {
    let (mut changes, mut after) = (Vec::new(), cluster.clone());
    for found in &evidence.proxies {
        if cluster.proxy(&found.record.token).is_err() {
            let addr = &found.record.admin_addr;
            report.changes.push(format!("proxy {addr}: added"));
        }
        let registered = edit::online_proxy(&after, found.record.clone()).unwrap_or_default();
        registered.iter().for_each(|it| after.apply(it));
        changes.extend(registered);
    }
    let peers = evidence.newest_proxy().and_then(|it| it.peers.as_ref());
    for proxy in after.proxies() {
        let addr = &proxy.admin_addr;
        let answers = evidence
            .proxies
            .iter()
            .any(|it| it.record.admin_addr == *addr);
        if !answers && peers.is_some_and(|it| !it.contains(addr)) {
            report.changes.push(format!("proxy {addr}: removed"));
            changes.extend(edit::remove_proxy(&after, &proxy.token).unwrap_or_default());
        }
    }
    let is_unlisted = |addr: &&String| after.proxies().all(|it| it.admin_addr != **addr);
    let mut maintenance = cluster.maintenance().clone();
    maintenance.missed_proxies = peers
        .into_iter()
        .flatten()
        .filter(is_unlisted)
        .cloned()
        .collect();
    for addr in &maintenance.missed_proxies {
        let text = format!(
            "proxy {addr}, which does not answer; if it returns without registering, the status \
             says so"
        );
        report.unknown.push(text);
    }
    changes.extend(
        (maintenance != *cluster.maintenance()).then_some(Change::PutMaintenance(maintenance)),
    );
    changes
}

/// Returns the record of the slot fence and the write mode.
fn guards(
    cluster: &Cluster,
    evidence: &Evidence,
    file: Option<WriteAck>,
    report: &mut Recovery,
) -> Option<Change> {
    let monitors = evidence.newest_sentinel().map(|it| &it.monitors);
    let monitors = monitors.into_iter().flatten();
    let seen: BTreeMap<_, _> = monitors
        .map(|(id, it)| (id.to_string(), it.clone()))
        .collect();
    if seen.is_empty() && (cluster.fence().leases || evidence.newest_proxy().is_none()) {
        return None;
    }
    let before = crate::sentinels::write_ack::mode(cluster, file);
    let is_fenced = evidence.proxies.iter().any(|it| it.is_fenced);
    let written = crate::sentinels::write_ack::written(cluster, file);
    if seen.is_empty() && is_fenced {
        // The default may have been in force, and must not end for lack of a witness.
        let mode = written.unwrap_or(defaults::WRITE_ACK);
        let text = format!("the write mode, which only the sentinels know: it is now {mode}");
        report.unknown.push(text);
        return Some(Change::PutFence(Fence {
            leases: true,
            sync: mode == WriteAck::Sync,
            ..cluster.fence().clone()
        }));
    }
    let is_on = |it: &Fields| it.get(WRITE_ACK_SYNC).is_some_and(|it| it == "yes");
    let sync = seen.values().any(is_on);
    let of_sentinels = seen.values().find_map(|it| it.get("write-ack-replicas"));
    let of_proxy = evidence.newest_proxy().map(|it| it.write_ack.to_string());
    let number = of_proxy
        .or(of_sentinels.cloned())
        .and_then(|it| it.parse().ok());
    let mode = if sync { Some(WriteAck::Sync) } else { number };
    let mode = mode.filter(|it| *it != before);
    report
        .changes
        .extend(mode.map(|mode| format!("write mode: {before} -> {mode}")));
    let fence = Fence {
        leases: sync
            || is_fenced
            || cluster.fence().leases
            || Leasing::of(&seen).0 == Leasing::Ready,
        proxies: cluster.fence().proxies.clone(),
        write_ack: mode.or(cluster.fence().write_ack),
        is_default: mode.map_or(cluster.fence().is_default, |_| sync && written.is_none()),
        sync,
    };
    (fence != *cluster.fence()).then_some(Change::PutFence(fence))
}

/// Returns the settings that the masters have. If all have a setting, its most common value is
/// stored for all groups.
fn settings(cluster: &Cluster, evidence: &Evidence, report: &mut Recovery) -> Option<Change> {
    let (stored, found) = (cluster.server_settings(), &evidence.settings);
    if found.iter().all(|(id, it)| stored.of_group(*id) == *it) {
        return None;
    }
    let mut all = found.values().next().cloned().unwrap_or_default();
    all.retain(|name, _| found.values().all(|it| it.contains_key(name)));
    for (name, value) in &mut all {
        let values = Vec::from_iter(found.values().filter_map(|it| it.get(name)));
        let count = |one: &&&String| values.iter().filter(|it| it == one).count();
        value.clone_from(values.iter().rev().max_by_key(count)?);
    }
    let mut groups = stored.groups.clone();
    for (id, values) in found {
        let mut own = values.clone();
        own.retain(|name, value| all.get(name) != Some(value));
        groups.insert(*id, own);
    }
    groups.retain(|_, it| !it.is_empty());
    let text = "server settings: as the masters have them (codis-admin server settings)";
    report.changes.push(text.to_owned());
    Some(Change::PutServerSettings(ServerSettings { all, groups }))
}

fn list(addrs: &[String]) -> String {
    match addrs {
        [] => "none".to_owned(),
        _ => addrs.join(", "),
    }
}
