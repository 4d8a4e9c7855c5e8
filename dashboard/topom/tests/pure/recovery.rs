//! What `records recover` concludes from the running product.

use std::collections::BTreeMap;
use std::ops::Range;

use codis_core::api::{Recovery, RecoveryRequest, Slot};
use codis_core::model::{ActionState, SlotMapping};
use codis_core::pins::Pins;
use codis_core::stamp::Stamp;
use codis_core::table::{Layout, Route, TableState};
use codis_core::write_ack::WriteAck;
use codis_topom::dashboard::{Confirmation, Trust};
use codis_topom::proxies::form;
use codis_topom::recover::{self, Attempt, Decision, Evidence, ProxyEvidence, SentinelEvidence};
use codis_topom::{Change, Cluster, Refusal};

use crate::cluster;

/// One proxy, whose table is that of the records except that slot 3 is held on its way to group 2.
fn held(peers: &[&str]) -> Evidence {
    let cluster = cluster();
    let mut slots = form::all(&cluster, 0, None);
    let slot = &mut slots[3];
    slot.migrate_from = std::mem::replace(&mut slot.backend_addr, cluster.master(2).to_owned());
    (slot.locked, slot.migrate_from_group_id) = (true, 1);
    slot.backend_addr_group_id = 2;
    let proxy = ProxyEvidence {
        stamp: Stamp {
            id: None,
            version: 5,
        },
        slots,
        peers: Some(peers.iter().map(|it| (*it).to_owned()).collect()),
        ..ProxyEvidence::default()
    };
    Evidence {
        proxies: vec![proxy],
        keys: [(1, [(3, 8)].into()), (2, [(3, 7)].into())].into(),
        copying: [1, 2].into(),
        ..Evidence::default()
    }
}

fn recovered(evidence: &Evidence) -> (Cluster, Recovery) {
    let mut cluster = cluster();
    let (changes, report) = recover::plan(&cluster, evidence, (Some(WriteAck::Replicas(0)), ""));
    changes.iter().for_each(|it| cluster.apply(it));
    (cluster, report)
}

#[test]
fn a_held_copy_that_no_proxy_has_used_is_abandoned() {
    let evidence = held(&[]);
    assert!(!recover::needs_keys(&evidence));
    let (cluster, report) = recovered(&evidence);
    let slot = cluster.slot(3).unwrap();
    assert_eq!(
        (slot.group_id, slot.action.state),
        (1, ActionState::Nothing)
    );
    assert!(report.questions.is_empty());
    assert!(report.leftovers[0].ends_with("slots discard 3-3 --from 2 --confirm"));
}

#[test]
fn a_proxy_that_has_missed_the_last_table_does_not_prevent_the_release() {
    for (version, is_released) in [(4, true), (0, false)] {
        let mut evidence = held(&[]);
        evidence.proxies.extend(held(&[]).proxies);
        evidence.proxies[1].stamp.version = version;
        assert_eq!(evidence.abandoned_hold().is_some(), is_released);
    }
}

#[test]
fn a_held_slot_is_a_question_if_a_proxy_is_silent_or_its_keys_may_be_split() {
    let mut split = held(&[]);
    split.copying.clear();
    // Its layout has the flip, which another proxy may have used.
    let mut flipped = held(&[]);
    flipped.proxies[0].behind.push(3);
    assert!(flipped.abandoned_hold().is_none() && held(&[]).abandoned_hold().is_some());
    assert!(held(&["10.0.0.9:11080"]).abandoned_hold().is_none());
    for evidence in [held(&["10.0.0.9:11080"]), split, flipped] {
        assert!(recover::needs_keys(&evidence));
        let questions = recovered(&evidence).1.questions;
        assert!(
            questions[0].contains("it was leaving group 1"),
            "{questions:?}"
        );
    }
}

#[test]
fn a_held_slot_is_a_question_if_a_proxy_has_restarted_without_its_table() {
    for slots in [Vec::new(), vec![Slot::default(); 1024]] {
        let mut evidence = held(&[]);
        evidence.proxies.push(ProxyEvidence {
            slots,
            ..ProxyEvidence::default()
        });
        let questions = recovered(&evidence).1.questions;
        assert!(questions[0].starts_with("slot 3: "), "{questions:?}");

        evidence.owners.insert(3, 2);
        let (cluster, report) = recovered(&evidence);
        assert!(report.questions.is_empty());
        assert_eq!(cluster.slot(3).unwrap().group_id, 2);
    }
}

#[test]
fn a_held_slot_gets_the_owner_that_the_newest_layout_has() {
    for owner in [1, 2] {
        let mut evidence = held(&[]);
        let mut table = TableState::default();
        let mut layout = Layout {
            routes: evidence.proxies[0].slots.iter().map(Route::of).collect(),
            ..Layout::default()
        };
        (layout.revision.count, layout.routes[3].group) = (1, owner);
        table.announce(Some(&layout));
        let mut newer = evidence.proxies[0].clone();
        (newer.behind, newer.opened) = (table.behind(&newer.slots), table.opened(&newer.slots));
        newer.stamp.version += 1;
        evidence.proxies.push(newer);

        assert!(evidence.abandoned_hold().is_some() && !recover::needs_keys(&evidence));
        let (cluster, report) = recovered(&evidence);
        assert!(report.questions.is_empty());
        assert_eq!(cluster.slot(3).unwrap().group_id, owner);

        evidence.proxies[1].peers = Some(vec!["silent:1".to_owned()]);
        assert!(!recovered(&evidence).1.questions.is_empty());
    }
}

#[test]
fn a_hold_proves_nothing_if_another_proxy_uses_the_target() {
    let mut evidence = held(&[]);
    let mut other = evidence.proxies[0].clone();
    other.stamp.version -= 1;
    (other.slots[3].locked, other.slots[3].migrate_from_group_id) = (false, 0);
    evidence.proxies.push(other);
    assert!(recovered(&evidence).1.questions[0].starts_with("slot 3:"));
}

#[test]
fn an_inferred_pin_answers_no_question() {
    let mut evidence = Evidence {
        keys: [(1, [(3, 1)].into()), (2, [].into())].into(),
        copying: [1, 2].into(),
        ..Evidence::default()
    };
    evidence.pin(&[(5, 1)].into());
    assert!(recovered(&evidence).1.questions[0].starts_with("slots 3-3:"));
}

#[test]
fn a_slot_that_was_migrating_has_its_own_question() {
    let mut cluster = cluster();
    let mut slot = cluster.slot(3).unwrap().clone();
    (slot.action.state, slot.action.target_id) = (ActionState::Preparing, 2);
    cluster.apply(&Change::PutSlot(slot));
    let evidence = Evidence {
        keys: [(1, [(2, 1), (3, 1)].into()), (2, [].into())].into(),
        copying: [1, 2].into(),
        ..Evidence::default()
    };
    let (_, report) = recover::plan(&cluster, &evidence, (Some(WriteAck::Sync), ""));
    assert!(report.questions[0].contains("--owner 2-2=1"));
    assert!(report.questions[1].contains("were migrating to group 2"));
}

#[test]
fn a_value_that_most_masters_have_is_stored_for_all_groups() {
    let mut evidence = held(&[]);
    for (group, value) in [(1, "2gb"), (2, "1gb"), (3, "1gb")] {
        let values = [("maxmemory".to_owned(), value.to_owned())];
        evidence.settings.insert(group, values.into());
    }
    let settings = recovered(&evidence).0.server_settings().clone();
    assert_eq!(settings.all["maxmemory"], "1gb");
    assert_eq!(Vec::from_iter(settings.groups.into_keys()), [1]);
}

#[test]
fn only_a_database_in_one_of_several_groups_is_taken_for_pinned() {
    let of = |databases: &[u32]| BTreeMap::from_iter(databases.iter().map(|db| (*db, 1)));
    let two = [(1, of(&[0, 1, 2])), (2, of(&[1, 3]))].into();
    assert_eq!(recover::unsharded(&two), [(2, 1), (3, 2)].into());
    assert!(recover::unsharded(&[(1, of(&[0, 2]))].into()).is_empty());
}

#[test]
fn without_the_sentinels_a_recovery_keeps_the_leases_and_the_version_of_its_witness() {
    let mut evidence = held(&["silent:1"]);
    let proxy = &mut evidence.proxies[0];
    (proxy.slots, proxy.is_fenced) = (form::all(&cluster(), 0, None), true);
    proxy.sentinels = vec!["s:1".to_owned()];
    let (cluster, report) = recovered(&evidence);
    assert_eq!((cluster.fence().leases, cluster.stamp().version), (true, 5));
    assert!(
        report
            .unknown
            .iter()
            .any(|it| it.contains("silent sentinels"))
    );
    // The default write mode may have been in force.
    let (changes, _) = recover::plan(&self::cluster(), &evidence, (None, ""));
    let has_sets = |it: &Change| matches!(it, Change::PutFence(fence) if fence.sync);
    assert!(changes.iter().any(has_sets) && !cluster.fence().sync);
}

#[test]
fn misplaced_keys_are_listed_and_raise_a_question_without_a_proxy() {
    let keys = [
        (1, [(3, 8), (6, 1)].into()),
        (2, [(1, 1), (2, 1), (6, 1)].into()),
    ];
    let mut evidence = Evidence {
        keys: keys.into(),
        ..held(&[])
    };
    let lines = recover::misplaced(&cluster(), &evidence);
    assert!(
        lines[0].contains("slots 1-2;") && lines[1].contains("slots 6-6;"),
        "{lines:?}"
    );
    evidence.proxies.clear();
    let report = recovered(&evidence).1;
    assert_eq!((report.questions.len(), report.leftovers.len()), (3, 0));
}

#[test]
fn keys_that_may_be_a_copy_decide_no_owner() {
    let old = [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)];
    let mut evidence = Evidence {
        keys: [(1, old.into()), (2, [(3, 1), (4, 1), (6, 1)].into())].into(),
        owners: [(3, 2)].into(),
        copying: [2].into(),
        ..Evidence::default()
    };
    let questions = recovered(&evidence).1.questions;
    let asked = Vec::from_iter(questions.iter().filter_map(|it| it.split(':').next()));
    assert_eq!(asked, ["slot 4", "slots 1-2", "slots 5-5", "slots 6-6"]);

    evidence
        .owners
        .extend([(1, 1), (2, 2), (4, 2), (5, 1), (6, 2)]);
    let (cluster, report) = recovered(&evidence);
    assert!(report.questions.is_empty());
    let owners = Vec::from_iter(cluster.slots()[1..=6].iter().map(|it| it.group_id));
    assert_eq!(owners, [1, 2, 2, 2, 1, 2]);
}

#[test]
fn keys_that_cannot_be_a_copy_confirm_an_owner_but_change_none() {
    let ask = |keys: &[(u32, &[(u16, u64)])], copying: &[u32]| {
        let keys = keys.iter().map(|it| (it.0, it.1.iter().copied().collect()));
        let evidence = Evidence {
            keys: keys.collect(),
            copying: copying.iter().copied().collect(),
            ..Evidence::default()
        };
        recovered(&evidence).1.questions
    };
    assert!(ask(&[(1, &[(3, 9)])], &[1]).is_empty());
    assert!(ask(&[(1, &[(3, 9)]), (2, &[])], &[]).is_empty());
    let moved = ask(&[(1, &[]), (2, &[(3, 9)])], &[]);
    assert!(moved[0].contains("the last known owner is group 1"));
}

#[test]
fn only_slots_that_are_unlikely_to_be_empty_are_a_gap() {
    let mut cluster = cluster();
    for id in 0..1024 {
        cluster.apply(&Change::PutSlot(SlotMapping {
            id,
            group_id: 1,
            ..SlotMapping::default()
        }));
    }
    let evidence = |prefix: &str, count: usize, missing: &Range<u16>| {
        let mut keys = BTreeMap::new();
        for n in 0..count {
            let slot = Pins::default().slot_of(0, format!("{prefix}{n}").as_bytes());
            *keys.entry(slot.get()).or_default() += 1;
        }
        keys.retain(|it, _| !missing.contains(it));
        Evidence {
            keys: [(1, keys)].into(),
            ..Evidence::default()
        }
    };
    for prefix in ["key", "user:", "{tag}"] {
        for count in [0, 1, 10, 100, 1000, 5000, 30_000] {
            let gaps = recover::gaps(&cluster, &evidence(prefix, count, &(0..0)));
            assert_eq!(gaps, [], "{count} of {prefix}");
        }
    }
    for (count, missing) in [(100, 512..1024), (3000, 100..116), (30_000, 7..8)] {
        let mut evidence = evidence("key", count, &missing);
        let gap = recover::gaps(&cluster, &evidence).remove(0);
        assert!(missing.into_iter().all(|it| gap.contains(&it)));
        evidence.owners = gap.map(|it| (it, 1)).collect();
        assert_eq!(recover::gaps(&cluster, &evidence), []);
    }
    let mut scattered = evidence("key", 10_000, &(0..0));
    scattered
        .keys
        .get_mut(&1)
        .unwrap()
        .retain(|it, _| it % 8 != 0);
    assert!(recover::gaps(&cluster, &scattered).len() >= 128);
}

/// Runs `records recover --groups 1,2 --confirm`. The records have version 0. The witnesses have
/// seen `version`, and the sentinel monitors only group 1. Both groups have keys of slot 3.
fn attempt(
    version: u64,
    confirmation: Confirmation,
    owners: &[(u16, u32)],
    unread: &[u32],
) -> Result<Decision, String> {
    let (cluster, mut evidence) = (cluster(), held(&[]));
    evidence.proxies[0].stamp.version = version;
    evidence.sentinels.push(SentinelEvidence {
        stamp: evidence.proxies[0].stamp,
        monitors: [(1, BTreeMap::new())].into(),
        ..SentinelEvidence::default()
    });
    let request = RecoveryRequest {
        owners: owners.iter().copied().collect(),
        groups: [1, 2].into(),
        confirm: true,
        from: None,
    };
    let attempt = Attempt::begin(&cluster, (Trust::Trusted, confirmation), request, evidence)?;
    attempt.masters(&[])?;
    let unread = unread.iter().map(|group| (*group, "down".to_owned()));
    attempt.finish(&unread.collect(), Some(WriteAck::Sync), String::new())
}

#[test]
fn witnesses_that_only_repeat_unconfirmed_records_decide_nothing() {
    let asked = attempt(0, Confirmation::AwaitsOperator, &[], &[]).unwrap();
    assert!(asked.edit.is_none() && asked.report.questions[0].starts_with("slot 3:"));

    let answered = attempt(0, Confirmation::AwaitsOperator, &[(3, 2)], &[]).unwrap();
    assert!(answered.by_operator);
    let mut after = cluster();
    crate::apply(&mut after, answered.edit.unwrap()(&cluster()));
    assert_eq!(after.slot(3).unwrap().group_id, 2);

    let refusal = attempt(0, Confirmation::AwaitsOperator, &[(3, 2)], &[2]).err();
    assert!(refusal.unwrap().starts_with("cannot count the keys"));
}

#[test]
fn newer_witnesses_decide_unless_the_records_have_changed_meanwhile() {
    let decision = attempt(5, Confirmation::AwaitsOperator, &[], &[2]).unwrap();
    assert!(!decision.by_operator);
    let (changed, _) = recovered(&held(&[]));
    let edit = decision.edit.unwrap()(&changed);
    assert!(matches!(edit, Err(Refusal::RecordsChanged)));
}

#[test]
fn records_that_need_no_operator_are_only_compared_with_the_keys() {
    let listed = attempt(0, Confirmation::Complete, &[], &[]).unwrap();
    assert!(listed.edit.is_none() && listed.report.leftovers.len() == 1);
    for (confirmation, owner, why) in [
        (Confirmation::Complete, 2, "--owner does not apply"),
        (Confirmation::Complete, 7, "group 7 has no servers"),
        (Confirmation::AwaitsSentinels, 1, "nothing was changed"),
    ] {
        let refusal = attempt(0, confirmation, &[(3, owner)], &[]).err().unwrap();
        assert!(refusal.contains(why), "{refusal}");
    }
}
