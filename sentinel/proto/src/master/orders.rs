//! Checks in advance whether a server would accept the commands of a failover.
//!
//! Hardened servers rename or disable `SLAVEOF`, `CONFIG` or `MULTI`, and the `auth-user` may lack
//! a permission. A role change is sent as one transaction, so that clients are disconnected at the
//! same moment. If the server rejects any part, the whole transaction fails. The commands are then
//! sent individually, and only the role change must succeed.
//!
//! To learn this before the master fails, each server is sent an invalid command
//! ([`Command::OrderProbe`]) once per connection, and repeatedly while it would refuse.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::effect::Command;
use crate::ids::{CommandId, LinkId};
use crate::info::Info;
use crate::input::{OrderProbe, OrderRefusal};
use crate::link::Purpose;

/// The probe period for a server that accepts the command. Permissions can change at run time.
const PROBE_PERIOD: Duration = Duration::from_secs(60);
/// The probe period for a server that refuses while its master is down. With the master up, the
/// period is info-period.
const PROBE_PERIOD_URGENT: Duration = Duration::from_secs(1);
/// The first Redis version with ACLs.
const VERSION_WITH_USERS: u32 = 6;

/// Whether a server accepts role changes, and the state of the probe.
#[derive(Default, Debug)]
pub(crate) struct Orders {
    /// When the last probe was sent on the current connection.
    asked: Option<Time>,
    command: Option<CommandId>,
    /// Why the server refuses `SLAVEOF`, while `REPLICAOF` is being probed.
    old_name: Option<OrderRefusal>,
    /// Why the server refuses both commands.
    pub(crate) refusal: Option<OrderRefusal>,
}

impl Orders {
    /// Makes the next probe due immediately, after a reconnect or a change of command names.
    pub(crate) fn reset_probe(&mut self) {
        (self.asked, self.command, self.old_name) = (None, None, None);
    }

    /// Sends a probe if one is due. Returns when the next one is due.
    pub(crate) fn probe_if_due(
        &mut self,
        core: &mut Core,
        link: LinkId,
        info: &Info,
        is_master_down: bool,
    ) -> Option<Time> {
        if core.link(link)?.waits_for(self.command) {
            return None;
        }
        let period = match (self.refusal, is_master_down) {
            (None, _) => PROBE_PERIOD,
            (Some(_), false) => core.timing.info_period,
            (Some(_), true) => PROBE_PERIOD_URGENT.min(core.timing.info_period),
        };
        let due = self.asked.map(|at| at + period);
        if due.is_some_and(|at| at > core.now) {
            return due;
        }
        let command = Command::OrderProbe {
            new_name: self.old_name.is_some(),
            with_port: info.version_major >= VERSION_WITH_USERS,
        };
        let sent = core.send(link, Purpose::OrderProbe, command);
        let now = core.now;

        (self.asked, self.command) = (Some(now), sent);
        // If the link is full, retry later. Otherwise the reply triggers the next sweep.
        sent.is_none().then_some(now + period)
    }

    /// Records the reply to a probe. Returns true if the refusal changed.
    pub(crate) fn note_probe(&mut self, answer: OrderProbe) -> bool {
        self.command = None;
        let before = self.refusal;
        match (answer, self.old_name) {
            (OrderProbe::Taken, _) => (self.old_name, self.refusal) = (None, None),
            (OrderProbe::Refused(why), None) => {
                self.old_name = Some(why);
                self.asked = None;
            }
            (OrderProbe::Refused(why), Some(first)) => {
                self.old_name = None;
                // A missing permission is more informative than an unknown command name.
                self.refusal = Some(first.max(why));
            }
            (OrderProbe::NotNow, _) => self.old_name = None,
        }
        self.refusal != before
    }
}

/// An order to follow a master that is decided, and not sent yet.
#[derive(Clone, Debug)]
pub(crate) struct Redirect {
    pub(crate) master: Addr,
    pub(crate) epoch: Epoch,
    pub(crate) event: Option<&'static str>,
    pub(crate) decided_at: Time,
    /// The connection at that time. A later one may lead to a restarted server.
    pub(crate) connection: u64,
}
