//! Changes of the file, and what they mean for open connections.

use super::*;
use crate::daemon::Place;
use crate::harness::wait_for;

const APP: &str = "user app on >pw ~k:* +@all";

#[codis_bed::test]
fn a_changed_file_is_loaded_and_a_bad_one_is_not() {
    let product = WithUsers::start(APP);
    let (mut admin, mut app) = (product.login("admin"), product.login("app"));
    let is_stale = || product.metric("acl_file_stale") == 1;
    std::fs::write(product.file(), "").unwrap();
    wait_for("the empty file is reported", is_stale);
    expect(&mut app, &[("GET k:1", "(nil)"), ("GET j", NO_KEY)]);

    product.write(&format!("{APP} ~j"));
    wait_for("the new rule applies", || run(&mut app, "GET j") == "(nil)");
    assert!(!is_stale());

    product.write("user app on >s3cret ~* +nothing");
    let error = run(&mut admin, "ACL LOAD");
    assert!(error.contains("users.acl:2: Error in applying"), "{error}");
    assert!(is_stale() && !error.contains("s3cret"), "{error}");
    let reported = product.proxy.proxy().control.stats(0).users_error;
    assert!(reported.contains("users.acl:2"), "{reported}");
    std::fs::remove_file(product.file()).unwrap();
    let missing = "-ERR Error loading ACLs, opening file...";
    expect(&mut admin, &[("ACL LOAD", missing)]);
    expect(&mut app, &[("GET j", "(nil)"), ("GET i", NO_KEY)]);
    product.login("app");
}

#[codis_bed::test]
fn connections_that_lose_what_they_use_are_closed() {
    let line = |name: &str, rules: &str| format!("user {name} on >pw +@all {rules}\n");
    let all = ["deleted", "disabled", "narrowed"].map(|name| line(name, "~a ~b &a &b"));
    let product = WithUsers::start(&all.concat());
    let start = |user: &str, line: &str| {
        let mut client = product.login(user);
        send(&mut client, line);
        if !line.starts_with("BLPOP") {
            client.read();
        }
        client
    };
    let mut closed = [
        start("deleted", "PING"),
        start("deleted", "BLPOP a 0"),
        start("deleted", "SUBSCRIBE a"),
        start("disabled", "PING"),
        start("narrowed", "BLPOP b 0"),
        start("narrowed", "SUBSCRIBE b"),
        start("narrowed", "SSUBSCRIBE b"),
        start("narrowed", "PSUBSCRIBE b"),
    ];
    let mut idle = start("narrowed", "GET b");
    let mut blocked = start("narrowed", "BLPOP a 0");
    let mut subscriber = start("narrowed", "SUBSCRIBE a");
    let blocked_clients = &product.proxy.proxy().control.shared.blocked;
    let count = || blocked_clients.load(std::sync::atomic::Ordering::Relaxed);
    wait_for("three clients are blocked", || count() == 3);

    let narrowed = line("narrowed", "~a &a resetpass >other");
    product.load(&(line("disabled", "~* off") + &narrowed));
    closed.iter_mut().for_each(expect_closed);
    wait_for("one client is blocked", || count() == 1);
    expect(&mut idle, &[("GET b", NO_KEY), ("PUBLISH a m", "1")]);
    assert_eq!(subscriber.read().text(), "message a m");
    expect(&mut idle, &[("RPUSH a x", "1")]);
    assert_eq!(blocked.read().text(), "a x");
}

#[codis_bed::test]
fn consumers_that_are_disabled_lose_no_element() {
    const ELEMENTS: usize = 60;
    let product = WithUsers::start(APP);
    let mut admin = product.login("admin");
    let blocked = &product.proxy.proxy().control.shared.blocked;
    let count = || blocked.load(std::sync::atomic::Ordering::Relaxed);
    for round in 0..20 {
        product.load(APP);
        let mut consumers: Vec<Client> = (0..ELEMENTS).map(|_| product.login("app")).collect();
        for consumer in &mut consumers {
            send(consumer, &format!("BLPOP k:{round} 0"));
        }
        wait_for("all are blocked", || count() == ELEMENTS);
        product.write(&format!("{APP} off"));
        let push = format!("RPUSH k:{round}{}", " x".repeat(ELEMENTS));
        let mut producer = product.login("admin");
        send(&mut producer, &push);
        expect(&mut admin, &[("ACL LOAD", "OK")]);
        producer.read();
        let served = consumers.iter_mut().filter_map(Client::try_read).count();
        wait_for("the other elements are in the list", || {
            run(&mut admin, &format!("LLEN k:{round}")) == (ELEMENTS - served).to_string()
        });
    }
}

#[codis_bed::test]
fn a_bad_file_fails_the_check_and_the_start() {
    let place = Place::new("proxy_acl_file = \"users.acl\"");
    let problem = |args: &[&str]| {
        let output = place.command(args).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        (!output.status.success()).then_some(text)
    };
    let missing = problem(&["--check-config"]).unwrap();
    assert!(missing.contains("opening file 'users.acl'"), "{missing}");
    std::fs::write(place.path("users.acl"), "user a on\nuser b >s3cret what").unwrap();
    for args in [&["--check-config"][..], &[]] {
        let text = problem(args).unwrap();
        assert!(text.contains("proxy_acl_file: users.acl:2"), "{text}");
        assert!(!text.contains("s3cret"), "{text}");
    }
    let saved = "\u{feff}# Applications\r\nuser a on >pw +@all\r\nuser b off";
    std::fs::write(place.path("users.acl"), saved).unwrap();
    assert_eq!(problem(&["--check-config"]), None);
}

#[codis_bed::test]
fn the_log_warns_once_of_an_open_default_user_and_of_failed_logins() {
    let server = Server::start(&[]);
    let place = Place::new("proxy_acl_file = \"users.acl\"");
    place.write_slots(&spread(&[&server], 0));
    std::fs::write(place.path("users.acl"), "user default on nopass +@all").unwrap();
    let _proxy = place.start(&["--fillslots=slots.json"]);
    place.wait_served();
    let mut client = place.client();
    expect(&mut client, &[("AUTH s3cret s3cret", "-WRONGPASS..."); 10]);
    expect(&mut client, &[("ACL LOAD", "OK")]);
    std::fs::write(place.path("users.acl"), "users").unwrap();
    expect(&mut client, &[("ACL LOAD", "-ERR users.acl:1..."); 2]);
    let stale = "the earlier rules stay in force";
    wait_for("the error is logged", || place.said().contains(stale));
    let log = place.said();
    for text in ["the default user needs no password", "failed login", stale] {
        assert_eq!(log.matches(text).count(), 1, "{text} in {log}");
    }
    assert!(!log.contains("s3cret"), "{log}");
}

#[codis_bed::test]
fn a_successor_needs_a_valid_file_and_new_logins() {
    let server = Server::start(&[]);
    let place = Place::new("proxy_acl_file = \"users.acl\"\nproxy_handover = \"handover.sock\"");
    place.write_slots(&spread(&[&server], 0));
    let users = format!("user default on nopass +ping\n{APP}");
    std::fs::write(place.path("users.acl"), &users).unwrap();
    let mut running = place.start(&["--fillslots=slots.json"]);
    place.wait_served();
    wait_for("it offers", || place.path("handover.sock").exists());
    let mut client = place.client();
    expect(&mut client, &[("AUTH app pw", "OK")]);

    std::fs::write(place.path("users.acl"), "users").unwrap();
    assert_eq!(place.start(&["--takeover"]).wait(), Some(1));
    expect(&mut client, &[("SET k:1 v", "OK")]);

    std::fs::write(place.path("users.acl"), &users).unwrap();
    let _successor = place.start(&["--takeover"]);
    assert_eq!(running.wait(), Some(0), "{}", place.said());
    expect_closed(&mut client);
    let steps = [
        ("GET k:1", "-NOPERM User default..."),
        ("AUTH app pw", "OK"),
        ("GET k:1", "v"),
    ];
    expect(&mut place.client(), &steps);
}
