//! A failover that was ordered while the master is up: the replica first gets all that it has.
//!
//! Proxies with leases have stopped to write when a leader has its votes. So what the master has
//! now is all there will be, and a replica that has as much loses nothing. Without leases writes go
//! on, and the failover does not wait for long.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::core::Core;
use crate::instance::Server;
use crate::master::Master;
use crate::master::course::Failover;
use crate::schedule::Who;

/// How long a replica may lag behind a master that takes no writes.
const LEASED_MAX: Duration = Duration::from_secs(1);
/// ... and behind one that may take some.
const UNLEASED_MAX: Duration = Duration::from_millis(100);
/// The pause between two questions.
const ASK_PERIOD: Duration = Duration::from_millis(5);

/// How far the replica is.
pub(crate) enum Progress {
    /// It has all that matters.
    Ready,
    /// Look again then.
    Behind(Time),
    /// It lacks so many bytes, and writes must go on.
    TooLate(u64),
}

impl Master {
    /// Whether the chosen replica has what the master had when the votes were there.
    pub(crate) fn catch_up(&mut self, core: &mut Core, failover: &Failover, to: &Addr) -> Progress {
        if !failover.forced || self.server.node.s_down.is_some() {
            return Progress::Ready;
        }
        let since = failover.since;
        let replica = Who::Replica(to.clone());
        let has = self.server_of(&replica).and_then(|it| offset(it, since));
        let had = offset(&self.server, since);
        let missing = match (had, has) {
            (Some(had), Some(has)) if has >= had => return Progress::Ready,
            (Some(had), Some(has)) => had - has,
            _ => 0,
        };
        let is_leased = !self.settings.lease.is_zero();
        let limit = if is_leased { LEASED_MAX } else { UNLEASED_MAX };
        if core.now >= since + limit {
            return if is_leased {
                Progress::TooLate(missing)
            } else {
                Progress::Ready
            };
        }
        if had.is_none() {
            self.ask_info_if_answered(core, &Who::Master, since);
        }
        self.ask_info_if_answered(core, &replica, since);
        Progress::Behind(core.now + ASK_PERIOD)
    }

    /// Asks for INFO unless a question is in flight or was asked just now.
    pub(crate) fn ask_info_if_answered(&mut self, core: &mut Core, who: &Who, since: Time) {
        let now = core.now;
        let is_due = self.server_of(who).is_some_and(|server| {
            let link = core.link(server.node.link);
            let waits = link.is_some_and(|link| link.waits_for(server.info_command));
            let lately = |at: Time| at >= since && now < at + ASK_PERIOD;
            !waits && !server.info_sent.is_some_and(lately)
        });
        if is_due {
            self.ask_info_now(core, who);
        }
    }
}

/// The offset of a server in an answer to a question that was asked since then.
fn offset(server: &Server, since: Time) -> Option<u64> {
    let (at, info) = server.info.as_ref()?;
    let asked = server.info_sent.filter(|sent| *sent >= since)?;
    (*at >= asked).then_some(info.offset)
}
