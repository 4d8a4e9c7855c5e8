//! Servers that are not of a group and follow its master all the same: a replica that was taken out
//! of the group and left running, or one that somebody attached by hand.
//!
//! A sentinel takes them for replicas like any other, and could make one of them the master that
//! the group does not have. Whoever took a server out expects that it comes back in no role, and
//! that its data and its replication are left alone; it may be a backup. So it is given the replica
//! priority 0, by which no sentinel promotes it, and nothing else. What it had is on record first,
//! and is given back when it joins a group or no longer follows this one.
//!
//! The sentinels may list a server of the group by another address than the record has. So one is
//! unlisted only when its run id is that of no server of the group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::model::Group;
use codis_runtime::host;
use codis_runtime::peer::{Fields, master_of};
use codis_topom::Cluster;
use codis_topom::edit::{self, Lent};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::context::Context;
use crate::failure::Failure;
use crate::servers::{info, priority, set_priority};
use crate::state::Audit;

/// How long one is left alone that did not answer or refused.
const RETRY: Duration = Duration::from_secs(30);

/// Looks after the unlisted replicas of all groups.
#[derive(Debug, Default)]
pub struct UnlistedReplicas {
    pauses: BTreeMap<String, Instant>,
}

impl UnlistedReplicas {
    /// Looks at one group.
    pub async fn inspect(&mut self, context: &Context, group: u32, seen: &Seen) {
        let cluster = context.state.cluster();
        let known = edit::lent(&cluster, group, Lent::Unlisted);
        let followers = seen.unlisted.iter().map(ToString::to_string);
        let new = followers.filter(|addr| !known.contains_key(addr));
        for addr in new.filter(|addr| cluster.find_server(addr).is_none()) {
            if self.is_due(&addr) {
                let outcome = shield(context, group, &addr).await;
                self.handle(group, &addr, outcome);
            }
        }
        for (addr, had) in known {
            if self.is_due(&addr) {
                let outcome = give_back(context, group, seen, (&addr, had)).await;
                self.handle(group, &addr, outcome);
            }
        }
    }

    fn is_due(&self, addr: &str) -> bool {
        self.pauses
            .get(addr)
            .is_none_or(|until| *until <= Instant::now())
    }

    fn handle(&mut self, group: u32, addr: &str, outcome: Result<(), Failure>) {
        match outcome {
            Ok(()) => {
                self.pauses.remove(addr);
            }
            Err(error) => {
                tracing::warn!(
                    group,
                    server = addr,
                    %error,
                    "cannot change the replica priority of a server that replicates from the \
                     group's master but is not in the group: the sentinels may promote it; stop \
                     it, run SLAVEOF NO ONE there, or add it to the group"
                );
                self.pauses.insert(addr.to_owned(), Instant::now() + RETRY);
            }
        }
    }
}

/// What is seen of a group.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Its servers, in numbers, by all addresses that are known.
    pub servers: BTreeSet<Addr>,
    /// Who follows its master and is none of them, as far as the sentinels know.
    pub unlisted: BTreeSet<Addr>,
}

/// Whether a server that says this of itself is one of the group, by whatever address it was asked.
async fn is_member(context: &Context, group: u32, (addr, shown): (&str, &Fields)) -> bool {
    context.polls.learn_one(addr, shown);
    let cluster = context.state.cluster();
    let Ok(group) = cluster.group(group) else {
        return false;
    };
    let is_in = |addr: &str| group.servers.iter().any(|server| server.addr == addr);
    if context
        .polls
        .on_record(addr)
        .is_some_and(|server| is_in(&server))
    {
        return true;
    }
    // One may have been started since it was polled.
    let run_id = shown.get("run_id");
    let asked = group
        .servers
        .iter()
        .map(|server| info(context, &server.addr));
    let told = join_all(asked).await;
    told.iter()
        .flatten()
        .any(|told| run_id.is_some() && told.get("run_id") == run_id)
}

/// Keeps one from being promoted.
async fn shield(context: &Context, group: u32, addr: &str) -> Result<(), Failure> {
    let shown = info(context, addr).await?;
    let had = priority(&shown).unwrap_or(0);
    if had == 0 || is_member(context, group, (addr, &shown)).await {
        return Ok(());
    }
    let audit = Audit::own(format!("group/stray {group} {addr}"));
    let (had, at) = ([(addr.to_owned(), had)].into(), host::now_rfc3339());
    let remember = move |c: &Cluster| edit::lend(c, group, Lent::Unlisted, &had, &at);
    context.state.edit(audit.clone(), remember).await?;
    set_priority(context, &audit, addr, 0).await?;
    tracing::warn!(
        group,
        server = addr,
        "a server that is not in the group replicates from its master: its replica priority is 0, \
         so that no sentinel promotes it, until it is added or stops replicating"
    );
    Ok(())
}

/// Gives one its priority back, when it is no longer unlisted; makes sure of 0 while it is.
async fn give_back(
    context: &Context,
    group: u32,
    seen: &Seen,
    (addr, had): (&str, u32),
) -> Result<(), Failure> {
    let audit = Audit::own(format!("group/stray {group} {addr}"));
    let shown = info(context, addr).await?;
    let cluster = context.state.cluster();
    let followed = followed(context, &shown);
    let is_unlisted = cluster.has_sentinels()
        && is_unlisted(&cluster, group, seen, addr, followed.as_deref())
        && !is_member(context, group, (addr, &shown)).await;
    if is_unlisted {
        if priority(&shown) != Some(0) {
            set_priority(context, &audit, addr, 0).await?;
        }
        return Ok(());
    }
    set_priority(context, &audit, addr, had).await?;
    let (servers, at) = ([addr.to_owned()], host::now_rfc3339());
    let forget = move |c: &Cluster| edit::give_back(c, group, Lent::Unlisted, &servers, &at);
    context.state.edit(audit, forget).await?;
    tracing::info!(group, server = addr, "replica priority restored");
    Ok(())
}

/// Whom a server follows, as the records write it.
fn followed(context: &Context, shown: &Fields) -> Option<String> {
    let master = master_of(shown)?;
    Some(context.polls.on_record(&master).unwrap_or(master))
}

/// Whether a server is one still. It may follow an old master until the sentinels have told it of
/// the new one.
fn is_unlisted(
    cluster: &Cluster,
    group: u32,
    seen: &Seen,
    addr: &str,
    followed: Option<&str>,
) -> bool {
    let number: Option<Addr> = addr.parse().ok();
    let is_in = |set: &BTreeSet<Addr>| number.as_ref().is_some_and(|addr| set.contains(addr));
    if cluster.find_server(addr).is_some() || is_in(&seen.servers) {
        return false;
    }
    let follows = |group: &Group| {
        let mut servers = group.servers.iter();
        servers.any(|server| Some(server.addr.as_str()) == followed)
    };
    is_in(&seen.unlisted) || cluster.group(group).is_ok_and(follows)
}

#[cfg(test)]
mod tests {
    use codis_core::model::GroupServer;
    use codis_topom::Records;

    use super::*;

    #[test]
    fn one_is_unlisted_until_it_joins_or_follows_nobody_of_the_group() {
        let cluster = |servers: &[&str]| {
            let server = |addr: &&str| GroupServer {
                addr: (*addr).to_owned(),
                ..GroupServer::default()
            };
            let group = Group {
                id: 1,
                servers: servers.iter().map(server).collect(),
                ..Group::default()
            };
            let groups = vec![group];
            Cluster::load(Records {
                groups,
                ..Records::default()
            })
        };
        let set = |addrs: &[&str]| addrs.iter().map(|addr| addr.parse().unwrap()).collect();
        let at = |host: &str| Some(format!("{host}:1"));
        let is_unlisted =
            |cluster: &Cluster, group, seen: &Seen, addr, followed: &Option<String>| {
                is_unlisted(cluster, group, seen, addr, followed.as_deref())
            };
        let seen = |servers: &[&str], unlisted: &[&str]| Seen {
            servers: set(servers),
            unlisted: set(unlisted),
        };
        let two = cluster(&["10.0.0.1:1", "10.0.0.2:1"]);
        let replica = "10.0.0.9:1";
        let follows = seen(&["10.0.0.1:1"], &[replica]);
        assert!(is_unlisted(&two, 1, &follows, replica, &at("10.0.0.1")));
        let unseen = seen(&["10.0.0.1:1"], &[]);
        assert!(
            is_unlisted(&two, 1, &unseen, replica, &at("10.0.0.2")),
            "the old master"
        );
        assert!(!is_unlisted(&two, 1, &unseen, replica, &at("10.0.0.7")));
        assert!(!is_unlisted(&two, 1, &unseen, replica, &None));
        let joined = cluster(&["10.0.0.1:1", replica]);
        assert!(!is_unlisted(&joined, 1, &unseen, replica, &at("10.0.0.1")));
        let by_name = seen(&["10.0.0.1:1", replica], &[]);
        assert!(!is_unlisted(&two, 1, &by_name, replica, &at("10.0.0.1")));
        let names = cluster(&["redis-1:1"]);
        assert!(is_unlisted(&names, 1, &follows, replica, &at("10.0.0.1")));
    }
}
