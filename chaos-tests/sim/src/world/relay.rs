//! Orders that arrive arbitrarily late: their sender pauses, or a relay holds them.
//!
//! A relay acknowledges what it receives, and keeps its own connection to the server. So no
//! timeout, close or crash of the sender takes an order back. Only the server can drop it, by
//! closing that connection or by ending.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_sentinel_proto::fence::Request;
use codis_sentinel_proto::ids::CommandId;
use codis_sentinel_proto::{Command, Effect};

use super::jobs::Job;
use super::{Happening, Undo, World, log};
use crate::fault::{CrashPoint, Delay, Harm, Trap};
use crate::moment::Moment;
use crate::net::{ClientEnd, ConnId, Packet};
use crate::plan::Blow;
use crate::wire::ServerCall;

/// How often a relay decides whether it delivers.
const LOOK: Duration = Duration::from_millis(100);
/// How long a sender that dies stays down.
const DOWN: Duration = Duration::from_secs(2);

/// The delays that are planned or in progress.
#[derive(Debug, Default)]
pub(super) struct Relays {
    pub(super) traps: Vec<Trap>,
    open: BTreeMap<ConnId, Relay>,
    /// For each order of a sentinel in flight: see [`World::check_order`].
    pub(super) led: BTreeMap<(ConnId, CommandId), Epoch>,
}

#[derive(Debug)]
struct Relay {
    node: usize,
    /// The last epoch that had a leader when the delay began.
    led: Epoch,
    until: Moment,
    load: Load,
}

#[derive(Debug)]
enum Load {
    /// What a sentinel has sent from this command on.
    Packets(CommandId, Vec<Packet>),
    /// The command of a dashboard.
    Job(Box<Job>),
    /// Nothing: the command waits in a paused sentinel, which this resumes.
    Paused(Undo),
}

impl World {
    /// Returns the trap that a command to a server springs.
    fn spring(&mut self, node: usize, is_order: bool) -> Option<Trap> {
        let (group, traps) = (self.nodes[node].node.group, &mut self.relays.traps);
        let counts = |it: &Trap| it.group == group && (is_order || it.counts_fence);
        let index = traps.iter().position(counts)?;
        if traps[index].skip > 0 {
            traps[index].skip -= 1;
            return None;
        }
        let trap = traps.remove(index);
        self.stats.delayed += u64::from(is_order);
        let what = if is_order { "an order" } else { "the fence" };
        log!(self, "{what} for n{} is delayed: {trap:?}", node + 1);
        Some(trap)
    }

    /// Applies the traps to a sentinel's effect. Returns true if the sentinel stops before it.
    pub(super) fn delays(&mut self, who: usize, effect: &Effect) -> bool {
        let (link, id, is_order) = match effect {
            Effect::Send { link, id, command } if is_order(command) => (*link, *id, true),
            Effect::Request {
                link,
                id,
                request: Request::Mark | Request::List | Request::Kill(_),
            } => (*link, *id, false),
            _ => return false,
        };
        let conn = self.command_conn(who, link);
        let node = conn.and_then(|it| self.node_of(self.conns.get(&it)?.server));
        let Some((conn, node)) = conn.zip(node) else {
            return false;
        };
        let Some(led) = self.last_led(node) else {
            return false;
        };
        let has_paused = self.relays.led.contains_key(&(conn, id));
        if is_order && !has_paused {
            self.relays.led.insert((conn, id), led);
        }
        if has_paused || self.relays.open.contains_key(&conn) {
            return false;
        }
        let Some(trap) = self.spring(node, is_order) else {
            return false;
        };
        if trap.delay == Delay::Pause {
            self.safety.on_pause(who, trap.span);
            self.stall(who, trap.span);
            let (id, turn) = (self.new_conn_id(), self.sentinels[who].turn);
            let resume = Undo::ResumeSentinel { who, turn };
            self.open_relay(id, node, trap.span, Load::Paused(resume));
            return true;
        }
        if trap.delay == Delay::RelayAndCrash {
            self.sentinels[who].crash = Some((CrashPoint::Count(1), Blow::Kill, DOWN));
        }
        self.open_relay(conn, node, trap.span, Load::Packets(id, Vec::new()));
        false
    }

    /// Applies the traps to a dashboard's mark or order. Returns the job unless it is delayed.
    pub(super) fn delay_job(
        &mut self,
        board: usize,
        node: usize,
        mut job: Box<Job>,
    ) -> Option<Box<Job>> {
        let is_order = match job.call() {
            Some(ServerCall::Fenced(..)) => true,
            Some(ServerCall::Mark) => false,
            _ => return Some(job),
        };
        job.led = self.last_led(node);
        let Some(trap) = job.led.and_then(|_| self.spring(node, is_order)) else {
            return Some(job);
        };
        match trap.delay {
            Delay::Pause => self.harm_board(board, Harm::Stop, trap.span),
            Delay::RelayAndCrash => self.harm_board(board, Harm::Crash(0), DOWN),
            Delay::Relay => {}
        }
        let id = self.new_conn_id();
        self.open_relay(id, node, trap.span, Load::Job(job));
        None
    }

    /// Returns the last epoch that had a leader in a server's group, if that group has a set.
    pub(super) fn last_led(&self, node: usize) -> Option<Epoch> {
        let group = self.nodes[node].node.group;
        let led = self.safety.last_led(group);
        led.filter(|_| self.sets.is_stored(group))
    }

    fn open_relay(&mut self, id: ConnId, node: usize, span: Duration, load: Load) {
        let relay = Relay {
            node,
            led: self.last_led(node).unwrap_or_default(),
            until: self.plan.heal_at.min(self.now + span),
            load,
        };
        self.relays.open.insert(id, relay);
        self.queue.push(self.now + LOOK, Happening::Relay(id));
    }

    /// Returns a packet for a server, unless a relay holds it.
    pub(super) fn pass_relay(&mut self, id: ConnId, packet: Packet) -> Option<Packet> {
        match self.relays.open.get_mut(&id).map(|it| &mut it.load) {
            Some(Load::Packets(first, held))
                if !held.is_empty() || packet.command_id() == Some(*first) =>
            {
                held.push(packet);
                None
            }
            _ => Some(packet),
        }
    }

    /// Delivers what a relay holds at its deadline, or earlier if a later leader has named the
    /// server: that is when an order does harm.
    pub(super) fn look_at_relay(&mut self, id: ConnId) {
        let relay = &self.relays.open[&id];
        let server = &self.nodes[relay.node].node;
        let is_named = self.sets.last_naming(server.group, &server.run_id) > Some(relay.led);
        let permille = if server.is_master() { 150 } else { 10 };
        if self.now < relay.until && !(is_named && self.fault_rng.chance(permille)) {
            return self.queue.push(self.now + LOOK, Happening::Relay(id));
        }
        let Relay { node, load, .. } = self.relays.open.remove(&id).expect("it is open");
        log!(self, "the delay for n{} ends", node + 1);
        self.stats.overtaken += u64::from(is_named);
        self.provoke_power_cut();
        match load {
            Load::Paused(resume) => self.undo(resume),
            Load::Job(job) => self.deliver_job(node, *job),
            Load::Packets(_, held) => {
                for packet in held {
                    self.deliver_packet(node, id, packet);
                }
                self.close_if_abandoned(id);
            }
        }
    }

    /// Whether the server's end of a connection outlives the client's, because an order waits on
    /// it: in a relay, or in the kernel of a frozen server.
    pub(super) fn lingers(&self, id: ConnId) -> bool {
        let conn = self.conns.get(&id).filter(|it| it.accepted);
        let Some(node) = conn.and_then(|it| self.node_of(it.server)) else {
            return false;
        };
        let waits = |(conn, packet): &(ConnId, Packet)| {
            *conn == id && matches!(packet, Packet::Command(_, it) if is_order(it))
        };
        self.relays.open.contains_key(&id)
            || (self.plan.is_fenced() && self.nodes[node].inbox.iter().any(waits))
    }

    /// Ends a connection that has lingered.
    pub(super) fn close_if_abandoned(&mut self, id: ConnId) {
        let conn = self.conns.get(&id);
        if conn.is_some_and(|it| it.client_end == ClientEnd::Gone) {
            self.server_closed(id);
        }
    }
}

const fn is_order(command: &Command) -> bool {
    matches!(
        command,
        Command::Reconfigure { .. } | Command::ReconfigureSingly { .. }
    )
}
