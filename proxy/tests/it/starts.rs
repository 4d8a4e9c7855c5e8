//! Starts with the files and in the places that people have.

use super::daemon::Place;
use super::harness::{Server, spread, wait_for};

/// The keys that Codis 3.0 wrote. Codis reads over what it does not know.
const OF_CODIS_3_0: &str = "jodis_timeout = 10\nbackend_ping_period = 5\n\
                            session_max_timeout = 1800\nsession_max_bufsize = 131072\n\
                            session_max_pipeline = 1024\nsession_keepalive_period = 60";

#[codis_bed::test]
fn keys_of_older_versions_are_read_over_with_a_warning() {
    let server = Server::start(&[]);
    let place = Place::new(OF_CODIS_3_0);
    place.write_slots(&spread(&[&server], 0));
    let _proxy = place.start(&["--fillslots=slots.json"]);
    place.wait_served();
    for (old, known) in [
        ("session_max_timeout", "session_recv_timeout"),
        ("session_max_bufsize", "session_"),
    ] {
        let told = |line: &&str| line.contains(old) && line.contains(known);
        wait_for("the key is named", || {
            place.said().lines().any(|line| told(&line))
        });
    }
}

/// Scripts take the file for a proxy that runs.
#[codis_bed::test]
fn a_start_that_fails_leaves_no_pid_file() {
    let place = Place::new("");
    let _taken = std::net::TcpListener::bind(&place.addr).unwrap();
    let failed = place.command(&["--pidfile=p.pid"]).output().unwrap();
    assert_eq!(failed.status.code(), Some(1));
    assert!(!place.path("p.pid").exists());
}
