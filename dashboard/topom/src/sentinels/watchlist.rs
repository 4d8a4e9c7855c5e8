//! What one sentinel should watch, against what it does watch.
//!
//! The result is a list of orders that change only what differs. Codis 3.2 removes all monitors and
//! adds them again, so the sentinel forgets the replicas, and a master that dies in the next
//! seconds is not failed over. Here a monitor is removed only when the group is gone, or when the
//! sentinel insists on another master at an epoch that is not above the stored one.
//!
//! A sentinel does not show some settings (the password, an epoch floor) and refuses others
//! (scripts over the wire in newer versions, the floor in a stock sentinel). They are sent once to
//! each process, and a refusal is remembered for that process: see [`Watchlist::handle_connected`].
//!
//! A stock sentinel has no floor. Its elections count from its own epoch, which begins at 0, and a
//! master that it elects at an epoch that is already stored is ignored. So its epoch is raised to
//! the highest stored one ([`Order::Epoch`]; see docs/design/0009).

mod leasing;
mod options;
mod order;
pub mod stamps;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Roster;
use codis_core::in_sync::InSyncSet;
use codis_core::paths;
use codis_core::table::Revision;
use codis_core::time::Time;

pub use leasing::Leasing;
pub use options::Options;
pub use order::Order;

/// How long a sentinel may name another master, at an epoch that is not above the stored one,
/// before its monitor is replaced. Its peers put a sentinel that was away right within two seconds,
/// and then it keeps what it knows of the replicas.
pub(crate) const MOVED_MAX: Duration = Duration::from_secs(6);

/// The options of codis-sentinel for refused connections, and for leases of proxies.
const REFUSED_AFTER: &str = "refused-after-milliseconds";
const LEASE: &str = "lease-milliseconds";
/// Its options for promotions that would lose data.
pub(crate) const MASTER_WAIT: &str = "master-wait-milliseconds";
const WRITE_ACK: &str = "write-ack-replicas";
/// The option of codis-sentinel that turns in-sync sets on.
pub(crate) const WRITE_ACK_SYNC: &str = "write-ack-sync";
/// Its option for the end of a pause of automatic failover.
pub const PAUSED_UNTIL: &str = "failover-paused-until";
/// Its option for servers that have each write on disk.
const FSYNC_ALWAYS: &str = "servers-fsync-always";
/// Its option for the servers on record.
const SERVERS: &str = "product-servers";
/// Its field with the in-sync set.
pub(crate) const IN_SYNC_SET: &str = "in-sync-set";
/// Its option for their ids and names.
pub const ROSTER: &str = "product-ids";

/// The fields of a monitored master, as the sentinel shows them.
pub type Fields = BTreeMap<String, String>;

/// A group as each sentinel should watch it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The name of the monitor.
    pub name: String,
    /// The master's address, in numbers; empty while its name does not resolve.
    pub ip: String,
    /// The master's port.
    pub port: u16,
    /// Other addresses of the master that a sentinel may have for it.
    pub also: BTreeSet<String>,
    /// The other servers on record, in numbers.
    pub replicas: BTreeSet<String>,
    /// The servers that a replacement has removed, by name and in numbers. Each has an epoch at
    /// which it was no member.
    pub retired: BTreeMap<String, Epoch>,
    /// The ids of the servers.
    pub roster: Roster,
    /// The stored epoch of the group.
    pub epoch: Epoch,
    /// The revision of the slot table: the floor for a monitor that has none.
    pub table: Revision,
    /// The end of a pause of automatic failover, in seconds since 1970; 0 without one.
    pub paused_until: i64,
    /// Whether each server syncs a write to disk before it confirms it; `None` while unknown.
    pub fsync_always: Option<bool>,
}

impl Wanted {
    /// Whether a sentinel that has this address watches the right server.
    fn is_at(&self, host: &str, port: &str) -> bool {
        let Ok(port) = port.parse() else {
            return false;
        };
        (host == self.ip && port == self.port)
            || self.also.contains(&Addr::new(host, port).to_string())
    }

    /// Returns the options that list the servers, for a sentinel that shows `fields`. A sentinel
    /// drops a member that they lack, so it keeps its lists while a retired server is one.
    fn lists(&self, fields: &Fields) -> [Option<(&'static str, String)>; 2] {
        let set = fields.get(IN_SYNC_SET).filter(|_| !self.retired.is_empty());
        let set = set.and_then(|it| it.parse::<InSyncSet>().ok());
        let mut members = set.iter().flat_map(|it| &it.members);
        let has_joined = |epoch: &Epoch| *epoch < shown_epoch(fields);
        if members.any(|it| {
            self.retired
                .get(&it.addr.to_string())
                .is_some_and(has_joined)
        }) {
            return [None, None];
        }
        let roster = fields.get(ROSTER).map(|_| self.roster.to_string());
        [
            roster.map(|it| (ROSTER, it)),
            self.servers(fields).map(|it| (SERVERS, it)),
        ]
    }

    /// The servers on record, with the master as a sentinel that shows `fields` knows it.
    fn servers(&self, fields: &Fields) -> Option<String> {
        fields.get(SERVERS)?;
        let master = Addr::new(
            fields.get("ip")?.as_str(),
            fields.get("port")?.parse().ok()?,
        );
        let mut servers = self.replicas.clone();
        servers.insert(master.to_string());
        Some(Vec::from_iter(servers).join(","))
    }

    /// Chooses among the addresses of the master. `also` has its other addresses, `shown` has those
    /// that the sentinels monitor, and `sentinels` is their number. Sentinels agree that a server
    /// is down only if they use the same address, so all get the majority's address, or ours if
    /// there is no majority.
    pub fn choose(
        &mut self,
        also: BTreeSet<String>,
        shown: impl IntoIterator<Item = String>,
        sentinels: usize,
    ) {
        let own = Addr::new(self.ip.as_str(), self.port).to_string();
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for addr in shown {
            if addr == own || also.contains(&addr) {
                *counts.entry(addr).or_default() += 1;
            }
        }
        let most = counts.iter().find(|(_, count)| **count > sentinels / 2);
        let most = most.and_then(|(addr, _)| number(addr));
        let differ = counts.keys().filter_map(|addr| number(addr)).count() > 1;
        if let Some(addr) = &most {
            (self.ip, self.port) = (addr.host().to_owned(), addr.port());
        }
        self.also = also;
        if most.is_some() || differ {
            // Not all sentinels accept names, and those that do resolve them.
            self.also.retain(|addr| number(addr).is_none());
        }
    }
}

/// An address without a name in it.
fn number(addr: &str) -> Option<Addr> {
    let addr: Addr = addr.parse().ok()?;
    addr.host().parse::<IpAddr>().is_ok().then_some(addr)
}

/// The orders for a sentinel, and the differences that may still resolve by themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// To be carried out in order.
    pub orders: Vec<Order>,
    /// Monitors that name another master, which the sentinel's peers may still correct.
    pub moved: BTreeSet<String>,
}

/// What is remembered of one sentinel beside what it shows.
#[derive(Clone, Default)]
pub struct Watchlist {
    run_id: String,
    passwords: BTreeMap<String, String>,
    floors: BTreeMap<String, Epoch>,
    no_floors: bool,
    /// The epoch that a sentinel without floors was raised to.
    raised: Epoch,
    no_scripts: BTreeSet<(String, &'static str)>,
    moved: BTreeMap<String, Time>,
}

impl fmt::Debug for Watchlist {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watchlist")
            .field("run_id", &self.run_id)
            .field("floors", &self.floors)
            .field("moved", &self.moved)
            .finish_non_exhaustive()
    }
}

impl Watchlist {
    /// Handles a connection to the process `run_id`. Hidden settings are sent only to a new
    /// process, because sending them makes the sentinel drop its connections.
    pub fn handle_connected(&mut self, run_id: &str) {
        if !self.is_process(run_id) {
            *self = Self {
                run_id: run_id.to_owned(),
                moved: std::mem::take(&mut self.moved),
                ..Self::default()
            };
        }
    }

    /// Returns true if this is the process that was last configured.
    pub fn is_process(&self, run_id: &str) -> bool {
        !run_id.is_empty() && self.run_id == run_id
    }

    /// An order was taken, or refused by a sentinel that cannot do it.
    pub fn handle_told(&mut self, order: &Order, taken: bool) {
        match order {
            Order::Monitor { name, .. } | Order::Remove { name } => {
                // A new monitor knows no password and no floor.
                self.passwords.insert(name.clone(), String::new());
                self.floors.remove(name);
                self.moved.remove(name);
            }
            Order::Set { .. } => {}
            Order::Password { name, password } => {
                self.passwords.insert(name.clone(), password.clone());
            }
            Order::Script { name, option, .. } if !taken => {
                self.no_scripts.insert((name.clone(), option));
            }
            Order::Script { .. } => {}
            Order::Floor { name, epoch } => {
                self.no_floors |= !taken;
                self.floors.insert(name.clone(), *epoch);
            }
            // One that refuses it is not asked again for the same.
            Order::Epoch { epoch } => self.raised = *epoch,
        }
    }

    /// Whether an order need not be given, as the sentinel refused such a one before.
    pub const fn is_moot(&self, order: &Order) -> bool {
        self.no_floors && matches!(order, Order::Floor { .. })
    }

    /// Returns the additional order for a sentinel without floors. It is recognised when it refuses
    /// the first floor, so call this again after each list of orders.
    pub fn raise(&self, wanted: &[Wanted], seen: &BTreeMap<String, Fields>) -> Option<Order> {
        let epoch = wanted.iter().map(|one| one.epoch).max()?;
        // A sentinel that shows an epoch has already adopted it.
        let held = seen.values().map(shown_epoch).max().unwrap_or_default();
        (self.no_floors && epoch > held.max(self.raised)).then_some(Order::Epoch { epoch })
    }

    /// Notes since when monitors name another master.
    pub fn handle_plan(&mut self, now: Time, plan: &Plan) {
        self.moved.retain(|name, _| plan.moved.contains(name));
        for name in &plan.moved {
            self.moved.entry(name.clone()).or_insert(now);
        }
    }

    /// Compares a sentinel's monitors of a product with the wanted ones. With `at_once`, which an
    /// operator requests, a wrong master is replaced without waiting.
    pub fn compare(
        &self,
        now: Time,
        wanted: &[Wanted],
        options: &Options,
        seen: &BTreeMap<String, Fields>,
        at_once: bool,
    ) -> Plan {
        let mut plan = Plan::default();
        for one in wanted {
            let name = &one.name;
            let Some(fields) = seen.get(name) else {
                self.renew(&mut plan, one, options, None);
                continue;
            };
            match self.judge(now, one, fields, at_once) {
                Master::Same => self.adjust(&mut plan, one, options, fields, false),
                Master::Newer => {}
                Master::Moved => {
                    plan.moved.insert(name.clone());
                }
                Master::Wrong => {
                    let name = name.clone();
                    self.renew(&mut plan, one, options, Some(Order::Remove { name }));
                }
            }
        }
        for name in seen.keys() {
            if !wanted.iter().any(|one| one.name == *name) {
                plan.orders.push(Order::Remove { name: name.clone() });
            }
        }
        plan.orders.extend(self.raise(wanted, seen));
        plan
    }

    fn judge(&self, now: Time, wanted: &Wanted, fields: &Fields, at_once: bool) -> Master {
        let field = |name: &str| fields.get(name).map_or("", String::as_str);
        if wanted.is_at(field("ip"), field("port")) {
            return Master::Same;
        }
        let failing_over = field("flags")
            .split(',')
            .any(|flag| flag == "failover_in_progress");
        if shown_epoch(fields) > wanted.epoch || failing_over {
            return Master::Newer;
        }
        let since = self.moved.get(&wanted.name);
        if at_once || since.is_some_and(|since| *since + MOVED_MAX <= now) {
            Master::Wrong
        } else {
            Master::Moved
        }
    }

    /// A monitor that is not there, or that `first` takes away.
    fn renew(&self, plan: &mut Plan, wanted: &Wanted, options: &Options, first: Option<Order>) {
        if wanted.ip.is_empty() {
            return;
        }
        plan.orders.extend(first);
        plan.orders.push(Order::Monitor {
            name: wanted.name.clone(),
            ip: wanted.ip.clone(),
            port: wanted.port,
            quorum: options.quorum,
        });
        let fields = Fields::from([("quorum".to_owned(), options.quorum.to_string())]);
        self.adjust(plan, wanted, options, &fields, true);
    }

    /// The settings of a monitor; one that is `new` has no password yet.
    fn adjust(
        &self,
        plan: &mut Plan,
        wanted: &Wanted,
        options: &Options,
        fields: &Fields,
        new: bool,
    ) {
        let field = |name: &str| fields.get(name).map_or("", String::as_str);
        let name = &wanted.name;
        // The password first: without it the monitor sees a server that is down.
        let untold = !new && self.passwords.get(name) != Some(&options.auth_pass);
        if untold || (new && !options.auth_pass.is_empty()) {
            plan.orders.push(Order::Password {
                name: name.clone(),
                password: options.auth_pass.clone(),
            });
        }
        // One command sets the floor and the lease, so no lease is granted without the floor.
        let lacks_floor = fields.contains_key(leasing::FLOOR) && leasing::floor(fields).is_none();
        let floor = lacks_floor.then(|| (leasing::FLOOR, wanted.table.to_string()));
        let can_pause = fields.contains_key(PAUSED_UNTIL);
        let fsync = fields.get(FSYNC_ALWAYS).and(wanted.fsync_always);
        let fsync = fsync.map(|is_on| if is_on { "yes" } else { "no" }.to_owned());
        let [roster, servers] = wanted.lists(fields);
        let differs: Vec<_> = floor
            .into_iter()
            .chain(fsync.map(|value| (FSYNC_ALWAYS, value)))
            .chain(can_pause.then(|| (PAUSED_UNTIL, wanted.paused_until.to_string())))
            .chain(roster)
            .chain(options.settings(fields))
            .chain(servers)
            .filter(|(option, value)| field(option) != value)
            .chain(options.recount(fields))
            .collect();
        if !differs.is_empty() {
            plan.orders.push(Order::Set {
                name: name.clone(),
                options: differs,
            });
        }
        let scripts = [
            ("notification-script", &options.notification_script),
            ("client-reconfig-script", &options.client_reconfig_script),
        ];
        for (option, path) in scripts {
            let refused = self.no_scripts.contains(&(name.clone(), option));
            if field(option) != path && !refused {
                plan.orders.push(Order::Script {
                    name: name.clone(),
                    option,
                    path: path.clone(),
                });
            }
        }
        let held = self.floors.get(name).filter(|_| !new).copied();
        let known = held.unwrap_or(Epoch::ZERO).max(shown_epoch(fields));
        if known < wanted.epoch && !self.no_floors {
            plan.orders.push(Order::Floor {
                name: name.clone(),
                epoch: wanted.epoch,
            });
        }
    }
}

/// What a sentinel takes for the master of a group.
enum Master {
    /// The stored one.
    Same,
    /// Another server, at a newer epoch or during a failover. The records will follow.
    Newer,
    /// Another, for a short time so far.
    Moved,
    /// Another server, and the peers have not corrected that.
    Wrong,
}

fn shown_epoch(fields: &Fields) -> Epoch {
    let shown = fields.get("config-epoch");
    Epoch(shown.and_then(|text| text.parse().ok()).unwrap_or(0))
}

/// The monitors of a product among all that a sentinel shows, by name.
pub fn of_product(
    product: &str,
    shown: impl IntoIterator<Item = Fields>,
) -> BTreeMap<String, Fields> {
    let named = shown
        .into_iter()
        .filter_map(|fields| Some((fields.get("name")?.clone(), fields)));
    named
        .filter(|(name, _)| paths::monitored_group(product, name).is_some())
        .collect()
}

#[cfg(test)]
mod tests;
