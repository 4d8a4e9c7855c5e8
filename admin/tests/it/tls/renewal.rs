//! Changes that only new connections notice, each followed by a failover.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use codis_bed::certs::Authority;
use codis_bed::need;
use codis_bed::operator::{attempt, until_absent};
use codis_bed::process::{Spec, free_port, local};
use codis_bed::product::{Dashboard, PRODUCT, redis_call, until};
use codis_bed::repeat::Load;
use codis_core::api::Finding;

use super::{Daemon, HOST, Operator, Secure};

/// One group with TLS on its servers and sentinels, and a client that appends numbers.
struct Cluster {
    load: Option<Load>,
    acknowledged: mpsc::Receiver<String>,
    board: Dashboard,
    board_spec: Spec,
    /// The flags of redis-cli for the servers' password.
    login: String,
    /// The master is first.
    servers: [Daemon; 2],
    sentinels: Vec<Daemon>,
    standby: Daemon,
    proxy: Daemon,
    data: String,
    admin: Operator,
    secure: Secure,
}

impl Cluster {
    async fn start() -> Self {
        Self::start_appending("no").await
    }

    /// The servers have the certificate `server`, and the other programs have `host`.
    async fn start_appending(appendonly: &str) -> Self {
        let mut secure = Secure::new();
        "probes=0.05".clone_into(&mut secure.bed.timers);
        let with_tls = |spec| secure.configured(spec, "off").set("tls_redis", "on");
        let board_spec = || {
            let spec = with_tls(secure.bed.dashboard_spec(HOST, free_port()));
            spec.set("proxy_write_ack", "sync")
                .set("sentinel_down_after", "2s")
        };
        let (board_spec, standby_spec) = (board_spec(), board_spec());
        let board = Dashboard::launch(&board_spec, PRODUCT);
        board.online().await;
        let (standby, mut sentinels) = (Daemon::up(standby_spec).await, Vec::new());
        for _ in 0..3 {
            sentinels.push(secure.sentinel().await);
        }
        let own = secure.ca.issue("server", &[HOST]);
        let servers = [(); 2].map(|()| {
            let spec = secure.start_spec(free_port(), &sentinels);
            Daemon::launch(secure.only_tls(spec.set("appendonly", appendonly), &own))
        });
        for server in &servers {
            secure.shows(&server.addr, "PING", "PONG").await;
        }
        let admin = secure.operator(&[&standby], "off");
        admin.succeeds("group list").await;
        admin.group(1, &servers).await;
        admin.done("slots assign 0-1023 --to 1 --confirm");
        for sentinel in &sentinels {
            admin.done(&format!("sentinel add {}", sentinel.addr));
        }
        let (port, data) = (free_port(), free_port());
        let proxy = Daemon::up(with_tls(secure.bed.proxy_spec(port, data))).await;
        admin.succeeds(&format!("proxy add {}", proxy.addr)).await;
        let (data, (sender, acknowledged)) = (local(data).to_string(), mpsc::channel());
        codis_bed::operator::until_writes(&data, "k").await;
        let mut count = 0;
        let load = Load::start(&data, move |client| {
            count += 1;
            if client
                .run(&["RPUSH", "list", &count.to_string()])
                .as_int()
                .is_some()
            {
                sender.send(count.to_string()).unwrap();
            }
            std::thread::sleep(Duration::from_millis(20));
        });
        let cluster = Self {
            load: Some(load),
            acknowledged,
            board,
            board_spec,
            login: String::new(),
            servers,
            sentinels,
            standby,
            proxy,
            data,
            admin,
            secure,
        };
        cluster.until_well().await;
        cluster
    }

    async fn until_well(&self) {
        self.admin.finds_only(&["one-proxy", "shared-host"]).await;
        codis_bed::operator::until_members(&self.board, 1).await;
    }

    fn on_replica(&self, line: &str) {
        assert_eq!(self.secure.cli(&self.servers[1].addr, line), "OK");
    }

    /// Waits until one finding with this cause names each sender together with the replica.
    async fn finds(&self, cause: &str) -> Finding {
        let others = self.sentinels.iter().chain([&self.proxy, &self.standby]);
        let senders = Vec::from_iter(others.map(|it| &it.addr).chain([&self.board.addr]));
        until(cause, async || {
            let findings = self.board.status().await.findings;
            findings.iter().any(|finding| {
                senders.iter().all(|sender| {
                    finding.with_consequences().any(|it| {
                        let names = |addr| it.summary.contains(addr);
                        it.object == cause && names(*sender) && names(&self.servers[1].addr)
                    })
                })
            })
        })
        .await;
        let ready = codis_bed::product::call(&self.proxy.addr, "GET", "/ready", "").await;
        assert_eq!(ready.unwrap().status, 200);
        codis_bed::operator::until_members(&self.board, 1).await;
        self.board.finding("connection-fails").await
    }

    /// Kills the master once all is well, and restarts it as a replica.
    async fn fail_over(&mut self) {
        self.until_well().await;
        self.servers[0].process.kill();
        self.servers.swap(0, 1);
        let role = format!("{}ROLE", self.login);
        self.secure
            .shows(&self.servers[0].addr, &role, "master")
            .await;
        codis_bed::operator::until_writes(&self.data, "k").await;
        self.servers[1] = Daemon::launch(self.servers[1].spec.clone());
        self.secure
            .shows(&self.servers[1].addr, &role, "connected")
            .await;
        self.until_well().await;
    }

    async fn check_writes(self) {
        drop(self.load);
        let list = redis_call(&self.data, &["LRANGE", "list", "0", "-1"]).await;
        let list: Vec<String> = redis::from_redis_value(list.unwrap()).unwrap();
        let (present, acknowledged) = (
            BTreeSet::from_iter(&list),
            Vec::from_iter(self.acknowledged),
        );
        assert_eq!(present.len(), list.len());
        assert!(acknowledged.len() > 100 && acknowledged.iter().all(|it| present.contains(it)));
    }

    /// Opens a connection to the replica that outlasts what breaks new ones.
    fn session(&self) -> Session {
        let [ca, cert, key] = self.secure.files();
        let url = format!("rediss://{}", self.servers[1].addr);
        let mut command = Command::new("redis-cli");
        command.args(["-u", &url, "--cacert", &ca, "--cert", &cert, "--key", &key]);
        Session(
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap(),
        )
    }
}

struct Session(Child);

impl Session {
    fn set(&mut self, setting: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "CONFIG SET {setting}").unwrap();
        let mut lines = BufReader::new(self.0.stdout.as_mut().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "OK", "{setting}");
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // That closes its input, at which it exits.
        let _ = self.0.wait();
    }
}

fn nft(commands: &str) {
    assert!(
        Command::new("nft")
            .arg(commands)
            .status()
            .unwrap()
            .success()
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn what_breaks_new_connections_is_a_finding_before_a_failover() {
    if !need::own_network(
        "tls::renewal::what_breaks_new_connections_is_a_finding_before_a_failover",
    ) {
        return;
    }
    let (mut cluster, other) = (Cluster::start().await, Authority::new());
    let (ca, other_ca) = (cluster.secure.ca.ca_file(), other.ca_file());
    let [ca, other_ca] = [ca, other_ca].map(|it| format!("tls-ca-cert-file {}", it.display()));
    for (cause, broken, repaired, detail) in [
        ("login", "requirepass new", "requirepass \"\"", "NOAUTH"),
        ("tls", &*other_ca, &*ca, "unknown CA"),
        ("closed", "maxclients 1", "maxclients 1000", ""),
    ] {
        let mut session = cluster.session();
        session.set(broken);
        let finding = cluster.finds(cause).await;
        assert!(finding.detail.contains(detail), "{finding:?}");
        session.set(repaired);
        cluster.fail_over().await;
    }

    let port = cluster.servers[1].port();
    nft(&format!(
        "add table ip test; add chain ip test in {{ type filter hook input priority 0; }}; \
         add rule ip test in tcp dport {port} tcp flags syn drop"
    ));
    assert!(cluster.finds("network").await.advice.contains("firewalls"));
    nft("delete table ip test");
    cluster.fail_over().await;

    // The checks of the server's host are bypassed.
    let unfit = cluster.secure.ca.issue_for_servers("unfit", &[HOST]);
    let [cert, key] = [unfit.cert, unfit.key].map(|it| it.display().to_string());
    cluster.on_replica(&format!(
        "CONFIG SET tls-cert-file {cert} tls-key-file {key}"
    ));
    let finding = cluster.board.finding("certificate-invalid").await;
    assert!(finding.detail.contains("clientAuth"), "{finding:?}");
    cluster.secure.ca.issue("unfit", &[HOST]);
    assert!(
        attempt(&cluster.board, &finding.command, &[])
            .status
            .success()
    );
    cluster.fail_over().await;
    cluster.check_writes().await;
}

/// Follows "Passwords" in docs/by-hand.md.
#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn setting_and_changing_the_password_of_the_servers_leaves_no_finding() {
    let mut cluster = Cluster::start_appending("yes").await;
    until("the client has written enough", async || {
        let length = redis_call(&cluster.data, &["LLEN", "list"]).await;
        matches!(length, Ok(redis::Value::Int(110..)))
    })
    .await;
    cluster.load = None;
    for password in ["first", "second"] {
        cluster.standby.process.stop();
        cluster.board.process.stop();
        for server in cluster.servers.iter_mut().rev() {
            let spec = server.spec.clone().set("requirepass", password);
            server.restart(spec.set("masterauth", password)).await;
        }
        cluster.login = format!("--pass {password} ");
        let changed = |spec: &Spec| spec.clone().set("product_auth", password);
        let spec = changed(&cluster.proxy.spec);
        cluster.proxy.restart(spec).await;
        cluster.board = Dashboard::launch(&changed(&cluster.board_spec), PRODUCT);
        cluster.board.online().await;
        cluster.standby = Daemon::up(changed(&cluster.standby.spec)).await;
        cluster.until_well().await;

        let role = format!("{}ROLE", cluster.login);
        let first = cluster.secure.cli(&cluster.servers[0].addr, &role);
        if !first.starts_with("master") {
            cluster.servers.swap(0, 1);
        }
        cluster.fail_over().await;
    }
    cluster.check_writes().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_bad_renewal_is_reported_and_replaces_no_certificate() {
    let mut cluster = Cluster::start().await;
    for name in ["host", "server"] {
        cluster.secure.ca.issue_for_servers(name, &[HOST]);
    }
    let holders = cluster.servers.iter().chain([&cluster.proxy]);
    for holder in holders.chain(&cluster.sentinels) {
        holder.logs("lacks the extended key usage clientAuth").await;
    }
    until("the status names them", async || {
        let detail = cluster.board.finding("certificate-not-loaded").await.detail;
        cluster
            .servers
            .iter()
            .chain([&cluster.proxy])
            .chain(&cluster.sentinels)
            .all(|it| detail.contains(&it.addr))
    })
    .await;
    let shown = cluster.board.status().await.findings;
    assert!(
        !format!("{shown:?}").contains("connection-fails"),
        "{shown:?}"
    );
    for name in ["host", "server"] {
        cluster.secure.ca.issue(name, &[HOST]);
    }
    for server in &cluster.servers {
        server.logs("has loaded its renewed certificates").await;
    }
    cluster.fail_over().await;
    cluster.check_writes().await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn a_cluster_outlives_two_certificates() {
    const LIFE: i64 = 25;
    let mut cluster = Cluster::start().await;
    let renew = |cluster: &Cluster, seconds| {
        for name in ["host", "server"] {
            cluster.secure.ca.issue_for(name, &[HOST], seconds);
        }
        tokio::time::Instant::now() + Duration::from_secs(LIFE as u64 + 1)
    };
    let mut expiry = renew(&cluster, LIFE);
    for life in [2 * LIFE, 365 * 86_400] {
        tokio::time::sleep_until(expiry - Duration::from_secs(10)).await;
        let next = renew(&cluster, life) + Duration::from_secs(LIFE as u64);
        tokio::time::sleep_until(std::mem::replace(&mut expiry, next)).await;
        cluster.fail_over().await;
    }
    cluster.check_writes().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn without_the_right_to_reload_a_server_the_finding_has_the_command() {
    let mut secure = Secure::new();
    "probes=0.05".clone_into(&mut secure.bed.timers);
    let spec = secure.configured(secure.bed.dashboard_spec(HOST, free_port()), "off");
    let spec = spec
        .set("product_auth_user", "board")
        .set("product_auth_pass", "secret");
    let board = Dashboard::launch(&spec.set("tls_redis", "on"), PRODUCT);
    let users = secure.bed.path("users.acl");
    let lines = "user default off ~* &* +@all\nuser board on >secret ~* &* +@all\n\
                 user replica on >other +ping +psync +replconf +info\n";
    std::fs::write(&users, lines).unwrap();
    let spec = secure.only_tls(
        secure.start_spec(free_port(), &[]),
        &secure.ca.issue("server", &[HOST]),
    );
    let spec = spec
        .set("aclfile", users.display())
        .set("masteruser", "replica");
    let server = Daemon::up(spec.set("masterauth", "other")).await;
    secure
        .shows(&server.addr, "--user board --pass secret PING", "PONG")
        .await;
    board.online().await;
    board.put("group/create/X/1").await;
    board.put(&format!("group/add/X/1/{}", server.addr)).await;

    secure.ca.issue("server", &[HOST]);
    let finding = board.finding("certificate-not-loaded").await;
    let login = [("CONFIG SET", "--user board --pass secret CONFIG SET")];
    assert!(attempt(&board, &finding.command, &login).status.success());
    until_absent(&board, "certificate-not-loaded").await;
}
