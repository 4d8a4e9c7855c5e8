//! Where databases are pinned, and what the pins change for other decisions.

use codis_core::api::Slot;
use codis_core::model::SlotMapping;
use codis_topom::proxies::form;
use codis_topom::slots::pins::{PinChange, Place, parse_databases};
use codis_topom::slots::rebalance;
use codis_topom::{Change, Cluster, Records, edit};
use proptest::prelude::*;

use crate::{apply, groups, refused};

/// Groups 1 and 2 own half of the slots each; group 3 has none.
fn halves() -> Cluster {
    let slots = (0..1024).map(|id| SlotMapping {
        id,
        group_id: 1 + u32::from(id / 512),
        ..SlotMapping::default()
    });
    Cluster::load(Records {
        slots: slots.collect(),
        groups: groups(&[(1, &["a:1"]), (2, &["b:1"]), (3, &["c:1"])]),
        ..Records::default()
    })
}

/// Applies a change, and returns all pins or the refusal.
fn pin(cluster: &mut Cluster, dbs: &str, place: Place) -> String {
    let databases = parse_databases(dbs).unwrap();
    match (PinChange { databases, place }).plan(cluster) {
        Ok(pins) => cluster.apply(&Change::PutPins(pins)),
        Err(refusal) => return refusal.to_string(),
    }
    let pins = cluster
        .pins()
        .iter()
        .map(|(db, slot)| format!("{db}@{slot}"));
    pins.collect::<Vec<_>>().join(" ")
}

#[test]
fn databases_are_spread_over_groups_and_get_a_slot_each() {
    let mut c = halves();
    for (dbs, place, expected) in [
        ("1-3", Place::Anywhere, "1@1 2@512 3@2"),
        ("2-4", Place::Anywhere, "1@1 2@512 3@2 4@513"),
        ("1,2", Place::Group(2), "1@514 2@512 3@2 4@513"),
        ("3,4", Place::Slot(0), "1@514 2@512 3@0 4@0"),
        ("1-3,9", Place::Sharded, "4@0"),
        ("5", Place::Slot(1024), "slot-[1024] doesn't exist"),
        ("5", Place::Group(9), "group-[9] doesn't exist"),
        (
            "0-3,5-1024",
            Place::Slot(1),
            "at most 1024 databases can be pinned",
        ),
    ] {
        assert_eq!(pin(&mut c, dbs, place), expected, "{dbs} {place:?}");
    }
    assert!(pin(&mut c, "5", Place::Group(3)).contains("has no slots"));
    let offline = &mut Cluster::default();
    assert!(pin(offline, "5", Place::Anywhere).contains("all slots are offline"));
    assert!(pin(offline, "5", Place::Slot(3)).contains("slot-[3] is offline"));
}

#[test]
fn pins_do_not_change_until_the_old_keys_of_a_migration_are_deleted() {
    let mut c = halves();
    pin(&mut c, "1", Place::Anywhere);
    let queued = edit::create_action(&c, 700, 3);
    apply(&mut c, queued);
    assert!(pin(&mut c, "1", Place::Sharded).starts_with("slot-[700] is migrating"));
    assert_eq!(pin(&mut c, "1", Place::Anywhere), "1@1", "no change");
    let removed = edit::remove_action(&c, 700);
    apply(&mut c, removed);
    let mut actions = c.slot_actions().clone();
    actions.note_copy(3, 9);
    c.apply(&Change::PutSlotActions(actions));
    assert!(pin(&mut c, "2", Place::Anywhere).starts_with("slot-[9] is migrating"));
}

#[test]
fn all_slots_of_a_product_with_pins_are_marked_for_older_proxies() {
    let mut c = halves();
    pin(&mut c, "3,4", Place::Slot(7));
    let forms = form::all(&c, 1, None);
    let is_marked = |slot: &Slot| slot.forward_method == Slot::FORWARD_PINNED;
    assert!(forms.iter().all(is_marked));
    assert_eq!(
        (&forms[7].pinned[..], forms[8].pinned.len()),
        (&[3, 4][..], 0)
    );
    pin(&mut c, "3,4", Place::Sharded);
    assert!(!form::all(&c, 1, None).iter().any(is_marked));
    c.apply(&Change::HoldAll(true));
    assert!(form::all(&c, 1, None).iter().all(|it| it.locked));
    let assigned = edit::assign_slots(&c, &c.slots()[..1]);
    assert!(refused(assigned).starts_with("pins are being changed"));
}

#[test]
fn a_rebalance_leaves_pinned_slots_and_a_drain_takes_them_last() {
    let mut c = halves();
    pin(&mut c, "1", Place::Slot(511));
    pin(&mut c, "2", Place::Slot(512));
    let memory = [(1, 1), (2, 1), (3, 1)].into();
    let keys = (0..1024).map(|slot| (slot, 1)).collect();
    for plan in [
        rebalance::plan(&c),
        rebalance::by_memory(&c, &memory),
        rebalance::by_keys(&c, &keys),
    ] {
        let plan = plan.unwrap();
        assert!((340..=342).contains(&plan.len()), "{}", plan.len());
        assert!(plan.contains_key(&510) && !plan.contains_key(&511));
    }
    let is_queued = |count| {
        let changes = edit::create_some(&c, 2, 3, count).unwrap();
        let mut changes = changes.iter();
        changes.any(|it| matches!(it, Change::PutSlot(slot) if slot.id == 512))
    };
    assert!(!is_queued(511) && is_queued(512));
}

proptest! {
    #[test]
    fn lists_of_databases_are_read_as_they_are_written(
        first in 0..60_000_u16, len in 0..1000_u16, one: u16, junk in "\\PC*",
    ) {
        let last = first + len;
        let expected = (first..=last).chain([one]).collect();
        prop_assert_eq!(parse_databases(&format!("{first}-{last},{one}")), Ok(expected));
        for bad in [format!("{one},x{junk}"), format!("{}-{first}", last + 1), "0-65535".into()] {
            prop_assert!(parse_databases(&bad).is_err());
        }
    }
}
