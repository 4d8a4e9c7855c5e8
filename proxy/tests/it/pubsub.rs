//! Pub/sub through one and two proxies, compared with one server.

mod changes;
mod sizes;

use codis_bed::fake::Fake;
use codis_core::units::{ByteSize, TimeSpan};

use super::harness::{
    Client, Fixture, ONE_GROUP, Server, TWO_GROUPS, Text, key_on, patient, settings, wait_for,
};
use super::locks::metric;

pub(crate) fn subscriber(fixture: &Fixture, request: &str) -> Client {
    let mut client = fixture.client();
    let words: Vec<&str> = request.split(' ').collect();
    client.send(&words);
    for _ in &words[1..] {
        let reply = client.read().text();
        assert!(reply.starts_with(&words[0].to_lowercase()), "{reply}");
    }
    client
}

/// Returns the messages that have been published for a subscriber in RESP2.
pub(crate) fn messages(client: &mut Client) -> Vec<String> {
    client.send(&["PING"]);
    let all = std::iter::repeat_with(|| client.read().text());
    all.take_while(|text| text != "pong ").collect()
}

/// A client's number, and its request.
const SESSIONS: &str = "\
0 UNSUBSCRIBE\n0 PUNSUBSCRIBE x y\n0 SUNSUBSCRIBE\n0 SUBSCRIBE\n2 PUBLISH news\n2 PUBLISH news 0
0 SUBSCRIBE news sport news\n0 PSUBSCRIBE n* *s [\n0 SSUBSCRIBE news a b\n1 SUBSCRIBE news
1 PSUBSCRIBE n*\n1 SSUBSCRIBE b\n2 PUBLISH news 1\n2 PUBLISH nothing 2\n2 PUBLISH other 3
2 SPUBLISH news 4\n2 SPUBLISH a 5\n2 SPUBLISH b 6\n2 SPUBLISH c 7\n2 PUBSUB NUMPAT
2 PUBSUB NUMSUB news sport other\n2 PUBSUB NUMSUB\n2 PUBSUB SHARDNUMSUB b a sport
2 PUBSUB CHANNELS sp*\n2 PUBSUB CHANNELS c*\n2 PUBSUB SHARDCHANNELS n*\n2 PUBSUB NOTHING\n2 PUBSUB
0 EXEC\n0 PUBSUB NUMSUB
0 GET k\n0 GET\n0 CLIENT GETNAME\n0 PUBLISH x y\n0 PING\n0 PING hello\n0 PING a b\n0 RESET x
0 UNSUBSCRIBE sport other\n0 UNSUBSCRIBE\n0 UNSUBSCRIBE\n2 PUBLISH news 8\n0 PUNSUBSCRIBE n* *s [
0 GET k\n0 SUNSUBSCRIBE a b\n0 SUNSUBSCRIBE\n0 GET k\n0 PING\n2 PUBLISH news 9\n1 RESET
2 PUBLISH news 10\n2 SPUBLISH b 11\n2 PUBSUB NUMPAT\n1 GET k\n1 SUBSCRIBE news\n2 PUBLISH news 12";

/// Returns all that a client has received. Patterns are matched in no particular order.
fn received(client: &mut Client) -> Vec<String> {
    client.send(&["PING", "the end"]);
    let all = std::iter::repeat_with(|| client.try_read_raw().unwrap());
    let all = all.map(|raw| raw.escape_ascii().to_string());
    let mut all: Vec<String> = all.take_while(|raw| !raw.contains("the end")).collect();
    if all.iter().any(|raw| raw.contains("pmessage")) {
        all.sort();
    }
    all
}

#[codis_bed::test]
fn clients_receive_the_bytes_of_one_server() {
    let (direct, servers) = (Server::start(&[]), [(); 2].map(|()| Server::start(&[])));
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    for protocol in ["2", "3"] {
        let mut clients = [(); 3].map(|()| [direct.client(), fixture.client()]);
        for client in clients.as_flattened_mut() {
            client.run(&["HELLO", protocol]);
        }
        for line in SESSIONS.lines() {
            let (number, request) = line.split_once(' ').unwrap();
            let words: Vec<&str> = request.split(' ').collect();
            let number: usize = number.parse().unwrap();
            clients[number].iter_mut().for_each(|it| it.send(&words));
            for step in 0..3 {
                let [expected, seen] = clients[(number + step) % 3].each_mut().map(received);
                assert_eq!(seen, expected, "RESP{protocol}: {line}");
            }
        }
        for client in &mut clients[1] {
            assert_eq!(client.text(&["QUIT"]), "OK");
            assert!(client.try_read().is_none());
        }
        wait_for("the servers forget the subscriber", || {
            let has_none = |server: &Server| server.run(&["PUBLISH", "news", ""]).text() == "0";
            has_none(&direct) && has_none(&servers[0]) && metric(&fixture, "pubsub_topics") == 0
        });
    }
    let mut client = fixture.client();
    client.run(&["HELLO", "3"]);
    client.run(&["PSUBSCRIBE", "x*"]);
    assert!(
        client
            .text(&["INFO", "stats"])
            .contains("pubsub_channels:0\r\n")
    );
    let line = client.text(&["CLIENT", "INFO"]);
    assert!(
        line.contains(" flags=P db=0 sub=0 psub=1 ssub=0 "),
        "{line}"
    );
    assert!(
        client
            .text(&["INFO", "proxy"])
            .contains("pubsub_patterns:1\r\n")
    );
}

#[codis_bed::test]
fn messages_and_counts_cross_proxies() {
    let servers = TWO_GROUPS.masters();
    let [near, far] = [(); 2].map(|()| Fixture::online(patient(), &[&servers[0], &servers[1]]));
    let mut all = [&near, &far, &far, &far].map(|it| subscriber(it, "SUBSCRIBE news"));
    let _shards = [&far, &far].map(|it| subscriber(it, "SSUBSCRIBE news"));
    let mut client = near.client();
    assert_eq!(
        client.text(&["PUBSUB", "NUMSUB", "news", "x"]),
        "news 4 x 0"
    );
    assert_eq!(client.text(&["PUBSUB", "SHARDNUMSUB", "news"]), "news 2");
    assert_eq!(client.text(&["PUBSUB", "CHANNELS"]), "news");
    let script = "return redis.call('PUBLISH', 'news', 'script')";
    client.run(&["EVAL", script, "1", &key_on(1, 2, 0)]);
    for client in &mut all {
        assert_eq!(messages(client), ["message news script"]);
    }
    let numbers = || (0..500).map(|n| n.to_string());
    numbers().for_each(|n| client.send(&["PUBLISH", "news", &n]));
    numbers().for_each(|_| assert_eq!(client.read().text(), "2"));
    let expected: Vec<_> = numbers().map(|n| format!("message news {n}")).collect();
    for client in &mut all {
        assert_eq!(messages(client), expected);
    }

    // A proxy that is paused keeps its subscriptions, and answers nothing.
    let mut paused = servers[0].client();
    paused.run(&["SUBSCRIBE", "news", "codis:pubsub:ask"]);
    assert_eq!(client.text(&["PUBSUB", "NUMSUB", "news"]), "news 5");
}

#[codis_bed::test]
fn pipelined_messages_share_a_round_trip_and_follow_earlier_writes() {
    let (mut count, mut replies) = (0, String::new());
    let home = Fake::start(move |words, proxy| {
        let is_message = matches!(words, ["PUBLISH", ..]);
        count += usize::from(is_message);
        replies += if is_message { ":0\r\n" } else { "+PONG\r\n" };
        if count % 10 == 0 {
            proxy.send(std::mem::take(&mut replies));
        }
    });
    let other = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&other]);
    let home_slot = super::harness::slot(0, 2, &home.addr, 0);
    fixture.fill(&[home_slot]).unwrap();
    let mut client = fixture.client();
    (0..10).for_each(|_| client.send(&["PUBLISH", "c", "m"]));
    (0..10).for_each(|_| assert_eq!(client.read().text(), "0"));

    let home = Server::start(&[]);
    fixture
        .fill(&[super::harness::slot(0, 3, &home.addr(), 0)])
        .unwrap();
    let mut listener = home.client();
    listener.run(&["SUBSCRIBE", "c"]);
    other.run(&["CLIENT", "PAUSE", "300", "WRITE"]);
    client.send(&["SET", "k", "v"]);
    client.send(&["PUBLISH", "c", "m"]);
    assert_eq!(listener.read().text(), "message c m");
    assert_eq!(other.run(&["GET", "k"]).text(), "v");
}

#[codis_bed::test]
fn a_transaction_publishes_at_the_group_of_its_keys() {
    let servers = TWO_GROUPS.masters();
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    let mut others = [(); 2].map(|()| subscriber(&fixture, "SUBSCRIBE c"));
    let (mut client, key) = (fixture.client(), key_on(1, 2, 0));
    for request in [
        &["MULTI"][..],
        &["INCRBY", &key, "1"],
        &["PUBLISH", "c", "m"],
    ] {
        client.run(request);
    }
    assert_eq!(client.text(&["EXEC"]), "1 2");
    for other in &mut others {
        assert_eq!(messages(other), ["message c m"]);
    }
    for request in [&["HELLO", "3"][..], &["SUBSCRIBE", "d"], &["MULTI"]] {
        client.run(request);
    }
    assert_eq!(client.text(&["PING"]), "QUEUED");
    assert_eq!(client.text(&["RESET"]), "RESET");
    assert_eq!(client.text(&["PUBLISH", "d", "m"]), "0");
}

#[codis_bed::test]
fn proxies_share_and_flush_their_scripts() {
    let [server] = ONE_GROUP.masters();
    let proxies = [(); 3].map(|()| Fixture::online(patient(), &[&server]));
    let [mut first, mut second, mut third] = proxies.each_ref().map(Fixture::client);
    let name = first.text(&["SCRIPT", "LOAD", "return 7"]);
    wait_for("the first proxy listens", || {
        server.run(&["PUBSUB", "NUMSUB", "codis:pubsub:ask"]).text() == "codis:pubsub:ask 1"
    });
    server.run(&["SCRIPT", "FLUSH"]);
    assert_eq!(second.text(&["EVALSHA", &name, "0"]), "7");
    assert_eq!(third.text(&["SCRIPT", "FLUSH"]), "OK");
    for client in [&mut first, &mut second, &mut third] {
        assert!(
            client
                .text(&["EVALSHA", &name, "0"])
                .starts_with("-NOSCRIPT")
        );
    }
}

#[codis_bed::test]
fn a_pattern_is_limited_behind_its_first_star() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(patient(), &[&server]);
    let mut client = fixture.client();
    let pattern = |tail| format!("{}*{}", "a".repeat(5000), "b".repeat(tail));
    assert_eq!(
        client.text(&["PSUBSCRIBE", "c*", &pattern(1025)]),
        "-ERR the pattern is too long: use at most 1024 bytes after its first *"
    );
    assert!(
        client
            .text(&["PSUBSCRIBE", &pattern(1024)])
            .ends_with("b 1")
    );
}

#[codis_bed::test]
fn the_channels_of_the_cluster_are_hidden() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(patient(), &[&server]);
    let (mut all, mut client) = (subscriber(&fixture, "PSUBSCRIBE *"), fixture.client());
    for channel in [
        "__sentinel__:hello",
        "codis:ack",
        "codis:ack:0f",
        "codis:pubsub:ask",
    ] {
        server.run(&["PUBLISH", channel, "x"]);
        for request in [
            &["PUBLISH", channel, "x"],
            &["SPUBLISH", channel, "x"],
            &["SUBSCRIBE", "c", channel],
            &["SSUBSCRIBE", "c", channel],
        ] {
            assert!(client.text(request).starts_with("-NOPERM the channel"));
        }
        assert_eq!(
            client.text(&["PUBSUB", "NUMSUB", channel]),
            format!("{channel} 0")
        );
    }
    assert_eq!(client.text(&["PUBLISH", "codis:news", "x"]), "1");
    assert_eq!(messages(&mut all), ["pmessage * codis:news x"]);
}

#[codis_bed::test]
fn a_refusal_of_a_server_reaches_the_client() {
    let server = Server::start(&[]);
    let rights = ["resetchannels", "&codis:*", "&codis-transfer:*", "&open"];
    server.run(&[&["ACL", "SETUSER", "default"][..], &rights].concat());
    let fixture = Fixture::online(patient(), &[&server]);
    let mut client = fixture.client();
    assert!(client.text(&["SUBSCRIBE", "closed"]).starts_with("-NOPERM"));
    assert_eq!(client.text(&["GET", "k"]), "(nil)");
    assert_eq!(client.text(&["SUBSCRIBE", "open"]), "subscribe open 1");
}

#[codis_bed::test]
fn subscribers_are_limited_may_be_silent_and_end_with_the_proxy() {
    let server = Server::start(&[]);
    let mut with = patient();
    with.proxy_max_subscribers = 2;
    let fixture = Fixture::online(with, &[&server]);
    let [mut first, mut second] = [(); 2].map(|()| subscriber(&fixture, "SUBSCRIBE c"));
    let mut third = fixture.client();
    assert!(
        third
            .text(&["SUBSCRIBE", "c"])
            .contains("proxy_max_subscribers")
    );
    assert_eq!(first.text(&["SUBSCRIBE", "d"]), "subscribe d 2");
    assert_eq!(second.text(&["UNSUBSCRIBE"]), "unsubscribe c 0");
    assert_eq!(third.text(&["SUBSCRIBE", "c"]), "subscribe c 1");
    drop(fixture);
    assert!(first.try_read().is_none() && third.try_read().is_none());

    let mut with = settings();
    with.session_recv_timeout = TimeSpan::from_secs(1);
    let fixture = Fixture::online(with, &[&server]);
    let mut silent = subscriber(&fixture, "SUBSCRIBE c");
    assert!(
        fixture.client().try_read().is_none(),
        "another client times out"
    );
    server.run(&["PUBLISH", "c", "late"]);
    assert_eq!(silent.read().text(), "message c late");
}

#[codis_bed::test]
fn a_subscriber_that_does_not_read_is_dropped_alone() {
    let server = Server::start(&[]);
    let mut with = patient();
    with.session_max_push_bytes = ByteSize::from_mib(1);
    let fixture = Fixture::online(with, &[&server]);
    let [_stuck, mut reader] = [(); 2].map(|()| subscriber(&fixture, "SUBSCRIBE c"));
    let (mut client, payload) = (fixture.client(), "x".repeat(256 * 1024));
    let is_alone = (0..1000).any(|_| {
        let receivers = client.text(&["PUBLISH", "c", &payload]);
        assert_eq!(
            reader.read().text().len(),
            "message c ".len() + payload.len()
        );
        receivers == "1"
    });
    assert!(is_alone);
    assert_eq!(metric(&fixture, "pubsub_clients"), 1);
}
