//! Reads the other products in the same store.

use codis_core::model::Group;
use codis_core::paths;
use codis_core::placement::Placement;

use super::{Error, Store};

impl Store {
    /// Returns the groups of all other products, each with its product name. Skips records that
    /// cannot be decoded, because they are not this dashboard's concern.
    ///
    /// # Errors
    /// The store does not answer.
    pub(crate) async fn other_groups(&self) -> Result<Vec<(String, Group)>, Error> {
        let mut found = Vec::new();
        for product in &self.other_products().await? {
            let groups = self.coordinator.read_dir(&paths::groups(product)).await;
            for (_, record) in groups.map_err(unread)? {
                if let Ok(group) = codis_core::json::decode(&record) {
                    found.push((product.to_owned(), group));
                }
            }
        }
        Ok(found)
    }

    /// Returns another product that has this spare.
    pub(crate) async fn other_spare(&self, addr: &str) -> Result<Option<String>, Error> {
        for product in self.other_products().await? {
            let record = self.coordinator.read(&paths::ha_placement(&product)).await;
            let record = record.map_err(unread)?.unwrap_or_default();
            if codis_core::json::decode(&record).is_ok_and(|it: Placement| it.spares.contains(addr))
            {
                return Ok(Some(product));
            }
        }
        Ok(None)
    }

    async fn other_products(&self) -> Result<Vec<String>, Error> {
        let paths = self.coordinator.list(paths::ROOT).await.map_err(unread)?;
        let names = paths.iter().filter_map(|it| it.rsplit('/').next());
        let others = names.filter(|it| !it.is_empty() && *it != self.product);
        Ok(others.map(str::to_owned).collect())
    }
}

fn unread(cause: codis_coordinator::Error) -> Error {
    Error {
        text: "store: load products failed".to_owned(),
        cause: cause.to_string(),
        fenced: false,
    }
}
