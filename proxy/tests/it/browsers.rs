//! Requests that a web page has a browser send to the port for Redis clients.

use codis_bed::process::Signal;
use codis_core::resp::encode_command;

use super::daemon::Place;
use super::harness::{Client, Fixture, ONE_GROUP, Server, Text, settings, spread};

/// What a browser sends for a page that knows the port, with commands in the body.
fn page(first: &str) -> Vec<u8> {
    let body = "\r\nSET k page\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\npage\r\n";
    format!(
        "{first}\r\nHost: 127.0.0.1:19000\r\nConnection: keep-alive\r\nContent-Length: {}\r\n\
         Content-Type: text/plain;charset=UTF-8\r\nOrigin: http://page.example\r\n\r\n{body}",
        body.len()
    )
    .into_bytes()
}

/// Reads until the connection closes, and returns the number of replies.
fn replies(client: &mut Client) -> usize {
    let mut count = 0;
    while let Some(reply) = client.try_read() {
        assert!(
            reply.text().starts_with("-ERR unknown command"),
            "{reply:?}"
        );
        count += 1;
    }
    count
}

#[codis_bed::test]
fn what_a_web_page_sends_runs_nothing() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let mut other = fixture.client();
    for first in [
        "POST / HTTP/1.1",
        "post /SET HTTP/1.0",
        "PUT / HTTP/1.1",
        "OPTIONS * HTTP/1.1",
    ] {
        let request = page(first);
        for piece in [request.len(), 7] {
            let mut client = fixture.client();
            for part in request.chunks(piece) {
                // The connection may be closed before all of it was sent.
                if std::io::Write::write_all(&mut client.stream, part).is_err() {
                    break;
                }
            }
            assert!(replies(&mut client) <= 1, "{first}");
            assert_eq!(other.text(&["EXISTS", "k"]), "0", "{first}");
        }
    }
    let mut client = fixture.client();
    let mut both = Vec::new();
    encode_command(&mut both, &["Post", "/"]);
    encode_command(&mut both, &["SET", "k", "page"]);
    client.send_raw(&both);
    assert_eq!(replies(&mut client), 0);
    assert_eq!(other.text(&["EXISTS", "k"]), "0");
}

#[codis_bed::test]
fn the_log_tells_of_a_web_page_once() {
    let server = Server::start(&[]);
    let place = Place::new("session_auth = \"secret\"");
    place.write_slots(&spread(&[&server], 0));
    let mut proxy = place.start(&["--fillslots=slots.json", "--ncpu=1"]);
    super::harness::wait_for("the proxy serves", || {
        std::net::TcpStream::connect(&place.addr).is_ok_and(|_| {
            let mut client = place.client();
            client.send(&["PING"]);
            client
                .try_read()
                .is_some_and(|told| told.text().contains("NOAUTH"))
        })
    });
    for _ in 0..5 {
        let mut client = place.client();
        client.send_raw(&page("POST / HTTP/1.1"));
        assert_eq!(replies(&mut client), 0);
    }
    // The log is written behind the proxy's work, and is whole when it has ended.
    proxy.signal(Signal::TERM);
    assert_eq!(proxy.wait(), Some(0), "{}", place.said());
    assert_eq!(place.said().matches("possible attack").count(), 1);
}
