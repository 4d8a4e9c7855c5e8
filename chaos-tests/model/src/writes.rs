//! The proxies. There is one at each epoch that was ever published, and it holds every lease that
//! a sentinel may grant it. That covers any number of proxies, however late their messages are.

use std::sync::LazyLock;
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::guard::{self, Effect, Lease, Permit, Reads};
use codis_core::lease::{Answer, Claim, Leases, Verdict, WritePermit};
use codis_core::table::Revisions;
use codis_core::time::Time;
use codis_sentinel_proto::rules::sets;

use crate::state::{SENTINELS, State, Write, server_of};
use crate::step::{Step, Subset, WriteStep, indexes};
use crate::{Assumption, Check, Safeguard};

/// For each subset of the sentinels, whether their leases let a proxy write.
static SUFFICE: LazyLock<[bool; 8]> =
    LazyLock::new(|| std::array::from_fn(|subset| suffice(subset as Subset)));

fn suffice(granting: Subset) -> bool {
    let (names, now, group) = (["a", "b", "c"].map(String::from), Time::ZERO, 1);
    let (mut leases, table, epoch) = (Leases::default(), Revisions::default(), Epoch(1));
    leases.follow(&names);
    leases.set_table(now, Some(&table));
    leases.apply(group, epoch);
    let answer = Answer {
        verdict: Verdict::Granted,
        lasts: Duration::from_secs(1),
        config_epoch: epoch,
        fence_epoch: epoch,
    };
    let claim = Claim::Table(epoch, table.of(group), names.len());
    for index in indexes(granting) {
        leases.answered(&names[usize::from(index)], now, (group, claim), answer);
    }
    leases.write_permit(group) != WritePermit::Until(now)
}

impl Check {
    /// Returns true if a proxy at `epoch` may send and acknowledge writes.
    pub(crate) fn may_write(&self, state: &State, epoch: u8) -> bool {
        let granting = SENTINELS.filter(|it| state.sentinels[*it].has_leased(epoch));
        let granting: usize = granting.map(|it| 1 << it).sum();
        let needs_no_majority = !self.has(Safeguard::ProxyLease) && granting != 0;
        SUFFICE[granting] || needs_no_majority
    }

    pub(crate) fn list_writes(&self, state: &State, steps: &mut Vec<Step>) {
        let step = match state.write {
            Write::Unsent => WriteStep::Execute,
            Write::Executed { .. } => WriteStep::Acknowledge,
            Write::Acknowledged { .. } | Write::Excused => return,
        };
        let epochs = state.decided().map(|(epoch, _)| epoch);
        let leased = epochs.filter(|epoch| self.may_write(state, *epoch));
        steps.extend(leased.map(step).map(Step::Write));
    }

    pub(crate) fn write(&self, state: &mut State, step: WriteStep) -> Option<()> {
        let must_be_named = state.has_unnoted_start && self.assumes(Assumption::NamedMaster);
        match (step, state.write) {
            (WriteStep::Execute(epoch), _) => {
                let decision = state.decision(epoch)?;
                let master = &mut state.servers[usize::from(decision.master)];
                master.has_write = true;
                state.fsyncs[usize::from(decision.master)].write();
                state.write = Write::Executed { epoch, marks: 0 };
                let is_named = decision.set.is_none_or(|it| it.master == master.run_id);
                let is_allowed = is_named || !must_be_named;
                (master.is_master() && is_allowed).then_some(())
            }
            (WriteStep::Acknowledge(epoch), Write::Executed { epoch: sent, marks }) => {
                let is_due = self.is_confirmed(state, (sent, epoch), marks);
                // The write may have reached a replica only after the master's restart.
                let is_allowed = !has_unnamed_stream(state, sent) || !must_be_named;
                state.write = Write::Acknowledged { epoch };
                (is_due && is_allowed).then_some(())
            }
            (WriteStep::Acknowledge(_), _) => None,
        }
    }

    /// Returns true if a proxy at `epoch` delivers the reply to a write that it sent at `sent`.
    fn is_confirmed(&self, state: &State, (sent, epoch): (u8, u8), marks: u16) -> bool {
        let mut granting = state.sentinels.iter().filter(|it| it.has_leased(epoch));
        let has_set = granting.any(|it| it.without_set >> epoch & 1 == 0);
        let permit = Permit {
            lease: if has_set {
                Lease::HeldWithSet
            } else {
                Lease::Held
            },
            reads: Reads::Leased,
        };
        match permit.judge(Effect::Write, guard::Answer::Value, has_set) {
            guard::Verdict::Deliver => epoch == sent,
            guard::Verdict::Unconfirmed => false,
            guard::Verdict::AwaitSet => {
                let both = state.set(epoch).zip(state.set(sent));
                both.is_some_and(|(set, before)| {
                    let all_have_it = set.members & !marks == 0 || !self.has(Safeguard::ProxyWaits);
                    let master = state.servers[server_of(set.master)];
                    let must_answer =
                        epoch > sent && set.members == 0 && self.has(Safeguard::MasterAnswers);
                    let is_present =
                        !must_answer || (master.is_up() && master.run_id == set.master);
                    epoch >= sent && sets::continues(set, before) && all_have_it && is_present
                })
            }
        }
    }
}

/// Returns true if a replica has synced from a later run of the master than the set names.
fn has_unnamed_stream(state: &State, epoch: u8) -> bool {
    let named = state.decision(epoch).and_then(|it| it.set);
    named.is_some_and(|set| {
        let master = server_of(set.master);
        let is_later_run = |id| id > set.master && server_of(id) == master;
        let mut servers = state.servers.iter().enumerate();
        servers.any(|(index, it)| {
            index != master && (is_later_run(it.history) || is_later_run(it.history_before))
        })
    })
}
