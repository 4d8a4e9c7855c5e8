//! Makes stock sentinels promote a chosen server: it becomes the replica that they prefer, one of
//! them is ordered to fail over, and the priorities are given back.
//!
//! A sentinel that has seen the candidate as a master, before it became a replica, would make it
//! one again right after its promotion. So all must have seen it as a replica first.
//!
//! What is changed is on record before it is changed, so a dashboard that starts in the middle
//! gives it back too. A server whose file was written meanwhile (a sentinel does that when it
//! promotes one) has its file written again.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_runtime::host;
use codis_runtime::peer::{Error, Fields};
use codis_topom::edit::{self, Lent};
use codis_topom::handover::preference;
use codis_topom::inquiry::{Inquiry, Silent};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::inquire::inquire;
use crate::context::Context;
use crate::failure::Failure;
use crate::orders;
use crate::sentinels;
use crate::servers::{info, priority, set_priority};
use crate::state::Audit;

/// How long a sentinel may take to see the priorities: it asks a replica every ten seconds.
const SEEN_MAX: Duration = Duration::from_secs(13);
/// How often it is looked whether it does.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a sentinel may take to take the order.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// A promotion through stock sentinels.
pub struct Choice<'a> {
    pub context: &'a Context,
    pub audit: &'a Audit,
    pub group: u32,
    pub candidate: &'a str,
    /// The name of the monitor.
    pub name: &'a str,
}

impl Choice<'_> {
    /// Has one of `sentinels` promote the candidate; says why none does.
    pub async fn order(&self, sentinels: &[String]) -> Result<(), String> {
        let text = |failure: Failure| failure.to_string();
        let master = self.context.state.cluster().master(self.group).to_owned();
        // Whether a master that does not answer is dead is for the sentinels to say.
        let fits = |_| Inquiry::fits(self.candidate, &master, Silent::IsDead);
        inquire(self.context, &master, fits).await?;
        let wanted = self.prefer().await.map_err(text)?;
        let deadline = Instant::now() + SEEN_MAX;
        let mut refusals = BTreeMap::new();
        while !self.is_replica_for_all(sentinels).await && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let deadline = Instant::now() + SEEN_MAX;
        loop {
            for sentinel in sentinels {
                if refusals.contains_key(sentinel) {
                    continue;
                }
                match self.order_one(sentinel, &wanted).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => {}
                    Err(error) => {
                        refusals.insert(sentinel.clone(), format!("{sentinel}: {error}"));
                    }
                }
            }
            if refusals.len() == sentinels.len() {
                let all: Vec<String> = refusals.into_values().collect();
                return Err(all.join("; "));
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "no sentinel reported the new replica priority of server-[{}] within {} s",
                    self.candidate,
                    SEEN_MAX.as_secs()
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether no sentinel that answers takes the candidate for a master.
    async fn is_replica_for_all(&self, sentinels: &[String]) -> bool {
        let login = self.context.settings.sentinel_login();
        let asked = sentinels.iter().map(async |sentinel| {
            let mut peer = codis_runtime::sentinels::connect(sentinel, &login, ANSWER_MAX)
                .await
                .ok()?;
            let slaves = peer.slaves(self.name).await.ok()?;
            let shown = listed(self.context, &slaves, self.candidate).await?;
            Some(shown.get("role-reported")? != "master")
        });
        let told = join_all(asked).await;
        told.into_iter().flatten().all(|is_replica| is_replica)
    }

    /// Makes the candidate the preferred replica; gives the priorities that a sentinel must see.
    async fn prefer(&self) -> Result<BTreeMap<String, u32>, Failure> {
        let cluster = self.context.state.cluster();
        let servers = &cluster.group(self.group)?.servers;
        let mut had = BTreeMap::new();
        for server in servers.iter().skip(1) {
            match info(self.context, &server.addr).await {
                Ok(info) => {
                    had.extend(priority(&info).map(|at| (server.addr.clone(), at)));
                }
                Err(error) if server.addr == self.candidate => return Err(error.into()),
                // One that does not answer is not promoted either.
                Err(error) => {
                    tracing::info!(server = server.addr, %error, "cannot read the replica priority")
                }
            }
        }
        let wanted = preference(self.candidate, &had);
        had.retain(|addr, _| wanted.contains_key(addr));
        if wanted.is_empty() {
            return Ok(wanted);
        }
        let (group, at) = (self.group, host::now_rfc3339());
        let remember = move |cluster: &_| edit::lend(cluster, group, Lent::Promotion, &had, &at);
        self.context
            .state
            .edit(self.audit.clone(), remember)
            .await?;
        for (addr, priority) in &wanted {
            set_priority(self.context, self.audit, addr, *priority).await?;
        }
        Ok(wanted)
    }

    /// Orders one sentinel to fail over, once it sees what it must see.
    async fn order_one(
        &self,
        sentinel: &str,
        wanted: &BTreeMap<String, u32>,
    ) -> Result<bool, Error> {
        let login = self.context.settings.sentinel_login();
        let mut peer = codis_runtime::sentinels::connect(sentinel, &login, ANSWER_MAX).await?;
        let slaves = peer.slaves(self.name).await?;
        for (addr, priority) in wanted {
            let shown = shown_priority(self.context, &slaves, addr).await;
            if shown != Some(*priority) {
                return Ok(false);
            }
        }
        let mut command = redis::cmd("SENTINEL");
        command.arg("FAILOVER").arg(self.name);
        orders::give::<redis::Value>(self.context, self.audit, &mut peer, &command).await?;
        Ok(true)
    }
}

/// Gives back the priorities of a group that are on record; those of servers that do not answer
/// stay there.
pub async fn give_back(context: &Context, audit: &Audit, group: u32) {
    let cluster = context.state.cluster();
    let mut done = Vec::new();
    for (addr, priority) in edit::lent(&cluster, group, Lent::Promotion) {
        if cluster.find_server(&addr).is_none() {
            done.push(addr);
            continue;
        }
        // An error is recorded, and it is tried again.
        if set_priority(context, audit, &addr, priority).await.is_ok() {
            done.push(addr);
        }
    }
    if done.is_empty() {
        return;
    }
    let at = host::now_rfc3339();
    let forget = move |cluster: &_| edit::give_back(cluster, group, Lent::Promotion, &done, &at);
    if let Err(error) = context.state.edit(audit.clone(), forget).await {
        tracing::warn!(
            group,
            %error,
            "cannot remove the restored replica priorities from the records"
        );
    }
}

/// What a sentinel holds for the priority of a replica.
async fn shown_priority(context: &Context, slaves: &[Fields], addr: &str) -> Option<u32> {
    let shown = listed(context, slaves, addr).await?;
    shown.get("slave-priority")?.parse().ok()
}

/// The server at `addr` among the replicas that a sentinel lists, by whatever address.
pub async fn listed<'a>(context: &Context, slaves: &'a [Fields], addr: &str) -> Option<&'a Fields> {
    let known = slaves
        .iter()
        .find(|fields| context.polls.is_about(fields, addr));
    if known.is_some() {
        return known;
    }
    let wanted: Addr = addr.parse().ok()?;
    let ip = sentinels::resolve_ip(&wanted).await.ok()?;
    let port = wanted.port().to_string();
    let is = |fields: &&Fields| {
        fields.get("ip").is_some_and(|shown| *shown == ip)
            && fields.get("port").is_some_and(|shown| *shown == port)
    };
    slaves.iter().find(is)
}
