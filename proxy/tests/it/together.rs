//! Keys in several slots, while one server has them all.

use codis_core::api::Slot;

use super::harness::{Fixture, Server, Text, key_on, patient, settings, slot, spread, wait_for};

const CROSSSLOT: &str = "-CROSSSLOT Keys in request don't hash to the same slot: put a common {tag} \
    in the keys, or use a pinned database (codis-admin db pin)";

fn crossing(fixture: &Fixture) -> String {
    let text = fixture.client().text(&["INFO", "proxy"]);
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("total_cross_slot_requests:"));
    line.unwrap().to_owned()
}

#[test]
fn a_product_of_one_group_needs_no_tags() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    client.text(&["SADD", "a", "x"]);
    client.text(&["SADD", "b", "y"]);
    assert_eq!(client.text(&["SUNIONSTORE", "c", "a", "b"]), "2");
    assert_eq!(client.text(&["SMOVE", "a", "b", "x"]), "1");
    client.text(&["RPUSH", "ids", "2", "1"]);
    client.text(&[
        "MSET", "weight_1", "5", "weight_2", "9", "name_1", "one", "name_2", "two",
    ]);
    let sort = ["SORT", "ids", "BY", "weight_*", "GET", "name_*"];
    assert_eq!(client.text(&sort), "one two");
    let script = "return redis.call('GET', KEYS[2])";
    assert_eq!(client.text(&["EVAL", script, "2", "a", "name_2"]), "two");
    assert_eq!(crossing(&fixture), "4");
    assert_eq!(client.text(&["SUNION", "{t}a", "{t}b"]), "");
    assert_eq!(crossing(&fixture), "4", "those are in one slot");
}

/// Each of the slots of such a request counts when routes change.
#[test]
fn a_slot_that_leaves_ends_it() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0]]);
    let mut client = fixture.client();
    client.text(&["SADD", "a", "x"]);
    client.text(&["SADD", "b", "y"]);
    let other = codis_core::slot::SlotId::of_key(b"b").get();
    let held = Slot {
        locked: true,
        ..slot(other, 1, &servers[0].addr(), 0)
    };
    fixture.fill(&[held]).unwrap();
    client.send(&["SUNIONSTORE", "c", "a", "b"]);
    assert!(
        client.is_silent_for(std::time::Duration::from_millis(200)),
        "it waits for the slot"
    );
    assert_eq!(servers[0].run(&["EXISTS", "c"]).text(), "0");
    fixture
        .fill(&[slot(other, 1, &servers[0].addr(), 0)])
        .unwrap();
    assert_eq!(client.read().text(), "2");
    let moving = Slot {
        migrate_from: servers[0].addr(),
        migrate_from_group_id: 1,
        ..slot(other, 2, &servers[1].addr(), 0)
    };
    fixture.fill(&[moving]).unwrap();
    assert_eq!(client.text(&["SUNION", "a", "b"]), CROSSSLOT);
    fixture
        .fill(&[slot(other, 2, &servers[1].addr(), 0)])
        .unwrap();
    assert_eq!(client.text(&["SUNION", "a", "b"]), CROSSSLOT);
    let weights = client.text(&["SORT", "a", "BY", "w_*"]);
    assert_eq!(weights, CROSSSLOT, "weights may be on either server");
}

/// Of two groups, each has pairs of slots that work together.
#[test]
fn keys_of_one_group_work_together() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let (a, near, far) = (key_on(0, 2, 0), key_on(0, 2, 1), key_on(1, 2, 0));
    client.text(&["SADD", &a, "x"]);
    client.text(&["SADD", &near, "y"]);
    assert_eq!(client.text(&["SINTERCARD", "2", &a, &near]), "0");
    assert_eq!(client.text(&["SUNION", &a, &far]), CROSSSLOT);
    // A replica that one of the slots has is not asked for the other.
    let replica = Server::start(&[]);
    replica.follow(&servers[0]);
    let mut slots = spread(&[&servers[0], &servers[1]], 0);
    slots[usize::from(codis_core::slot::SlotId::of_key(a.as_bytes()).get())].replica_groups =
        vec![vec![replica.addr()]];
    fixture.fill(&slots).unwrap();
    wait_for("the replica is read", || {
        client.text(&["SMEMBERS", &a]);
        replica
            .run(&["INFO", "commandstats"])
            .text()
            .contains("cmdstat_smembers")
    });
    assert_eq!(client.text(&["SDIFF", &a, &near]), "x");
    let asked = replica.run(&["INFO", "commandstats"]).text();
    assert!(!asked.contains("cmdstat_sdiff"), "{asked}");
}
