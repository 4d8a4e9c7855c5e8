//! Reads the backups of the playbooks of version 0.3 and earlier, and those that were made by hand.
//!
//! They have `group-N.rdb` for each group. Those of the playbooks also have checksums, the records,
//! and in `slots.json` the groups whose keys count for each slot.

use std::collections::BTreeMap;

use codis_backup::index::{self, File, Index, Part, Point, RECORDS, SUMS};
use codis_core::records::PinRecord;
use codis_core::slot::{SLOTS, SlotId};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::catalog::Damaged;
use super::target::{Listing, Target};

const TABLE: &str = "slots.json";

/// Describes such a backup as a manifest would. Returns `None` if the folder is none.
pub(crate) async fn manifest(
    target: &Target,
    id: &str,
    prefix: &str,
    listing: &Listing,
) -> anyhow::Result<Option<Index>> {
    let (has, time_ms) = (|name| listing.files.contains_key(name), index::time_of(id));
    let sums = target
        .read(&format!("{prefix}{SUMS}"))
        .await?
        .unwrap_or_default();
    let sums = String::from_utf8_lossy(&sums);
    let sums = BTreeMap::from_iter(
        sums.lines()
            .filter_map(|it| it.split_once("  ").map(|it| (it.1, it.0))),
    );
    let is_of_plays = has(TABLE) || sums.contains_key(TABLE);
    let mut groups = Vec::from_iter(listing.files.keys().filter_map(|it| group_of(it)));
    if !is_of_plays && (time_ms.is_some() || has(SUMS) || groups.is_empty()) {
        return Ok(None);
    }
    let records: Value = match has(RECORDS) {
        true => json(target, &format!("{prefix}{RECORDS}")).await?,
        false => Value::Null,
    };
    let table: Vec<Vec<u32>> = if is_of_plays {
        json(target, &format!("{prefix}{TABLE}")).await?
    } else {
        let listed = records["group"].as_array().into_iter().flatten();
        let listed = listed.filter(|it| it["servers"].as_array().is_some_and(|it| !it.is_empty()));
        groups.extend(listed.filter_map(|it| u32::try_from(it["id"].as_u64()?).ok()));
        vec![groups; SLOTS]
    };
    let point = point_of(time_ms, &records, table);
    let mut manifest = Index::of_snapshots(point.clone());
    let snapshots = point.groups.keys().map(|it| format!("group-{it}.rdb"));
    let others = [TABLE, RECORDS]
        .into_iter()
        .filter(|it| sums.contains_key(it) || (*it == TABLE && is_of_plays));
    for name in snapshots.chain(others.map(str::to_owned)) {
        let sha256 = sums.get(&*name).copied().unwrap_or_default().to_owned();
        if is_of_plays && sha256.is_empty() {
            anyhow::bail!(Damaged::of(
                target,
                &format!("{prefix}{SUMS}"),
                format!("it lacks {name}")
            ));
        }
        let bytes = listing.files.get(&name).copied().unwrap_or(0);
        let part = group_of(&name).map(|group| {
            let mut part = Part::new(group, String::new(), 0);
            part.keys = Some(u64::MAX);
            part
        });
        manifest.add_file(File::new(name, (bytes, sha256), part));
    }
    Ok(Some(manifest))
}

fn group_of(name: &str) -> Option<u32> {
    let number = name.strip_prefix("group-")?.strip_suffix(".rdb")?;
    number.parse().ok()
}

fn point_of(time_ms: Option<i64>, records: &Value, table: Vec<Vec<u32>>) -> Point {
    let pins = serde_json::from_value::<PinRecord>(records["ha"]["group-pins"].clone());
    let mut point = Point::default();
    (point.time_ms, point.pins) = (time_ms.unwrap_or(0), pins.unwrap_or_default().databases);
    for (slot, groups) in SlotId::all().zip(table) {
        for group in groups {
            point.groups.entry(group).or_default().slots.insert(slot);
        }
    }
    point
}

async fn json<T: DeserializeOwned>(target: &Target, name: &str) -> anyhow::Result<T> {
    let bytes = target.require(name, 0..u64::MAX).await?;
    Ok(codis_core::json::decode(&bytes).map_err(|error| Damaged::of(target, name, error))?)
}
