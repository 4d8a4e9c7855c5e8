//! Orders that arrive after a later election, and elections that must not wait for long.
//!
//! A relay holds one order on an open connection to its server. It delivers the order when a later
//! election has ended, and clients have had further writes acknowledged.

use std::time::Duration;

use codis_cluster::hosts::Block;
use codis_cluster::layout::{Layout, Net, Role};
use codis_core::addr::Addr;
use codis_core::write_ack::WriteAck;

use super::Condition::{Members, Replaced};
use super::Step::{Expect, Forbid, Heal, Inject, Pause};
use super::fault::{Fault, Partition, host, master, members, replica};
use super::named::secs;
use super::redundancy::{
    POLLED, REDUNDANT, RESUMED, SHIPPED_DOWN_AFTER, STEP_MAX, millis, script, without_errors,
};
use super::{Event, Script, Step, older};

/// The group of these scripts. A third server shares no host with its first two.
pub(crate) const GROUP: u32 = 2;
const ADD_THIRD: Step = Inject(Fault::PreferredReplica(GROUP));

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// From now on, sentinels, dashboards and proxies reach these processes through relays.
    Relay(Vec<Addr>),
    /// The server's relay will hold the next such order.
    Arm(Order),
    /// Waits until the order is held.
    Catch(Order),
    /// Waits until the group has acknowledged further writes through any proxy.
    AwaitWrites,
    /// Waits for the end of an election that began after the order. If there is none, a member
    /// leaves and joins.
    Outlast(Order),
    /// Delivers the order, and lets its sender continue.
    Release(Order),
    /// Runs `codis-admin` with this line.
    Admin(String),
    /// Sends a command directly to a server.
    Send(Addr, String),
    /// Sets the priority of the first replica, so that it leaves or joins. Between the requests for
    /// votes and the votes, `busy` begins a command of 1 s.
    ChangeSet { priority: u32, busy: Addr },
    /// No request that is sent from now on may take longer.
    LimitDelay(Duration),
    /// The status must report a loss in the group.
    ExpectLoss,
}

/// The order that a script delays.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Order {
    pub from: Role,
    pub to: Addr,
    /// Bytes that only such an order contains.
    pub pattern: &'static [u8],
    pub sender: Sender,
    /// The new master, if the sender publishes it together with the order. Unless the sender just
    /// runs, that publication is dropped even if it leaves first.
    pub successor: Option<Addr>,
}

const PROMOTE: &[u8] = b"OF\r\n$2\r\nNO\r\n";
/// The address of each host has ten characters.
const FOLLOW: &[u8] = b"OF\r\n$10\r\n10.";

/// What happens to the sender while its order is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    Runs,
    /// The order is the last packet that leaves its host.
    CutOff,
    /// Like `CutOff`, and the process is stopped.
    Paused,
}

const fn act(action: Action) -> Step {
    Step::Act(older::Action::Orders(action))
}

fn third() -> Addr {
    let layout = Layout::six_hosts(Net::ISOLATED).with_spare();
    layout.spare().servers.swap_remove(0)
}

/// One order of an operation.
struct Case {
    about: &'static str,
    from: Role,
    to: Addr,
    pattern: &'static [u8],
    successor: Option<Addr>,
    setup: Vec<Step>,
    /// The steps that cause the order.
    cause: Vec<Step>,
    /// The steps while it is held.
    meanwhile: Vec<Step>,
}

impl Case {
    fn new(about: &'static str, to: Addr, pattern: &'static [u8], cause: &[Step]) -> Self {
        Self {
            about,
            from: Role::Sentinel,
            to,
            pattern,
            successor: None,
            setup: Vec::new(),
            cause: cause.to_vec(),
            meanwhile: Vec::new(),
        }
    }

    fn scripts(&self, held: &'static str, paused: &'static str) -> Vec<Script> {
        vec![
            self.script(held, Sender::Runs),
            self.script(paused, Sender::Paused),
        ]
    }

    fn script(&self, name: &'static str, sender: Sender) -> Script {
        let order = Order {
            from: self.from,
            to: self.to.clone(),
            pattern: self.pattern,
            sender,
            successor: self.successor.clone(),
        };
        let with = |action: fn(Order) -> Action| act(action(order.clone()));
        let relay = act(Action::Relay(vec![self.to.clone()]));
        let writes = || act(Action::AwaitWrites);
        let steps = [
            &self.setup[..],
            &[relay, POLLED, REDUNDANT, with(Action::Arm)],
            &self.cause,
            &[with(Action::Catch)],
            &self.meanwhile,
            &[writes(), with(Action::Outlast), writes()],
            &[with(Action::Release), Pause(secs(1))],
        ];
        let about = match sender {
            Sender::Runs => format!("a relay holds {}", self.about),
            Sender::CutOff => format!("a relay holds {}; the sender is cut off", self.about),
            Sender::Paused => format!("the sender pauses at {}", self.about),
        };
        script(name, &about, &steps.concat())
    }
}

/// The scripts of `late-orders`.
pub fn late_orders() -> Vec<Script> {
    [failovers(), switchovers(), replications()].concat()
}

fn failovers() -> Vec<Script> {
    let (old, other) = (master(GROUP), replica(GROUP).addr);
    let crash = [Inject(Fault::Stop(old.clone()))];
    let of_three = |about, to, pattern| Case {
        setup: vec![ADD_THIRD],
        ..Case::new(about, to, pattern, &crash)
    };
    // A master that restarts needs no order, since it asks for its role.
    let freeze = Fault::Freeze(old.clone());
    let replaced = Expect(Replaced(GROUP), STEP_MAX);
    let hang = [Inject(freeze.clone()), replaced, Heal(freeze)];
    let demotion = "a failover's order to the old master";
    [
        of_three("a failover's promotion", third(), PROMOTE)
            .scripts("failover-promotion-held", "failover-promotion-paused"),
        of_three("a failover's order to another member", other, FOLLOW)
            .scripts("failover-redirect-held", "failover-redirect-paused"),
        Case::new(demotion, old.addr, FOLLOW, &hang)
            .scripts("failover-demotion-held", "failover-demotion-paused"),
    ]
    .concat()
}

fn switchovers() -> Vec<Script> {
    let (old, new) = (master(GROUP).addr, replica(GROUP).addr);
    let case = |about, to, part| Case::new(about, to, part, &[Inject(Fault::Switchover(GROUP))]);
    let redirect = Case {
        setup: vec![ADD_THIRD],
        ..case("a switchover's order to another member", third(), FOLLOW)
    };
    let demotion = Case {
        successor: Some(new.clone()),
        ..case("a switchover's order to the old master", old, FOLLOW)
    };
    [
        case("a switchover's promotion", new, PROMOTE)
            .scripts("switchover-promotion-held", "switchover-promotion-paused"),
        redirect.scripts("switchover-redirect-held", "switchover-redirect-paused"),
        demotion.scripts("switchover-demotion-held", "switchover-demotion-paused"),
        vec![demotion.script("switchover-demotion-cut-off", Sender::CutOff)],
        vec![interrupted_switchover(demotion)],
    ]
    .concat()
}

/// Another sentinel completes the switchover, so the group never has a single copy.
fn interrupted_switchover(mut demotion: Case) -> Script {
    demotion.about = "the end of a switchover, which must cost no copy";
    let forbidden = [Event::Leave(GROUP), Event::FullSync(GROUP)].map(Forbid);
    demotion.cause.splice(..0, forbidden);
    Script {
        adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
        ..demotion.script("switchover-interrupted", Sender::Paused)
    }
}

fn replications() -> Vec<Script> {
    let server = replica(GROUP).addr;
    let command = [act(Action::Admin(format!("group replicate {server}")))];
    let case = |about, meanwhile| Case {
        from: Role::Dashboard,
        meanwhile,
        ..Case::new(about, server.clone(), FOLLOW, &command)
    };
    let freeze = Fault::Freeze(master(GROUP));
    let hang = vec![Inject(freeze), Expect(Replaced(GROUP), STEP_MAX)];
    [
        case("the order of `group replicate`", Vec::new())
            .scripts("replicate-held", "replicate-paused"),
        case("the order of `group replicate`, and the master hangs", hang)
            .scripts("replicate-failover-held", "replicate-failover-paused"),
    ]
    .concat()
}

/// The scripts in which a leader meets a busy, unreachable or misdirected server.
pub(crate) fn elections() -> Vec<Script> {
    let single = vec![switchovers_with_min_sync(), leader_without_replica()];
    [single, busy_servers(), following_masters()].concat()
}

fn busy_servers() -> Vec<Script> {
    let script = |name, about, setup: &[Step], busy: Addr, others| {
        let sentinels = members(Role::Sentinel).into_iter().map(|it| it.addr);
        let mut steps = setup.to_vec();
        steps.extend([act(Action::Relay(sentinels.collect())), POLLED, REDUNDANT]);
        steps.extend([
            Forbid(Event::Failover),
            act(Action::LimitDelay(millis(1500))),
        ]);
        for (priority, count) in [(0, others), (100, others + 1)] {
            let busy = busy.clone();
            steps.push(act(Action::ChangeSet { priority, busy }));
            steps.extend([Expect(Members(GROUP, count), STEP_MAX), RESUMED]);
        }
        Script {
            adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
            pause: Some(millis(30)),
            ..without_errors(name, about, &steps)
        }
    };
    vec![
        script(
            "set-change-at-busy-master",
            "the master runs a command of 1 s while a replica leaves, and while it joins",
            &[],
            master(GROUP).addr,
            0,
        ),
        script(
            "set-change-at-busy-member",
            "a member runs a command of 1 s while another replica leaves, and while it joins",
            &[ADD_THIRD],
            third(),
            1,
        ),
    ]
}

fn switchovers_with_min_sync() -> Script {
    let replaced = Expect(Replaced(GROUP), STEP_MAX);
    let one = [
        POLLED,
        Inject(Fault::Switchover(GROUP)),
        replaced,
        REDUNDANT,
    ];
    Script {
        adjust: |it| it.min_sync = 1,
        pause: Some(millis(10)),
        ..without_errors(
            "switchovers-min-sync",
            "three switchovers with ha_min_sync = 1",
            &[&one[..]; 3].concat(),
        )
    }
}

fn leader_without_replica() -> Script {
    let (mut old, mut new, mut steps) = (master(GROUP), replica(GROUP), Vec::new());
    // The ranks depend on the sentinels' random ids, so each sentinel has a turn.
    for sentinel in 4..=6 {
        let path = Partition::between(&[host(sentinel)], &[new.host], Block::Drop);
        let path = Fault::Partition(path.only_port(new.addr.port()));
        steps.extend([
            Inject(path.clone()),
            Inject(Fault::StopMaster(GROUP)),
            Expect(Replaced(GROUP), secs(3)),
            Heal(path),
            Heal(Fault::Stop(old.clone())),
            RESUMED,
            REDUNDANT,
            Pause(secs(3)),
        ]);
        std::mem::swap(&mut old, &mut new);
    }
    Script {
        adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
        ..script(
            "leader-without-replica",
            "the master crashes while one sentinel does not reach the replica; each has a turn",
            &steps,
        )
    }
}

fn following_masters() -> Vec<Script> {
    let other = replica(GROUP).addr;
    let follow = |port: u16| {
        let order = format!("REPLICAOF {} {port}", other.host());
        act(Action::Send(master(GROUP).addr, order))
    };
    let alone = [Expect(Members(GROUP, 0), STEP_MAX), RESUMED];
    // Nothing listens on port 1, so the master keeps its stream.
    let intact = [follow(1), RESUMED];
    let stop = [Inject(Fault::Stop(replica(GROUP)))];
    let detach = [act(Action::Send(other.clone(), "REPLICAOF NO ONE".into()))];
    let lose = [follow(other.port()), act(Action::ExpectLoss), RESUMED];
    vec![
        script(
            "master-follows",
            "the master is made to follow an address without a server",
            &intact,
        ),
        script(
            "lone-master-follows",
            "a master without members is made to follow an address without a server",
            &[&stop[..], &alone, &intact].concat(),
        ),
        Script {
            needs_report: true,
            ..Script::new(
                "master-copies-stale-server",
                "a master without members is made to copy a server that lacks writes",
                WriteAck::Sync,
                &[&detach[..], &alone, &lose].concat(),
            )
        },
    ]
}
