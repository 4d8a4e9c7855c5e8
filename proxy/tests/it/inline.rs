//! Lines that people type, beside what a real server makes of them.

use codis_core::rng::SplitMix64;

use super::harness::{Client, Fixture, ONE_GROUP, Text, settings};

/// Pieces that mean something in a line.
const PIECES: [&str; 16] = [
    "a", "B", " ", "  ", "\t", "\"", "'", "\\", "\\\"", "\\'", "\\n", "\\x41", "\\xZ", "\x0b",
    "\r", "7",
];

fn typed(client: &mut Client, line: &str) -> Option<String> {
    client.send_raw(line.as_bytes());
    client.send_raw(b"\r\n");
    client.try_read().map(|reply| reply.text())
}

#[codis_bed::test]
fn a_value_between_quotes_is_stored_without_them() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let mut client = fixture.client();
    assert_eq!(typed(&mut client, "SET k \"v\"").unwrap(), "OK");
    assert_eq!(server.run(&["GET", "k"]).text(), "v");
    client.send_raw(b"SET 'a key' \"two\\r\\nlines\"\r\nGET 'a key'\r\nMSET \"x\" 1 \"y\" ''\r\n");
    let told = [
        client.read().text(),
        client.read().text(),
        client.read().text(),
    ];
    assert_eq!(told, ["OK", "two\r\nlines", "OK"]);
    assert_eq!(client.text(&["MGET", "x", "y"]), "1 ");
    let told = typed(&mut client, "GET \"k").unwrap();
    assert!(
        told.starts_with("-ERR Protocol error: unbalanced quotes in request"),
        "{told}"
    );
    assert!(client.try_read().is_none());
}

/// The script returns its arguments, which shows how the server splits a line.
#[codis_bed::test]
fn random_lines_are_cut_as_the_server_cuts_them() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let (mut there, mut here) = (server.client(), fixture.client());
    let mut rng = SplitMix64::new(7);
    for _ in 0..3000 {
        let mut line = "EVAL \"return {#ARGV, ARGV}\" 1 k ".to_owned();
        for _ in 0..rng.below(9) {
            line.push_str(rng.pick(&PIECES).unwrap());
        }
        let (wanted, got) = (typed(&mut there, &line), typed(&mut here, &line));
        let is_refused = |told: &Option<String>| {
            let told = told.as_deref().unwrap_or_default();
            told.starts_with("-ERR Protocol error: unbalanced quotes in request")
        };
        if is_refused(&wanted) {
            assert!(is_refused(&got), "{line:?}: {got:?}");
            (there, here) = (server.client(), fixture.client());
        } else {
            assert_eq!(got, wanted, "{line:?}");
        }
    }
}
