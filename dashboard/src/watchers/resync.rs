//! Forces a full sync at replicas that have skipped a write. [`codis_topom::servers::resync`]
//! decides.

use std::sync::Arc;
use std::time::Duration;

use codis_core::time::Time;
use codis_runtime::beat;
use codis_runtime::peer::Error;
use codis_topom::servers::orders::Order;
use codis_topom::servers::resync::{Attempts, would_help};
use tokio::time::Instant;

use crate::peers::{orders, servers, witnesses, write_ack};
use crate::term::context::Context;
use crate::term::state::Audit;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Runs until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let (origin, mut attempts) = (Instant::now(), Attempts::default());
    loop {
        beat::next(CHECK_EVERY).await;
        for (replica, master) in candidates(&context) {
            if attempts.begin(Time::from_origin(origin.elapsed()), &replica)
                && let Err(error) = force_sync(&context, &replica, &master).await
            {
                tracing::warn!(server = replica, %error, "cannot start a full sync; retrying");
            }
        }
    }
}

/// Returns the replicas outside the set whose confirmed master has all writes, with that master.
fn candidates(context: &Context) -> Vec<(String, String)> {
    let cluster = context.state.cluster();
    let mut found = Vec::new();
    for group in cluster.groups() {
        let master = cluster.master(group.id);
        let replicas = group.servers.iter().skip(1).map(|it| &it.addr);
        let helped = replicas.filter(|it| context.polls.test_pair(it, master, would_help));
        found.extend(helped.map(|it| (group.id, it.clone(), master.to_owned())));
    }
    if found.is_empty() {
        return Vec::new();
    }
    let sets = write_ack::observe(context, &cluster, |seen| seen.section()).sets;
    let unconfirmed = witnesses::unconfirmed(context, &cluster);
    found.retain(|(group, replica, _)| {
        let set = sets.get(&group.to_string());
        set.is_some_and(|it| !it.members.contains(replica)) && !unconfirmed.contains_key(group)
    });
    found.into_iter().map(|it| (it.1, it.2)).collect()
}

/// A server that leaves its master gets a new replication id, which that master cannot continue.
async fn force_sync(context: &Context, replica: &str, master: &str) -> Result<(), Error> {
    let mut of_master = context.connect(master, servers::ANSWER_MAX).await?;
    let (order, limit) = (Some(Order::Resync), servers::ANSWER_MAX);
    let mut peer = orders::fence::open(context, replica, order, Some(master), limit).await?;
    let (info, text) = (peer.info().await?, peer.info_text().await?);
    let followed = info.get("master_host").zip(info.get("master_port"));
    let is_due = would_help(&text, &of_master.info_text().await?);
    let Some((host, port)) = followed.filter(|_| is_due) else {
        return Ok(());
    };
    tracing::warn!(
        server = replica,
        "it has skipped a write: starting a full sync"
    );
    let mut commands = redis::pipe();
    commands.cmd("MULTI").cmd("SLAVEOF").arg("NO").arg("ONE");
    commands.cmd("SLAVEOF").arg(host).arg(port);
    commands.cmd("CONFIG").arg("RESETSTAT").cmd("EXEC");
    let work = async {
        orders::may_order(context)?;
        let mut replies = peer.call_all(&commands).await?.into_iter();
        let refusal = replies.find_map(|it| it.extract_error().err());
        refusal.map_or(Ok(()), |it| Err(Error::Refused(it.to_string())))
    };
    let audit = Audit::own(format!("group/full-sync {replica}"));
    let shown = format!("SLAVEOF NO ONE; SLAVEOF {host} {port}; CONFIG RESETSTAT");
    context.audit.ordered(&audit, replica, shown, work).await
}
