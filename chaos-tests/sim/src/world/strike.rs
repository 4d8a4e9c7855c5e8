//! Injects faults, and ends them.

use std::time::Duration;

use codis_sentinel_proto::PingReply;
use codis_sentinel_proto::event::{Event, Level};

use super::{Happening, Message, Sabotage, Undo, World, log};
use crate::fault::{Comeback, CrashPoint, Fault, Loss, Target};
use crate::node::{Life, Node};
use crate::plan::{Blow, Refusal};
use crate::profile::Profile;

impl World {
    pub(super) fn strike(&mut self, fault: Fault) {
        log!(self, "fault {fault:?}");
        self.stats.faults += 1;
        match fault {
            Fault::CrashSentinel {
                who,
                point,
                blow,
                down,
            } => self.plan_crash(who, point, blow, down),
            Fault::LoseState {
                who,
                point,
                loss,
                down,
            } => self.plan_loss(who, point, loss, down),
            Fault::StallSentinel { who, span } => self.stall(who, span),
            Fault::StallAt {
                who,
                mark,
                after,
                span,
            } => self.sentinels[who].stall_at = Some((mark, after, span)),
            Fault::ClockJump { who, span } => self.jump_clock(who, span),
            Fault::ClockStop { who, span } => self.stop_clock(who, span),
            Fault::RefuseWrites {
                target,
                refusal,
                span,
            } => self.refuse_writes(target, refusal, span),
            Fault::RefuseDisk { who, span } => {
                self.sentinels[who].disk.refuses_until = self.now + span;
            }
            Fault::SlowDisk { who, extra, span } => {
                self.sentinels[who].disk.extra = extra;
                self.sentinels[who].disk.slow_until = self.now + span;
            }
            Fault::CrashNode {
                target,
                blow,
                down,
                comeback,
            } => self.crash_target(target, blow, down, comeback),
            Fault::FreezeNode { target, span } => self.freeze_target(target, span),
            Fault::SlowCommand { group, span } => self.run_slow_command(group, span),
            Fault::SickNode {
                target,
                reply,
                span,
            } => self.sicken(target, reply, span),
            Fault::ForceFailover { who, group } => self.force_failover(who, group),
            Fault::ForcePromotion { who, group, pick } => {
                self.force_promotion(who, group, pick);
            }
            Fault::ChangeList(steps) => {
                self.list_steps.extend(steps);
                self.change_list();
            }
            Fault::Readd { who, group, gap } => self.remove_monitor(who, group, gap),
            Fault::Reset { who, group } => self.reset(who, group),
            _ => self.strike_peers(&fault),
        }
    }

    fn plan_crash(&mut self, who: usize, point: CrashPoint, blow: Blow, down: Duration) {
        if point == CrashPoint::Now {
            self.crash_sentinel(who, blow, down);
        } else if self.sentinels[who].brain.is_some() {
            self.sentinels[who].crash = Some((point, blow, down));
        }
    }

    fn plan_loss(&mut self, who: usize, point: CrashPoint, loss: Loss, down: Duration) {
        self.sentinels[who].loses = Some(loss);
        self.plan_crash(who, point, Blow::Kill, down);
    }

    fn refuse_writes(&mut self, target: Target, refusal: Refusal, span: Duration) {
        let until = self.now + span;
        self.hit(target, |node| node.refuse_writes(until, refusal));
    }

    fn sicken(&mut self, target: Target, reply: PingReply, span: Duration) {
        let sick = Some((reply, self.now + span));
        self.hit(target, |node| node.sick = sick);
    }

    fn crash_target(&mut self, target: Target, blow: Blow, down: Duration, comeback: Comeback) {
        if let Some(node) = self.target(target) {
            self.nodes[node].node.comeback = comeback;
            self.crash_node(node, blow, Some(down));
            if comeback.empty && self.plan.is_product() && !self.plan.syncs() {
                self.erase(node);
            }
        }
    }

    fn freeze_target(&mut self, target: Target, span: Duration) {
        if let Some(node) = self.target(target) {
            self.freeze_node(node, Some(span));
        }
    }

    fn run_slow_command(&mut self, group: usize, span: Duration) {
        let master = self.master_of(group);
        self.freeze_node(master, Some(span));
        let replicas = self.nodes_of(group).into_iter();
        for node in replicas.filter(|it| self.nodes[*it].node.link_up() && *it != master) {
            self.queue
                .push(self.now + span, Happening::Busy(node, span));
        }
    }

    fn hit(&mut self, target: Target, how: impl FnOnce(&mut Node)) {
        if let Some(node) = self.target(target) {
            how(&mut self.nodes[node].node);
        }
    }

    pub(super) fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::StartSentinel { who, turn } => {
                if self.sentinels[who].turn == turn {
                    self.start_sentinel(who);
                }
            }
            Undo::ResumeSentinel { who, turn } => {
                if self.sentinels[who].turn == turn {
                    self.resume(who);
                }
            }
            Undo::StartNode { node, turn } => {
                if self.nodes[node].turn == turn {
                    self.start_node(node);
                }
            }
            Undo::ThawNode { node, turn } => {
                if self.nodes[node].turn == turn {
                    self.thaw_node(node);
                }
            }
            Undo::StartBoard(board) => self.start_board(board),
            Undo::ResumeBoard { board, turn } => self.resume_board(board, turn),
            Undo::StartProxy(proxy) => self.start_proxy(proxy),
            Undo::ResumeProxy { proxy, turn } => self.resume_proxy(proxy, turn),
            Undo::Honest(proxy) => self.set_lying(proxy, false),
            Undo::PowerOn(site) => self.restore_power(site),
            Undo::Heal(partition) => {
                log!(self, "partition {partition} heals");
                self.net.heal(partition);
            }
            Undo::FastHost(host) => self.net.slow[host] = Duration::ZERO,
            Undo::Monitor { who, group, addr } => self.monitor(who, group, addr),
        }
    }

    /// Ends all faults at once, except a site that is gone and a proxy that is stuck.
    pub(super) fn make_whole(&mut self) {
        log!(self, "all faults end");
        self.net.heal_all();
        self.relays.traps.clear();
        self.break_holed();
        for (site, cuts) in self.power_cuts.iter_mut().enumerate() {
            *cuts = u32::from(self.plan.gone == Some(site) && *cuts > 0);
        }
        for who in 0..self.sentinels.len() {
            let process = &mut self.sentinels[who];
            process.crash = None;
            process.loses = None;
            process.stall_at = None;
            process.clock.go_on(self.now);
            process.disk.refuses_until = self.now;
            process.disk.slow_until = self.now;
            self.start_sentinel(who);
            self.resume(who);
        }
        for node in 0..self.nodes.len() {
            self.nodes[node].node.sick = None;
            self.nodes[node].node.readonly_until = self.now;
            self.revive(node);
        }
        self.restore_records();
        for board in 0..self.boards.len() {
            self.revive_board(board);
        }
        for proxy in usize::from(self.plan.profile == Profile::Stuck)..self.proxies.len() {
            self.revive_proxy(proxy);
        }
    }

    /// Makes a server run again, whether it is dead or frozen.
    pub(super) fn revive(&mut self, node: usize) {
        match self.nodes[node].node.life {
            Life::Running => {}
            Life::Frozen => self.thaw_node(node),
            Life::Dead => self.start_node(node),
        }
    }

    fn target(&self, target: Target) -> Option<usize> {
        match target {
            Target::Master { group } => self.believed_master(group),
            Target::Node { pick } => Some(pick % self.nodes.len()),
        }
    }

    pub(super) fn stall(&mut self, who: usize, span: Duration) {
        let process = &mut self.sentinels[who];
        if process.brain.is_none() || process.stalled {
            return;
        }
        process.stalled = true;
        process.turn += 1;
        self.judgement.on_stall(who, process.clock.local(self.now));
        let undo = Undo::ResumeSentinel {
            who,
            turn: process.turn,
        };
        self.queue.push(self.now + span, Happening::Undo(undo));
    }

    /// Resumes a stalled process. Its timers fire before or after it reads its inputs, at random.
    fn resume(&mut self, who: usize) {
        if !self.sentinels[who].stalled {
            return;
        }
        log!(self, "s{} resumes", who + 1);
        self.sentinels[who].stalled = false;
        let local = self.sentinels[who].clock.local(self.now);
        self.judgement.on_resume(who, local);
        if self.sabotage == Sabotage::Blind && !self.plan.stock[who] {
            self.pretend_tilt(who);
        }
        let life = self.sentinels[who].life;
        let inbox = std::mem::take(&mut self.sentinels[who].inbox);
        // It first finishes the step in which it was stalled.
        self.after_step(who);
        if self.fault_rng.chance(500) {
            self.tell(who, Message::Wake);
        }
        for message in inbox {
            if self.sentinels[who].life == life {
                self.tell(who, message);
            }
        }
    }

    /// A broken shell says that the sentinel is in TILT, which its machine does not know.
    fn pretend_tilt(&mut self, who: usize) {
        let event = Event {
            name: "+tilt",
            payload: "#tilt mode entered".to_owned(),
            level: Level::Warning,
            script: None,
        };
        self.heard_event(who, &event);
    }

    pub(super) fn crash_node(&mut self, node: usize, blow: Blow, down: Option<Duration>) {
        if self.nodes[node].node.life == Life::Dead {
            return;
        }
        log!(self, "n{} dies by {blow:?}", node + 1);
        self.stats.crashes += 1;
        let member = &mut self.nodes[node];
        member.node.life = Life::Dead;
        if blow == Blow::PowerOff {
            member.boot.cut_at = Some(self.now);
        }
        member.turn += 1;
        member.inbox.clear();
        member.jobs.clear();
        self.marks.retain(|_, server| *server != node);
        let turn = member.turn;
        let host = self.sentinels.len() + node;
        self.net.off[host] |= blow == Blow::PowerOff;
        self.drop_process(host, blow == Blow::Kill);
        if let Some(down) = down {
            self.queue.push(
                self.now + down,
                Happening::Undo(Undo::StartNode { node, turn }),
            );
        }
    }

    /// The process of a sentinel is gone.
    pub(super) fn crash_sentinel(&mut self, who: usize, blow: Blow, down: Duration) {
        let lands = self.shell_rng.chance(500);
        let process = &mut self.sentinels[who];
        if process.brain.take().is_none() {
            return;
        }
        process.turn += 1;
        process.life += 1;
        process.links.clear();
        process.sent.clear();
        process.requests.clear();
        process.unsent.clear();
        process.inbox.clear();
        process.stalled = false;
        process.crash = None;
        process.stall_at = None;
        process.held = None;
        process.wake = None;
        process.disk.crash(lands);
        let turn = process.turn;
        self.lose_state(who);
        // The interrupted write may have reached the disk.
        self.note_stored_sets(who);
        log!(self, "s{} dies by {blow:?} for {down:?}", who + 1);
        self.stats.crashes += 1;
        self.net.off[who] |= blow == Blow::PowerOff;
        self.drop_process(who, blow == Blow::Kill);
        let undo = Undo::StartSentinel { who, turn };
        self.queue.push(self.now + down, Happening::Undo(undo));
    }

    pub(super) fn freeze_node(&mut self, node: usize, span: Option<Duration>) {
        let member = &mut self.nodes[node];
        if member.node.life != Life::Running {
            return;
        }
        member.node.life = Life::Frozen;
        member.turn += 1;
        let turn = member.turn;
        log!(self, "n{} stops", node + 1);
        if let Some(span) = span {
            self.queue.push(
                self.now + span,
                Happening::Undo(Undo::ThawNode { node, turn }),
            );
        }
    }

    fn thaw_node(&mut self, node: usize) {
        if self.nodes[node].node.life != Life::Frozen {
            return;
        }
        log!(self, "n{} resumes", node + 1);
        self.nodes[node].node.life = Life::Running;
        let mut lingering = self.conns_of(self.plan.node_host(node));
        lingering.retain(|id| self.lingers(*id));
        for (id, packet) in std::mem::take(&mut self.nodes[node].inbox) {
            self.deliver_packet(node, id, packet);
        }
        for id in lingering {
            self.close_if_abandoned(id);
        }
        for job in std::mem::take(&mut self.nodes[node].jobs) {
            self.run_job(node, job);
        }
    }
}
