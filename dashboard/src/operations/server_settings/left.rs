//! Finds the values that servers have kept from an earlier record or group.

use std::collections::BTreeSet;

use codis_core::fsync::{SETTING, Shown};
use codis_core::server_settings::{Values, parameter, reported};
use codis_findings::SettingDiffers;
use codis_topom::Cluster;
use codis_topom::servers::replication::is_temporary;
use codis_topom::servers::settings as rules;

use super::Group;
use crate::peers::identities::setting;
use crate::term::context::Context;

/// Returns true if the dashboard sets this value by the role of the server, unless one is stored.
fn follows_role(context: &Context, addr: &str, name: &str) -> bool {
    let info = context.polls.info(addr).filter(|_| name == SETTING);
    info.is_some_and(|info| Shown::read(|it| info.field(it)).is_supplied)
}

/// Returns true if no server keeps its value of `name` after `server unset`.
pub(super) fn all_follow_roles(context: &Context, cluster: &Cluster, name: &str) -> bool {
    let mut servers = cluster.groups().flat_map(|group| &group.servers);
    name == SETTING && servers.all(|it| follows_role(context, &it.addr, name))
}

/// Returns the values from earlier records in which a server differs from another of its group.
pub(super) async fn left_over(
    context: &Context,
    group: u32,
    wanted: &Values,
    servers: &mut Group,
) -> Vec<SettingDiffers> {
    let mut answering = Vec::from_iter(servers.iter_mut().filter_map(|(addr, answer)| {
        let (peer, server) = answer.as_mut().ok()?;
        let note = server.note.as_deref().unwrap_or_default();
        Some((&*addr, peer, rules::left_over(wanted, server), note))
    }));
    let names: BTreeSet<String> = answering
        .iter()
        .flat_map(|it| it.2.keys().cloned())
        .collect();
    let mut differences = Vec::new();
    for name in names {
        let mut values = Vec::new();
        for (addr, peer, left, note) in &mut answering {
            if is_temporary(note, &name) || follows_role(context, addr, &name) {
                continue;
            }
            let value = setting(peer, parameter(&name)).await.ok().flatten();
            let value = value.and_then(|it| reported(&name, &it));
            values.extend(value.map(|it| (*addr, left.get(&name) == Some(&it), it)));
        }
        for (addr, _, actual) in values.iter().filter(|it| it.1) {
            let other = values.iter().find(|it| it.2 != *actual);
            differences.extend(other.map(|(_, _, value)| SettingDiffers {
                group,
                server: (*addr).clone(),
                name: name.clone(),
                wanted: value.clone(),
                actual: Some(actual.clone()),
                obstacle: SettingDiffers::LEFT_OVER.to_owned(),
            }));
        }
    }
    differences
}
