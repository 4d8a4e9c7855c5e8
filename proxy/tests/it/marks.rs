//! The marks behind writes: no pattern subscription is matched against them.

use codis_bed::condition::{Condition, Entered};
use codis_bed::process::{Signal, peer};
use codis_proxy::Settings;

use super::harness::{Client, Fixture, Server, Text, free_port, patient, wait_for};
use super::leases::follow;
use super::pubsub::messages;
use super::sentinels::Sentinel;
use super::write_acks::{LONG, acked, group};

const NAME: &str = "codis-demo-1";

/// Starts a proxy under `"sync"`, and waits until the replica confirms its writes.
fn in_sync(master: &Server, replica: &Server) -> (Fixture, Vec<Sentinel>) {
    in_sync_with(patient(), master, replica)
}

pub(crate) fn in_sync_with(
    settings: Settings,
    master: &Server,
    replica: &Server,
) -> (Fixture, Vec<Sentinel>) {
    let lines =
        format!("sentinel lease-milliseconds {NAME} 1500\nsentinel write-ack-sync {NAME} yes");
    let sentinels = Vec::from([(); 3].map(|()| Sentinel::start_ours(NAME, master, &lines)));
    for sentinel in &sentinels {
        wait_for("the sentinel listens", || {
            std::net::TcpStream::connect(sentinel.addr()).is_ok()
        });
    }
    let fixture = Fixture::online(settings, &[master]);
    follow(&fixture, &sentinels, "held");
    let mut client = fixture.client();
    wait_for("the replica is a member", || {
        assert_eq!(client.text(&["SET", "k", "v"]), "OK");
        (replica.run(&["PUBSUB", "CHANNELS"]).text()).contains("codis:ack:")
    });
    (fixture, sentinels)
}

/// Writes, checks that the replica has each write, and counts the marks that a pattern receives.
fn matched_marks(client: &mut Client, master: &Server, replica: &Server) -> usize {
    let (mut listener, mut reader) = (master.client(), replica.client());
    listener.run(&["PSUBSCRIBE", "codis:ack*"]);
    for _ in 0..20 {
        let count = client.text(&["INCR", "n"]);
        assert_eq!(reader.text(&["GET", "n"]), count);
    }
    messages(&mut listener).len()
}

#[codis_bed::test]
fn sync_marks_match_no_pattern_and_pass_full_servers() {
    let (master, replicas) = group(1);
    let (fixture, sentinels) = in_sync(&master, &replicas[0]);
    let mut client = fixture.client();
    wait_for("no mark matches a pattern", || {
        matched_marks(&mut client, &master, &replicas[0]) == 0
    });
    client.run(&["RPUSH", "q", "a", "b"]);
    let full = [&master, &replicas[0]].map(|it| Condition::Full.enter(&it.addr()));
    assert_eq!(client.text(&["BLPOP", "q", "0"]), "q a");
    assert_eq!(client.text(&["LPOP", "q"]), "b");
    assert_eq!(replicas[0].run(&["EXISTS", "q"]).text(), "0");
    full.into_iter().for_each(Entered::leave);
    // The reply waits until the member has the write, or has left the set.
    replicas[0].signal(Signal::STOP);
    assert_eq!(client.text(&["SET", "k", "alone"]), "OK");
    let sets = sentinels.iter().map(|it| {
        let mut sentinel = Client::connect(&it.addr());
        sentinel.text(&["SENTINEL", "MASTER", NAME])
    });
    let member = format!("@{}", replicas[0].addr());
    assert!(sets.filter(|it| it.contains(&member)).count() < 2);
}

#[codis_bed::test]
fn a_set_without_members_confirms_an_older_write_after_the_master_has_answered_again() {
    let (master, replicas) = group(1);
    let (fixture, _sentinels) = in_sync(&master, &replicas[0]);
    let (mut client, mut monitor) = (fixture.client(), master.client());
    assert_eq!(monitor.text(&["MONITOR"]), "OK");
    replicas[0].signal(Signal::STOP);
    for value in ["older", "newer"] {
        assert_eq!(client.text(&["SET", "k", value]), "OK");
    }
    let lines = std::iter::repeat_with(|| monitor.read().text());
    let lines = lines.skip_while(|it| !it.contains("older"));
    let lines = Vec::from_iter(lines.take_while(|it| !it.contains("newer")));
    let sender = lines[0].split(' ').nth(2).unwrap();
    let question = format!("{sender} \"PING\"");
    assert!(lines.iter().any(|it| it.ends_with(&question)), "{lines:?}");
}

#[codis_bed::test]
fn sync_marks_reach_a_member_from_a_master_without_shard_channels() {
    let master = match peer("redis-6.2") {
        Some(program) => Server::start_program(&program, free_port(), &[]),
        None => Server::start(&["--rename-command", "SPUBLISH", ""]),
    };
    let replica = Server::start(&[]);
    replica.follow(&master);
    let (fixture, _sentinels) = in_sync(&master, &replica);
    assert!(matched_marks(&mut fixture.client(), &master, &replica) >= 20);
}

#[codis_bed::test]
fn marks_for_a_number_of_replicas_match_patterns_only_without_the_right_to_spublish() {
    let (master, replicas) = group(1);
    for (right, expected) in [("+spublish", 0), ("-spublish", 20)] {
        master.run(&["ACL", "SETUSER", "default", right]);
        let fixture = Fixture::online(acked(1, LONG), &[&master]);
        let mut client = fixture.client();
        assert_eq!(matched_marks(&mut client, &master, &replicas[0]), expected);
        assert_eq!(client.text(&["WAIT", "1", "0"]), "1");
    }
}
