//! Whether servers take the orders of a failover, and what is done when they take them singly.
//!
//! Hardened servers know `SLAVEOF`, `CONFIG` or `MULTI` by other names or not at all, and the user
//! of `auth-user` may lack a permission. A change of role goes out as one transaction, so that
//! clients are cut off in the moment of it; a server that refuses any part of that refuses all.
//! Then the same commands go out singly, and the change of role is all that has to succeed.
//!
//! Whether it can is found out while the master lives: each server is given an order that none
//! carries out ([`Command::OrderProbe`]) once on a connection, and again while it refuses.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::detection::link::Purpose;
use crate::effect::Command;
use crate::ids::{CommandId, LinkId};
use crate::info::Info;
use crate::input::{OrderProbe, OrderRefusal};

/// Time between two questions to a server that would obey: permissions change at run time.
const PROBE_PERIOD: Duration = Duration::from_secs(600);
/// ... and to one that would not, while its master is down. Otherwise it is info-period.
const PROBE_PERIOD_URGENT: Duration = Duration::from_secs(1);
/// Servers have had users, and with them permissions, since this version.
const VERSION_WITH_USERS: u32 = 6;

/// What is known of a server's obedience.
#[derive(Default, Debug)]
pub(crate) struct Orders {
    /// When it was asked last on the present connection, and by which command.
    asked: Option<Time>,
    command: Option<CommandId>,
    /// Why it refuses `SLAVEOF`, while it is asked about `REPLICAOF`.
    old_name: Option<OrderRefusal>,
    /// Why it would refuse both.
    pub(crate) refusal: Option<OrderRefusal>,
}

impl Orders {
    /// The next question is due at once: the connection is another one, or names have changed.
    pub(crate) fn reset_probe(&mut self) {
        (self.asked, self.command, self.old_name) = (None, None, None);
    }

    /// Asks a server whether it would obey, when that is due. When the next question is.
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
        // A full link is tried again later; otherwise the answer comes first.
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
                // That it may not be given says more than that another name is unknown.
                self.refusal = Some(first.max(why));
            }
            (OrderProbe::NotNow, _) => self.old_name = None,
        }
        self.refusal != before
    }
}
