//! A database whose slots are all on one group, and the check before it is sharded.

use codis_core::api::{RiskReport, Slot};
use codis_core::resp::Value;

use super::harness::{Client, Fixture, Server, pipeline, settings, slot, spread};
use super::http::ask;

fn start(servers: &[&Server]) -> (Fixture, Client) {
    let mut slots = spread(servers, 0);
    slots[0] = Slot {
        pinned: vec![3],
        ..slot(0, 1, &servers[0].addr(), 0)
    };
    slots[1] = Slot {
        pinned: vec![4],
        ..slot(1, 1, &servers[0].addr(), 0)
    };
    let mut settings = settings();
    settings.proxy_allow_flush = true;
    let fixture = Fixture::serving(settings, &slots);
    let client = fixture.client();
    (fixture, client)
}

/// Returns the rows of the check, and resets it.
fn take_rows(fixture: &Fixture) -> String {
    let post = |what: &str| -> RiskReport {
        let path = format!("/api/proxy/db/{what}/{}", fixture.xauth());
        serde_json::from_value(ask(&fixture.admin(), "POST", &path, "", b"").json()).unwrap()
    };
    let rows = post("check").requests.into_iter();
    let mut rows = Vec::from_iter(rows.map(|it| {
        assert_eq!(it.client, "127.0.0.1 app");
        format!("{:?} {} {} x{}", it.risk, it.db, it.command, it.count)
    }));
    assert!(post("recheck").requests.is_empty());
    rows.sort();
    rows.join("; ")
}

/// Sessions, and what the check lists for each.
const SESSIONS: [(&str, &str); 23] = [
    (
        "SET a 1; MGET a b; MSET a 1 b 2; DEL a b; SUNIONSTORE c a b",
        "",
    ),
    ("BLPOP a b 0.01; XREAD STREAMS a b 0 0; SCAN 0; DBSIZE", ""),
    (
        "WATCH {t}a; MULTI; SET {t}a 1; RENAME {t}a {t}b; PING; EXEC",
        "",
    ),
    (
        "SELECT 3; SMOVE a b m; EVAL return(1) 2 a b; MULTI; GET a; GET b; EXEC",
        "",
    ),
    ("MULTI; GET a; DISCARD; RENAME a", ""),
    ("SMOVE a b m; SMOVE a b m", "Fails 0 SMOVE x2"),
    ("SELECT 5; MSETNX a 1 b 2", "Fails 5 MSETNX x1"),
    ("PING; BLMOVE a b LEFT LEFT 0.01", "Fails 0 BLMOVE x1"),
    ("SORT a BY w_*", "Fails 0 SORT x1"),
    (
        "MULTI; GET a; DEL b; GET c; EXEC",
        "Fails 0 MULTI (GET, DEL) x1",
    ),
    ("MULTI; MGET a b; EXEC", "Fails 0 MULTI (MGET) x1"),
    ("WATCH a; MULTI; GET b; EXEC", "Fails 0 MULTI (GET) x1"),
    ("WATCH a; WATCH b; UNWATCH", "Fails 0 WATCH x1"),
    (
        "SELECT 3; MULTI; GET a; SELECT 0; GET a; EXEC",
        "Fails 0 MULTI (GET) x1",
    ),
    (
        "SELECT 3; MOVE a 0; SWAPDB 0 3",
        "Fails 3 MOVE x1; Fails 3 SWAPDB x1",
    ),
    ("MULTI; SET a 1; SELECT 5; SET a 2; EXEC", ""),
    (
        "WATCH a; SELECT 3; MULTI; GET a; EXEC",
        "Fails 0 MULTI (GET) x1",
    ),
    ("SWAPDB 3 4", "Fails 0 SWAPDB x1"),
    (
        "SELECT 3; MULTI; SWAPDB 3 4; EXEC",
        "Fails 3 MULTI (SWAPDB) x1",
    ),
    ("MULTI; GET a; GET b; DISCARD", "Fails 0 MULTI (GET) x1"),
    ("MULTI; SCRIPT EXISTS a; EXEC", "Fails 0 MULTI (SCRIPT) x1"),
    ("MULTI; DBSIZE; EXEC", "Fails 0 MULTI (DBSIZE) x1"),
    (
        "EVAL return(1) 1 a; FCALL f 0; EVAL_RO return(1) 2 a b",
        "Fails 0 EVAL_RO x1; Script 0 EVAL x1; Script 0 FCALL x1",
    ),
];

#[codis_bed::test]
fn the_check_lists_what_needs_one_group_and_nothing_else() {
    let server = Server::start(&[]);
    let (fixture, _) = start(&[&server]);
    for (session, rows) in SESSIONS {
        let lines = ["CLIENT SETNAME app"]
            .into_iter()
            .chain(session.split("; "));
        let replies = pipeline(&mut fixture.client(), &Vec::from_iter(lines));
        assert!(!replies.concat().contains("CROSSSLOT"), "{replies:?}");
        assert_eq!(take_rows(&fixture), rows, "{session}");
    }
}

#[codis_bed::test]
fn one_group_runs_in_a_transaction_what_concerns_all_keys() {
    let (server, single) = (Server::start(&[]), Server::start(&[]));
    let (_fixture, client) = start(&[&server]);
    let session = "SET a 1; MULTI; DBSIZE; KEYS *; RANDOMKEY; SCAN 0; SCRIPT LOAD return(1); \
                   EXEC; SWAPDB 0 5; GET a; SWAPDB 5 3; SELECT 3; GET a; MULTI; SWAPDB 3 0; \
                   SELECT 0; EVAL return(redis.call('incr','a')) 0; FLUSHDB; EXEC; DBSIZE";
    let replies = |mut client: Client| -> Vec<Value> {
        let run = |line: &str| client.run(&Vec::from_iter(line.split(' ')));
        session.split("; ").map(run).collect()
    };
    assert_eq!(replies(client), replies(single.client()));
}

#[codis_bed::test]
fn a_refusal_names_a_pinned_database_in_which_the_request_works() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let (_fixture, mut client) = start(&servers.each_ref());
    let [a, b] = [0, 1].map(|it| super::harness::key_on(it, 2, 0));
    let smove = format!("SMOVE {a} {b} m");
    let replies = pipeline(&mut client, &[&smove, "MULTI", "DBSIZE", "DISCARD"]);
    assert!(replies[0].starts_with("-CROSSSLOT Keys in request don't hash to the same slot: "));
    for error in [&replies[0], &replies[2]] {
        assert!(error.contains("such as database 3 "), "{error}");
    }
    assert_eq!(pipeline(&mut client, &["SELECT 3", &smove]), ["OK", "0"]);
}
