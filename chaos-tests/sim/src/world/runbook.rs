//! An operator who follows the runbook: forces a promotion, or changes the list of sentinels.

use std::time::Duration;

use codis_topom::edit;

use super::{Happening, World, log};
use crate::dashboard::{Input, Process};
use crate::fault::{FOREVER, ListStep};
use crate::node::Life;
use crate::plan::Blow;

/// The pause before the operator checks the result of a command, and repeats it.
const RETRY_AFTER: Duration = Duration::from_millis(700);

impl World {
    /// Sends `SENTINEL FAILOVER TO … FORCE` to a sentinel on record that sees the master down.
    /// `who` and `pick` choose among those sentinels, and among the running replicas.
    pub(super) fn force_promotion(&mut self, who: usize, group: usize, pick: usize) -> Option<()> {
        let name = self.plan.groups[group].name.clone();
        let sees_down = |who: &usize| {
            let process = &self.sentinels[*who];
            let brain = process.brain.as_ref().filter(|_| !process.stalled)?;
            let view = brain.view(process.clock.local(self.now), &name)?;
            view.down.then_some((*who, view.master))
        };
        let asked: Vec<_> = self.voters.iter().filter_map(sees_down).collect();
        let (who, master) = asked.get(who % asked.len().max(1))?.clone();
        let servers = self.servers_of(group);
        let running = servers.filter(|it| it.node.life == Life::Running && it.node.addr != master);
        let to = running.cycle().nth(pick)?.node.addr.clone();
        let local = self.sentinels[who].clock.local(self.now);
        let ordered = self.machine_mut(who)?.force_failover(local, &name, &to);
        log!(
            self,
            "s{} SENTINEL FAILOVER TO {to} FORCE: {ordered:?}",
            who + 1
        );
        if ordered.is_ok() {
            self.stats.forced += 1;
            self.safety.on_forced(who, group);
        }
        self.after_step(who);
        Some(())
    }

    /// Takes the next steps of a change of the list. A command is repeated after it has ended,
    /// until its result is on record, also after the faults.
    pub(super) fn change_list(&mut self) {
        while let Some(step) = self.list_steps.front().copied() {
            if !self.take_step(step) {
                return self
                    .queue
                    .push(self.now + RETRY_AFTER, Happening::ChangeList);
            }
            log!(self, "the step {step:?} is complete");
            self.list_steps.pop_front();
        }
    }

    /// Returns true if the step is complete.
    fn take_step(&mut self, step: ListStep) -> bool {
        let mut boards = self.boards.iter().filter_map(|it| it.process.as_ref());
        if boards.any(Process::is_removing) {
            return false;
        }
        let (ListStep::Lose(who) | ListStep::Remove(who) | ListStep::Add(who)) = step;
        let (addr, records) = (self.sentinels[who].addr.to_string(), self.store.records());
        let is_listed = records.sentinel.servers.contains(&addr);
        match step {
            ListStep::Lose(_) => {
                self.sentinels[who].is_lost = true;
                self.crash_sentinel(who, Blow::PowerOff, FOREVER);
                return true;
            }
            ListStep::Remove(_) if is_listed || records.leaving.servers.contains(&addr) => {
                let force = self.sentinels[who].is_lost;
                self.call_leader(Input::RemoveSentinel(addr, force));
                return false;
            }
            ListStep::Add(_) if !is_listed => {
                if self.may_add(who) {
                    self.operate(Box::new(move |it| edit::add_sentinel(it, &addr)));
                }
                return false;
            }
            ListStep::Remove(_) => {
                self.voters.retain(|it| *it != who);
                self.stats.removed += 1;
            }
            ListStep::Add(_) => {
                self.voters.push(who);
                self.stats.added += 1;
            }
        }
        true
    }

    /// A dashboard adds only a sentinel that answers, and none while a majority is silent.
    fn may_add(&self, who: usize) -> bool {
        let answers = |who: &usize| {
            let host = self.leader().map(|board| self.plan.board_host(board));
            self.is_operable(*who) && host.is_some_and(|host| self.net.connects(host, *who))
        };
        let silent = self.voters.iter().filter(|who| !answers(who));
        answers(&who) && silent.count() <= self.voters.len() / 2
    }

    /// Whether the change of the list is complete, and only sentinels on record have monitors; if
    /// not, why.
    pub(super) fn judge_list(&self) -> Result<(), String> {
        if let Some(step) = self.list_steps.front() {
            return Err(format!("the step {step:?} is not complete"));
        }
        for (who, process) in self.sentinels.iter().enumerate() {
            let machine = process.brain.as_ref().and_then(|it| it.ours());
            let machine = machine.filter(|_| !self.voters.contains(&who));
            if machine.is_some_and(|it| !it.master_names().is_empty()) {
                return Err(format!("s{} has monitors, but is not on record", who + 1));
            }
        }
        Ok(())
    }
}
