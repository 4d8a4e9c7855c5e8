//! `CLIENT REPLY`: the same bytes from the proxy as from one server.

use std::io::Read;

use codis_core::rng::SplitMix64;

use super::harness::{Client, Fixture, ONE_GROUP, Server, Text, key_on, settings, wait_for};

/// Sends the lines and `QUIT`, and returns all bytes until the connection closes.
fn transcript(mut client: Client, lines: &[String]) -> String {
    client.send_raw((lines.join("\r\n") + "\r\nQUIT\r\n").as_bytes());
    let mut bytes = Vec::new();
    client.stream.read_to_end(&mut bytes).unwrap();
    String::from_utf8(bytes).unwrap()
}

#[codis_bed::test]
fn random_sessions_get_the_replies_of_one_server() {
    let [first, second, reference] = [(); 3].map(|()| Server::start(&[]));
    let fixture = Fixture::online(settings(), &[&first, &second]);
    let (a, b) = (key_on(0, 2, 0), key_on(1, 2, 0));
    let steps = [
        "CLIENT REPLY OFF".to_owned(),
        "client reply skip".to_owned(),
        "CLIENT REPLY SKIP".to_owned(),
        "CLIENT REPLY ON".to_owned(),
        "CLIENT REPLY ON".to_owned(),
        "CLIENT REPLY MAYBE".to_owned(),
        "RESET".to_owned(),
        String::new(),
        "ECHO \"a b\"".to_owned(),
        format!("INCR {a}"),
        format!("INCRBY {b} 1000"),
        format!("MGET {a} {b}"),
        format!("GET {a} too-many"),
        format!("MULTI\r\nINCR {a}\r\nEXEC"),
        format!("RPUSH {{{b}}}q x\r\nBLPOP {{{a}}}q {{{b}}}q 0"),
        "SUBSCRIBE c d\r\nPING\r\nUNSUBSCRIBE c d".to_owned(),
    ];
    for seed in 0..60 {
        let mut rng = SplitMix64::new(seed);
        let step = |_| steps[rng.below(steps.len() as u64) as usize].clone();
        let lines: Vec<String> = (0..25).map(step).collect();
        let expected = transcript(reference.client(), &lines);
        assert_eq!(transcript(fixture.client(), &lines), expected, "{lines:#?}");
    }
}

#[codis_bed::test]
fn writes_without_replies_all_run_although_the_client_closes() {
    const WRITES: usize = 30_000;
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    client.send_raw(b"CLIENT REPLY OFF\r\n");
    client.send_raw("INCR n\r\n".repeat(WRITES).as_bytes());
    drop(client);
    wait_for("all writes have run", || {
        server.run(&["GET", "n"]).text() == WRITES.to_string()
    });
}

#[codis_bed::test]
fn messages_arrive_while_replies_are_off() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    client.send_raw(b"CLIENT REPLY OFF\r\nSUBSCRIBE news\r\n");
    assert_eq!(client.read().text(), "subscribe news 1");
    fixture.client().run(&["PUBLISH", "news", "hello"]);
    assert_eq!(client.read().text(), "message news hello");
}
