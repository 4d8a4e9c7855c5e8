//! Checks whether the voting members of the coordinator work.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::host_of;
use codis_findings::CoordinatorMember;
use tokio::time::{Instant, sleep};

use crate::term::context::Context;

/// A member logs each login or session, so a healthy one gets few.
const POLL_EVERY: Duration = Duration::from_secs(20);
/// The interval while a member is down, or a server on its host.
const DOUBT_EVERY: Duration = Duration::from_secs(2);

/// Checks all members now, and returns how many are listed. A single one works while this
/// dashboard leads.
pub(crate) async fn check(context: &Context) -> usize {
    let members = context.store.members().await;
    let (count, mut voters, mut notes) = (members.len(), Vec::new(), context.polls.notes());
    for member in members {
        let (addr, is_up) = (member.addr, member.is_working || count == 1);
        if member.is_voter.unwrap_or(!notes.non_voters.remove(&addr)) {
            voters.push(CoordinatorMember { addr, is_up });
        } else {
            notes.non_voters.insert(addr);
        }
    }
    context.polls.set_coordinators(voters);
    count
}

/// Checks them until the task is aborted.
pub(super) async fn poll(context: Arc<Context>) {
    let is_doubted =
        |it: &CoordinatorMember| !it.is_up || context.polls.has_failing_server(host_of(&it.addr));
    while check(&context).await > 1 {
        let due = Instant::now() + POLL_EVERY;
        sleep(DOUBT_EVERY).await;
        while Instant::now() < due && !context.polls.coordinators().iter().any(is_doubted) {
            sleep(DOUBT_EVERY).await;
        }
    }
}
