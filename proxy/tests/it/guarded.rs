//! Sentinels that ask for a password, and proxies that have it or not.

use codis_core::model;
use codis_proxy::Settings;

use super::harness::{Client, Fixture, Server, settings, wait_for};
use super::http::get;
use super::sentinels::Sentinel;

const GROUP: &str = "codis-demo-1";
/// What the manual advises for the user of proxies, but for the words that a stock sentinel does
/// not know.
const RIGHTS: &str = "resetchannels -@all +ping +subscribe +info +sentinel|masters \
                      +sentinel|get-master-addr-by-name &+topology &+switch-master";
const RIGHTS_OURS: &str = "+sentinel|topology +sentinel|lease";

fn with_password(user: &str, password: &str) -> Settings {
    Settings {
        sentinel_auth_user: user.to_owned(),
        sentinel_auth_pass: password.to_owned(),
        ..settings()
    }
}

fn name_sentinels(fixture: &Fixture, sentinels: &[&Sentinel]) {
    let body = model::Sentinel {
        servers: sentinels.iter().map(|one| one.addr()).collect(),
        out_of_sync: false,
    };
    fixture.put_body("sentinels", &body).unwrap();
}

/// What a balancer and a person get from `/ready`.
fn ready(fixture: &Fixture) -> (u16, String) {
    let answer = get(fixture, "/ready");
    (answer.status, answer.text())
}

fn followed(fixture: &Fixture) -> bool {
    let text = get(fixture, "/metrics").text();
    text.contains("\ncodis_proxy_sentinels_followed 1\n")
}

/// Clients are served, so a balancer must not take the proxy out: all of them lose their sentinels
/// at the same time. A person must see it all the same.
#[codis_bed::test]
fn a_proxy_that_follows_no_sentinel_serves_and_says_so() {
    let server = Server::start(&[]);
    let sentinel = Sentinel::start_with(GROUP, &server, "requirepass s3cret");
    let fixture = Fixture::online(settings(), &[&server]);
    assert_eq!(ready(&fixture), (200, "ready\n".to_owned()));
    name_sentinels(&fixture, &[&sentinel]);
    wait_for("the reason is shown", || {
        ready(&fixture).1.contains("NOAUTH")
    });
    let (status, said) = ready(&fixture);
    assert_eq!(status, 200, "{said}");
    assert!(
        said.starts_with("ready\nfollows 0 of 1 sentinels"),
        "{said}"
    );
    let stats = fixture.stats().sentinels;
    assert!(
        stats.unfollowed[&sentinel.addr()].contains("NOAUTH"),
        "{stats:?}"
    );
    assert!(!followed(&fixture));
    assert_eq!(fixture.client().text(&["SET", "k", "v"]), "OK");
    name_sentinels(&fixture, &[]);
    assert_eq!(ready(&fixture), (200, "ready\n".to_owned()));
}

/// The failover of a guarded sentinel reaches a proxy that has no more rights than it needs: as
/// everybody, with a password, or as a user of its own.
#[codis_bed::test]
fn a_new_master_comes_from_a_guarded_sentinel() {
    type Start = fn(&str, &Server, &str) -> Sentinel;
    let stock: (Start, &str) = (Sentinel::start_with, "");
    let ours: (Start, &str) = (Sentinel::start_ours, RIGHTS_OURS);
    for ((start, more), user, password, who) in [
        (stock, "", "", "default on nopass"),
        (ours, "", "", "default on nopass"),
        (stock, "codis", "s3cret", "codis on >s3cret"),
        (ours, "", "s3cret", "default on >s3cret"),
    ] {
        let (master, replica) = (Server::start(&[]), Server::start(&[]));
        replica.follow(&master);
        let lines = format!("user {who} {RIGHTS} {more}\nuser boss on >b0ss allchannels +@all");
        let sentinel = start(GROUP, &master, &lines);
        let fixture = Fixture::online(with_password(user, password), &[&master]);
        name_sentinels(&fixture, &[&sentinel]);
        wait_for("the sentinel is followed", || followed(&fixture));
        assert_eq!(ready(&fixture), (200, "ready\n".to_owned()));
        let mut boss = Client::connect(&sentinel.addr());
        assert_eq!(boss.text(&["AUTH", "boss", "b0ss"]), "OK");
        wait_for("the sentinel has seen the replica in sync", || {
            let replicas = boss.text(&["SENTINEL", "SLAVES", GROUP]);
            replicas.contains("master-link-status ok") && replicas.contains("flags slave ")
        });
        // One of ours asks for votes although it was ordered to.
        assert_eq!(boss.text(&["SENTINEL", "SET", GROUP, "quorum", "1"]), "OK");
        assert_eq!(boss.text(&["SENTINEL", "FAILOVER", GROUP]), "OK");
        wait_for("the proxy follows", || {
            fixture.stats().sentinels.masters.get("1") == Some(&replica.addr())
        });
    }
}

/// So that the password can be given to proxies first, and then to one sentinel after the other.
#[codis_bed::test]
fn a_sentinel_without_a_password_yet_is_followed() {
    let server = Server::start(&[]);
    let sentinel = Sentinel::start(GROUP, &server);
    let fixture = Fixture::online(with_password("", "s3cret"), &[&server]);
    name_sentinels(&fixture, &[&sentinel]);
    wait_for("the sentinel is followed", || followed(&fixture));
    assert!(fixture.stats().sentinels.unfollowed.is_empty());
}
