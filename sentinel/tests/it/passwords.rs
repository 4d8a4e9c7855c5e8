//! A new password in the files of sentinels that have a state directory.

use crate::support::{Client, Sentinel, Server, field, show, wait_for};

fn log_in(sentinel: &Sentinel, password: &str) -> Option<Client> {
    let mut client = Client::try_connect(&sentinel.host, sentinel.port).unwrap();
    (show(&client.call(&format!("AUTH {password}"))) == "+OK").then_some(client)
}

/// Waits until the sentinel's peer has answered a PING, which needs a login.
fn wait_for_peer(sentinel: &Sentinel, password: &str) {
    let mut client = log_in(sentinel, password).unwrap();
    wait_for("the peer has answered", || {
        let peers = client.call("SENTINEL SENTINELS m");
        peers.as_array().unwrap().iter().any(|peer| {
            let value = |name| field(peer, name).unwrap();
            value("flags") == "sentinel" && value("last-ping-sent") == "0"
        })
    });
}

#[codis_bed::test]
fn a_removed_sentinel_pass_does_not_return_from_the_state() {
    const OLD: &str = "requirepass old\nsentinel sentinel-pass old\n";
    let server = Server::start();
    let lines = format!("sentinel monitor m {} 2\n{OLD}", server.words());
    let mut sentinels = [(); 2].map(|()| Sentinel::ours_with_state_dir(&lines));
    for sentinel in &sentinels {
        wait_for_peer(sentinel, "old");
        // This stores the default user in the state.
        let mut client = log_in(sentinel, "old").unwrap();
        assert_eq!(show(&client.call("ACL SETUSER other on")), "+OK");
        assert_eq!(show(&client.call("SENTINEL FLUSHCONFIG")), "+OK");
    }
    for _ in 0..2 {
        for sentinel in &mut sentinels {
            sentinel.process.kill();
        }
        for sentinel in &mut sentinels {
            let text = sentinel.config().replace(OLD, "requirepass new\n");
            std::fs::write(sentinel.dir.path().join("sentinel.conf"), text).unwrap();
            sentinel.restart();
        }
        for sentinel in &sentinels {
            wait_for_peer(sentinel, "new");
            let mut client = log_in(sentinel, "new").unwrap();
            let stored = client.call("SENTINEL CONFIG GET sentinel-pass");
            assert_eq!(field(&stored, "sentinel-pass").unwrap(), "");
        }
        for sentinel in &sentinels {
            let refused = log_in(sentinel, "new").unwrap().call("ACL LOG");
            assert_eq!(refused.as_array().unwrap().len(), 0, "{}", show(&refused));
        }
    }
    assert!(sentinels.iter().all(|it| log_in(it, "old").is_none()));
}
