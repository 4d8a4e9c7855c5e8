//! The plan of one run, drawn from its seed before the run starts.

mod moves;
mod orders;
mod product;
mod spares;
mod zones;

use std::ops::Range;
use std::time::Duration;

use codis_core::guard::Reads;
use codis_core::paths::monitor_name;
use codis_sentinel_proto::settings::WriteCheck;
use codis_topom::slots::mover::Limits;

use crate::fault::{self, Comeback, Fault};
use crate::moment::Moment;
use crate::net::Host;
use crate::profile::{Parts, Profile};
use crate::rng::Rng;

pub(crate) use moves::{SLOTS, Wish};
pub(crate) use product::SITES;
pub(crate) use zones::{Story, Zone, ZoneOrder};

/// The topology, settings and faults of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub seed: u64,
    pub profile: Profile,
    /// How many sentinels, including a spare one.
    pub sentinels: usize,
    /// Which of them behave like stock.
    pub stock: Vec<bool>,
    /// One bit for each host whose sentinel denies the order fence, or whose server lacks it.
    pub unfenced: u64,
    /// The monitored masters.
    pub groups: Vec<Group>,
    /// How many servers start in the pool of spares.
    pub spares: usize,
    /// `down-after-milliseconds` of all groups.
    pub down_after: Duration,
    /// `failover-timeout` of all groups.
    pub failover_timeout: Duration,
    /// `parallel-syncs` of all groups.
    pub parallel_syncs: u32,
    /// `refused-after-milliseconds` of all groups; zero is off.
    pub refused_after: Duration,
    /// `unreachable-after-milliseconds` of all groups; zero is off.
    pub unreachable_after: Duration,
    /// `lease-milliseconds` of all groups; zero is off.
    pub lease: Duration,
    /// How many proxies. Without a dashboard they only keep their leases.
    pub proxies: usize,
    /// How many dashboards.
    pub boards: usize,
    /// How many clients. Without any, masters take writes of no particular key.
    pub clients: usize,
    /// `leader_lease`.
    pub leader_lease: Duration,
    /// Slots that may move at a time.
    pub limits: Limits,
    /// `master-wait-milliseconds` of all groups; zero is off.
    pub master_wait: Duration,
    /// `ha_read_lease` and `proxy_read_ack`.
    pub reads: Reads,
    /// The site of each process but the store: the physical host that it shares with others.
    pub sites: Vec<usize>,
    /// The site that does not return with the others when the faults end.
    pub gone: Option<usize>,
    /// The operators' commands, with their times.
    pub wishes: Vec<(Moment, Wish)>,
    /// `forget-after` of all groups; zero is off.
    pub forget_after: Duration,
    /// `master-write-check` of all groups.
    pub write_check: WriteCheck,
    /// `master-lost-data-failover` of all groups.
    pub lost_data_failover: bool,
    /// How long a replica needs for a full sync, in milliseconds.
    pub sync: (u64, u64),
    /// Instead of failing at the end of the run, the masters restart at once with less data.
    pub bounce: Option<Comeback>,
    /// All sentinels draw the same random delays: votes split again and again.
    pub same_seed: bool,
    /// Instead of failing at the end of the run, the masters keep running and refuse writes.
    pub last_refusal: Option<Refusal>,
    /// Sentinels know each other from the start instead of by hello.
    pub acquainted: bool,
    /// One-way delay of a message in microseconds.
    pub delay: Range<u64>,
    /// How long a write to disk takes, in microseconds.
    pub disk: Range<u64>,
    /// How long the shell waits for a connection.
    pub connect_timeout: Duration,
    /// Clocks run fast or slow by up to this many millionths.
    pub drift_ppm: u64,
    /// The faults, with their times.
    pub faults: Vec<(Moment, Fault)>,
    /// When all faults end.
    pub heal_at: Moment,
    /// How the master of each group is lost after that.
    pub last_blow: Blow,
}

/// A monitored master and its replicas.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    /// The monitored name.
    pub name: String,
    /// Its servers, the first one master.
    pub nodes: usize,
    /// Votes that make O_DOWN.
    pub quorum: u32,
}

/// Why a server takes no writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// Its disk fails; a master also reports that in reply to PING.
    Disk,
    /// It is out of memory.
    Memory,
}

/// How a process is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Blow {
    /// `kill -9`: its kernel closes the connections and refuses new ones.
    Kill,
    /// A power cut: the host sends nothing more.
    PowerOff,
    /// `SIGSTOP`: connections stay open, but the process does not answer.
    Freeze,
}

/// The name of the product.
pub(crate) const PRODUCT: &str = "demo";
/// Time for discovery before the first fault.
const WARM_UP: Duration = Duration::from_secs(4);

impl Plan {
    /// The plan of a seed.
    pub(crate) fn draw(seed: u64, profile: Profile) -> Self {
        let mut rng = Rng::new(seed ^ (profile as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut plan = Self::draw_quorum(&mut rng, seed, profile);
        match profile.parts() {
            Parts::Sentinels => {
                plan.draw_extensions();
                plan.faults = fault::draw(&mut rng, &plan, Moment::default() + WARM_UP);
                plan.draw_lease_faults(&mut rng);
            }
            Parts::Topom => plan.draw_moves(&mut rng),
            Parts::Product | Parts::InSync => plan.draw_product(&mut rng),
        }
        plan
    }

    /// Sentinels, servers and the network.
    fn draw_quorum(rng: &mut Rng, seed: u64, profile: Profile) -> Self {
        let calm = profile == Profile::Calm;
        let mut sentinels = if rng.chance(350) { 5 } else { 3 };
        if profile == Profile::Votes {
            sentinels = [2, 3, 4, 4, 5, 6, 6, 7][rng.index(8)];
        }
        let groups = Self::draw_groups(rng, profile, sentinels);
        let acquainted = groups
            .iter()
            .any(|group| !is_majority(group.quorum, sentinels))
            || rng.chance(300);
        let down_after = Duration::from_millis([300, 500, 1000, 1000, 2000][rng.index(5)]);
        let failover_timeout = Duration::from_millis(rng.within(3_000..12_000));
        let slow_net = !calm && rng.chance(200);
        let delay = if slow_net { 500..15_000 } else { 50..600 };
        let disk = if !calm && rng.chance(300) {
            1_000..60_000
        } else {
            300..4_000
        };
        let drift_ppm = drift_ppm(profile, rng);
        let span = if calm {
            Duration::ZERO
        } else {
            rng.millis(8_000..25_000)
        };
        Self {
            seed,
            profile,
            sentinels,
            stock: vec![false; sentinels],
            groups,
            unfenced: 0,
            spares: 0,
            down_after,
            failover_timeout,
            parallel_syncs: rng.within(1..3) as u32,
            refused_after: Duration::ZERO,
            unreachable_after: Duration::ZERO,
            lease: Duration::ZERO,
            proxies: 0,
            boards: 0,
            clients: 0,
            leader_lease: Duration::from_secs(3),
            limits: Limits {
                slots: 1,
                slots_of_pair: 1,
            },
            master_wait: Duration::ZERO,
            reads: Reads::Unleased,
            sites: Vec::new(),
            gone: None,
            wishes: Vec::new(),
            forget_after: Duration::ZERO,
            write_check: WriteCheck::No,
            lost_data_failover: true,
            sync: (20, 1_200),
            bounce: None,
            last_refusal: None,
            same_seed: false,
            acquainted,
            delay,
            disk,
            connect_timeout: rng.millis(300..2_000),
            drift_ppm,
            faults: Vec::new(),
            heal_at: Moment::default() + WARM_UP + span,
            last_blow: [Blow::Kill, Blow::PowerOff, Blow::Freeze][rng.index(3)],
        }
    }

    fn draw_lease_faults(&mut self, rng: &mut Rng) {
        if self.profile == Profile::Acked {
            self.faults.extend(fault::one_master_each(rng, self));
        }
        for proxy in 0..self.proxies {
            let mut at = Moment::default() + rng.millis(0..10_000);
            while at < self.heal_at {
                let span = rng.millis(0..2_000);
                self.faults.push((at, Fault::StopProxy { proxy, span }));
                at = at + span + rng.millis(0..10_000);
            }
        }
    }

    /// What only the newer profiles use, from a generator of its own: the plans of the others do
    /// not change.
    fn draw_extensions(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x0e47_e510);
        if matches!(self.profile, Profile::Lease | Profile::Acked) {
            self.lease = Duration::from_millis([250, 500, 500, 1000][rng.index(4)]);
            self.proxies = 2;
        }
        if self.profile == Profile::Mixed {
            self.stock = draw_stock(self.seed, self.sentinels);
        }
        let uses_refusals = matches!(
            self.profile,
            Profile::Votes | Profile::Stall | Profile::Restart | Profile::Sick
        );
        if uses_refusals && rng.chance(300) {
            self.refused_after = self.down_after / [3, 5, 10][rng.index(3)];
        }
        if self.profile == Profile::Sick {
            let checks = [WriteCheck::No, WriteCheck::Report, WriteCheck::Yes];
            self.write_check = checks[rng.index(3)];
            if self.write_check == WriteCheck::Yes && rng.chance(700) {
                self.last_refusal = Some([Refusal::Disk, Refusal::Memory][rng.index(2)]);
            }
        }
        if self.profile == Profile::Restart {
            self.draw_bounce(&mut rng);
        }
        if self.profile == Profile::Acked {
            for group in &mut self.groups {
                group.nodes = group.nodes.max(3);
            }
        }
        if self.profile == Profile::Forget {
            self.acquainted = true;
            self.forget_after = rng.millis(2_000..6_000);
            for group in &mut self.groups {
                group.quorum = 2;
            }
        }
        if self.profile == Profile::Amnesia {
            self.same_seed = rng.chance(300);
            self.delay = [50..600, 5_000..15_000, 20_000..60_000][rng.index(3)].clone();
        }
        if self.profile == Profile::Votes {
            self.acquainted = true;
            self.same_seed = rng.chance(500);
            self.delay = [50..600, 5_000..15_000, 20_000..60_000][rng.index(3)].clone();
        }
    }

    fn draw_bounce(&mut self, rng: &mut Rng) {
        // Long enough for every sentinel to poll before the first replica has lost its data.
        self.sync = (2_000, 4_000);
        self.lost_data_failover = rng.chance(800);
        if rng.chance(700) {
            self.bounce = Some(Comeback {
                as_master: true,
                empty: rng.chance(500),
                lost: 20_000,
                loading: [Duration::ZERO, rng.millis(0..1_000)][rng.index(2)],
            });
        }
    }

    fn draw_groups(rng: &mut Rng, profile: Profile, sentinels: usize) -> Vec<Group> {
        let count = if rng.chance(250) { 2 } else { 1 };
        let majority = sentinels as u64 / 2 + 1;
        (1..=count)
            .map(|gid| Group {
                name: monitor_name(PRODUCT, gid),
                nodes: rng.within(2..5) as usize,
                quorum: match profile {
                    // With a quorum below the majority, a sentinel that forgets its peers may elect
                    // itself.
                    Profile::Operator
                    | Profile::Everything
                    | Profile::Votes
                    | Profile::Amnesia
                    | Profile::Lease
                    | Profile::Acked => majority as u32,
                    _ if rng.chance(700) => majority as u32,
                    _ => rng.within(1..sentinels as u64 + 1) as u32,
                },
            })
            .collect()
    }

    /// All hosts: the sentinels, the servers group by group, the spares, the proxies, the
    /// dashboards and their store.
    pub(crate) fn hosts(&self) -> usize {
        self.store_host() + usize::from(self.boards > 0)
    }

    /// The host of a server.
    pub(crate) const fn node_host(&self, node: usize) -> Host {
        self.sentinels + node
    }

    /// The host of a proxy.
    pub(crate) fn proxy_host(&self, proxy: usize) -> Host {
        self.node_host(self.first_node(self.groups.len())) + self.spares + proxy
    }

    /// The host of a dashboard.
    pub(crate) fn board_host(&self, board: usize) -> Host {
        self.proxy_host(self.proxies) + board
    }

    /// The host of the store.
    pub(crate) fn store_host(&self) -> Host {
        self.board_host(self.boards)
    }

    /// The index of the first server of a group.
    pub(crate) fn first_node(&self, group: usize) -> usize {
        self.groups[..group].iter().map(|it| it.nodes).sum()
    }

    /// The indices of the first servers of a group.
    pub(crate) fn nodes_of(&self, group: usize) -> Range<usize> {
        self.first_node(group)..self.first_node(group + 1)
    }

    /// Whether all parts run: dashboards manage the sentinels, and `codis-server-start` starts the
    /// servers.
    pub(crate) const fn is_product(&self) -> bool {
        self.boards > 0 && self.sentinels > 0
    }

    /// Whether `proxy_write_ack` is `sync`.
    pub(crate) fn has_sets(&self) -> bool {
        self.profile.parts() == Parts::InSync
    }

    /// Whether servers have ids.
    pub(crate) fn has_ids(&self) -> bool {
        self.reuses_addresses() || self.spares > 0 || self.has_snapshots()
    }

    /// Whether other servers inherit the addresses of dead ones.
    pub(crate) fn reuses_addresses(&self) -> bool {
        self.profile == Profile::Addresses
    }

    /// Whether applications share keys, and use queues, scripts, scans, pub/sub and caches.
    pub(crate) const fn has_apps(&self) -> bool {
        matches!(self.profile, Profile::Apps | Profile::Confirmed)
    }

    /// Whether dashboards configure the monitors.
    pub(crate) const fn configures_sentinels(&self) -> bool {
        self.changes_sentinels()
            || self.provokes_orders()
            || matches!(
                self.profile,
                Profile::Rollback | Profile::Spares | Profile::Sites
            )
    }

    /// Whether an operator changes the list of sentinels.
    pub(crate) const fn changes_sentinels(&self) -> bool {
        matches!(self.profile, Profile::Runbook | Profile::Repairs)
    }

    /// How many sentinels are on record at the start. A further one is spare, and has no state.
    pub(crate) const fn voters(&self) -> usize {
        self.sentinels - self.changes_sentinels() as usize
    }

    /// Whether a proxy is one of Codis 3.2.
    pub(crate) const fn is_original(&self, proxy: usize) -> bool {
        proxy == 0 && matches!(self.profile, Profile::Original | Profile::Stuck)
    }

    /// Returns how soon after the faults all processes must agree. A failed failover may have to
    /// wait twice the failover timeout, the next one may fail for a reason that lasted until the
    /// faults stopped, and a replica of the wrong master is reconfigured after one more timeout.
    pub(crate) fn settle_within(&self) -> Duration {
        if self.boards > 0 {
            return Duration::from_secs(150);
        }
        let ours = Duration::from_secs(30) + self.down_after * 4 + self.failover_timeout * 5;
        if self.stock.contains(&true) {
            // TILT lasts 30 s, and a split vote costs twice the failover timeout.
            return ours * 2 + self.failover_timeout * 6;
        }
        ours
    }

    /// Returns how soon a master that has refused writes `since` then must be replaced. Votes may
    /// split, and a master that has just replaced another such master is kept for the failover
    /// timeout.
    pub(crate) fn refusal_within(&self, since: Moment) -> Duration {
        let healthy = since.since(self.heal_at + Duration::from_secs(2));
        let pause = self.failover_timeout.saturating_sub(healthy);
        self.down_after + pause + Duration::from_secs(2)
    }

    /// How long after the last blow a replica must be master, when nothing else is wrong.
    pub(crate) fn failover_within(&self) -> Duration {
        let ping = (self.down_after / 10).min(Duration::from_secs(1));
        let silent = match self.last_blow {
            Blow::Kill => Duration::ZERO,
            Blow::PowerOff | Blow::Freeze => ping,
        };
        self.down_after + silent + Duration::from_millis(150)
    }
}

/// How far clocks run fast or slow.
fn drift_ppm(profile: Profile, rng: &mut Rng) -> u64 {
    match profile {
        Profile::Everything | Profile::Pause | Profile::Migrate => 50_000,
        Profile::Lease | Profile::Acked => 24_000,
        Profile::Calm | Profile::Votes => 0,
        Profile::Stall => [200, 50_000][rng.index(2)],
        _ => 200,
    }
}

/// Which sentinels behave like stock: at least one, at most all but one.
fn draw_stock(seed: u64, sentinels: usize) -> Vec<bool> {
    let mut rng = Rng::new(seed ^ 0x5107_c000);
    let share = rng.within(1..sentinels as u64) as usize;
    rng.shuffled((0..sentinels).map(|who| who < share).collect())
}

const fn is_majority(quorum: u32, sentinels: usize) -> bool {
    quorum as usize > sentinels / 2
}
