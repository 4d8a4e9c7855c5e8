//! Tests of single cases, and of random histories of a group.

use codis_core::rng::SplitMix64;

use super::*;

fn addr(port: u16) -> Addr {
    Addr::new("10.0.0.1", port)
}

fn group(name: &str, epoch: u64, master: u16, replicas: &[u16]) -> Group {
    Group {
        name: name.to_owned(),
        master: addr(master),
        epoch: Some(Epoch(epoch)),
        replicas: replicas.iter().copied().map(addr).collect(),
        failing_over: false,
        voters: None,
        has_seen_master: true,
        member_has_acks: None,
        roster: Roster::default(),
        master_ip: None,
    }
}

fn was(role: Role) -> Before {
    Before {
        role,
        is_saved: true,
        master_of: None,
    }
}

/// Summarizes the decision for the server with port 1.
fn told(sentinels: usize, answers: &[Vec<Group>], before: &Before) -> String {
    match decide(sentinels, answers, &BTreeSet::from([addr(1)]), before) {
        Decision::Start { role, .. } => role.to_string(),
        Decision::AskAgain(what) => format!("? {what}"),
    }
}

#[test]
fn the_highest_epoch_of_a_majority_counts() {
    let old = vec![group("g", 4, 1, &[2, 3])];
    let new = vec![group("g", 5, 2, &[1, 3])];
    let before = was(Role::Master);
    let few = told(3, std::slice::from_ref(&new), &before);
    assert_eq!(few, "? 1 of 3 sentinels answered, 2 required");
    assert_eq!(
        told(4, &[old.clone(), new.clone()], &before),
        "? 2 of 4 sentinels answered, 3 required"
    );
    assert_eq!(
        told(3, &[old.clone(), new.clone()], &before),
        "replica of 10.0.0.1:2"
    );
    assert_eq!(
        told(3, &[new, old.clone()], &before),
        "replica of 10.0.0.1:2"
    );
    assert_eq!(told(3, &[old.clone(), old], &before), "master");
}

#[test]
fn sentinels_that_were_removed_are_not_waited_for() {
    let counting = |voters| {
        let group = group("g", 4, 1, &[2]);
        [vec![Group { voters, ..group }]]
    };
    let before = was(Role::Master);
    assert_eq!(told(3, &counting(Some(1)), &before), "master");
    for voters in [None, Some(2), Some(3)] {
        assert!(told(3, &counting(voters), &before).starts_with("? 1 of 3"));
    }
}

/// A sentinel that leads a failover may list the old master, and others do not know the new one.
#[test]
fn a_master_waits_for_the_end_of_its_failover() {
    let old = vec![group("g", 4, 1, &[2])];
    let mut leader = group("g", 5, 1, &[2]);
    leader.failing_over = true;
    leader.epoch = None;
    let leader = vec![leader];
    let new = vec![group("g", 5, 2, &[1])];
    let before = was(Role::Master);
    assert!(told(3, &[old.clone(), leader.clone()], &before).starts_with("? a failover of g from"));
    assert!(told(1, std::slice::from_ref(&leader), &before).starts_with("? a failover of g is"));
    assert_eq!(
        told(3, &[old, leader, new], &before),
        "replica of 10.0.0.1:2"
    );
}

#[test]
fn a_master_that_was_only_configured_does_not_outrank_a_saved_role() {
    let follower = was(Role::ReplicaOf(addr(2)));
    let of_file = Before {
        is_saved: false,
        ..follower.clone()
    };
    let configured = [vec![group("g", 0, 1, &[2])]];
    let elected = [vec![group("g", 1, 1, &[2])]];
    assert_eq!(told(1, &configured, &follower), "replica of 10.0.0.1:2");
    assert_eq!(told(1, &configured, &of_file), "master");
    assert_eq!(told(1, &elected, &follower), "master");
}

#[test]
fn a_server_that_no_sentinel_lists_keeps_its_place() {
    let others = [vec![group("g", 7, 3, &[2]), group("h", 8, 5, &[6])]];
    assert_eq!(told(1, &others, &was(Role::Master)), "master");
    assert_eq!(
        told(1, &[vec![]], &was(Role::ReplicaOf(addr(9)))),
        "replica of 10.0.0.1:9"
    );
    // Its master has a new master itself.
    assert_eq!(
        told(1, &others, &was(Role::ReplicaOf(addr(2)))),
        "replica of 10.0.0.1:3"
    );
    // The sentinels were reset while the server was down.
    let master_of = |name: &str| Before {
        master_of: Some(name.to_owned()),
        ..was(Role::Master)
    };
    assert_eq!(told(1, &others, &master_of("h")), "replica of 10.0.0.1:5");
    assert_eq!(told(1, &others, &master_of("gone")), "master");
}

#[test]
fn of_several_groups_the_one_that_it_leads_or_followed_counts() {
    let left = group("a", 9, 2, &[1]);
    let leads = [vec![left.clone(), group("b", 3, 1, &[4])]];
    assert_eq!(told(1, &leads, &was(Role::Master)), "master");
    let follows = [vec![left, group("b", 3, 5, &[1, 4])]];
    assert_eq!(
        told(1, &follows, &was(Role::ReplicaOf(addr(4)))),
        "replica of 10.0.0.1:5"
    );
}

/// Generates a history of masters, of which each sentinel knows a part: a majority knew each change
/// before the next one. Whichever sentinels answer, the server starts in the role of the last
/// change that they know, and never as a master that has been replaced.
#[test]
fn no_replaced_master_starts_as_a_master() {
    for seed in 0..20_000 {
        let mut random = SplitMix64::new(seed);
        let mut below = |end: usize| usize::try_from(random.below(end as u64)).unwrap();
        let sentinels = 1 + below(7);
        let servers = 2 + below(3);
        let ports = || (1..=servers).map(|port| u16::try_from(port).unwrap());
        let changes = 1 + below(5);
        let masters: Vec<u16> = (0..changes)
            .map(|_| ports().nth(below(servers)).unwrap())
            .collect();
        // This many sentinels may have missed the last change.
        let late = below(sentinels.div_ceil(2));
        let mut answers: Vec<Vec<Group>> = (0..sentinels)
            .map(|sentinel| {
                let known = match sentinel < late {
                    true => below(changes),
                    false => changes - 1,
                };
                let master = masters[known];
                let replicas: Vec<u16> = ports().filter(|port| *port != master).collect();
                vec![group("g", known as u64 + 1, master, &replicas)]
            })
            .collect();
        for _ in 0..below(sentinels) {
            let gone = below(answers.len());
            answers.remove(gone);
        }
        let role = match below(2) {
            0 => Role::Master,
            _ => Role::ReplicaOf(addr(2)),
        };
        let before = was(role);
        let decision = told(sentinels, &answers, &before);
        answers.reverse();
        assert_eq!(decision, told(sentinels, &answers, &before), "seed {seed}");
        if answers.len() <= sentinels / 2 {
            assert!(decision.starts_with('?'), "seed {seed}: {decision}");
            continue;
        }
        let last = masters[changes - 1];
        let expected = match last {
            1 => "master".to_owned(),
            last => format!("replica of {}", addr(last)),
        };
        assert_eq!(decision, expected, "seed {seed}");
    }
}
