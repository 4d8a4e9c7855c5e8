//! Keys in several slots, while one server has them all.

use codis_core::api::Slot;
use codis_core::slot::SlotId;
use codis_core::units::TimeSpan;

use super::harness::{
    Fixture, ONE_GROUP, Server, Text, key_on, patient, settings, slot, spread, wait_for,
};

pub(crate) const CROSSSLOT: &str = "-CROSSSLOT Keys in request don't hash to the same slot: put a \
    common {tag} in the keys, or use a pinned database (codis-admin db pin)";

fn crossing(fixture: &Fixture) -> String {
    let text = fixture.client().text(&["INFO", "proxy"]);
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("total_cross_slot_requests:"));
    line.unwrap().to_owned()
}

#[codis_bed::test]
fn a_product_of_one_group_needs_no_tags() {
    let [server] = ONE_GROUP.masters();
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
#[codis_bed::test]
fn a_slot_that_leaves_ends_it() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0]]);
    let mut client = fixture.client();
    client.text(&["SADD", "a", "x"]);
    client.text(&["SADD", "b", "y"]);
    let other = SlotId::of_key(b"b").get();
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
    assert_eq!(client.text(&["SMOVE", "a", "b", "x"]), CROSSSLOT);
    let weights = client.text(&["SORT", "a", "BY", "w_*"]);
    assert_eq!(weights, CROSSSLOT, "weights may be on either server");
}

/// Of two groups, each has pairs of slots that work together.
#[codis_bed::test]
fn keys_of_one_group_work_together() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let (a, near, far) = (key_on(0, 2, 0), key_on(0, 2, 1), key_on(1, 2, 0));
    client.text(&["SADD", &a, "x"]);
    client.text(&["SADD", &near, "y"]);
    assert_eq!(client.text(&["SINTERCARD", "2", &a, &near]), "0");
    assert_eq!(client.text(&["SMOVE", &a, &far, "x"]), CROSSSLOT);
    // A replica that one of the slots has is not asked for the other.
    let replica = Server::start(&[]);
    replica.follow(&servers[0]);
    let mut slots = spread(&[&servers[0], &servers[1]], 0);
    slots[usize::from(SlotId::of_key(a.as_bytes()).get())].replica_groups =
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

/// Returns the form of the slot of `key` on `server`.
fn slot_of(key: &str, server: &Server, locked: bool) -> Slot {
    let id = SlotId::of_key(key.as_bytes()).get();
    Slot {
        locked,
        ..slot(id, 1, &server.addr(), 0)
    }
}

const PIPELINE: &[u8] = b"LMOVE a b LEFT LEFT\r\nRPUSH a late\r\n";

#[codis_bed::test]
fn a_request_that_waits_for_one_slot_is_not_overtaken_on_its_other_slot() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    fixture.fill(&[slot_of("b", &server, true)]).unwrap();
    let mut client = fixture.client();
    client.send_raw(PIPELINE);
    wait_for("the move waits", || crossing(&fixture) == "1");
    fixture.fill(&[slot_of("c", &server, true)]).unwrap();
    fixture.fill(&[slot_of("b", &server, false)]).unwrap();
    assert_eq!(client.read().text(), "(nil)");
    assert_eq!(client.read().text(), "1");
}

#[codis_bed::test]
fn requests_that_were_queued_before_a_hold_keep_their_order() {
    for is_released in [true, false] {
        let mut server = Server::start(&[]);
        server.kill();
        let mut with = patient();
        if !is_released {
            with.slot_wait_timeout = TimeSpan::from_secs(2);
        }
        let fixture = Fixture::online(with, &[&server]);
        let mut client = fixture.client();
        client.send_raw(PIPELINE);
        wait_for("both wait for the server", || crossing(&fixture) == "1");
        fixture.fill(&[slot_of("b", &server, true)]).unwrap();
        let server = Server::start_at(server.port, &[]);
        assert_eq!(fixture.client().text(&["EXISTS", "c"]), "0");
        if is_released {
            fixture.fill(&[slot_of("b", &server, false)]).unwrap();
            assert_eq!(client.read().text(), "(nil)");
            assert_eq!(client.read().text(), "1");
        } else {
            assert!(client.read().text().ends_with("locked for too long"));
            client.read();
            assert_eq!(client.text(&["SET", "c", "1"]), "OK");
        }
    }
}
