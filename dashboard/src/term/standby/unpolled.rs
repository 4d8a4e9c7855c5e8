//! The statistics of a standby, which polls no peer.

use std::collections::BTreeMap;

use codis_core::api::{
    Finding, GroupSection, ProxySection, SentinelSection, SlotActionSection, Stats, WriteAckSection,
};
use codis_core::write_ack::WriteAck;
use codis_topom::Cluster;

/// Returns what the records show, with one finding.
pub(super) fn stats(cluster: &Cluster, finding: Finding) -> Stats {
    let mut proxies: Vec<_> = cluster.proxies().cloned().collect();
    proxies.sort_by_key(|proxy| proxy.id);
    let fence = cluster.fence();
    Stats {
        write_ack: WriteAckSection {
            mode: fence
                .write_ack
                .or(fence.sync.then_some(WriteAck::Sync))
                .unwrap_or_default(),
            stored: fence.stored_mode().is_some(),
            is_default: fence.is_default,
            ..WriteAckSection::default()
        },
        closed: false,
        drained: cluster.maintenance().drained.clone(),
        server_settings: cluster.server_settings().clone(),
        placement: cluster.placement().shown(),
        spares: Vec::new(),
        replacements: Vec::new(),
        findings: Some(vec![finding]),
        problems: Vec::new(),
        pins: cluster.pins().clone(),
        slots: cluster.slots().to_vec(),
        group: GroupSection {
            models: cluster.groups().cloned().collect(),
            ids: BTreeMap::from_iter(cluster.server_ids().map(|(addr, id)| (addr.clone(), id))),
            ..GroupSection::default()
        },
        proxy: ProxySection {
            models: proxies,
            ..ProxySection::default()
        },
        slot_action: SlotActionSection::default(),
        sentinels: SentinelSection {
            model: cluster.sentinel().clone(),
            ..SentinelSection::default()
        },
    }
}
