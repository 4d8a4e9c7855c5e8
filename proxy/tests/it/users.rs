//! Users from `proxy_acl_file`.

mod limits;
mod login;
mod reload;
mod rules;
mod visibility;

use codis_proxy::Settings;
use tempfile::TempDir;

use super::harness::{Client, Fixture, Server, Text, settings, spread};
use super::metrics::scrape;

/// The first line of every file.
const ADMIN: &str = "user admin on >pw ~* &* +@all\n";
/// A database that is pinned to a slot of the first server.
const PINNED: u16 = 3;
const NO_KEY: &str = "-NOPERM No permissions to access a key";
const NO_CHANNEL: &str = "-NOPERM No permissions to access a channel";
const NO_DATABASE: &str = "-NOPERM No permissions to access database";

/// A proxy with users in front of two groups.
struct WithUsers {
    proxy: Fixture,
    servers: [Server; 2],
    dir: TempDir,
}

impl WithUsers {
    fn start(users: &str) -> Self {
        Self::with(settings(), users)
    }

    fn with(mut settings: Settings, users: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("users.acl");
        std::fs::write(&file, format!("{ADMIN}{users}")).unwrap();
        settings.proxy_acl_file = file.display().to_string();
        let servers = [(); 2].map(|()| Server::start(&[]));
        let mut slots = spread(&servers.each_ref(), 0);
        slots[0].pinned = vec![PINNED];
        let proxy = Fixture::serving(settings, &slots);
        Self {
            proxy,
            servers,
            dir,
        }
    }

    fn file(&self) -> std::path::PathBuf {
        self.dir.path().join("users.acl")
    }

    fn write(&self, users: &str) {
        std::fs::write(self.file(), format!("{ADMIN}{users}")).unwrap();
    }

    /// Replaces the users, and returns when the new ones are in force.
    fn load(&self, users: &str) {
        self.write(users);
        expect(&mut self.login("admin"), &[("ACL LOAD", "OK")]);
    }

    /// Connects as a user whose password is `pw`.
    fn login(&self, user: &str) -> Client {
        let mut client = self.proxy.client();
        assert_eq!(client.text(&["AUTH", user, "pw"]), "OK", "{user}");
        client
    }

    fn metric(&self, name: &str) -> u64 {
        scrape(&self.proxy)[&format!("codis_proxy_{name}")] as u64
    }
}

fn send(client: &mut Client, line: &str) {
    client.send(&line.split(' ').collect::<Vec<_>>());
}

fn run(client: &mut Client, line: &str) -> String {
    send(client, line);
    client.read().text()
}

/// Sends each line and compares its reply. An expectation that ends in `...` is a prefix.
#[track_caller]
fn expect(client: &mut Client, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        let reply = run(client, line);
        match expected.strip_suffix("...") {
            Some(start) => assert!(reply.starts_with(start), "{line}: {reply}"),
            None => assert_eq!(reply, *expected, "{line}"),
        }
    }
}

#[track_caller]
fn expect_closed(client: &mut Client) {
    assert_eq!(client.try_read().map(|reply| reply.text()), None);
}
