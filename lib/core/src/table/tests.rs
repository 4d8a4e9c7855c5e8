use super::*;
use crate::rng::SplitMix64;

fn slots(groups: &[u32]) -> Vec<Slot> {
    let slot = |(id, group): (usize, &u32)| Slot {
        id: id as u16,
        locked: *group == 0,
        backend_addr: "server:1".to_owned(),
        backend_addr_group_id: *group,
        ..Slot::default()
    };
    groups.iter().enumerate().map(slot).collect()
}

fn named(state: &TableState) -> [String; 2] {
    [1, 2].map(|group| state.revisions().unwrap().of(group).to_string())
}

fn layout(text: &str) -> Layout {
    text.parse().unwrap()
}

#[test]
fn a_group_stays_behind_until_its_outdated_slots_are_closed() {
    let mut state = TableState::restored(Some(layout("1.1 leases 2:1 1:2")), &slots(&[1, 1, 2]));
    assert_eq!(named(&state), ["1.1", "1.1"]);
    state.announce(Some(&layout("1.5 leases 1:0 1:1 1:2")));
    state.settle(&slots(&[1, 1, 2]));
    assert_eq!(named(&state), ["1.1", "1.5"]);
    state.settle(&slots(&[0, 1, 2]));
    assert_eq!(named(&state), ["1.5", "1.5"]);
}

#[test]
fn all_groups_stay_behind_until_the_slots_have_the_pins_of_the_layout() {
    let mut held = slots(&[1, 2]);
    let mut state = TableState::restored(Some(layout("1.1 leases 1:1 1:2")), &held);
    state.announce(Some(&layout("1.5 leases 1:1 1:2 7@1")));
    for (pinned, revision) in [
        ([vec![], vec![]], "1.1"),
        ([vec![7], vec![]], "1.1"),
        ([vec![7], vec![7]], "1.1"),
        ([vec![], vec![7]], "1.5"),
    ] {
        [held[0].pinned, held[1].pinned] = pinned;
        state.settle(&held);
        assert_eq!(named(&state), [revision; 2]);
        assert_eq!(state.lacks_pins(), revision == "1.1");
    }
}

#[test]
fn stored_slots_that_contradict_the_layout_have_no_revision() {
    let state = TableState::restored(Some(layout("2.3 leases 1:2 1:1")), &slots(&[1, 1]));
    assert_eq!(named(&state), ["0.0", "2.3"]);
}

#[test]
fn a_late_fill_neither_reopens_a_slot_nor_ends_the_leases() {
    let (held, open) = (slots(&[0]), slots(&[1]));
    let mut state = TableState::restored(Some(layout("2.1 leases 1:2")), &held);
    let late = layout("1.9 no-leases 1:1");
    state.announce(Some(&late));
    assert!(state.revisions().is_some());
    assert!(!state.admits(late.revision, &held[0], &open[0]));
    assert!(state.admits(late.revision, &open[0], &held[0]));
    state.announce(None);
    assert!(state.revisions().is_none());
}

#[test]
fn an_unknown_floor_is_replaced_only_by_a_real_revision() {
    let mut floor = Floor::Unknown;
    floor.raise(Revision::ZERO);
    assert_eq!(floor, Floor::Unknown);
    floor.raise("2.1".parse().unwrap());
    floor.raise("1.10".parse().unwrap());
    assert_eq!(floor.to_string(), "2.1");
}

#[test]
fn layouts_survive_their_text_and_damaged_text_never_panics() {
    for seed in 0..200 {
        let mut rng = SplitMix64::new(seed);
        let mut below = |limit: u64| rng.below(limit);
        let mut routes = Vec::new();
        for _ in 0..below(1025) {
            let (group, source) = (below(3) as u32, below(2) as u32);
            routes.push(Route { group, source });
        }
        let pin = |db| (db, SlotId::new(below(1024) as u16).unwrap());
        let layout = Layout {
            pins: (0..seed as u16 % 4).map(pin).collect(),
            revision: Revision {
                term: Term(below(9)),
                count: below(u64::MAX),
            },
            leases: seed % 2 == 0,
            routes,
        };
        let mut text = layout.to_string();
        assert_eq!(text.parse(), Ok(layout), "seed {seed}");
        let at = below(text.len() as u64) as usize;
        text.insert(at, [' ', ':', '.', '9', '-', '@', 'é'][below(7) as usize]);
        let damaged = text.parse::<Layout>().unwrap_or_default();
        assert!(damaged.routes.len() <= SLOTS, "seed {seed}");
    }
}

#[test]
fn a_lock_of_some_databases_counts_only_for_its_own_layout() {
    let (open, hold) = (slots(&[1]), layout("1.2 leases 1:0"));
    let mut state = TableState::restored(Some(layout("1.1 leases 1:1")), &open);
    let (earlier, mut held) = (state.announced(), open.clone());
    (held[0].locked, held[0].locked_databases) = (true, vec![3]);
    state.announce(Some(&hold));
    state.filled(hold.revision, &held);
    state.settle(&held);
    assert_eq!(named(&state)[0], "1.2");
    assert!(!state.admits(earlier, &held[0], &open[0]));
    for migration in ["1.5 leases 1:0", "1.6 leases 1:2"] {
        state.announce(Some(&layout(migration)));
        state.settle(&held);
        assert_eq!(named(&state)[0], "1.2");
    }
}
