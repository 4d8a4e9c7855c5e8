//! A user does not learn the keys and channels of others.

use codis_core::api::Slot;
use codis_core::units::TimeSpan;

use super::*;

const APP: &str = "user app on >pw ~app:* &app:* &__key* +@all";

fn sorted(text: &str) -> Vec<&str> {
    let mut words: Vec<&str> = text.split_whitespace().collect();
    words.sort_unstable();
    words
}

#[codis_bed::test]
fn listings_have_only_the_keys_of_the_user() {
    let product = WithUsers::start(APP);
    let (mut admin, mut app) = (product.login("admin"), product.login("app"));
    for db in [0, PINNED] {
        let select = format!("SELECT {db}");
        expect(&mut admin, &[(&select, "OK")]);
        for number in 0..100 {
            run(&mut admin, &format!("SET other:{number} v"));
        }
        expect(&mut app, &[(&select, "OK"), ("RANDOMKEY", "(nil)")]);
        expect(&mut app, &[("MSET app:1 v app:2 v", "OK")]);
        assert_eq!(sorted(&run(&mut app, "KEYS *")), ["app:1", "app:2"]);
        let page = run(&mut app, "SCAN 0 COUNT 1000");
        assert_eq!(sorted(&page), ["0", "app:1", "app:2"]);
        expect(&mut app, &[("RANDOMKEY", "app:..."); 5]);
        assert_eq!(sorted(&run(&mut admin, "KEYS *")).len(), 102);
    }
    for line in [
        "MULTI",
        "KEYS *1",
        "SCAN 0 MATCH *2 COUNT 1000",
        "RANDOMKEY",
    ] {
        run(&mut app, line);
    }
    let replies = run(&mut app, "EXEC");
    assert!(replies.starts_with("app:1 0 app:2 "), "{replies}");
    assert!(!replies.contains("other"), "{replies}");
}

/// Redis has no `SLOTSSCAN`, so the server gets its `SCAN` under that name. That takes the slot as
/// its cursor, and slot 0 starts a scan.
#[codis_bed::test]
fn slotsscan_has_only_the_keys_of_the_user() {
    let product = WithUsers::start(APP);
    let server = Server::start(&["--rename-command", "SCAN", "SLOTSSCAN"]);
    server.run(&["MSET", "app:1", "v", "other", "v"]);
    let slot = Slot {
        pinned: vec![PINNED],
        ..crate::harness::slot(0, 3, &server.addr(), 1)
    };
    product.proxy.fill(&[slot]).unwrap();
    let line = "SLOTSSCAN 0 COUNT 100";
    let all = run(&mut product.login("admin"), line);
    assert_eq!(sorted(&all), ["0", "app:1", "other"]);
    expect(&mut product.login("app"), &[(line, "0 app:1")]);
}

#[codis_bed::test]
fn notifications_and_broadcasts_name_only_the_keys_of_the_user() {
    let product = WithUsers::start(&format!("{APP}\nuser one on >pw ~* +@all db=0"));
    for server in &product.servers {
        server.run(&["CONFIG", "SET", "notify-keyspace-events", "EA"]);
    }
    let mut subscriber = product.login("app");
    run(&mut subscriber, "SUBSCRIBE __keyevent@0__:set");
    let (mut tracker, mut one) = (product.login("app"), product.login("one"));
    let bcast = "CLIENT TRACKING ON BCAST";
    expect(&mut tracker, &[("HELLO 3", "server..."), (bcast, "OK")]);
    let refusal = "-NOPERM BCAST reports the keys of all databases...";
    expect(&mut one, &[("HELLO 3", "server..."), (bcast, refusal)]);
    expect(&mut one, &[("CLIENT TRACKING ON", "OK")]);

    // One server has both keys, so the first would be reported first.
    let writes = [("SET other:{t} v", "OK"), ("SET app:{t} v", "OK")];
    expect(&mut product.login("admin"), &writes);
    let message = subscriber.read().text();
    assert_eq!(message, "message __keyevent@0__:set app:{t}");
    assert_eq!(tracker.read().text(), "invalidate app:{t}");
}

#[codis_bed::test]
fn pubsub_shows_only_the_channels_of_the_user() {
    let product = WithUsers::start(APP);
    let mut subscriber = product.login("admin");
    for name in ["app:1", "other"] {
        run(&mut subscriber, &format!("SUBSCRIBE {name}"));
        run(&mut subscriber, &format!("SSUBSCRIBE {name}"));
    }
    let steps = [
        ("PUBSUB CHANNELS", "app:1"),
        ("PUBSUB SHARDCHANNELS", "app:1"),
        ("PUBSUB NUMSUB app:1 other", "app:1 1 other 0"),
    ];
    expect(&mut product.login("app"), &steps);
}

#[codis_bed::test]
fn the_slow_log_hides_the_arguments_of_others_and_all_passwords() {
    let settings = Settings {
        slowlog_log_slower_than: TimeSpan::from_nanos(0),
        ..settings()
    };
    let product = WithUsers::with(settings, APP);
    let mut admin = product.login("admin");
    run(&mut admin, "SET other value");
    run(&mut admin, "ACL SETUSER new >s3cret");
    let all = run(&mut admin, "SLOWLOG GET");
    assert!(all.contains("SET other value"), "{all}");
    assert!(!all.contains("s3cret"), "{all}");
    let limited = run(&mut product.login("app"), "SLOWLOG GET");
    assert!(limited.contains("SET (redacted) (redacted)"), "{limited}");
}
