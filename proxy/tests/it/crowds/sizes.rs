//! One client asks for, or holds, more than `session_max_buffered`. Only that client fails.

use std::io::Write;

use codis_core::resp::{Value, encode_command};

use super::{Crowded, MIB};
use crate::harness::{Client, Text, key_on, pipeline};

const TOO_LARGE: &str = "-ERR the reply is too large for session_max_buffered: request less";

/// Sends `MULTI` and `count` copies of a command.
fn queue(client: &mut Client, words: &[&str], count: usize) {
    assert_eq!(client.text(&["MULTI"]), "OK");
    for _ in 0..count {
        assert_eq!(client.text(words), "QUEUED");
    }
}

/// Reads the refusal of a large reply, while another client of the same server is served.
fn expect_too_large(scene: &mut Crowded, client: &mut Client, peak_mib: u64) {
    scene.check(peak_mib);
    let reply = client.read().text();
    assert!(reply.starts_with(TOO_LARGE), "{reply:.100}");
    assert_eq!(client.text(&["EXISTS", &key_on(1, 2, 1)]), "1");
    scene.check(peak_mib);
    let peak = scene.process.peak_mib();
    assert!(peak < peak_mib, "{peak} MiB were in use");
}

fn transaction_with_large_reply(limit_mib: usize, gets: usize) {
    let mut scene = Crowded::start(&format!("session_max_buffered = \"{limit_mib}mb\""));
    let (mut client, big) = (scene.client(), key_on(1, 2, 1));
    assert_eq!(client.text(&["SET", &big, &"x".repeat(MIB)]), "OK");
    queue(&mut client, &["GET", &big], gets);
    client.send(&["EXEC"]);
    expect_too_large(&mut scene, &mut client, 100 + 3 * limit_mib as u64);

    // The advice: less at a time.
    queue(&mut client, &["GET", &big], limit_mib / 2);
    let reply = client.run(&["EXEC"]);
    assert_eq!(reply.as_array().map(<[Value]>::len), Some(limit_mib / 2));
}

#[codis_bed::test]
fn a_transaction_with_a_large_reply_gets_an_error() {
    transaction_with_large_reply(16, 200);
}

#[codis_bed::test]
#[ignore = "make test-slow"]
fn a_giant_reply_of_six_gib_takes_no_more_memory() {
    transaction_with_large_reply(64, 6000);
}

#[codis_bed::test]
fn every_kind_of_command_has_the_limit_of_a_reply() {
    let mut scene = Crowded::start("session_max_buffered = \"4mb\"\nproxy_multi = \"split\"");
    let (mut client, other, big) = (scene.client(), key_on(0, 2, 1), key_on(1, 2, 1));
    let (value, list) = ("x".repeat(MIB), format!("{{{big}}}list"));
    for words in [["SET", &big, &value], ["SET", &other, &value]] {
        assert_eq!(client.text(&words), "OK");
    }
    for protocol in ["2", "3"] {
        client.run(&["HELLO", protocol]);
        for _ in 0..5 {
            client.run(&["RPUSH", &list, &value]);
        }
        for words in [
            &["LRANGE", &list, "0", "-1"][..],
            &["EVAL", "return string.rep('x', 5000000)", "1", &big],
            // Each part is below the limit.
            &["MGET", &big, &big, &big, &other, &other, &other],
            &["BLMPOP", "1", "1", &list, "LEFT", "COUNT", "5"],
        ] {
            client.send(words);
            expect_too_large(&mut scene, &mut client, 150);
        }
        assert_eq!(client.text(&["WATCH", &big]), "OK");
        queue(&mut client, &["GET", &big], 5);
        client.send(&["EXEC"]);
        expect_too_large(&mut scene, &mut client, 150);
    }
    let streams = [&big, &other].map(|key| format!("{{{key}}}stream"));
    for stream in streams.iter().cycle().take(6) {
        client.run(&["XADD", stream, "*", "field", &value]);
    }
    for options in [["COUNT", "9"], ["BLOCK", "1"]] {
        let rest = ["STREAMS", &streams[0], &streams[1], "0", "0"];
        client.send(&[&["XREAD"][..], &options, &rest].concat());
        expect_too_large(&mut scene, &mut client, 150);
    }
    for (key, n) in [&big, &other]
        .into_iter()
        .flat_map(|it| [(it, 1), (it, 2), (it, 3)])
    {
        client.run(&["SET", &format!("{{{key}}}{n}{value}"), ""]);
    }
    for words in [&["KEYS", "*"][..], &["SCAN", "0", "COUNT", "1000"]] {
        client.send(words);
        expect_too_large(&mut scene, &mut client, 150);
    }
}

/// A client that is idle holds nearly all memory: a transaction, and the start of a request.
fn largest_holder_is_ended(scale: usize) {
    let mut scene = Crowded::start(&format!("session_max_buffered = \"{}mb\"", 64 * scale));
    let (mut holder, key) = (scene.client(), key_on(1, 2, 1));
    let (value, queued) = ("x".repeat(MIB), (63 * scale).min(500));
    queue(&mut holder, &["SET", &key, &value], queued);
    holder.send_raw(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000000\r\n");
    for _ in queued..63 * scale {
        holder.stream.write_all(value.as_bytes()).unwrap();
    }

    let mut clients = [scene.client(), scene.client()];
    let large = "y".repeat(4 * scale * MIB);
    for client in &mut clients {
        assert_eq!(client.text(&["SET", &key, &large]), "OK");
    }
    let reason = holder.read().text();
    assert!(reason.ends_with("see session_max_buffered"), "{reason}");
    assert!(holder.try_read().is_none());
    assert!(clients[0].text(&["GET", &key]) == large);
    let peak_mib = 100 + 2 * 64 * scale as u64;
    scene.check(peak_mib);
    let peak = scene.process.peak_mib();
    assert!(peak < peak_mib, "{peak} MiB were in use");
}

#[codis_bed::test]
fn the_largest_holder_is_ended_and_not_the_client_that_needs_room() {
    largest_holder_is_ended(1);
}

#[codis_bed::test]
#[ignore = "make test-slow"]
fn a_giant_holder_of_630_mib_is_ended() {
    largest_holder_is_ended(10);
}

#[codis_bed::test]
fn an_idle_holder_yields_to_a_large_reply() {
    let mut scene = Crowded::start("session_max_buffered = \"16mb\"");
    let (mut holder, mut reader, key) = (scene.client(), scene.client(), key_on(1, 2, 1));
    assert_eq!(reader.text(&["SET", &key, &"y".repeat(8 * MIB)]), "OK");
    queue(&mut holder, &["SET", &key, &"x".repeat(MIB)], 15);
    assert_eq!(reader.text(&["GET", &key]).len(), 8 * MIB);
    assert!(holder.read().text().ends_with("see session_max_buffered"));
    scene.check(150);
}

/// The proxy's own replies can be ten thousand times as large as their requests.
#[codis_bed::test]
fn the_proxy_answers_a_limited_part_of_a_transaction() {
    const LIMIT: &str = "ERR the commands that the proxy answers exceed 1024, or 4 MiB of replies";
    let mut scene = Crowded::start("");
    let mut client = scene.client();
    queue(&mut client, &["COMMAND"], 1000);
    let replies = pipeline(&mut client, &["SET k v", "EXEC", "GET k"]);
    assert!(replies[1].starts_with("-EXECABORT") && replies[1].contains(LIMIT));
    assert_eq!(replies[2], "(nil)");

    let mut requests = b"MULTI\r\n".to_vec();
    (0..1025).for_each(|_| encode_command(&mut requests, &["CLIENT", "ID"]));
    client.send_raw(&requests);
    let last = (0..1026).map(|_| client.read().text()).last().unwrap();
    assert!(last.contains(LIMIT), "{last}");
    assert!(client.text(&["EXEC"]).starts_with("-EXECABORT"));
    scene.check(100);
}
