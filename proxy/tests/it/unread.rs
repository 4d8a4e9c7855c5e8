//! Clients that write a whole batch before they read its first reply.

use std::io::Write;
use std::time::Duration;

use codis_core::resp::encode_command;

use super::harness::{Client, Fixture, Server, settings};

/// Writes `count` times GET of a value of 100 bytes, and then reads all replies. Both sides have
/// more bytes than the kernel takes.
fn write_then_read(fixture: &Fixture, count: usize) -> Client {
    let mut client = fixture.client();
    let (key, value) = ("k".repeat(150), "v".repeat(100));
    assert_eq!(client.text(&["SET", &key, &value]), "OK");
    let mut request = Vec::new();
    encode_command(&mut request, &["GET", &key]);
    client
        .stream
        .set_write_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    let part = request.repeat(1000);
    for _ in 0..count / 1000 {
        client.stream.write_all(&part).unwrap();
    }
    for _ in 0..count {
        assert_eq!(client.try_read_raw().unwrap().len(), value.len() + 8);
    }
    client
}

#[codis_bed::test]
fn a_batch_may_be_as_long_as_the_pipeline() {
    const COUNT: usize = 300_000;
    let server = Server::start(&[]);
    let mut with = settings();
    with.session_max_pipeline = COUNT;
    let fixture = Fixture::online(with, &[&server]);
    let mut client = write_then_read(&fixture, COUNT);
    assert_eq!(client.text(&["PING"]), "PONG");
    assert_eq!(fixture.stats().ops.fails, 0);
}

/// Ten thousand replies of 10 KiB are within the limits of the settings that are shipped.
#[codis_bed::test]
fn a_batch_of_large_replies_is_read_in_the_end() {
    const COUNT: usize = 9_000;
    let server = Server::start(&[]);
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    let value = "v".repeat(10 * 1024);
    assert_eq!(client.text(&["SET", "k", &value]), "OK");
    let mut batch = Vec::new();
    for n in 0..COUNT {
        // Long requests, which no buffer of the kernel takes in all at once.
        encode_command(&mut batch, &["MGET", "k", &format!("{{k}}{n:04000}")]);
    }
    let timeout = Some(Duration::from_secs(30));
    client.stream.set_write_timeout(timeout).unwrap();
    client.stream.write_all(&batch).unwrap();
    for _ in 0..COUNT {
        assert!(client.try_read_raw().unwrap().len() > value.len());
    }
}
