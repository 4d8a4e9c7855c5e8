//! Where the product expects each key.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use codis_core::api::{EVICTION_FIELD, Stats};
use codis_core::model::ActionState;
use codis_core::pins::Pins;
use codis_core::server_version::ServerVersion;
use codis_core::slot::{SLOTS, SlotId};
use codis_runtime::peer::Login;
use codis_transfer::{
    Accepted, Caveat, Obstacle, Search, Slots, Survey, find_caveats, find_unstorable,
};

use super::sources::{self, Source};

/// The master of each slot, and the pins that decide the slot of a key.
#[derive(Clone, Debug)]
pub(crate) struct Masters {
    pub by_slot: BTreeMap<SlotId, String>,
    pub pins: Pins,
    /// The dashboard has `migration_allow_eviction`.
    pub may_evict: bool,
}

/// The keys that were copied so far may be at other groups than proxies expect, so no retry helps.
#[derive(Debug, thiserror::Error)]
#[error("a database of this cluster was pinned or unpinned during the import")]
pub(crate) struct PinsChanged;

impl Masters {
    /// Reads them from the statistics. Fails if a slot has no master, or migrates. Later
    /// connections check the ids of the servers.
    pub(crate) fn of(stats: &Stats) -> anyhow::Result<Self> {
        codis_runtime::identity::expect(stats.group.ids.clone());
        let first = |id: u32| {
            let group = stats.group.models.iter().find(|group| group.id == id)?;
            Some(group.servers.first()?.addr.clone())
        };
        let mut by_slot = BTreeMap::new();
        for slot in &stats.slots {
            ensure!(
                slot.action.state == ActionState::Nothing,
                "slot {} is migrating: import when all migrations have finished",
                slot.id
            );
            let master = first(slot.group_id);
            let master = master.with_context(|| {
                format!(
                    "slot {} has no server: assign all slots to groups with servers first",
                    slot.id
                )
            })?;
            by_slot.extend(SlotId::new(slot.id).map(|id| (id, master)));
        }
        ensure!(by_slot.len() == SLOTS, "not all slots are assigned");
        let pins = stats.pins.clone();
        let mut polls = stats.group.stats.values();
        let may_evict = polls.any(|it| it.stats.contains_key(EVICTION_FIELD));
        Ok(Self {
            by_slot,
            pins,
            may_evict,
        })
    }

    /// Returns the masters in newer statistics. Fails with [`PinsChanged`] if the pins differ.
    pub(crate) fn refreshed(&self, stats: &Stats) -> anyhow::Result<Self> {
        ensure!(stats.pins == self.pins, PinsChanged);
        Self::of(stats)
    }

    /// Fails if newer statistics have other masters or pins.
    pub(crate) fn check_unchanged(&self, stats: &Stats) -> anyhow::Result<()> {
        let now = self.refreshed(stats)?.by_slot;
        ensure!(
            self.by_slot
                .iter()
                .all(|(slot, addr)| now.get(slot) == Some(addr)),
            "a master of this cluster was replaced, or slots have migrated"
        );
        Ok(())
    }

    /// Surveys one of them as the target of a copy.
    pub(crate) async fn survey(&self, addr: &str, login: &Login) -> anyhow::Result<Survey> {
        let mut survey = Survey::of_target(addr, login).await?;
        if self.may_evict {
            survey.discount_evictable(login).await?;
        }
        Ok(survey)
    }

    /// Returns the first caveat of each kind that a copy of `source` to them has.
    pub(crate) async fn caveats(
        &self,
        source: &Source,
        login: &Login,
        accepted: &Accepted,
    ) -> anyhow::Result<Vec<Caveat>> {
        let mut targets = Vec::new();
        for addr in self.addrs() {
            let info = sources::info(addr, login).await?;
            targets.extend(ServerVersion::read(|name| {
                info.get(name).map(String::as_str)
            }));
        }
        let search = Search {
            source: source.server(),
            slots: &Slots::new(&self.pins, self.by_slot.keys().copied()),
            targets: &targets,
            accepted,
        };
        let (found, mut words) = (find_caveats(search).await?, BTreeSet::new());
        let caveats = found.into_iter().map(|(_, caveat)| caveat);
        Ok(caveats.filter(|it| words.insert(it.word())).collect())
    }

    /// Returns a key of `source` that its master cannot store.
    pub(crate) async fn unstorable(
        &self,
        source: &Source,
        login: &Login,
    ) -> anyhow::Result<Option<Obstacle>> {
        for addr in self.addrs() {
            let own = self.by_slot.iter().filter(|(_, master)| *master == addr);
            let slots = Slots::new(&self.pins, own.map(|(slot, _)| *slot));
            if let Some(found) = find_unstorable(source.server(), (addr, login), &slots).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the address of each master once.
    pub(crate) fn addrs(&self) -> BTreeSet<&String> {
        self.by_slot.values().collect()
    }

    /// Returns the slots of a master.
    pub(crate) fn slots_of(&self, addr: &str) -> Slots {
        let own = self.by_slot.iter().filter(|(_, it)| *it == addr);
        Slots::new(&self.pins, own.map(|(slot, _)| *slot))
    }

    /// Returns the master of a key.
    pub(crate) fn of_key(&self, db: u16, key: &[u8]) -> Option<&String> {
        self.by_slot.get(&self.pins.slot_of(db, key))
    }
}
