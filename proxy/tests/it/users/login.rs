//! Logins, their limits, and the `ACL` command.

use codis_core::units::TimeSpan;

use super::*;
use crate::harness::wait_for;

const NO_AUTH: &str = "-NOAUTH Authentication required.";
const WRONG: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

#[codis_bed::test]
fn clients_log_in_as_in_redis() {
    let product = WithUsers::start("user app on >pw ~* +@all\nuser gone off >pw +@all");
    let mut client = product.proxy.client();
    let steps = [
        ("GET k", NO_AUTH),
        ("ACL WHOAMI", NO_AUTH),
        ("HELLO 3", "-NOAUTH HELLO must be called..."),
        ("AUTH pw", WRONG),
        ("AUTH default pw", WRONG),
        ("AUTH gone pw", WRONG),
        ("AUTH app pw more", "-ERR syntax error"),
        ("AUTH app pw", "OK"),
        ("AUTH admin wrong", WRONG),
        ("HELLO 3 AUTH admin wrong", WRONG),
        ("ACL WHOAMI", "app"),
        ("HELLO 3 AUTH admin pw", "server redis..."),
        ("ACL WHOAMI", "admin"),
    ];
    expect(&mut client, &steps);
    assert!(run(&mut client, "CLIENT INFO").contains(" cmd=client|info user=admin "));
    expect(&mut client, &[("RESET", "RESET"), ("PING", NO_AUTH)]);
    assert_eq!(product.metric("login_failures_total"), 5);
}

#[codis_bed::test]
fn session_auth_is_the_password_of_the_default_user() {
    let settings = Settings {
        session_auth: "new".to_owned(),
        session_auth_previous: "old".to_owned(),
        ..settings()
    };
    let product = WithUsers::with(settings, "");
    let mut client = product.proxy.client();
    expect(&mut client, &[("AUTH old", "OK"), ("SET k v", "OK")]);
    product.load("user default on nopass %R~* +@all");
    expect(&mut client, &[("GET k", "v"), ("SET k w", NO_KEY)]);
    let steps = [
        ("GET k", NO_AUTH),
        ("AUTH other", WRONG),
        ("AUTH new", "OK"),
        ("ACL WHOAMI", "default"),
    ];
    expect(&mut product.proxy.client(), &steps);
}

#[codis_bed::test]
fn an_open_default_user_has_its_rules_and_no_login_limits() {
    let product = WithUsers::start("user default on nopass ~open +@all");
    let mut client = product.proxy.client();
    assert_eq!(client.text(&["SET", "open", &"v".repeat(200_000)]), "OK");
    let steps = [
        ("GET other", NO_KEY),
        ("AUTH pw", "-ERR AUTH <password> called without any..."),
        ("AUTH admin pw", "OK"),
        ("GET other", "(nil)"),
        ("RESET", "RESET"),
        ("GET other", NO_KEY),
    ];
    expect(&mut client, &steps);
}

#[codis_bed::test]
fn acl_describes_users_and_changes_none() {
    let product = WithUsers::start("user app on >pw ~app:* +get");
    let mut admin = product.login("admin");
    let refusal = "-ERR the users of a proxy cannot be changed or saved by a command: edit...";
    let steps = [
        ("ACL USERS", "admin app default"),
        ("ACL LIST", "user admin on #30c952fa..."),
        ("ACL GETUSER app", "flags on passwords 30c952fa..."),
        ("ACL GETUSER other", "(nil)"),
        ("ACL CAT", "keyspace read write..."),
        ("ACL DRYRUN app GET app:1", "OK"),
        (
            "ACL DRYRUN app GET k",
            "User app has no permissions to access the 'k' key",
        ),
        ("ACL DRYRUN other GET k", "-ERR User 'other' not found"),
        ("ACL DRYRUN app WHAT", "-ERR Command 'WHAT' not found"),
        ("ACL DRYRUN app GET", "-ERR wrong number of arguments..."),
        ("ACL HELP", "ACL <subcommand>..."),
        ("ACL LOG 1 2", "-ERR unknown subcommand or wrong number..."),
        ("ACL SETUSER app +set", refusal),
        ("ACL DELUSER app", refusal),
        ("ACL SAVE", refusal),
    ];
    expect(&mut admin, &steps);
    assert_eq!(run(&mut admin, "ACL GENPASS").len(), 64);
    let denied = "-NOPERM User app has no permissions to run the 'acl|list' command";
    expect(&mut product.login("app"), &[("ACL LIST", denied)]);
}

#[codis_bed::test]
fn the_log_has_refusals_without_passwords_and_is_bounded() {
    let product = WithUsers::start("user app on >pw ~app:* +@all");
    let (mut admin, mut app) = (product.login("admin"), product.login("app"));
    for line in ["AUTH s3cret", "GET k", "GET k", "MULTI", "GET j", "DISCARD"] {
        run(&mut app, line);
    }
    let log = admin.run(&["ACL", "LOG"]);
    let entries: Vec<String> = log.as_array().unwrap().iter().map(Text::text).collect();
    let starts = [
        "count 1 reason key context multi object j username app ",
        "count 2 reason key context toplevel object k username app ",
        "count 1 reason auth context toplevel object AUTH username default ",
    ];
    assert_eq!(entries.len(), starts.len());
    for (entry, start) in entries.iter().zip(starts) {
        assert!(entry.starts_with(start), "{entry}");
        assert!(!entry.to_lowercase().contains("s3cret"), "{entry}");
    }
    assert!(entries[1].contains(" cmd=get user=app "), "{entries:?}");
    assert_eq!(product.metric("acl_denials_total"), 3);

    for number in 0..200 {
        let key = format!("{number}{}", "k".repeat(10_000));
        assert_eq!(app.text(&["GET", &key]), NO_KEY);
    }
    let log = admin.run(&["ACL", "LOG", "1000"]);
    assert_eq!(log.as_array().unwrap().len(), 128);
    assert!(log.text().len() < 128 * 2048);
    expect(&mut admin, &[("ACL LOG RESET", "OK"), ("ACL LOG", "")]);
}

#[codis_bed::test]
fn requests_before_the_login_are_small() {
    let product = WithUsers::start("");
    for (request, reason) in [
        ("*11\r\n", "unauthenticated multibulk length"),
        (
            "*2\r\n$4\r\nAUTH\r\n$16385\r\n",
            "unauthenticated bulk length",
        ),
    ] {
        let mut client = product.proxy.client();
        client.send_raw(request.as_bytes());
        let expected = format!("-ERR Protocol error: {reason}");
        assert_eq!(client.read().text(), expected);
        expect_closed(&mut client);
    }
    let mut client = product.proxy.client();
    client.send_raw(b"AUTH admin pw\r\n*11\r\n");
    client.send_raw(("$3\r\nDEL\r\n".repeat(11)).as_bytes());
    assert_eq!([client.read().text(), client.read().text()], ["OK", "0"]);
}

#[codis_bed::test]
fn replies_before_the_login_do_not_pile_up() {
    let product = WithUsers::start("");
    let mut client = product.proxy.client();
    // One read takes all of it, and the replies exceed 256 KiB.
    client.send_raw("A\n".repeat(8100).as_bytes());
    let replies = std::iter::from_fn(|| client.try_read());
    let error = "-ERR Protocol error: too many unread replies before login";
    assert_eq!(replies.last().unwrap().text(), error);
}

#[codis_bed::test]
fn a_connection_is_closed_after_16_failed_logins() {
    let product = WithUsers::start("");
    let mut client = product.proxy.client();
    let guesses = "AUTH admin guess\r\n".repeat(16) + "AUTH admin pw\r\n";
    client.send_raw(guesses.as_bytes());
    for _ in 0..16 {
        assert_eq!(client.read().text(), WRONG);
    }
    expect_closed(&mut client);
    assert_eq!(product.metric("login_disconnects_total"), 1);
}

#[codis_bed::test]
fn a_connection_that_does_not_log_in_is_closed() {
    let impatient = Settings {
        session_auth_timeout: TimeSpan::from_millis(300),
        ..settings()
    };
    let with_users = WithUsers::with(impatient.clone(), "user default on >pw +@all");
    let password = Settings {
        session_auth: "pw".to_owned(),
        ..impatient
    };
    let with_password = Fixture::online(password, &[&with_users.servers[0]]);
    for proxy in [&with_users.proxy, &with_password] {
        let mut member = proxy.client();
        // A slow test may miss the deadline itself.
        while member.try_run(&["AUTH", "pw"]).is_none() {
            member = proxy.client();
        }
        let (mut silent, mut busy) = (proxy.client(), proxy.client());
        wait_for("RESET does not extend the deadline", || {
            busy.try_run(&["RESET"]).is_none()
        });
        expect_closed(&mut silent);
        expect(&mut member, &[("PING", "PONG"), ("RESET", "RESET")]);
        expect_closed(&mut member);
    }
}
