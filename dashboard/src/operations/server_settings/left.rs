//! Finds the values that servers have kept from an earlier record or group.

use std::collections::BTreeSet;

use codis_core::findings::SettingDiffers;
use codis_core::server_settings::{Values, parameter, reported};
use codis_topom::replication::is_temporary;
use codis_topom::server_settings as rules;

use super::Group;
use crate::peers::identities::setting;

/// Returns the values from earlier records in which a server differs from another of its group.
pub(super) async fn left_over(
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
            if is_temporary(note, &name) {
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
