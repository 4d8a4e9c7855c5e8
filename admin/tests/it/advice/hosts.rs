//! Draining hosts and groups, and balancing masters. Loopback addresses stand for hosts.

use codis_bed::plain::Client;
use codis_bed::product::{Bed, Dashboard, Product, Redis, Spec, call, figure, free_port, until};
use codis_bed::repeat::Load;
use codis_core::addr::Addr;
use codis_core::api::{Severity, Status, Switchover};

use super::operator::{follow_finding, json, refused, run, until_writes};

fn host(number: u8) -> String {
    format!("127.0.0.{number}")
}

fn spec(bed: &Bed, addr: &Addr) -> Spec {
    let dir = bed.path(&format!("redis-{}", addr.port()));
    Spec::server("redis-server", dir, addr)
        .in_memory()
        .announced()
}

/// Adds a group with a server on each of these hosts, master first.
async fn add_group(product: &mut Product, id: u32, hosts: &[u8]) {
    let mut servers = Vec::new();
    for number in hosts {
        let addr = Addr::new(host(*number), free_port());
        servers.push(Redis::up(&spec(&product.bed, &addr)).await);
    }
    product.board.fill_group(id, &servers).await;
    for replica in &servers[1..] {
        admin(&product.board, &format!("group replicate {}", replica.addr));
    }
    product.groups.push(servers);
}

fn admin(board: &Dashboard, words: &str) {
    run(board, &format!("codis-admin {words}"), &[]);
}

/// The only warning is that all sentinels are on host 1.
fn is_well(status: &Status) -> bool {
    let findings = status.findings.iter();
    let problems = findings.filter(|it| it.severity > Severity::Info || it.code == "settling");
    let expected = "Losing 127.0.0.1 would take a majority of the sentinels.";
    problems.map(|it| &it.summary).eq([expected])
}

async fn until_well(board: &Dashboard) {
    until("all is well and in sync", async || {
        let status = board.status().await;
        let mut replicas = status.groups.iter().flat_map(|it| &it.servers[1..]);
        is_well(&status) && replicas.all(|it| it.replication == "in-sync")
    })
    .await;
}

/// Returns the last digit of the host of each group's master.
async fn masters(board: &Dashboard) -> String {
    let groups = board.status().await.groups;
    groups.iter().map(|it| &it.servers[0].addr[8..9]).collect()
}

/// A product with `"sync"`, whose second proxy is on host 2.
async fn product(groups: &[&[u8]]) -> Product {
    let settings = "proxy_write_ack = \"sync\"\nsentinel_down_after = \"2s\"";
    let mut product = Product::groups(&[])
        .without_sentinels()
        .slots(&[])
        .settings(settings)
        .start()
        .await;
    for (id, hosts) in (1..).zip(groups) {
        add_group(&mut product, id, hosts).await;
    }
    admin(&product.board, "slots rebalance --confirm --wait");
    let (bed, board) = (&product.bed, &product.board);
    let program = codis_bed::product::neighbour("codis-sentinel");
    product.sentinels = bed.sentinels(&program, board, groups[0].len() - 1).await;
    let (admin, data) = (
        Addr::new(host(2), free_port()),
        Addr::new(host(2), free_port()),
    );
    let (program, dir) = (
        codis_bed::product::neighbour("codis-proxy"),
        bed.path("proxy"),
    );
    let process = Spec::proxy(program, dir, &bed.product, data.clone(), admin.clone())
        .up()
        .await;
    board.put(&format!("proxy/create/X/{admin}")).await;
    let (admin, data) = (admin.to_string(), data.to_string());
    let second = codis_bed::product::Proxy {
        process,
        admin,
        data,
    };
    product.proxies = vec![bed.online_proxy(board).await, second];
    until_well(&product.board).await;
    until_writes(product.data(), "k").await;
    product
}

/// Increments keys of all groups, and fails at an error or a lost write.
fn counting(addr: &str) -> Load {
    let mut step = 0;
    Load::start(addr, move |client| {
        let expected = (step / 16 + 1_u32).to_string();
        assert_eq!(client.text(&["INCR", &format!("n{}", step % 16)]), expected);
        step += 1;
        std::thread::sleep(std::time::Duration::from_millis(5));
    })
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_host_is_drained_stopped_and_resumed_without_an_error() {
    let mut product = product(&[&[2, 3], &[3, 4], &[4, 2]]).await;
    let _load = counting(product.data());
    let board = &product.board;
    refused(
        board,
        "codis-admin host drain codis02",
        "127.0.0.2, 127.0.0.3",
    );
    refused(
        board,
        "codis-admin host drain 127.0.0.1",
        "0 running sentinels",
    );
    admin(board, "host drain 127.0.0.2 --note kernel");
    assert_eq!(masters(board).await, "334");
    let proxy = product.proxies[1].admin.clone();
    assert_eq!(call(&proxy, "GET", "/ready", "").await.unwrap().status, 503);
    assert_eq!(figure(&proxy, "codis_proxy_drained").await, Some(1.0));
    assert_eq!(
        Client::connect(&product.proxies[1].data).text(&["GET", "k"]),
        "v"
    );
    refused(
        board,
        "codis-admin host drain 127.0.0.3",
        "group 1 has no replica in sync",
    );
    let promote = format!("codis-admin group promote 1 {}", product.groups[0][0].addr);
    refused(board, &promote, "host resume 127.0.0.2");

    product.proxies[1].process.stop();
    let stopped = [(0, 0), (2, 1)];
    for (group, index) in stopped {
        product.groups[group][index].process.stop();
    }
    until("its absence is a notice", async || {
        let status = board.status().await;
        let is_down = |it: &codis_core::api::Finding| it.code == "host-down";
        is_well(&status)
            && status
                .findings
                .iter()
                .flat_map(|it| &it.includes)
                .any(is_down)
    })
    .await;
    let series = "codis_dashboard_group_drained{group=\"3\"}";
    assert_eq!(figure(&board.addr, series).await, Some(1.0));
    for (group, index) in stopped {
        let addr = product.groups[group][index].addr.parse().unwrap();
        let master: Addr = board.order(group as u32 + 1).await[0].parse().unwrap();
        let role = format!("replicaof {} {}", master.host(), master.port());
        product.groups[group][index] = Redis::up(&spec(&product.bed, &addr).lines(&role)).await;
    }
    admin(board, &format!("proxy remove {proxy} --force"));
    let _other = product.bed.online_proxy(board).await;
    follow_finding(board, "host-drained", &[]).await;
    until_well(board).await;
    assert_eq!(
        json::<Vec<Switchover>>(board, "group balance --dry-run").len(),
        1
    );
    admin(board, "group balance");
    assert_eq!(masters(board).await, "234");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_drained_host_is_the_last_choice_of_a_failover_but_still_a_choice() {
    let mut product = product(&[&[3, 2, 4]]).await;
    let (board, servers) = (&product.board, &mut product.groups[0]);
    servers[1]
        .call(&["CONFIG", "SET", "replica-priority", "1"])
        .await
        .unwrap();
    admin(board, "host drain 127.0.0.2");
    until("the sentinels know its priority", async || {
        let sentinels = board.stats().await.sentinels.stats;
        let replicas = sentinels
            .values()
            .flat_map(|it| it.sentinel.values())
            .flat_map(|it| &it.slaves);
        replicas
            .filter(|it| it["slave-priority"] == "1000000001")
            .count()
            == 3
    })
    .await;
    servers[0].process.kill();
    until("the other replica leads", async || {
        masters(board).await != "3"
    })
    .await;
    assert_eq!(masters(board).await, "4");
    until("the drained one is a member", async || {
        board.stats().await.write_ack.sets["1"].members == [servers[1].addr.clone()]
    })
    .await;
    servers[2].process.kill();
    until("the drained one leads", async || {
        masters(board).await == "2"
    })
    .await;
    until_writes(&product.proxies[0].data, "k").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_drained_group_is_gone_and_its_keys_are_not() {
    let product = super::load::product("").await;
    let (board, mut client) = (&product.board, Client::connect(product.data()));
    client.run(&["MSET", "k", "1", "other", "2"]);
    admin(board, "server set hz 20 --group 1");
    admin(board, "slots pause");
    refused(board, "codis-admin group drain 1", "slots resume");
    admin(board, "slots resume");
    admin(board, "group drain 1 --dry-run");
    assert_eq!(board.status().await.groups[0].slots, 512);
    admin(board, "group drain 1");
    let status = board.status().await;
    assert_eq!(
        (status.groups.len(), status.server_settings.groups.len()),
        (1, 0)
    );
    assert_eq!(client.text(&["MGET", "k", "other"]), "1 2");
    refused(board, "codis-admin group drain 2", "no other group");
    refused(board, "codis-admin group drain 1", "does not exist");
}
