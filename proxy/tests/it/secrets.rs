//! Passwords that do not stand on the command line, where `ps` shows them.

use super::daemon::{Daemon, Place};
use super::harness::{Server, Text, spread, wait_for};

#[codis_bed::test]
fn passwords_come_from_the_environment_and_from_files() {
    let server = Server::start(&["--requirepass", "s3rver"]);
    let place = Place::new("");
    place.write_slots(&spread(&[&server], 0));
    std::fs::write(place.path("server.pass"), "s3rver\n").unwrap();
    let mut command = place.command(&["--fillslots=slots.json"]);
    command
        .env("CODIS_PRODUCT_AUTH_FILE", place.path("server.pass"))
        .env("CODIS_SESSION_AUTH", "cl1ent");
    let _proxy = Daemon::of(command, &place.path("err.log"));
    wait_for("the proxy asks for a password", || {
        std::net::TcpStream::connect(&place.addr).is_ok() && {
            let mut client = place.client();
            client.send(&["GET", "k"]);
            let reply = client.try_read();
            reply.is_some_and(|reply| reply.text().starts_with("-NOAUTH"))
        }
    });
    let mut client = place.client();
    assert_eq!(client.text(&["AUTH", "cl1ent"]), "OK");
    assert_eq!(client.text(&["SET", "k", "v"]), "OK", "{}", place.said());
}
