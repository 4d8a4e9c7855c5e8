//! Checks whether the members of the coordinator accept connections.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::{Addr, host_of};
use codis_core::findings::CoordinatorMember;
use codis_topom::inquiry::ServerState;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::servers;

/// A member logs each connection that sends nothing, so a healthy one gets few.
const POLL_EVERY: Duration = Duration::from_secs(60);
/// The interval while a member is down, or a server on its host.
const DOUBT_EVERY: Duration = Duration::from_secs(2);

fn listed(context: &Context) -> Vec<CoordinatorMember> {
    let listed = context.settings.coordinator_addr.split('?').next();
    let member = |text: &str| {
        let text = text.trim().rsplit("://").next()?.split('/').next()?;
        let addr = text.parse::<Addr>().ok()?.to_string();
        Some(CoordinatorMember { addr, is_up: true })
    };
    let listed = listed.unwrap_or_default().split(',');
    listed.filter_map(member).collect()
}

/// Checks all members now.
pub(crate) async fn check(context: &Context) {
    let knock = |member: CoordinatorMember| async move {
        CoordinatorMember {
            is_up: servers::knock(&member.addr).await == ServerState::Listens,
            ..member
        }
    };
    let members = join_all(listed(context).into_iter().map(knock)).await;
    context.polls.set_coordinators(members);
}

/// Checks them until the task is aborted. A single member is up while this dashboard leads.
pub(super) async fn poll(context: Arc<Context>) {
    let members = listed(&context);
    let has_several = members.len() > 1;
    context.polls.set_coordinators(members);
    if !has_several {
        return;
    }
    let mut due = Instant::now();
    loop {
        let members = context.polls.coordinators();
        let is_doubted = |it: &CoordinatorMember| {
            !it.is_up || context.polls.has_failing_server(host_of(&it.addr))
        };
        if Instant::now() >= due || members.iter().any(is_doubted) {
            check(&context).await;
            due = Instant::now() + POLL_EVERY;
        }
        sleep(DOUBT_EVERY).await;
    }
}
