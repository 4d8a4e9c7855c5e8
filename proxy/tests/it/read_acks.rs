//! What reads, subscribers and caches get with `ha_read_lease` and `proxy_read_ack`.

use codis_bed::process::Signal;
use codis_bed::relay::Mode;
use codis_core::units::TimeSpan;
use codis_proxy::Settings;

use super::blocking::send;
use super::harness::{
    Client, Fixture, Server, Text, behind_relay, patient, pipeline, settings, wait_for,
};
use super::leases::{follow, sentinels_with_short_lease};
use super::locks::metric;
use super::marks::in_sync_with;
use super::pubsub::subscriber;
use super::write_acks::group;

#[codis_bed::test]
fn a_read_that_the_member_has_not_confirmed_is_repeated_at_the_next_master() {
    let (mut master, replicas) = group(1);
    let (fixture, sentinels) = in_sync_with(patient(), &master, &replicas[0]);
    let mut clients = [(); 6].map(|()| fixture.client());
    for client in &mut clients {
        assert_eq!(client.text(&["GET", "k"]), "v");
    }
    // Stopped sentinels cannot remove the member, whose link stays down for a while.
    sentinels.iter().for_each(|it| it.signal(Signal::STOP));
    master.run(&["ACL", "SETUSER", "default", "-psync", "-sync"]);
    master.run(&["CLIENT", "KILL", "TYPE", "replica"]);
    master.run(&["MSET", "k", "lost", "list", "lost"]);
    let sessions = [
        &["GET k"][..],
        &["LLEN list"],
        &["MULTI", "GET k", "EXEC"],
        &["EVAL_RO return(redis.call('GET',KEYS[1])) 1 k"],
        &["EVAL_RO return{err='BUSY\\32'..redis.call('GET',KEYS[1])} 1 k"],
        &["GET other", "SET other 2"],
    ];
    for (client, lines) in clients.iter_mut().zip(sessions) {
        for line in lines {
            client.send(&line.split(' ').collect::<Vec<_>>());
        }
    }
    wait_for("all replies are kept", || {
        metric(&fixture, "write_ack_waiting") == 7
    });
    master.kill();
    sentinels.iter().for_each(|it| it.signal(Signal::CONT));
    let last = |(client, lines): (&mut Client, &[&str])| {
        let replies = lines.iter().map(|_| client.read().text());
        replies.collect::<Vec<_>>().join(", ")
    };
    let replies: Vec<String> = clients.iter_mut().zip(sessions).map(last).collect();
    assert_eq!(replies[..5], ["v", "0", "OK, QUEUED, v", "v", "-BUSY v"]);
    // The new master has provably not run the write, so the read before it is repeated too.
    assert_eq!(replies[5], "(nil), OK");
}

#[codis_bed::test]
fn confirmed_reads_fail_without_a_set_and_name_the_remedy() {
    let server = Server::start(&[]);
    let settings = Settings {
        ha_hold: TimeSpan::from_millis(200).into(),
        proxy_read_ack: Some(true),
        ..patient()
    };
    let fixture = Fixture::online(settings, &[&server]);
    let replies = pipeline(&mut fixture.client(), &["SET k v", "GET k"]);
    assert_eq!(replies[0], "OK");
    assert!(
        replies[1].contains("codis-admin write-ack sync"),
        "{replies:?}"
    );
    let reason = fixture.proxy().control.readiness().unwrap_err();
    assert!(reason.contains("codis-admin write-ack sync"), "{reason}");
}

#[codis_bed::test]
fn a_lost_read_is_not_repeated_behind_a_later_write_of_its_client() {
    let server = Server::start(&[]);
    let settings = Settings {
        ha_read_lease: Some(true),
        ..patient()
    };
    let (fixture, relay) = behind_relay(settings, &server);
    let mut client = fixture.client();
    assert_eq!(client.text(&["MSET", "j", "1", "k", "1"]), "OK");
    relay.set(Mode::LoseAnswer(b"SET"));
    client.send_raw(b"GET j\r\nGET k\r\nSET k 2\r\n");
    wait_for("the write has run", || {
        server.run(&["GET", "k"]).text() == "2"
    });
    relay.set(Mode::Refuse([127, 0, 0, 1].into()));
    wait_for("the link is lost", || fixture.stats().ops.fails > 0);
    relay.set(Mode::Pass);
    assert_eq!(client.read().text(), "1");
    assert!(client.read().text().contains("could see a later write"));
    assert!(
        client
            .read()
            .text()
            .contains("outcome of the write is unknown")
    );
}

#[codis_bed::test]
fn a_missing_lease_flushes_caches_and_with_read_leases_closes_subscribers() {
    let server = Server::start(&[]);
    let sentinels = sentinels_with_short_lease(&server);
    let [plain, leased] = [None, Some(true)].map(|ha_read_lease| {
        let settings = Settings {
            ha_hold: TimeSpan::from_millis(800).into(),
            ha_read_lease,
            ..settings()
        };
        let fixture = Fixture::online(settings, &[&server]);
        follow(&fixture, &sentinels, "held");
        fixture
    });
    let [mut stays, mut closed] = [&plain, &leased].map(|it| subscriber(it, "SUBSCRIBE c"));
    let mut caching = plain.client();
    pipeline(&mut caching, &["HELLO 3", "CLIENT TRACKING ON", "GET k"]);
    sentinels[1..].iter().for_each(|it| it.signal(Signal::STOP));
    assert_eq!(caching.read().text(), "invalidate k");
    assert_eq!(caching.read().text(), "invalidate (nil)");
    caching.run(&["GET", "k"]);
    assert_eq!(caching.read().text(), "invalidate k");
    assert!(closed.try_read().is_none());
    assert!(send(&leased, "GET k").read().text().contains("no lease"));
    server.run(&["PUBLISH", "c", "m"]);
    assert_eq!(stays.read().text(), "message c m");
}
