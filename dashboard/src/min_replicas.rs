//! `min-replicas-to-write` of the servers, while `proxy_write_ack` wants writes to have replicas.
//!
//! A master that lacks replicas then refuses a write instead of executing one that nobody confirms;
//! also a write that comes past the proxies, as to an old master that was cut off. All servers of a
//! group get the setting, so that it is in force when one of them is promoted. What they had before
//! is on record first, and is given back when the dashboard no longer asks for replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_runtime::host;
use codis_runtime::peer::Error;
use codis_topom::Cluster;
use codis_topom::edit::{self, Lent};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::context::Context;
use crate::failure::Failure;
use crate::servers::{ANSWER_MAX, configure};
use crate::state::Audit;

/// The setting, by the name that all versions know.
const NAME: &str = "min-slaves-to-write";
/// Pause between two looks for new and restarted servers.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long one is left alone that did not answer or refused.
const RETRY: Duration = Duration::from_secs(10);

/// A server, and what it should have.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Duty {
    group: u32,
    addr: String,
    /// The least that it should have.
    needed: u32,
    /// What it had before the dashboard changed it.
    had: Option<u32>,
}

/// Keeps `min-replicas-to-write` of all servers at what `proxy_write_ack` needs.
pub async fn manage(context: Arc<Context>) {
    let views = context.state.subscribe();
    // The process at each address that has what it should: a later change by hand stands.
    let mut settled: BTreeMap<String, Option<String>> = BTreeMap::new();
    let mut pauses: BTreeMap<String, Instant> = BTreeMap::new();
    let mut needed = context.write_ack().replicas();
    while views.has_changed().is_ok() {
        if std::mem::replace(&mut needed, context.write_ack().replicas()) != needed {
            settled.clear();
        }
        let now = Instant::now();
        pauses.retain(|_, until| *until > now);
        let mut duties = duties(&context.state.cluster(), needed.into());
        duties.retain(|duty| {
            let run_id = context.polls.run_id(&duty.addr);
            let is_settled = run_id.is_some() && settled.get(&duty.addr) == Some(&run_id);
            !is_settled && !pauses.contains_key(&duty.addr)
        });
        let outcomes = join_all(duties.iter().map(|duty| fulfil(&context, duty))).await;
        for (duty, outcome) in duties.into_iter().zip(outcomes) {
            let Err(error) = outcome else {
                let run_id = context.polls.run_id(&duty.addr);
                settled.insert(duty.addr, run_id);
                continue;
            };
            let (group, server) = (duty.group, &duty.addr);
            tracing::warn!(group, server, %error, "cannot set {NAME} for proxy_write_ack");
            pauses.insert(duty.addr, now + RETRY);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The servers that need it, and those that are to get theirs back.
fn duties(cluster: &Cluster, needed: u32) -> Vec<Duty> {
    let mut duties = Vec::new();
    for group in cluster.groups() {
        let mut lent = edit::lent(cluster, group.id, Lent::MinReplicas);
        let mut add = |addr: String, needed, had| {
            duties.push(Duty {
                group: group.id,
                addr,
                needed,
                had,
            });
        };
        for server in &group.servers {
            let had = lent.remove(&server.addr);
            if needed > 0 || had.is_some() {
                add(server.addr.clone(), needed, had);
            }
        }
        let is_elsewhere = |addr: &str| needed > 0 && cluster.find_server(addr).is_some();
        for (addr, had) in lent.into_iter().filter(|(addr, _)| !is_elsewhere(addr)) {
            add(addr, 0, Some(had));
        }
    }
    duties
}

async fn fulfil(context: &Context, duty: &Duty) -> Result<(), Failure> {
    let (group, addr) = (duty.group, duty.addr.clone());
    let audit = Audit::own(format!("group/min-replicas {group} {addr}"));
    let outcome = set(context, &audit, duty).await;
    let has_left = context.state.cluster().find_server(&addr).is_none();
    if duty.needed > 0 || (outcome.is_err() && !has_left) {
        return outcome;
    }
    let (servers, at) = ([addr], host::now_rfc3339());
    let forget = move |c: &Cluster| edit::give_back(c, group, Lent::MinReplicas, &servers, &at);
    context.state.edit(audit, forget).await?;
    outcome
}

async fn set(context: &Context, audit: &Audit, duty: &Duty) -> Result<(), Failure> {
    let present = present(context, &duty.addr).await?;
    let wanted = duty.needed.max(duty.had.unwrap_or(present));
    if wanted == present {
        return Ok(());
    }
    if duty.had.is_none() {
        let (group, at) = (duty.group, host::now_rfc3339());
        let had = [(duty.addr.clone(), present)].into();
        let remember = move |c: &Cluster| edit::lend(c, group, Lent::MinReplicas, &had, &at);
        context.state.edit(audit.clone(), remember).await?;
    }
    configure(context, audit, &duty.addr, (NAME, wanted)).await?;
    Ok(())
}

async fn present(context: &Context, addr: &str) -> Result<u32, Error> {
    let mut peer = context.connect(addr, ANSWER_MAX).await?;
    let mut command = redis::cmd("CONFIG");
    command.arg("GET").arg(NAME);
    let reply: Vec<String> = peer.call(&command).await?;
    let value = reply.get(1).and_then(|value| value.parse().ok());
    value.ok_or_else(|| Error::Refused(format!("no {NAME} in its reply to CONFIG GET")))
}

#[cfg(test)]
mod tests {
    use codis_core::model::{Group, GroupServer};
    use codis_core::records::GroupTopology;
    use codis_topom::Records;

    use super::*;

    #[test]
    fn members_need_it_and_removed_servers_get_their_value_back() {
        let server = |addr: &str| GroupServer {
            addr: addr.to_owned(),
            ..GroupServer::default()
        };
        let group = |id, servers| Group {
            id,
            servers,
            ..Group::default()
        };
        let groups = vec![group(1, vec![server("a:1"), server("b:1")])];
        let topologies = vec![GroupTopology {
            group_id: 1,
            min_replicas: [("b:1".to_owned(), 0), ("c:1".to_owned(), 2)].into(),
            ..GroupTopology::default()
        }];
        let cluster = |groups| {
            Cluster::load(Records {
                groups,
                topologies: topologies.clone(),
                ..Records::default()
            })
        };
        let duty = |addr: &str, needed, had| Duty {
            group: 1,
            addr: addr.to_owned(),
            needed,
            had,
        };
        let alone = cluster(groups.clone());
        let (new, old) = (duty("a:1", 1, None), duty("b:1", 1, Some(0)));
        let left = duty("c:1", 0, Some(2));
        assert_eq!(duties(&alone, 1), [new.clone(), old.clone(), left.clone()]);
        assert_eq!(duties(&alone, 0), [duty("b:1", 0, Some(0)), left.clone()]);

        let moved = cluster([groups, vec![group(2, vec![server("c:1")])]].concat());
        let in_two = Duty {
            group: 2,
            ..duty("c:1", 1, None)
        };
        assert_eq!(duties(&moved, 1), [new, old, in_two]);
        assert_eq!(duties(&moved, 0), [duty("b:1", 0, Some(0)), left]);
    }
}
