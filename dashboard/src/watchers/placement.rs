//! Collects the polls from which [`codis_topom::placement::spares`] and
//! [`codis_topom::placement::hosts`] decide.

use codis_core::api::{HostStatus, Stats, Status, ZoneStatus};
use codis_core::paths::monitored_group;
use codis_topom::Cluster;
use codis_topom::placement::hosts::{Hosts, Others};
use codis_topom::placement::spares::{Policy, Polls, Survey};

use crate::base::config::Settings;
use crate::peers::witnesses;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::watchers::replication;

/// Returns the settings of replacements.
pub(crate) fn policy(settings: &Settings) -> Policy {
    Policy {
        after: settings.ha_replace_after.duration(),
        parallel: settings.sync_parallel as usize,
    }
}

/// Returns the last polls.
pub(crate) fn polls(context: &Context, cluster: &Cluster) -> Polls {
    let mut polls = Polls {
        now: unixtime(),
        servers: context.polls.of_all_servers(),
        syncs: replication::progress(context).into_keys().collect(),
        failing: replication::failing(context),
        unconfirmed: witnesses::unconfirmed(context, cluster)
            .into_keys()
            .collect(),
        aliases: context.polls.aliases(),
        ..Polls::default()
    };
    let sentinels = context.polls.sentinels().into_values();
    let current = sentinels.filter(|it| it.age_ms.is_none());
    for (name, monitor) in current.flat_map(|it| it.sentinel) {
        if let Some(group) = monitored_group(&context.settings.product_name, &name) {
            polls.monitors.entry(group).or_default().push(monitor);
        }
    }
    polls
}

/// Calls `ask` with the last polls.
pub(crate) fn survey<T>(context: &Context, cluster: &Cluster, ask: impl Fn(Survey<'_>) -> T) -> T {
    ask(Survey {
        policy: policy(&context.settings),
        cluster,
        polls: &polls(context, cluster),
    })
}

/// Returns the hosts and the zones, each with what its loss would break.
pub(crate) fn if_lost(
    context: &Context,
    status: &Status,
    stats: &Stats,
) -> (Vec<HostStatus>, Vec<ZoneStatus>) {
    let drained = stats.drained.keys().map(String::as_str).collect();
    let hosts = Hosts {
        status,
        stats,
        drained,
    };
    hosts.if_lost(&others(context))
}

pub(crate) fn others(context: &Context) -> Others {
    let members = context.polls.coordinators().into_iter();
    Others {
        coordinators: members.map(|it| (it.addr, it.is_up)).collect(),
        dashboards: dashboards(context),
    }
}

/// Returns the admin addresses of this dashboard, and of the standbys that have called it recently.
pub(crate) fn dashboards(context: &Context) -> Vec<String> {
    [
        vec![context.model.admin_addr.clone()],
        context.polls.standbys(),
    ]
    .concat()
}
