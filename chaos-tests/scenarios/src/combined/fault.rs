//! The faults, and the operator commands that can meet them.

use std::fmt;
use std::time::Duration;

use codis_cluster::hosts::{Block, Defect, Filter};
use codis_cluster::layout::{Host, Layout, Member, Net, Role};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    /// `kill -9`; the process restarts after 1 s.
    Kill(Member),
    /// `kill -9`; the process stays down until healed.
    Stop(Member),
    /// SIGTERM; the process stays down until healed.
    Terminate(Member),
    /// [`Fault::Stop`] of the server that is the group's master now.
    StopMaster(u32),
    /// The server is down, and an unrelated Redis has its address.
    Stranger(Member),
    /// The two servers of a host, which are in different groups, run at each other's address.
    Swap(Host),
    /// The server restarts as Redis 8.
    Upgrade(Member),
    Freeze(Member),
    PowerOff(Vec<Host>),
    EmptyDisk(Host),
    FullDisk(Host),
    SlowDisk(Host),
    /// Healing restarts the host, or replaces the disk, if the defect needs that.
    BadDisk(Host, Defect),
    /// Each `fsync` of the process takes this long.
    SlowFsync(Member, Duration),
    /// The round trip between this host and the others.
    Distance(Host, Duration),
    /// The server has little memory, and evicts keys that have a TTL.
    Evict(Member),
    Partition(Partition),
    /// A server runs with a limit that it has already reached.
    Limit(Member, Limit),
    /// One read that keeps the group's master busy for longer than down-after.
    SlowRead(u32),
    /// The group gets a second replica, which has the better priority.
    PreferredReplica(u32),
    /// The moving slot of the first group goes to the second.
    Move(u32, u32),
    /// `db pin` of this database.
    Pin(u32),
    Switchover(u32),
    ForcePromote(u32),
    ForceRemoveProxy(Member),
    /// Healing adds the sentinel again.
    ForceRemoveSentinel(Member),
}

impl Fault {
    /// Returns true for a switchover or a migration.
    pub(crate) const fn is_planned(&self) -> bool {
        matches!(self, Self::Move(..) | Self::Switchover(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Memory,
    Clients,
}

impl Limit {
    /// The setting, and its value in `conf/server.conf`.
    pub(crate) const fn setting(self) -> (&'static str, &'static str) {
        match self {
            Self::Memory => ("maxmemory", "0"),
            Self::Clients => ("maxclients", "10000"),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Partition {
    pub filter: Filter,
    pub is_one_way: bool,
    pub is_flapping: bool,
}

impl Partition {
    /// Between two sets of hosts, both ways.
    pub(crate) fn between(from: &[Host], to: &[Host], block: Block) -> Self {
        let filter = Filter {
            from: from.to_vec(),
            to: to.to_vec(),
            port: None,
            block,
        };
        Self {
            filter,
            is_one_way: false,
            is_flapping: false,
        }
    }

    /// Between these hosts and all others.
    pub(crate) fn around(side: &[Host], block: Block) -> Self {
        Self::between(side, &others(side), block)
    }

    /// Between the two servers of a group; their hosts have no other traffic.
    pub(super) fn replication(group: u32, block: Block) -> Self {
        Self::between(&[master(group).host], &[replica(group).host], block)
    }

    /// Only what the first side sends to `port`.
    pub(crate) const fn only_port(mut self, port: u16) -> Self {
        self.filter.port = Some(port);
        self.is_one_way = true;
        self
    }

    pub(crate) fn filters(&self) -> Vec<Filter> {
        let mut back = self.filter.clone();
        std::mem::swap(&mut back.from, &mut back.to);
        let back = (!self.is_one_way).then_some(back);
        [self.filter.clone()].into_iter().chain(back).collect()
    }
}

pub(crate) fn others(side: &[Host]) -> Vec<Host> {
    let all = Host::ALL.into_iter();
    all.filter(|host| !side.contains(host)).collect()
}

/// The host of that number, 1..=6.
pub(crate) const fn host(number: usize) -> Host {
    Host::ALL[number - 1]
}

/// The members that have `role`, by port and then by host.
pub(crate) fn members(role: Role) -> Vec<Member> {
    let mut members = Layout::six_hosts(Net::ISOLATED).members;
    members.retain(|member| member.role == role);
    members.sort_by_key(|member| (member.addr.port(), member.host));
    members
}

/// The server that starts as the master of `group`.
pub(crate) fn master(group: u32) -> Member {
    members(Role::Redis { group }).swap_remove(0)
}

/// The server that starts as the replica of `group`.
pub(crate) fn replica(group: u32) -> Member {
    members(Role::Redis { group }).swap_remove(1)
}

fn names(hosts: &[Host]) -> String {
    let names: Vec<_> = hosts.iter().map(|host| host.name()).collect();
    names.join(",")
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.filter.block {
            Block::Drop => "drop".to_owned(),
            Block::Reject => "reject".to_owned(),
            Block::Lose(percent) => format!("lose {percent} % of"),
        };
        let arrow = if self.is_one_way { "->" } else { "<->" };
        let (from, to) = (names(&self.filter.from), names(&self.filter.to));
        write!(f, "{verb} {from} {arrow} {to}")?;
        if let Some(port) = self.filter.port {
            write!(f, " port {port}")?;
        }
        f.write_str(if self.is_flapping { ", flapping" } else { "" })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(it) => write!(f, "kill {}", it.name()),
            Self::Stop(it) => write!(f, "kill {} without a restart", it.name()),
            Self::StopMaster(group) => write!(f, "kill the master of group {group}"),
            Self::Stranger(it) => write!(f, "a stranger takes the address of {}", it.name()),
            Self::Swap(host) => write!(f, "swap the addresses of the servers on {}", host.name()),
            Self::Upgrade(it) => write!(f, "upgrade {} to Redis 8", it.name()),
            Self::SlowFsync(it, time) => write!(f, "fsync takes {time:?} at {}", it.name()),
            Self::Distance(host, time) => write!(f, "round trip of {time:?} to {}", host.name()),
            Self::Evict(it) => write!(f, "evict keys at {}", it.name()),
            Self::Pin(db) => write!(f, "pin database {db}"),
            Self::Freeze(it) => write!(f, "freeze {}", it.name()),
            Self::PowerOff(hosts) => write!(f, "power off {}", names(hosts)),
            Self::EmptyDisk(host) => write!(f, "empty the disk of {}", host.name()),
            Self::FullDisk(host) => write!(f, "fill the disk of {}", host.name()),
            Self::SlowDisk(host) => write!(f, "stall the disk of {}", host.name()),
            Self::BadDisk(host, it) => write!(f, "the disk of {} fails: {it:?}", host.name()),
            Self::Terminate(it) => write!(f, "stop {} cleanly", it.name()),
            Self::Partition(partition) => partition.fmt(f),
            Self::Limit(it, limit) => write!(f, "{} 1 at {}", limit.setting().0, it.name()),
            Self::SlowRead(group) => write!(f, "slow read in group {group}"),
            Self::PreferredReplica(group) => write!(f, "add a preferred replica to group {group}"),
            Self::Move(from, to) => write!(f, "move a slot from group {from} to {to}"),
            Self::Switchover(group) => write!(f, "switch over group {group}"),
            Self::ForcePromote(group) => write!(f, "--promote-server --force in group {group}"),
            Self::ForceRemoveProxy(it) => write!(f, "--remove-proxy --force {}", it.name()),
            Self::ForceRemoveSentinel(it) => write!(f, "--sentinel-del --force {}", it.name()),
        }
    }
}
