//! What a sentinel keeps of the records: their stamp, and the masters with their epochs.

use std::collections::BTreeMap;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::stamp::{ProductId, Stamp};

use super::{Fields, Order, Wanted, leasing, shown_epoch};

/// The option of codis-sentinel for the id of the product.
const ID: &str = "product-id";
/// Its option for the version of the records.
const VERSION: &str = "product-version";
/// Its field for the highest version in a proxy's request for a lease.
const LEASED: &str = "leased-version";
/// Its option for the master on record.
const RECORDED: &str = "recorded-master";

fn highest<'a>(monitors: impl Iterator<Item = &'a Fields>, name: &str) -> Option<u64> {
    let versions = monitors.filter_map(|it| it.get(name)?.parse().ok());
    versions.max()
}

/// Returns the newest records that a sentinel with these monitors has seen, and the version on its
/// disk if it stores one. Any other id takes precedence over `own`.
pub fn of(seen: &BTreeMap<String, Fields>, own: Option<ProductId>) -> (Stamp, Option<u64>) {
    of_monitors(seen.values(), own)
}

/// Like [`of`], for monitors without their names.
pub fn of_monitors<'a>(
    seen: impl Iterator<Item = &'a Fields> + Clone,
    own: Option<ProductId>,
) -> (Stamp, Option<u64>) {
    let ids = seen.clone().filter_map(|it| it.get(ID)?.parse().ok());
    let id = ids.max_by_key(|it| Some(*it) != own);
    let floors = seen.clone().filter_map(leasing::floor);
    let stored = highest(seen.clone(), VERSION);
    let versions = floors.map(|it| it.version()).chain(highest(seen, LEASED));
    let version = versions.chain(stored).max().unwrap_or(0);
    (Stamp { id, version }, stored)
}

/// Returns the stamp that sentinels may store. It is empty until the records are witnessed: a
/// sentinel that has lost its state would otherwise confirm them, and lease tables of later terms.
pub const fn to_store(stamp: Stamp, is_witnessed: bool) -> Stamp {
    let (id, version) = (None, 0);
    if is_witnessed {
        stamp
    } else {
        Stamp { id, version }
    }
}

/// Returns the orders that store the stamp: the id with each monitor, and the version with one.
pub fn orders(stamp: Stamp, seen: &BTreeMap<String, Fields>) -> Vec<Order> {
    let Some(id) = stamp.id.map(String::from) else {
        return Vec::new();
    };
    let mut version = highest(seen.values(), VERSION).filter(|it| *it < stamp.version);
    let order = |(name, fields): (&String, &Fields)| {
        let id = (*fields.get(ID)? != id).then(|| (ID, id.clone()));
        let version = version.take().map(|_| (VERSION, stamp.version.to_string()));
        let (name, options) = (name.clone(), Vec::from_iter(id.into_iter().chain(version)));
        (!options.is_empty()).then_some(Order::Set { name, options })
    };
    seen.iter().filter_map(order).collect()
}

/// Returns true if the order only raises the version.
pub fn is_version_only(order: &Order) -> bool {
    matches!(order, Order::Set { options, .. } if options.iter().all(|it| it.0 == VERSION))
}

/// Returns the orders that precede all others: the master on record with its epoch, for each
/// monitor that is missing or names another master at a lower epoch. A sentinel may refuse them.
pub fn recorded_masters(wanted: &[Wanted], seen: &BTreeMap<String, Fields>) -> Vec<Order> {
    let is_outdated = |one: &&Wanted| {
        seen.get(&one.name).is_none_or(|fields| {
            let field = |name: &str| fields.get(name).map_or("", String::as_str);
            fields.contains_key(VERSION)
                && shown_epoch(fields) < one.epoch
                && !one.is_at(field("ip"), field("port"))
        })
    };
    let order = |one: &Wanted| {
        let master = Addr::new(one.ip.as_str(), one.port);
        Order::Set {
            name: one.name.clone(),
            options: vec![(RECORDED, format!("{}@{master}", one.epoch))],
        }
    };
    let known = wanted.iter();
    let known = known.filter(|one| one.epoch > Epoch::ZERO && !one.ip.is_empty());
    known.filter(is_outdated).map(order).collect()
}
