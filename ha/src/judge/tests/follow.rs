//! Tests of which servers are reattached to their master, and which keep their data.

use super::*;

#[test]
fn an_old_master_follows_again() {
    let mut bed = Bed::new();
    bed.look();
    // `m` died and `a` was promoted; then `m` returns as a master, with its data.
    bed.stats.group.models[0] = group(1, &["a", "b", "m"]);
    bed.poll("a", LEADS);
    bed.follows("b", "a", "up", &[]);
    bed.fail("m");
    assert_eq!(bed.looks(5).act, None);
    bed.poll("m", LEADS);
    assert_eq!(bed.looks(SAMPLES_MIN - 1).act, None);
    assert_eq!(bed.look().act, reattach("m"));
    bed.follows("m", "a", "down", &[]);
    assert_eq!(
        bed.looks(9),
        Judgement::default(),
        "a link that is down is waited for"
    );
}

#[test]
fn a_stray_replica_follows_again() {
    let mut bed = Bed::new();
    bed.look();
    bed.follows("b", "x", "up", &[]);
    assert_eq!(bed.acts(SAMPLES_MIN), [reattach("b").unwrap()]);
}

#[test]
fn data_that_is_not_known_to_be_of_the_group_is_kept() {
    // `b` was never seen as a replica, like a server that was just added.
    let mut bed = Bed::new();
    bed.poll("b", LEADS);
    let judgement = bed.looks(5);
    assert_eq!(judgement.act, None);
    assert!(judgement.why_not[0].contains("group replicate b"));
    bed.poll("b", &[("role", "master")]);
    assert_eq!(bed.look().act, reattach("b"), "an empty one loses nothing");
    // A master that has lost its data must not overwrite a replica.
    let mut bed = Bed::new();
    bed.look();
    bed.poll("m", &[("role", "master")]);
    bed.poll("b", LEADS);
    let judgement = bed.looks(5);
    assert_eq!(judgement.act, None);
    assert!(judgement.why_not[0].contains("its master is empty"));
}

#[test]
fn doubts_keep_a_stray_where_it_is() {
    type Change = fn(&mut Bed);
    let changes: &[(&str, Change)] = &[
        ("a promotion is in progress", |bed| {
            bed.stats.group.models[0].promoting.state = ActionState::Preparing;
        }),
        ("a sync action is in progress", |bed| {
            bed.server(0, 2).action.state = ActionState::Pending
        }),
        ("a sync action is in progress", |bed| {
            bed.server(0, 2).action.state = ActionState::Syncing
        }),
        ("does not answer as a master", |bed| {
            bed.follows("m", "x", "up", &[])
        }),
    ];
    for (reason, change) in changes {
        let mut bed = Bed::new();
        bed.look();
        bed.poll("b", LEADS);
        change(&mut bed);
        let judgement = bed.looks(5);
        assert_eq!(judgement.act, None, "{reason}");
        let told = judgement.why_not.join("\n");
        assert!(told.contains(reason), "{reason}: {told}");
    }
}
