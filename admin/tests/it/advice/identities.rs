//! Servers that `codis-server-start` runs, at addresses that change hands. Ports stand for hosts.

use std::path::PathBuf;

use codis_bed::process::local;
use codis_bed::product::{
    Bed, Dashboard, Proxy, Redis, Spec, free_port, neighbour, redis_call, until,
};
use redis::Value;

use super::operator::{run, until_writes};

/// A product with two groups of two servers. The key `k` is in group 1, and `other` in group 2.
struct Identified {
    servers: Vec<Redis>,
    proxy: Proxy,
    sentinels: Vec<Redis>,
    board: Dashboard,
    bed: Bed,
}

impl Identified {
    async fn start() -> Self {
        let settings = "proxy_write_ack = \"sync\"\nsentinel_down_after = \"2s\"\n";
        let bed = Bed::with_settings(settings);
        let board = bed.dashboard().await;
        let mut sentinels = Vec::new();
        for _ in 0..3 {
            sentinels.push(bed.sentinel(&neighbour("codis-sentinel")).await);
            run(
                &board,
                &format!(
                    "codis-admin sentinel add {}",
                    sentinels.last().unwrap().addr
                ),
                &[],
            );
        }
        let proxy = bed.online_proxy(&board).await;
        let mut product = Self {
            servers: Vec::new(),
            proxy,
            sentinels,
            board,
            bed,
        };
        let specs = [0, 1, 2, 3].map(|disk| product.spec(disk, free_port()));
        let mut launched = Vec::new();
        for spec in &specs {
            launched.push(spec.launch());
        }
        for (spec, mut process) in specs.iter().zip(launched) {
            process.ready(spec.probe()).await;
            let is_open = async || redis_call(spec.probe().addr(), &["PING"]).await.is_ok();
            until("it is open", is_open).await;
            product.servers.push(Redis {
                process,
                addr: spec.probe().addr().to_owned(),
            });
        }
        for (group, slots) in [(1, 512..=1023), (2, 0..=511)] {
            let servers = &product.servers[2 * group as usize - 2..][..2];
            product.board.fill_group(group, servers).await;
            product.admin(&format!("group replicate {}", servers[1].addr));
            product.board.give(slots, group).await;
        }
        product.until_whole().await;
        for key in ["k", "other"] {
            until_writes(&product.proxy.data, key).await;
        }
        product
    }

    fn state(&self, disk: usize) -> PathBuf {
        self.bed.path(&format!("disk-{disk}/state"))
    }

    fn spec(&self, disk: usize, port: u16) -> Spec {
        let sentinels = Vec::from_iter(self.sentinels.iter().map(|it| it.addr.as_str()));
        let dir = self.bed.path(&format!("disk-{disk}"));
        Spec::server_start(neighbour("codis-server-start"), dir, &local(port))
            .state_dir(&self.state(disk))
            .env("CODIS_SENTINELS", sentinels.join(","))
            .sync_at_once()
            .set("appendonly", "yes")
    }

    fn admin(&self, words: &str) {
        run(&self.board, &format!("codis-admin {words}"), &[]);
    }

    /// Waits until each server is bound, and each group has a member.
    async fn until_whole(&self) {
        for server in &self.servers {
            until("the server is bound", async || {
                masteruser(server).await.starts_with("codis-group:demo:")
            })
            .await;
        }
        until("each group has a member", async || {
            let stats = self.board.stats().await;
            let sets = stats.write_ack.sets.values();
            stats
                .findings
                .iter()
                .flatten()
                .all(|it| it.code == "one-proxy" || it.code == "shared-host")
                && sets.filter(|it| it.members.len() == 1).count() == 2
        })
        .await;
    }

    async fn assert_keys(&self) {
        for key in ["k", "other"] {
            until("a read succeeds", async || {
                match redis_call(&self.proxy.data, &["EXISTS", key]).await {
                    Ok(found) => {
                        assert_eq!(found, Value::Int(1), "{key}");
                        true
                    }
                    Err(_) => false,
                }
            })
            .await;
        }
    }

    fn companion(&self, mode: &str, disk: usize) -> (bool, String) {
        let mut plan = self.spec(disk, self.servers[disk].port()).plan().unwrap();
        plan.args.insert(0, mode.to_owned());
        let output = plan.command().output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    }
}

async fn masteruser(server: &Redis) -> String {
    let pair = server.call(&["CONFIG", "GET", "masteruser"]).await;
    let pair: Option<Vec<String>> = pair.ok().and_then(|it| redis::from_redis_value(it).ok());
    pair.map(|it| it[1].clone()).unwrap_or_default()
}

async fn keys(server: &Redis) -> Vec<String> {
    redis::from_redis_value(server.call(&["KEYS", "*"]).await.unwrap()).unwrap()
}

#[codis_bed::test(flavor = "multi_thread")]
async fn masters_that_swap_addresses_serve_and_feed_no_other_group() {
    let mut product = Identified::start().await;
    let ports = [0, 2].map(|it| product.servers[it].port());
    // Without a failover, the replicas keep connecting to the old addresses.
    for group in [1, 2] {
        product.admin(&format!("group pause {group} --for 5m"));
    }
    for disk in [0, 2] {
        product.servers[disk].process.stop();
    }
    let mut swapped = Vec::new();
    for (disk, port) in [(0, ports[1]), (2, ports[0])] {
        swapped.push(Redis::up(&product.spec(disk, port).env("CODIS_SENTINELS", "")).await);
    }
    product.board.finding("wrong-server").await;
    for replica in [1, 3].map(|it| &product.servers[it]) {
        until("its login is refused", async || {
            replica.process.log().contains("WRONGPASS")
        })
        .await;
    }
    for group in [1, 2] {
        product.admin(&format!("group resume {group}"));
    }
    product.assert_keys().await;
    let [one, two] = [1, 3].map(|it| &product.servers[it]);
    for (server, key) in [
        (one, "k"),
        (two, "other"),
        (&swapped[0], "k"),
        (&swapped[1], "other"),
    ] {
        assert_eq!(keys(server).await, [key]);
    }

    drop(swapped);
    for (disk, port) in [(0, ports[0]), (2, ports[1])] {
        product.servers[disk] = Redis::up(&product.spec(disk, port)).await;
    }
    product.until_whole().await;
    product.assert_keys().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stranger_keeps_its_keys_until_the_operator_accepts_it() {
    let mut product = Identified::start().await;
    let port = product.servers[0].port();
    product.servers[0].process.kill();
    let stranger = Redis::up(&product.bed.redis_spec(port)).await;
    stranger.call(&["SET", "own", "1"]).await.unwrap();
    product.assert_keys().await;
    until_writes(&product.proxy.data, "k").await;
    let finding = product.board.finding("wrong-server").await;
    assert!(finding.detail.contains("it has no id"), "{finding:?}");
    assert_eq!(keys(&stranger).await, ["own"]);
    assert_eq!(stranger.info("role").await.unwrap(), "master");

    run(&product.board, &finding.last_resort, &[]);
    until("it is a replica", async || {
        stranger.follows(&product.servers[1]).await
    })
    .await;
    until("the group is unbound", async || {
        masteruser(&product.servers[1]).await.is_empty()
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_empty_disk_replaces_a_master_and_a_copied_disk_stays_closed() {
    let mut product = Identified::start().await;
    let port = product.servers[0].port();
    product.servers[0].process.kill();
    product.servers[0] = Redis::up(&product.spec(4, port)).await;
    product.assert_keys().await;
    until("it has the data", async || {
        product.servers[0].follows(&product.servers[1]).await
    })
    .await;
    product.until_whole().await;

    std::fs::create_dir(product.bed.path("disk-5")).unwrap();
    let mut copy = std::process::Command::new("cp");
    copy.arg("-r").args([product.state(2), product.state(5)]);
    assert!(copy.status().unwrap().success());
    std::fs::remove_file(product.state(5).join("redis.conf")).unwrap();
    let spec = product.spec(5, free_port());
    let mut clone = spec.launch();
    until("it waits", async || {
        clone.log().contains("runs with the id of this server")
    })
    .await;
    assert!(redis_call(spec.probe().addr(), &["PING"]).await.is_err());
    let id = clone.log().rsplit(' ').next().unwrap().trim().to_owned();
    clone.kill();
    std::fs::remove_dir_all(product.state(5).join(id)).unwrap();
    Redis::up(&spec).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_removed_server_is_released_and_joins_another_group() {
    let product = Identified::start().await;
    let moved = &product.servers[1];
    product.admin(&format!("group remove-server 1 {}", moved.addr));
    until("it is released", async || {
        masteruser(moved).await.is_empty()
    })
    .await;
    product.admin(&format!("group add-server 2 {} --force", moved.addr));
    product.admin(&format!("group replicate {}", moved.addr));
    until("it is bound", async || {
        masteruser(moved).await.starts_with("codis-group:demo:2:")
    })
    .await;
    until("it has the data", async || {
        moved.call(&["EXISTS", "other"]).await == Ok(Value::Int(1))
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_hands_over_unless_failover_is_paused() {
    let mut product = Identified::start().await;
    assert_eq!(
        product.companion("--ready", 1),
        (true, "ready\n".to_owned())
    );
    product.admin("group pause 1 --for 5m");
    let (is_success, text) = product.companion("--hand-over", 0);
    assert!(is_success && text.contains("is paused"), "{text}");
    product.admin("group resume 1");
    assert!(
        product
            .companion("--hand-over", 1)
            .1
            .contains("not the master")
    );
    let (is_success, text) = product.companion("--hand-over", 0);
    assert!(
        is_success && text.starts_with(&product.servers[1].addr),
        "{text}"
    );
    product.servers[0].process.stop();
    redis_call(&product.proxy.data, &["SET", "k", "v"])
        .await
        .unwrap();
    assert!(!product.companion("--ready", 0).0);
    assert!(
        product
            .companion("--hand-over", 0)
            .1
            .contains("not running")
    );

    product.sentinels.clear();
    let (is_success, text) = product.companion("--hand-over", 1);
    assert!(is_success, "{text}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn servers_with_an_aclfile_are_bound_once_it_has_the_advised_line() {
    let bed = Bed::new();
    let (board, file) = (bed.dashboard().await, bed.path("users.acl"));
    let users = "user default on nopass ~* &* +@all\nuser copy on >secret +@all\n";
    std::fs::write(&file, users).unwrap();
    let spec = Spec::server_start(
        neighbour("codis-server-start"),
        bed.path("s"),
        &local(free_port()),
    )
    .state_dir(&bed.path("s/state"))
    .set("aclfile", file.display())
    .set("masteruser", "copy")
    .set("masterauth", "secret");
    let mut servers = [Redis::up(&spec).await];
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let finding = board.finding("group-unbound").await;
    let line = &finding.detail;
    std::fs::write(
        &file,
        users.to_owned() + &line.replace("MASTERAUTH", "secret"),
    )
    .unwrap();
    let _ = servers[0].call(&["ACL", "LOAD"]).await;
    run(&board, &finding.command, &[]);
    let is_bound = async || {
        let record = bed.record("/codis3/demo/ha/identities").unwrap();
        record.replace(' ', "").contains(r#""is_bound":true"#)
    };
    until("the group is bound", is_bound).await;
    servers[0].process.stop();
    servers[0] = Redis::up(&spec).await;
    assert!(masteruser(&servers[0]).await.starts_with("codis-group:"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_behind_nat_is_found_once_it_announces_its_address() {
    let product =
        codis_bed::product::Product::groups(&[0]).settings("sentinel_down_after = \"2s\"");
    let product = product.asynchronous().start().await;
    let (board, master) = (&product.board, &product.groups[0][0]);
    let replica = product
        .bed
        .redis_with(&format!("replica-announce-port {}", free_port()))
        .await;
    run(
        board,
        &format!("codis-admin group add-server 1 {}", replica.addr),
        &[],
    );
    run(
        board,
        &format!("codis-admin group replicate {}", replica.addr),
        &[],
    );
    board.finding("replica-hidden").await;
    let port = replica.port().to_string();
    replica
        .call(&["CONFIG", "SET", "replica-announce-port", &port])
        .await
        .unwrap();
    master
        .call(&["CLIENT", "KILL", "TYPE", "replica"])
        .await
        .unwrap();
    until("the sentinels reach it", async || {
        let findings = board.stats().await.findings.unwrap_or_default();
        let mut all = findings.iter().flat_map(|it| it.with_consequences());
        replica.follows(master).await && all.all(|it| it.code != "replica-hidden")
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_with_a_new_token_replaces_the_record_at_its_address() {
    let mut product = codis_bed::product::Product::groups(&[0])
        .without_sentinels()
        .proxies(1)
        .start()
        .await;
    let (admin, _) = product.proxies.remove(0).ports();
    // The token depends on the client port, as it does on the hardware.
    let proxy = product.bed.proxy_at(admin, free_port(), &[]).await;
    run(
        &product.board,
        &format!("codis-admin proxy add {}", proxy.admin),
        &[],
    );
    let models = product.board.stats().await.proxy.models;
    assert_eq!(
        Vec::from_iter(models.iter().map(|it| &it.proxy_addr)),
        [&proxy.data]
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_restarts_with_a_user_of_its_own_is_bound_again() {
    let mut product = Identified::start().await;
    let user = "copy on >secret +@all";
    let create = Vec::from_iter(["ACL", "SETUSER"].into_iter().chain(user.split(' ')));
    product.servers[0].call(&create).await.unwrap();
    let spec = product.spec(1, product.servers[1].port());
    product.servers[1].process.stop();
    let lines = format!("user {user}\nmasteruser copy\nmasterauth secret");
    product.servers[1] = Redis::up(&spec.lines(&lines)).await;
    product.until_whole().await;
    product.admin(&format!("group promote 1 {}", product.servers[1].addr));
    product.until_whole().await;
    product.assert_keys().await;
}
