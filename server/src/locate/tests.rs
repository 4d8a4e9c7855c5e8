use codis_core::epoch::Epoch;

use super::*;

fn addr(text: &str) -> Addr {
    text.parse().unwrap()
}

fn binding(group: u32) -> Option<Binding> {
    Binding::parse(&format!("codis-group:demo:{group}:0000000000000001"))
}

/// Group N has the master `mN.x` with the id N1, and the replica `rN.x` with the id N2.
fn group(n: u32) -> Group {
    let (master, replica) = (addr(&format!("m{n}.x:1")), addr(&format!("r{n}.x:1")));
    let id = |last| Some(ServerId(u64::from(n) * 10 + last));
    Group {
        name: format!("demo-{n}"),
        roster: codis_core::identity::Roster {
            servers: BTreeMap::from([(master.clone(), id(1)), (replica.clone(), id(2))]),
            binding: binding(n),
        },
        master,
        epoch: Some(Epoch::ZERO),
        replicas: vec![replica],
        failing_over: false,
        voters: Some(1),
        has_seen_master: true,
        member_has_acks: None,
        master_ip: None,
    }
}

fn disk(id: u64, bound_to: Option<u32>) -> Disk {
    Disk {
        id: ServerId(id),
        binding: bound_to.and_then(binding),
        is_blank: false,
        hostname: "m1".to_owned(),
    }
}

fn at(disk: &Disk, here: &str, waited: u64) -> Result<Place, String> {
    let answers = [vec![group(1), group(2)]];
    locate(
        disk,
        &answers,
        &BTreeSet::from([addr(here)]),
        Duration::from_secs(waited),
    )
}

#[test]
fn a_server_keeps_its_place_at_the_address_of_another() {
    for here in ["m2.x:1", "r1.x:1"] {
        let place = at(&disk(11, Some(1)), here, 0).unwrap();
        assert_eq!(place.answers, [[group(1)]]);
        assert_eq!(place.own, BTreeSet::from([addr("m1.x:1")]));
        assert_eq!(
            (place.elsewhere, place.replaces),
            (Some(addr("m1.x:1")), None)
        );
    }
}

#[test]
fn only_a_blank_disk_or_one_of_the_group_replaces_a_server() {
    let blank = Disk {
        is_blank: true,
        ..disk(99, None)
    };
    for disk in [&blank, &disk(99, Some(1))] {
        let place = at(disk, "m1.x:1", 0).unwrap();
        assert_eq!(
            (place.replaces, place.binding),
            (Some(ServerId(11)), binding(1))
        );
    }
    for disk in [disk(99, None), disk(99, Some(2))] {
        let place = at(&disk, "m1.x:1", 99).unwrap();
        assert!(place.replaces.is_none() && place.own.is_empty() && place.answers == [[]]);
    }
    assert!(at(&blank, "m2.x:1", 34).is_err());
    assert_eq!(
        at(&blank, "m2.x:1", 35).unwrap().replaces,
        Some(ServerId(21))
    );
}

#[test]
fn no_server_opens_where_unbound_replicas_would_copy_it() {
    let mut unbound = group(2);
    unbound.roster.binding = None;
    let (answers, here) = ([vec![group(1), unbound]], BTreeSet::from([addr("m2.x:1")]));
    let refusal = locate(&disk(11, Some(1)), &answers, &here, Duration::MAX).unwrap_err();
    assert!(refusal.contains("demo-2 would copy"), "{refusal}");
}

#[test]
fn a_server_that_was_removed_while_it_was_down_follows_no_master() {
    let place = at(&disk(13, Some(1)), "old.x:1", 0).unwrap();
    assert_eq!(place.role(Role::Master), Role::ReplicaOf(parking()));
    assert!(place.binding.unwrap().is_revoked());
    assert!(!at(&disk(13, None), "old.x:1", 0).unwrap().is_removed);

    let mut outdated = group(1);
    let servers = &mut outdated.roster.servers;
    servers.insert(addr("old.x:1"), Some(ServerId(13)));
    let (answers, here) = ([vec![group(1)], vec![outdated]], [addr("old.x:1")].into());
    let after = |waited| locate(&disk(13, Some(1)), &answers, &here, waited);
    assert!(after(Duration::ZERO).unwrap_err().contains("disagree"));
    assert!(!after(DISAGREEMENT_MAX).unwrap().is_removed);
}
