//! Servers that load the shipped ACL file, and the settings of the daemons for them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use codis_bed::need;
use codis_bed::plain::{Client, Text as _};
use codis_bed::process::{Process, Spec, free_port, local, neighbour};
use codis_bed::product::{Bed, until};
use codis_core::resp::Value;

pub(super) const SHIPPED: &str = include_str!("../../../../conf/server-users.acl");
const PAGE: &str = include_str!("../../../../docs/reference/users.md");
/// Debian's server. The others are those of `scripts/peers`.
pub(super) const DEBIAN: &str = "redis-7.0";

/// Returns a bed whose daemons log in as their users. No server knows its `product_auth`.
pub(super) fn bed() -> Bed {
    let login = |user: &str| {
        format!(
            "product_auth = \"xauth\"\nproduct_auth_user = \"{user}\"\n\
             product_auth_pass = \"secret-{user}\"\n"
        )
    };
    let mut bed = Bed::with_settings(&login("codis-dashboard"));
    bed.settings += "sentinel_server_user = \"codis-sentinel\"\n\
                     sentinel_server_pass = \"secret-codis-sentinel\"\n";
    bed.proxy_settings = login("codis-proxy");
    bed
}

/// Edits an ACL file as the page says: passwords, and an operator.
fn edited(file: &str) -> String {
    let line = |line: &str| match line.split(' ').nth(1).unwrap() {
        "default" => format!("{line}\n"),
        user => format!("{line} >secret-{user}\n"),
    };
    file.lines().map(line).collect::<String>() + "user operator on >secret ~* &* +@all\n"
}

/// Sends the words of a line.
pub(super) fn run(client: &mut Client, line: &str) -> String {
    client.text(&line.split(' ').collect::<Vec<_>>())
}

/// A server that codis-server-start has started.
pub(super) struct Server {
    pub addr: String,
    pub process: Process,
    spec: Spec,
}

impl Server {
    /// Starts a server for a product.
    pub(super) async fn start(bed: &Bed, version: &str) -> Self {
        Self::with_users(bed, version, SHIPPED).await
    }

    /// Starts the source of an import, with the user of the page.
    pub(super) async fn source(bed: &Bed, version: &str) -> Self {
        let user = PAGE.lines().find(|it| it.starts_with("user codis-source "));
        let file = format!("{}\n{}", SHIPPED.lines().next().unwrap(), user.unwrap());
        Self::with_users(bed, version, &file).await
    }

    async fn with_users(bed: &Bed, version: &str, users: &str) -> Self {
        let port = free_port();
        let (dir, file) = (
            bed.path(&port.to_string()),
            bed.path(&format!("{port}.acl")),
        );
        std::fs::write(&file, edited(users)).unwrap();
        let program = match version {
            DEBIAN => PathBuf::from("redis-server"),
            other => need::peer(other),
        };
        let spec = Spec::server_start(neighbour("codis-server-start"), &dir, &local(port))
            .state_dir(&dir.join("state"))
            .env("CODIS_SERVER_PROGRAM", program.display())
            .sync_at_once()
            .set("repl-diskless-sync", "yes")
            .set("repl-ping-replica-period", 1)
            .set("appendonly", "yes")
            .set("appendfsync", "no")
            .set("notify-keyspace-events", "K$")
            .set("aclfile", file.display())
            .set("masteruser", "codis-replica")
            .set("masterauth", "secret-codis-replica");
        let server = Self {
            addr: spec.probe().addr().to_owned(),
            process: spec.up().await,
            spec,
        };
        until("it has loaded", async || server.info("loading") == "0").await;
        server
    }

    /// Starts it again, in the role that the sentinels have for it.
    pub(super) async fn restart(&mut self, sentinels: &str) {
        let spec = self.spec.clone().env("CODIS_SENTINELS", sentinels);
        self.process = spec.up().await;
    }

    /// Connects as the operator.
    pub(super) fn client(&self) -> Client {
        let mut client = Client::connect(&self.addr);
        assert_eq!(run(&mut client, "AUTH operator secret"), "OK");
        client
    }

    /// Sends a command as the operator. A change of role may close the connection.
    pub(super) fn value(&self, line: &str) -> Value {
        let attempt = || {
            let mut client = Client::connect(&self.addr);
            client.try_run(&["AUTH", "operator", "secret"])?;
            client.try_run(&line.split(' ').collect::<Vec<_>>())
        };
        (0..5).find_map(|_| attempt()).unwrap()
    }

    pub(super) fn run(&self, line: &str) -> String {
        self.value(line).text()
    }

    pub(super) fn info(&self, field: &str) -> String {
        let info = self.run("INFO");
        let value = |line: &str| Some(line.strip_prefix(field)?.strip_prefix(':')?.to_owned());
        info.lines().find_map(value).unwrap_or_default()
    }

    pub(super) async fn until_follows(&self, master: &Self) {
        until("the replica is in sync", async || {
            master.addr == format!("127.0.0.1:{}", self.info("master_port"))
                && self.info("master_link_status") == "up"
        })
        .await;
    }

    /// Asserts that it has denied nothing but the dashboard's wrong password. Returns the commands
    /// that it has run.
    pub(super) fn audit(&self) -> BTreeSet<String> {
        let log = self.value("ACL LOG 128");
        let probe = "count 1 reason auth context toplevel object AUTH username codis-dashboard ";
        let entries = log.as_array().unwrap().iter().map(|it| it.text());
        let denied: Vec<String> = entries.filter(|it| !it.starts_with(probe)).collect();
        assert!(denied.is_empty(), "{}: {denied:#?}", self.addr);
        self.commands()
    }

    /// Returns the commands that it has run.
    pub(super) fn commands(&self) -> BTreeSet<String> {
        let stats = self.run("INFO commandstats");
        let name = |line: &str| Some(line.strip_prefix("cmdstat_")?.split_once(':')?.0.to_owned());
        stats.lines().filter_map(name).collect()
    }
}
