//! The steps before a sweep, which cannot be undone.
//!
//! A sweep first waits for the witnesses. Then the proxies that have missed the hold of the slot
//! are disconnected from the server. They have lost their leases, but TCP could still deliver their
//! writes after the sweep.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::time::Time;

use super::calls::Purpose;
use super::commands::ServerCall;
use super::context::Context;
use super::effect::Call;
use super::input::{Answer, Audit, View};
use super::proxies::{Over, Waiter};
use super::trust::Witnesses;
use crate::slots::mover::Act;

/// How long a sweep waits for the sentinels' answers before it is reported, and retried.
const PROOF_MAX: Duration = Duration::from_secs(5);
/// How long a sweep waits for a proxy that is not known to have confirmed the hold.
const LATE_MAX: Duration = Duration::from_secs(2);
/// How long a server may take to close the connections of such proxies.
const DISCONNECT_MAX: Duration = Duration::from_secs(5);
/// How long a server may take until it was searched for keys.
pub(crate) const SWEEP_MAX: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug)]
struct Unproven {
    server: String,
    /// The version of the records that the witnesses must have stored.
    version: u64,
    until: Time,
}

/// The sweeps that have not begun.
#[derive(Debug, Default)]
pub(super) struct Sweeps {
    unproven: BTreeMap<u16, Unproven>,
    /// The snapshot of each slot's last hold in this term.
    holds: BTreeMap<u16, u64>,
    /// The version of the records after each slot's last flip in this term.
    flips: BTreeMap<u16, u64>,
    /// The slots of which this term has put the outdated keys in their place.
    own: BTreeSet<u16>,
    /// The slots that wait for a server to disconnect proxies, by server and tokens.
    disconnecting: BTreeMap<(String, Vec<String>), Vec<u16>>,
    /// The slots whose sweeps cannot begin, each with the reason.
    failed: Vec<(u16, String)>,
}

impl Sweeps {
    /// Records a step of a migration that is stored in `view`.
    pub(crate) fn handle_stored(&mut self, slot: u16, act: Act, view: &View) {
        if act == Act::Hold {
            self.holds.insert(slot, view.revision);
        } else if act == Act::Flip {
            self.flips.insert(slot, view.cluster.stamp().version);
        }
    }

    /// Records that the target of a slot was found without keys of it.
    pub(crate) fn handle_empty(&mut self, slot: u16) {
        self.own.insert(slot);
    }

    /// Requests the deletion of the keys of a slot at a server.
    pub(super) fn begin(&mut self, cx: &Context, slot: u16, server: String) {
        let cluster = cx.records.cluster();
        let flip = self.flips.get(&slot).copied();
        let mark = cluster.slot_actions().mark(slot);
        let unproven = Unproven {
            server,
            version: mark.map_or(0, |_| flip.unwrap_or(cluster.stamp().version)),
            until: cx.now + PROOF_MAX,
        };
        self.unproven.insert(slot, unproven);
    }

    /// Continues the sweeps that have their proof. Returns the slots whose sweeps have failed.
    pub(super) fn run(&mut self, cx: &mut Context, witnesses: &Witnesses) -> Vec<(u16, String)> {
        for (slot, sweep) in std::mem::take(&mut self.unproven) {
            let is_permitted = witnesses.permit_sweep(cx.records.cluster(), sweep.version);
            if !is_permitted && cx.now < sweep.until {
                self.unproven.insert(slot, sweep);
            } else if !is_permitted {
                let why = "no majority of the sentinels confirms the version of the records; \
                           the old keys are deleted when one does";
                self.failed.push((slot, why.to_owned()));
            } else if witnesses.need_key_check(cx.records.cluster()) && !self.own.contains(&slot) {
                let server = sweep.server;
                let purpose = Purpose::CheckSweep(slot, server.clone());
                let call = Call::CheckSweep { slot, server };
                cx.calls.call(purpose, SWEEP_MAX, call);
            } else {
                self.wait_for_proxies(cx, slot, sweep.server);
            }
        }
        std::mem::take(&mut self.failed)
    }

    /// Returns when [`Sweeps::run`] must be called next.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.unproven.values().map(|it| it.until).min()
    }

    /// Handles the result of [`Call::CheckSweep`].
    pub(crate) fn handle_checked(
        &mut self,
        cx: &mut Context,
        slot: u16,
        server: String,
        answer: Answer,
    ) {
        match answer.of_order() {
            Ok(()) => self.wait_for_proxies(cx, slot, server),
            Err(why) => self.failed.push((slot, why)),
        }
    }

    fn wait_for_proxies(&self, cx: &mut Context, slot: u16, server: String) {
        // The first snapshot of a term has the flips of all earlier terms.
        let revision = self.holds.get(&slot).copied().unwrap_or(1);
        let cluster = cx.records.cluster();
        let is_fenced = cluster.fence().leases && cluster.slot_actions().mark(slot).is_some();
        if is_fenced && !cx.proxies.all_hold(slot, revision) {
            let who = Waiter::Sweep(slot, server);
            cx.proxies.wait(cx.now, who, vec![slot], revision, LATE_MAX);
        } else {
            sweep(cx, slot, server);
        }
    }

    /// Disconnects the proxies that missed the hold of a slot from its old owner, then sweeps it.
    pub(crate) fn disconnect(&mut self, cx: &mut Context, slot: u16, server: String, over: Over) {
        let tokens: Vec<String> = over.behind.into_iter().map(|it| it.token).collect();
        if tokens.is_empty() {
            return sweep(cx, slot, server);
        }
        let waiting = self.disconnecting.entry((server.clone(), tokens.clone()));
        let waiting = waiting.or_default();
        if waiting.is_empty() {
            let purpose = Purpose::Disconnect(server.clone(), tokens.clone());
            let call = Call::Server {
                audit: Audit::own(format!("slots/action {slot} Sweep")),
                server,
                call: ServerCall::Disconnect(tokens),
            };
            cx.calls.call(purpose, DISCONNECT_MAX, call);
        }
        waiting.push(slot);
    }

    /// Handles the result of [`Sweeps::disconnect`].
    pub(crate) fn handle_disconnected(
        &mut self,
        cx: &mut Context,
        of: &(String, Vec<String>),
        answer: Answer,
    ) {
        let result = if let Answer::Read(result) = answer {
            result.map(drop)
        } else {
            answer.of_order()
        };
        for slot in self.disconnecting.remove(of).unwrap_or_default() {
            match &result {
                Ok(()) => sweep(cx, slot, of.0.clone()),
                Err(why) => {
                    let why = format!("cannot disconnect proxies that missed the migration: {why}");
                    self.failed.push((slot, why));
                }
            }
        }
    }
}

fn sweep(cx: &mut Context, slot: u16, server: String) {
    let call = Call::Sweep { slot, server };
    cx.calls.call(Purpose::Slot(slot), SWEEP_MAX, call);
}
