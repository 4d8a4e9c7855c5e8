//! Large messages, long names and many subscriptions disconnect no other subscriber.

use super::{messages, subscriber};
use crate::harness::{Client, Fixture, Server, Text, patient};
use crate::locks::metric;

const TOO_LARGE: &str = "ERR the message is too large";

/// Starts a server that allows a subscriber 2 MiB, and two proxies.
fn start() -> (Server, [Fixture; 2]) {
    let server = Server::start(&[]);
    set_limit(&server, "2mb");
    let proxies = [(); 2].map(|()| Fixture::online(patient(), &[&server]));
    (server, proxies)
}

fn set_limit(server: &Server, limit: &str) {
    let limit = format!("pubsub {limit} 0 0");
    let reply = server.run(&["CONFIG", "SET", "client-output-buffer-limit", &limit]);
    assert_eq!(reply.text(), "OK");
}

fn kib(count: usize) -> String {
    "x".repeat(count * 1024)
}

fn assert_refused(client: &mut Client, request: &[&str], error: &str) {
    let reply = client.text(request);
    assert!(reply.starts_with('-') && reply.contains(error), "{reply}");
}

#[codis_bed::test]
fn what_would_overflow_the_buffer_of_a_server_is_refused_to_its_sender() {
    let (server, [near, far]) = start();
    let mut bystander = subscriber(&far, "SUBSCRIBE other");
    let mut reader = subscriber(&far, "SUBSCRIBE shop:1");
    let _shard = subscriber(&far, "SSUBSCRIBE shop:1");
    let (mut client, large, fitting) = (near.client(), kib(2100), kib(1400));
    assert_refused(&mut client, &["PUBLISH", "shop:1", &large], TOO_LARGE);
    assert_refused(&mut client, &["SPUBLISH", "shop:1", &large], TOO_LARGE);
    for request in [&["MULTI"][..], &["SET", "k", "v"]] {
        client.run(request);
    }
    (0..30).for_each(|_| drop(client.run(&["PUBLISH", "shop:1", &kib(100)])));
    assert_refused(&mut client, &["EXEC"], TOO_LARGE);
    assert_eq!(client.text(&["EXISTS", "k"]), "0");

    let mut senders = [(); 4].map(|()| near.client());
    for sender in &mut senders {
        (0..2).for_each(|_| sender.send(&["PUBLISH", "shop:1", &fitting]));
    }
    for sender in &mut senders {
        (0..2).for_each(|_| assert_eq!(sender.read().text(), "1"));
    }
    assert_eq!(messages(&mut reader).len(), 8);

    // The patterns of another proxy multiply the message.
    let _patterns = subscriber(&far, "PSUBSCRIBE shop:* *:1 other:*");
    assert_refused(&mut client, &["PUBLISH", "shop:1", &fitting], TOO_LARGE);
    assert_eq!(client.text(&["PUBLISH", "shop:2", &fitting]), "1");
    set_limit(&server, "16mb");
    assert_eq!(client.text(&["PUBLISH", "shop:1", &large]), "3");

    let name = kib(65);
    assert_refused(&mut client, &["SUBSCRIBE", &name], "exceeds 64 KiB");
    let counts = client.text(&["PUBSUB", "NUMSUB", &kib(17_000), "other"]);
    assert!(counts.ends_with("x 0 other 1"));
    assert_eq!(messages(&mut bystander), [""; 0]);
    assert_eq!(metric(&far, "pubsub_gaps_total"), 0);
}

#[codis_bed::test]
fn a_server_that_hides_its_limit_is_assumed_to_have_the_default() {
    let server = Server::start(&["--rename-command", "CONFIG", ""]);
    let fixture = Fixture::online(patient(), &[&server]);
    let [mut reader, mut bystander] =
        ["SUBSCRIBE c", "SUBSCRIBE d"].map(|it| subscriber(&fixture, it));
    let mut client = fixture.client();
    assert_refused(&mut client, &["PUBLISH", "c", &kib(33 * 1024)], TOO_LARGE);
    assert_eq!(client.text(&["PUBLISH", "c", &kib(1024)]), "1");
    assert_eq!(messages(&mut reader).len(), 1);
    assert_eq!(messages(&mut bystander), [""; 0]);
}

#[codis_bed::test]
fn many_channels_fit_through_a_small_buffer_and_patterns_have_a_limit() {
    let (server, [near, far]) = start();
    let mut bystander = subscriber(&near, "SUBSCRIBE other");
    let names: Vec<String> = (0..33_000).map(|n| format!("{n:0200}")).collect();
    let request = |verb: &'static str| -> Vec<&str> {
        let names = names.iter().map(String::as_str);
        std::iter::once(verb).chain(names).collect()
    };
    let mut client = near.client();
    assert_refused(&mut client, &request("PSUBSCRIBE"), "too many patterns");
    assert_eq!(server.run(&["PUBSUB", "NUMPAT"]).text(), "0");
    let mut client = subscriber(&near, &request("SUBSCRIBE").join(" "));
    let counts = far
        .client()
        .run(&[&["PUBSUB"], &request("NUMSUB")[..12_000]].concat());
    let counts = counts.as_array().unwrap().iter();
    assert_eq!(counts.filter_map(|it| it.as_int()).sum::<i64>(), 11_999);
    client.send(&["UNSUBSCRIBE"]);
    names.iter().for_each(|_| drop(client.read()));
    assert_eq!(metric(&near, "pubsub_topics"), 1);
    assert_eq!(messages(&mut bystander), [""; 0]);
}

#[codis_bed::test]
fn a_pipeline_of_small_messages_waits_for_the_proxies_that_receive_it() {
    const MESSAGES: usize = 200;
    let (server, [near, far]) = start();
    set_limit(&server, "32mb");
    let mut bystander = subscriber(&far, "SUBSCRIBE other");
    // The server queues a second copy of each message for the pattern.
    let _idle = subscriber(&far, "PSUBSCRIBE shop:*");
    let _reader = subscriber(&far, "SUBSCRIBE shop:1");
    let (mut publisher, message) = (near.client(), kib(200));
    (0..MESSAGES).for_each(|_| publisher.send(&["PUBLISH", "shop:1", &message]));
    (0..MESSAGES).for_each(|_| assert!(publisher.read().as_int().is_some()));
    assert_eq!(messages(&mut bystander), [""; 0]);
    assert_eq!(metric(&far, "pubsub_gaps_total"), 0);
    let calls = server.run(&["INFO", "commandstats"]).text();
    let plain = format!("cmdstat_publish:calls={MESSAGES},");
    assert!(!calls.contains(&plain), "the proxies were asked: {calls}");
}

#[codis_bed::test]
fn a_pattern_that_could_block_a_master_reaches_none() {
    let (server, [proxy, _]) = start();
    let (mut client, long) = (proxy.client(), format!("*[{}]", kib(2)));
    let many = [vec!["CONFIG", "GET"], vec!["*m0"; 400]].concat();
    for request in [
        &["CONFIG", "GET", &long][..],
        &many,
        &["PUBSUB", "CHANNELS", &long],
        &["pubsub", "shardchannels", &long],
        &["KEYS", &long],
        &["SCAN", "0", "COUNT", "5", "match", &long],
    ] {
        assert_refused(&mut client, request, "ERR the pattern is too long");
    }
    assert!(
        !server
            .run(&["INFO", "commandstats"])
            .text()
            .contains("config|get")
    );
    let names = [vec!["CONFIG", "GET", "h?"], vec!["appendonly"; 400]].concat();
    assert!(client.text(&names).contains("appendonly no"));
}
