//! Functions, scripts that were only seen in `EVAL`, and killing either.

use codis_bed::process::Signal;
use codis_core::epoch::Epoch;

use super::harness::{Fixture, Server, Text, key_on, patient, spread, wait_for};

const LIBRARY: &str = "#!lua name=lib\n\
    redis.register_function('add', function(keys) return redis.call('INCR', keys[1]) end)";
const SCRIPT: &str = "return 1";
const NAME: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

fn start(args: &[&str]) -> ([Server; 2], Fixture) {
    let servers = [(); 2].map(|()| Server::start(args));
    let fixture = Fixture::online(patient(), &servers.each_ref());
    (servers, fixture)
}

fn with_library(servers: &[Server; 2]) -> [bool; 2] {
    let has = |server: &Server| server.run(&["FUNCTION", "LIST"]).text().contains("add");
    servers.each_ref().map(has)
}

#[codis_bed::test]
fn functions_change_on_every_master() {
    let (servers, fixture) = start(&[]);
    let mut client = fixture.client();
    assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "lib");
    for n in 0..2 {
        assert_eq!(client.text(&["FCALL", "add", "1", &key_on(n, 2, 0)]), "1");
    }
    for words in [
        &["FUNCTION", "LOAD", LIBRARY][..],
        &["FUNCTION", "LOAD", "no library"],
        &["FUNCTION", "DELETE", "other"],
        &["FUNCTION", "DELETE"],
        &["FUNCTION", "LIST", "WITHCODE"],
        &["FUNCTION", "STATS"],
        &["FUNCTION", "DUMP"],
    ] {
        assert_eq!(client.run(words), servers[0].run(words), "{words:?}");
    }
    client.send(&["FUNCTION", "DUMP"]);
    let dump = client.try_read_raw().unwrap();
    assert_eq!(client.text(&["FUNCTION", "DELETE", "lib"]), "OK");
    assert_eq!(with_library(&servers), [false; 2]);
    client.send_raw(&[b"*3\r\n$8\r\nFUNCTION\r\n$7\r\nRESTORE\r\n", &dump[..]].concat());
    assert_eq!(client.read().text(), "OK");
    assert_eq!(with_library(&servers), [true; 2]);
    assert_eq!(client.text(&["FUNCTION", "FLUSH"]), "OK");
    assert_eq!(with_library(&servers), [false; 2]);
}

#[codis_bed::test]
fn the_receipt_of_a_migration_is_neither_loaded_nor_restored() {
    let (servers, fixture) = start(&[]);
    let receipt = "#!lua name=codis_copy_receipt\n\
                   redis.register_function('codis_copy_receipt', function() return 1 end)";
    let mut first = servers[0].client();
    for code in [receipt, LIBRARY] {
        first.run(&["FUNCTION", "LOAD", code]);
    }
    first.send(&["FUNCTION", "DUMP"]);
    let dump = first.try_read_raw().unwrap();
    assert_eq!(first.text(&["FUNCTION", "DELETE", "lib"]), "OK");
    let mut client = fixture.client();
    client.send_raw(&[b"*3\r\n$8\r\nFUNCTION\r\n$7\r\nRESTORE\r\n", &dump[..]].concat());
    assert_eq!(client.read().text(), "OK");
    let other = receipt.replacen("codis_copy_receipt", "other", 1);
    assert!(
        client
            .text(&["FUNCTION", "LOAD", &other])
            .contains("is reserved")
    );
    let refusal = client.text(&["FUNCTION", "LOAD", "REPLACE", receipt]);
    assert!(refusal.contains("is reserved"), "{refusal}");
    for server in &servers {
        let list = server.run(&["FUNCTION", "LIST"]).text();
        assert!(list.contains("add") && !list.contains("receipt"), "{list}");
    }
}

#[codis_bed::test]
fn the_advice_after_a_partial_change_of_functions_works() {
    let (servers, fixture) = start(&[]);
    let mut client = fixture.client();
    let refuse = |n| servers[1].run(&["CONFIG", "SET", "min-replicas-to-write", n]);
    let partial = "-ERR not every group has run the command: group 2";
    refuse("1");
    let reply = client.text(&["FUNCTION", "LOAD", LIBRARY]);
    assert!(
        reply.starts_with(partial) && reply.contains("with REPLACE"),
        "{reply}"
    );
    assert_eq!(with_library(&servers), [true, false]);
    refuse("0");
    assert_eq!(
        client.text(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]),
        "lib"
    );
    assert_eq!(with_library(&servers), [true; 2]);

    refuse("1");
    let reply = client.text(&["FUNCTION", "DELETE", "lib"]);
    assert!(
        reply.starts_with(partial) && reply.contains("Repeat it"),
        "{reply}"
    );
    refuse("0");
    assert_eq!(client.text(&["FUNCTION", "DELETE", "lib"]), "OK");
    assert_eq!(with_library(&servers), [false; 2]);
}

#[codis_bed::test]
fn a_group_that_gets_its_first_slot_during_a_load_gets_the_library() {
    let servers = [(); 2].map(|()| Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&servers[0]]);
    let mut slots = spread(&[&servers[0]], 0);
    slots[1].locked = true;
    fixture.fill(&slots).unwrap();
    let mut client = fixture.client();
    client.send(&["FUNCTION", "LOAD", LIBRARY]);
    assert!(client.is_silent_for(std::time::Duration::from_millis(100)));
    fixture.fill(&spread(&servers.each_ref(), 0)).unwrap();
    assert_eq!(client.read().text(), "lib");
    assert_eq!(with_library(&servers), [true; 2]);
}

#[codis_bed::test]
fn a_script_of_eval_can_be_called_by_name_on_any_group() {
    let (servers, fixture) = start(&[]);
    let (here, there) = (key_on(0, 2, 0), key_on(1, 2, 0));
    let has = |server: &Server| server.run(&["SCRIPT", "EXISTS", NAME]).text() == "1";
    let mut client = fixture.client();
    assert!(
        client
            .text(&["EVALSHA", NAME, "0"])
            .starts_with("-NOSCRIPT")
    );
    assert_eq!(client.text(&["EVAL", SCRIPT, "1", &here]), "1");
    assert!(!has(&servers[1]), "no client has used its name");
    // The later request for the same key forbids a retry after NOSCRIPT.
    servers[1].signal(Signal::STOP);
    client.send(&["EVALSHA", NAME, "1", &there]);
    client.send(&["INCR", &there]);
    servers[1].signal(Signal::CONT);
    assert_eq!([client.read().text(), client.read().text()], ["1", "1"]);

    let next = Server::start(&[]);
    let mut slots = spread(&[&servers[0], &next], 0);
    for slot in &mut slots {
        slot.backend_addr_epoch = Epoch(2);
    }
    fixture.fill(&slots).unwrap();
    wait_for("the new master has it", || has(&next));

    assert_eq!(client.text(&["SCRIPT", "FLUSH"]), "OK");
    assert_eq!(client.text(&["SCRIPT", "EXISTS", NAME]), "0");
    assert_eq!(client.text(&["EVAL_RO", SCRIPT, "1", &here]), "1");
    assert_eq!(fixture.client().text(&["SCRIPT", "EXISTS", NAME]), "1");
}

#[codis_bed::test]
fn a_script_is_killed_on_whichever_master_runs_it() {
    let (servers, fixture) = start(&["--busy-reply-threshold", "10"]);
    let (mut client, mut other) = (fixture.client(), fixture.client());
    for kind in ["SCRIPT", "FUNCTION"] {
        assert!(other.text(&[kind, "KILL"]).starts_with("-NOTBUSY"));
    }
    client.send(&["EVAL", "while true do end", "1", &key_on(1, 2, 0)]);
    wait_for("it runs", || {
        servers[1].run(&["PING"]).text().starts_with("-BUSY")
    });
    assert_eq!(other.text(&["SCRIPT", "KILL"]), "OK");
    let reply = client.read().text();
    assert!(reply.contains("Script killed by user"), "{reply}");
}
