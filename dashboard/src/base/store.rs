//! Typed access to one product's records in the coordinator.
//!
//! A leader's writes are fenced: each commit requires that the leader record is still its own.
//! Edits of any size are atomic. One that exceeds a commit is first stored as a single record, and
//! if its author stops before applying it, the next leader finishes it (`batch`).

mod batch;
mod description;
mod dump;
mod health;
mod products;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use codis_coordinator::{Expected, Guard, Write};
use codis_core::json;
use codis_core::paths;
use codis_core::records::{GroupTopology, PinRecord};
use codis_core::stamp::ProductRecord;
use codis_topom::{Change, Records};
use serde::Serialize;
use serde::de::DeserializeOwned;

use batch::Batch;
use health::Health;

/// Reads and writes the records of a product.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    coordinator: codis_coordinator::Shared,
    product: String,
    fence: Option<Fence>,
    /// The record of the stamp, as it was last read or written. Each commit requires it. So one
    /// that arrives late cannot lower the version, and none changes records that have gone back.
    stamp: Arc<Mutex<Option<Vec<u8>>>>,
    health: Arc<Mutex<Health>>,
    description: Arc<Mutex<description::Cached>>,
}

/// The condition of a leader's writes.
#[derive(Clone, Debug)]
pub(crate) struct Fence {
    /// The path of the leader record.
    pub path: String,
    /// The record's value while this dashboard leads.
    pub value: Vec<u8>,
}

/// A failure to read or write a record. The text is that of Codis 3.2, which clients know; the
/// cause is for the log.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Error {
    text: String,
    /// The error of the store or of the decoder.
    pub cause: String,
    fenced: bool,
}

impl Error {
    /// Returns true if the write was refused because another dashboard leads.
    pub(crate) const fn is_fenced(&self) -> bool {
        self.fenced
    }
}

impl Store {
    /// Opens the records of `product`. A leader passes the `fence` that guards its writes.
    pub(crate) fn new(
        coordinator: codis_coordinator::Shared,
        product: &str,
        fence: Option<Fence>,
    ) -> Self {
        Self {
            coordinator,
            product: product.to_owned(),
            fence,
            stamp: Arc::default(),
            health: Arc::default(),
            description: Arc::default(),
        }
    }

    fn stamp(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.stamp.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn read_stamp(&self) -> Result<ProductRecord, Error> {
        let (path, kind) = (paths::ha_product(&self.product), "ha product");
        let text = self.read_bytes(&path, kind).await?;
        self.stamp().clone_from(&text);
        text.map_or_else(
            || Ok(ProductRecord::default()),
            |it| decode(&path, kind, &it),
        )
    }

    /// Reads the version of the records that the coordinator has now.
    ///
    /// # Errors
    /// The record cannot be read or decoded.
    pub(crate) async fn version(&self) -> Result<u64, Error> {
        let path = paths::ha_product(&self.product);
        let record: Option<ProductRecord> = self.read(&path, "ha product").await?;
        Ok(record.map_or(0, |it| it.stamp.version))
    }

    /// Reads all records. A leader first finishes an edit that its predecessor left incomplete.
    ///
    /// # Errors
    /// A record cannot be read or decoded, a restore is incomplete, or another dashboard leads.
    pub(crate) async fn load(&self) -> Result<Records, Error> {
        if self.fence.is_some() {
            self.refuse_what_is_half_restored().await?;
            self.check_fence().await?;
            self.finish_edit().await?;
            self.read_description().await?;
        }
        let product = &self.product;
        let any = |_: &str| true;
        let ha = paths::ha_groups(product);
        Ok(Records {
            product: self.read_stamp().await?,
            slots: self.read_all(&paths::slots(product), "slots", any).await?,
            groups: self.read_all(&paths::groups(product), "group", any).await?,
            proxies: self
                .read_all(&paths::proxies(product), "proxy", any)
                .await?,
            sentinel: self
                .read(&paths::sentinel(product), "sentinel")
                .await?
                .unwrap_or_default(),
            leaving: self
                .read(&paths::ha_sentinel_leaving(product), "ha sentinel-leaving")
                .await?
                .unwrap_or_default(),
            leaving_proxies: self
                .read(&paths::ha_proxy_leaving(product), "ha proxy-leaving")
                .await?
                .unwrap_or_default(),
            fence: self
                .read(&paths::ha_fence(product), "ha fence")
                .await?
                .unwrap_or_default(),
            maintenance: self
                .read(&paths::ha_maintenance(product), "ha maintenance")
                .await?
                .unwrap_or_default(),
            topologies: self
                .read_all::<GroupTopology>(&ha, "ha", paths::is_ha_group)
                .await?,
            slot_actions: self
                .read(&paths::ha_slot_action(product), "ha slot-action")
                .await?
                .unwrap_or_default(),
            pins: self
                .read::<PinRecord>(&paths::ha_pins(product), "ha group-pins")
                .await?
                .unwrap_or_default()
                .databases,
            arrivals: self
                .read(&paths::ha_arrivals(product), "ha arrivals")
                .await?
                .unwrap_or_default(),
            identities: self
                .read(&paths::ha_identities(product), "ha identities")
                .await?
                .unwrap_or_default(),
            server_settings: self
                .read(&paths::ha_server_settings(product), "ha settings")
                .await?
                .unwrap_or_default(),
            placement: self
                .read(&paths::ha_placement(product), "ha placement")
                .await?
                .unwrap_or_default(),
        })
    }

    /// Stores changes atomically. Skips those that are not records, such as [`Change::Lock`] and
    /// [`Change::Hold`].
    ///
    /// # Errors
    /// The store failed. A large edit may still be completed by the next [`Store::load`].
    pub(crate) async fn commit(&self, changes: &[Change]) -> Result<(), Error> {
        let writes = changes.iter().filter_map(|it| Some((self.path(it)?, it)));
        let batch = Batch::of(writes, value);
        if batch.is_empty() {
            return Ok(());
        }
        let text = changes
            .first()
            .map_or_else(String::new, |first| first.failure(true));
        let stamps = changes.iter().rev();
        let new = stamps
            .filter(|it| matches!(it, Change::PutProduct(_)))
            .find_map(value);
        let old = self.stamp().clone();
        let (path, edit) = (
            paths::ha_product(&self.product),
            paths::ha_edit(&self.product),
        );
        let condition = old.as_deref().map(|value| Guard { path: &path, value });
        let guards = self.guards();
        let outcome = batch
            .store(&self.coordinator, &edit, &guards, condition)
            .await;
        self.note_write(outcome.as_ref().err());
        outcome.map_err(|cause| self.failure(text, &cause))?;
        if new.is_some() {
            *self.stamp() = new;
        }
        Ok(())
    }

    /// Reads the record of stopped migrations.
    ///
    /// # Errors
    /// The record cannot be read or decoded.
    pub(crate) async fn stopped_moves<T: DeserializeOwned + Default>(&self) -> Result<T, Error> {
        let path = self.stopped_moves_path();
        Ok(self
            .read(&path, "ha stopped-moves")
            .await?
            .unwrap_or_default())
    }

    /// Stores the record of stopped migrations, or deletes it.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) async fn put_stopped_moves<T: Serialize>(
        &self,
        record: Option<&T>,
    ) -> Result<(), Error> {
        let (path, value) = (self.stopped_moves_path(), record.map(json::encode));
        let write = Write {
            path: &path,
            expected: Expected::Anything,
            value: value.as_deref(),
        };
        let text = "store: update ha stopped-moves failed";
        let outcome = self.coordinator.commit(&[write], &self.guards()).await;
        outcome.map_err(|cause| self.failure(text.to_owned(), &cause))
    }

    fn stopped_moves_path(&self) -> String {
        format!("{}/stopped-moves", paths::ha_groups(&self.product))
    }

    /// Refuses to lead on a partly restored dump, whose slots may name groups that are missing.
    async fn refuse_what_is_half_restored(&self) -> Result<(), Error> {
        let path = paths::ha_restore(&self.product);
        match self.read_bytes(&path, "restore").await? {
            None => Ok(()),
            Some(_) => Err(load_failed(
                "restore",
                format!(
                    "{path}: a restore is in progress or was interrupted; to finish it, run \
                     `codis-admin --config-restore` with the same file and --confirm"
                ),
            )),
        }
    }

    /// Refuses to lead if the leader record has been replaced, for example by a restore. Without
    /// this check, only the first write would reveal that.
    async fn check_fence(&self) -> Result<(), Error> {
        let Some(Fence { path, value }) = &self.fence else {
            return Ok(());
        };
        if self.read_bytes(path, "leader").await?.as_ref() == Some(value) {
            return Ok(());
        }
        let cause =
            format!("{path}: another process replaced the record that this dashboard wrote");
        Err(Error {
            fenced: true,
            ..load_failed("leader", cause)
        })
    }

    /// Applies a large edit that was stored but not finished.
    async fn finish_edit(&self) -> Result<(), Error> {
        let path = paths::ha_edit(&self.product);
        let Some(text) = self.read_bytes(&path, "edit").await? else {
            return Ok(());
        };
        let batch = Batch::decode(&text)
            .map_err(|cause| load_failed("edit", format!("{path}: {cause}")))?;
        tracing::warn!(
            path,
            records = batch.len(),
            "finishing an interrupted change of the records"
        );
        let done = batch
            .carry_out(&self.coordinator, &path, &self.guards())
            .await;
        done.map_err(|cause| self.failure("store: finish edit failed".to_owned(), &cause))
    }

    fn guards(&self) -> Vec<Guard<'_>> {
        let fences = self.fence.iter();
        fences
            .map(|Fence { path, value }| Guard { path, value })
            .collect()
    }

    fn failure(&self, text: String, cause: &codis_coordinator::Error) -> Error {
        let fenced = match (&self.fence, cause) {
            (Some(fence), codis_coordinator::Error::Changed { path }) => *path == fence.path,
            _ => false,
        };
        Error {
            text,
            cause: cause.to_string(),
            fenced,
        }
    }

    fn path(&self, change: &Change) -> Option<String> {
        let product = &self.product;
        Some(match change {
            Change::PutSlot(slot) => paths::slot(product, slot.id),
            Change::PutGroup(group) => paths::group(product, group.id),
            Change::DeleteGroup(id) => paths::group(product, *id),
            Change::PutProxy(proxy) => paths::proxy(product, &proxy.token),
            Change::DeleteProxy(token) => paths::proxy(product, token),
            Change::PutSentinel(_) => paths::sentinel(product),
            Change::PutLeaving(_) => paths::ha_sentinel_leaving(product),
            Change::PutLeavingProxies(_) => paths::ha_proxy_leaving(product),
            Change::PutMaintenance(_) => paths::ha_maintenance(product),
            Change::PutFence(_) => paths::ha_fence(product),
            Change::PutTopology(topology) => paths::ha_group(product, topology.group_id),
            Change::PutSlotActions(_) => paths::ha_slot_action(product),
            Change::PutPins(_) => paths::ha_pins(product),
            Change::PutArrivals(_) => paths::ha_arrivals(product),
            Change::PutIdentities(_) => paths::ha_identities(product),
            Change::PutServerSettings(_) => paths::ha_server_settings(product),
            Change::PutPlacement(_) => paths::ha_placement(product),
            Change::PutProduct(_) => paths::ha_product(product),
            Change::Lock { .. }
            | Change::Hold { .. }
            | Change::HoldAll(_)
            | Change::HoldDatabases(_) => return None,
        })
    }

    async fn read_all<T: DeserializeOwned>(
        &self,
        dir: &str,
        kind: &str,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<T>, Error> {
        let children = self.coordinator.read_dir(dir).await;
        let children = children.map_err(|cause| load_failed(kind, cause))?;
        children
            .iter()
            .filter(|(path, _)| wanted(path))
            .map(|(path, text)| decode(path, kind, text))
            .collect()
    }

    async fn read<T: DeserializeOwned>(&self, path: &str, kind: &str) -> Result<Option<T>, Error> {
        let text = self.read_bytes(path, kind).await?;
        text.map(|text| decode(path, kind, &text)).transpose()
    }

    async fn read_bytes(&self, path: &str, kind: &str) -> Result<Option<Vec<u8>>, Error> {
        let value = self.coordinator.read(path).await;
        value.map_err(|cause| load_failed(kind, cause))
    }
}

fn decode<T: DeserializeOwned>(path: &str, kind: &str, text: &[u8]) -> Result<T, Error> {
    json::decode(text).map_err(|cause| load_failed(kind, format!("{path}: {cause}")))
}

/// Returns the error for a failed read of records of this `kind`.
pub(crate) fn load_failed(kind: &str, cause: impl ToString) -> Error {
    Error {
        text: format!("store: load {kind} failed"),
        cause: cause.to_string(),
        fenced: false,
    }
}

/// Encodes the record that a change writes. Returns `None` if it writes none or deletes one.
pub(crate) fn value(change: &Change) -> Option<Vec<u8>> {
    match change {
        Change::PutSlot(slot) => Some(json::encode(slot)),
        Change::PutGroup(group) => Some(json::encode(group)),
        Change::PutProxy(proxy) => Some(json::encode(proxy)),
        Change::PutSentinel(sentinel) => Some(json::encode(sentinel)),
        Change::PutLeaving(leaving) => Some(json::encode(leaving)),
        Change::PutLeavingProxies(leaving) => Some(json::encode(leaving)),
        Change::PutMaintenance(record) => Some(json::encode(record)),
        Change::PutFence(fence) => Some(json::encode(fence)),
        Change::PutTopology(topology) => Some(json::encode(topology)),
        Change::PutSlotActions(actions) => Some(json::encode(actions)),
        Change::PutPins(pins) => {
            (!pins.is_empty()).then(|| json::encode(&PinRecord::new(pins.clone())))
        }
        Change::PutArrivals(arrivals) => Some(json::encode(arrivals)),
        Change::PutIdentities(all) => Some(json::encode(all)),
        Change::PutServerSettings(all) => Some(json::encode(all)),
        Change::PutPlacement(record) => Some(json::encode(record)),
        Change::PutProduct(record) => Some(json::encode(record)),
        Change::DeleteGroup(_)
        | Change::DeleteProxy(_)
        | Change::Lock { .. }
        | Change::Hold { .. }
        | Change::HoldAll(_)
        | Change::HoldDatabases(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use codis_coordinator::{Coordinator as _, Memory};

    use super::*;

    #[tokio::test]
    async fn a_late_commit_does_not_lower_the_version() {
        let version = |version| {
            let stamp = codis_core::stamp::Stamp { id: None, version };
            [Change::PutProduct(ProductRecord { stamp, digest: 0 })]
        };
        let memory = Arc::new(Memory::default());
        let [store, late] = [(); 2].map(|()| Store::new(memory.clone(), "demo", None));
        store.commit(&version(1)).await.unwrap();
        late.load().await.unwrap();
        store.commit(&version(2)).await.unwrap();
        store.commit(&version(3)).await.unwrap();
        assert!(!late.commit(&version(2)).await.unwrap_err().is_fenced());
        assert_eq!(store.load().await.unwrap().product.stamp.version, 3);
    }

    /// A standby may read the partial records; a leader must wait until the restore has finished.
    #[tokio::test]
    async fn nobody_leads_on_half_of_a_dump() {
        let memory = Arc::new(Memory::default());
        let fence = Fence {
            path: paths::ha_leader("demo"),
            value: b"me".to_vec(),
        };
        memory.create(&fence.path, &fence.value).await.unwrap();
        let leader = Store::new(memory.clone(), "demo", Some(fence));
        leader.load().await.unwrap();
        let mark = paths::ha_restore("demo");
        memory.create(&mark, b"{}").await.unwrap();
        let refused = leader.load().await.unwrap_err();
        assert_eq!(refused.to_string(), "store: load restore failed");
        assert!(
            refused.cause.contains("codis-admin --config-restore"),
            "{}",
            refused.cause
        );
        Store::new(memory.clone(), "demo", None)
            .load()
            .await
            .unwrap();
        memory.delete(&mark).await.unwrap();
        leader.load().await.unwrap();
        // The restore has written its own leader record.
        memory
            .update(&paths::ha_leader("demo"), b"other")
            .await
            .unwrap();
        assert!(leader.load().await.unwrap_err().is_fenced());
    }
}
