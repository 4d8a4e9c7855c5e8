//! Products whose servers have only the users of `conf/server-users.acl`.

mod clients;
mod servers;
mod table;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use codis_bed::plain::{Client, Text as _};
use codis_bed::process::{free_port, neighbour, peer};
use codis_bed::product::{Bed, Dashboard, Proxy, Redis, call, until};
use codis_core::identity::{INFO_FIELD, Shown};
use codis_core::paths;

use crate::tool::{admin_with, refusal, stdout};
use servers::{DEBIAN, SHIPPED, Server, bed, run};

/// Runs a command of codis-admin that must succeed.
fn admin(board: &Dashboard, line: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    stdout(&admin_with(&board.addr, &words));
}

/// Creates a group of a master and a replica.
async fn group(bed: &Bed, board: &Dashboard, id: u32, version: &str) -> [Server; 2] {
    let servers = [
        Server::start(bed, version).await,
        Server::start(bed, version).await,
    ];
    admin(board, &format!("group create {id}"));
    for server in &servers {
        admin(board, &format!("group add-server {id} {}", server.addr));
    }
    admin(board, &format!("group replicate {}", servers[1].addr));
    servers[1].until_follows(&servers[0]).await;
    servers
}

/// Returns a proxy that accepts writes.
async fn proxy(bed: &Bed, board: &Dashboard) -> Proxy {
    let proxy = bed.online_proxy(board).await;
    until_writes(&proxy.data).await;
    proxy
}

async fn until_writes(proxy: &str) {
    // Only a write shows that writes are accepted. This one changes nothing.
    until("both groups accept writes", async || {
        run(&mut Client::connect(proxy), "DEL {low}absent {B}absent") == "0"
    })
    .await;
    let mut client = Client::connect(proxy);
    assert_eq!(run(&mut client, "MSET {low}w 1 {B}w 1"), "OK");
}

/// Makes the replica of a group its master, once no earlier change delays that.
async fn promote(board: &Dashboard, id: u32, servers: &mut [Server; 2]) {
    let words = ["group", "promote", &id.to_string(), &servers[1].addr];
    until("no change is in progress", async || {
        let stats = board.stats().await;
        let mut sets = stats.write_ack.sets.values();
        stats.write_ack.pending.is_empty() && sets.all(|set| !set.members.is_empty())
    })
    .await;
    let output = admin_with(&board.addr, &words);
    assert!(output.status.success(), "{output:?}");
    servers.swap(0, 1);
    servers[1].until_follows(&servers[0]).await;
}

/// Makes the master of group 2 hand over by itself, as in a promotion without leases.
async fn hand_over(board: &Dashboard, sentinel: &Redis, servers: &mut [Server; 2]) {
    let order = ["SENTINEL", "FAILOVER", "demo-2", "COORDINATED"];
    sentinel.call(&order).await.unwrap();
    servers.swap(0, 1);
    until("the replica is the master", async || {
        board.order(2).await[0] == servers[0].addr
    })
    .await;
    servers[1].until_follows(&servers[0]).await;
}

/// Makes a replica a full master, which the sentinels must reconfigure without a transaction.
async fn stray(servers: &[Server; 2]) {
    assert_eq!(servers[1].run("CONFIG SET maxmemory 1"), "OK");
    assert_eq!(servers[1].run("REPLICAOF NO ONE"), "OK");
    servers[1].until_follows(&servers[0]).await;
    assert_eq!(servers[1].run("CONFIG SET maxmemory 0"), "OK");
}

/// Makes a replica skip a write, and waits for its full sync. Returns the commands it ran.
async fn skip(servers: &[Server; 2]) -> BTreeSet<String> {
    assert_eq!(servers[1].run("CONFIG SET replica-read-only no"), "OK");
    assert_eq!(servers[1].run("SET skipped v"), "OK");
    assert_eq!(servers[0].run("RPUSH skipped v"), "1");
    let has_copy = async || servers[1].run("TYPE skipped") == "list";
    until("it has a new copy", has_copy).await;
    servers[1].audit()
}

/// Kills the master of group 1, and restarts it after the failover. Returns the commands it ran.
async fn fail_over(
    board: &Dashboard,
    sentinels: &[Redis],
    servers: &mut [Server; 2],
) -> BTreeSet<String> {
    let used = servers[0].audit();
    servers[0].process.kill();
    servers.swap(0, 1);
    until("the replica is the master", async || {
        board.order(1).await[0] == servers[0].addr
    })
    .await;
    let sentinels: Vec<&str> = sentinels.iter().map(|it| it.addr.as_str()).collect();
    servers[1].restart(&sentinels.join(",")).await;
    servers[1].until_follows(&servers[0]).await;
    used
}

/// Writes 300 keys, of which half are enough for a snapshot.
fn fill(client: &mut Client, prefix: &str) {
    for n in 0..300 {
        client.send(&["SETRANGE", &format!("{prefix}{n}"), "60000", "v"]);
    }
    for _ in 0..300 {
        assert_eq!(client.read().text(), "60001");
    }
}

/// Migrates a slot of group 1 by a scan, then slots of the larger group 2 by a snapshot.
async fn migrate(board: &Dashboard, proxy: &str) {
    let used_snapshot = || board.process.log().contains("copied from a snapshot");
    let mut blocked = clients::blocked(proxy).await;
    admin(board, "slots move 161 --to 2 --wait");
    assert!(!used_snapshot());
    let mut client = Client::connect(proxy);
    fill(&mut client, "k");
    admin(board, "slots move 690-880 --to 1 --wait");
    assert!(used_snapshot());
    assert_eq!(run(&mut client, "RPUSH {low}queue job"), "1");
    assert_eq!(blocked.read().text(), "{low}queue job");
    assert_eq!(run(&mut client, "MGET low B {low}logged"), "2 4 yes");
    assert_eq!(run(&mut client, "STRLEN {low}large"), "600001");
}

async fn import(bed: &Bed, board: &Dashboard, proxy: &str, version: &str) -> Server {
    let source = Server::source(bed, version).await;
    let mut client = source.client();
    fill(&mut client, "imported");
    run(&mut client, "XADD imported-stream * f v");
    let from = format!("redis://codis-source@{}", source.addr);
    let output = Command::new(env!("CARGO_BIN_EXE_codis-admin"))
        .args(["import", "run", &from, "--cut-over"])
        .env("CODIS_DASHBOARD", &board.addr)
        .env("CODIS_FROM_AUTH", "secret-codis-source")
        .env("CODIS_PRODUCT_AUTH", "xauth")
        .env("CODIS_PRODUCT_AUTH_USER", "codis-import")
        .env("CODIS_PRODUCT_AUTH_PASS", "secret-codis-import")
        .output();
    assert!(stdout(&output.unwrap()).contains("301 of 301 keys"));
    let length = run(&mut Client::connect(proxy), "XLEN imported-stream");
    assert_eq!(length, "1");
    source
}

/// Saves the product as a replica's user, and restores a key as that of imports.
fn back_up(bed: &Bed, board: &Dashboard, proxy: &str, version: &str) {
    let backup = |user: &str, words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
        command.arg("backup").args(words).arg(bed.path("backups"));
        if let Some(program) = (version != DEBIAN).then(|| peer(version)).flatten() {
            command.env("PATH", program.parent().unwrap());
        }
        command
            .env("CODIS_DASHBOARD", &board.addr)
            .env("CODIS_PRODUCT_AUTH_USER", user);
        stdout(
            &command
                .env("CODIS_PRODUCT_AUTH_PASS", format!("secret-{user}"))
                .output()
                .unwrap(),
        );
    };
    backup("codis-replica", &["create"]);
    assert_eq!(run(&mut Client::connect(proxy), "DEL imported-stream"), "1");
    backup("codis-import", &["restore", "--missing", "--confirm"]);
    assert_eq!(
        run(&mut Client::connect(proxy), "XLEN imported-stream"),
        "1"
    );
}

/// Empties a server that was replaced in a group which no longer exists. Returns its commands.
async fn reuse(bed: &Bed, board: &Dashboard, version: &str) -> BTreeSet<String> {
    let server = Server::start(bed, version).await;
    assert_eq!(server.run("SET old v"), "OK");
    let id = Shown::of_path(&server.info(INFO_FIELD)).id;
    let record = serde_json::json!({ "retired": { &server.addr: { "group": 9, "id": id } } });
    let path = bed
        .path("store/data")
        .join(&paths::ha_placement(&bed.product)[1..]);
    std::fs::write(path, record.to_string()).unwrap();
    admin(board, "--reload");
    admin(board, &format!("spare add {} --force", server.addr));
    assert_eq!(server.run("DBSIZE"), "0");
    // Each new connection to a server outside the groups begins with a wrong password.
    let denied = server.run("ACL LOG 128");
    assert_eq!(
        denied.matches("reason ").count(),
        denied.matches("reason auth ").count(),
        "{denied}"
    );
    server.commands()
}

/// Runs all operations of a product. Returns the commands that its servers have run.
async fn operate(version: &str) -> BTreeSet<String> {
    let bed = bed();
    // A busy machine must neither end a lease nor cause a failover.
    let spec = bed.dashboard_spec("127.0.0.1", free_port());
    let spec = spec.set("ha_lease", "4s").set("sentinel_down_after", "30s");
    let spec = spec.set("sentinel_failover_timeout", "20s");
    let board = Dashboard::launch(&spec.lines(&bed.settings), &bed.product);
    board.online().await;
    let mut first = group(&bed, &board, 1, version).await;
    let mut second = group(&bed, &board, 2, version).await;
    board.give(0..=511, 1).await;
    board.give(512..=1023, 2).await;
    // Without sentinels the dashboard changes the roles itself.
    promote(&board, 2, &mut second).await;
    let sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 1).await;
    let check = ["SENTINEL", "SET", "demo-1", "master-write-check", "report"];
    sentinels[0].call(&check).await.unwrap();
    let Proxy {
        process,
        admin: proxy_admin,
        data: proxy,
    } = proxy(&bed, &board).await;
    admin(&board, "db pin 1-2 --slot 700");
    clients::run_all(&proxy, version, [&first[0], &second[0]]).await;
    migrate(&board, &proxy).await;
    let source = import(&bed, &board, &proxy, version).await;
    back_up(&bed, &board, &proxy, version);

    hand_over(&board, &sentinels[0], &mut second).await;
    admin(&board, "write-ack 1");
    until("a write has waited for a replica", async || {
        run(&mut Client::connect(&proxy), "SET counted 1") == "OK"
            && first[0]
                .run("CONFIG GET min-replicas-to-write")
                .ends_with('1')
    })
    .await;
    admin(&board, "write-ack sync");
    until("a member confirms writes", async || {
        until_writes(&proxy).await;
        first[1].run("PUBSUB CHANNELS").contains("codis:ack:")
    })
    .await;
    promote(&board, 1, &mut first).await;
    until("the old master is a member", async || {
        until_writes(&proxy).await;
        first[1].run("PUBSUB CHANNELS").contains("codis:ack:")
    })
    .await;
    let mut used = fail_over(&board, &sentinels, &mut first).await;
    until_writes(&proxy).await;
    // The dashboard reads a replica's slow log only while the set is empty.
    first[1].run("CONFIG SET replica-priority 0");
    let is_read = async || first[1].run("INFO all").contains("cmdstat_slowlog");
    until("the slow log is read", is_read).await;
    stray(&second).await;

    source.audit();
    used.extend(first.iter().chain(&second).flat_map(Server::audit));
    used.extend(skip(&second).await);
    used.extend(reuse(&bed, &board, version).await);
    let shown = call(&proxy_admin, "GET", "/proxy", "").await.unwrap().body;
    let overview = board.read("/topom").await.body;
    for text in [process.log(), board.process.log(), shown, overview] {
        assert!(!text.contains("secret-"), "{text}");
        assert!(!text.contains("server-users.md"), "{text}");
    }
    used
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_shipped_rights_suffice_and_each_named_command_is_used() {
    let mut used = operate(DEBIAN).await;
    // The tests of the command table and of Valkey's replication need these.
    used.extend(["pfdebug", "pfselftest", "sync"].map(str::to_owned));
    let granted = SHIPPED
        .split_whitespace()
        .filter_map(|it| it.strip_prefix('+'));
    let is_unused = |name: &&str| !name.starts_with('@') && !used.contains(*name);
    assert_eq!(granted.filter(is_unused).collect::<Vec<_>>(), [""; 0]);
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "needs scripts/peers: make versions"]
async fn the_shipped_rights_suffice_on_other_versions() {
    for version in ["redis-6.2", "redis-8", "valkey-9"] {
        assert!(peer(version).is_some());
        operate(version).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn stock_sentinels_fail_over_as_their_user() {
    let bed = bed();
    let board = bed.dashboard().await;
    let mut servers = group(&bed, &board, 1, DEBIAN).await;
    let sentinels = bed.sentinels(Path::new("redis-sentinel"), &board, 1).await;
    fail_over(&board, &sentinels, &mut servers).await;
    for server in &servers {
        server.audit();
    }
}

/// With a plain `user default off`, Redis skips the transaction.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_restarted_server_loads_the_transactions_of_its_append_only_file() {
    let bed = bed();
    let mut server = Server::start(&bed, DEBIAN).await;
    let mut client = server.client();
    for line in ["MULTI", "SET a 1", "SET b 2", "EXEC"] {
        run(&mut client, line);
    }
    assert!(run(&mut Client::connect(&server.addr), "GET a").starts_with("-NOAUTH"));
    server.process.stop();
    server.restart("").await;
    until("it has loaded", async || server.info("loading") == "0").await;
    assert_eq!(server.run("MGET a b"), "1 2");

    let warning = "the default user lacks rights";
    assert!(!server.process.log().contains(warning));
    server.run("ACL SETUSER default -@all");
    assert_eq!(server.run("ACL SAVE"), "OK");
    server.process.stop();
    server.restart("").await;
    assert!(server.process.log().contains(warning));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_missing_right_is_named_and_stops_what_would_be_unsafe() {
    let bed = bed();
    let board = bed.dashboard().await;
    let first = group(&bed, &board, 1, DEBIAN).await;
    let second = group(&bed, &board, 2, DEBIAN).await;
    board.give(0..=511, 1).await;
    board.give(512..=1023, 2).await;
    let Proxy {
        process,
        data: proxy,
        ..
    } = proxy(&bed, &board).await;
    let set = |user: &str, rule: &str| {
        for master in [&first[0], &second[0]] {
            assert_eq!(master.run(&format!("ACL SETUSER {user} {rule}")), "OK");
        }
    };
    let advice = |command: &str, user: &str| {
        format!("(grant {command} to user '{user}': see docs/security.md)")
    };

    // The list of clients shows whether an import is running.
    set("codis-dashboard", "-client|list");
    let message = refusal(&admin_with(&board.addr, &["db", "pin", "1"]));
    let expected = advice("CLIENT LIST", "codis-dashboard");
    assert!(message.contains(&expected), "{message}");
    set("codis-dashboard", "+client|list");
    admin(&board, "db pin 1 --slot 700");

    // The connection of an earlier copier must be closed before a copy begins.
    let mut earlier = second[0].client();
    run(&mut earlier, "CLIENT SETNAME codis-transfer:demo:earlier:1");
    let mut client = Client::connect(&proxy);
    for n in 0..50 {
        run(&mut client, &format!("SET k{n} v"));
    }
    set("codis-dashboard", "-client|kill");
    admin(&board, "slots move 0-255 --to 2");
    until("the migration reports the right", async || {
        let stats = board.read("/topom/stats").await.body;
        stats.contains("'client|kill'") && stats.contains("user 'codis-dashboard'")
    })
    .await;
    assert_eq!(board.stats().await.slots[0].group_id, 1);
    set("codis-dashboard", "+client|kill");
    until("the slots have migrated", async || {
        board.stats().await.slots[..256]
            .iter()
            .all(|it| it.group_id == 2)
    })
    .await;
    assert!(earlier.try_run(&["PING"]).is_none());

    set("codis-proxy", "-hget");
    assert!(run(&mut client, "HGET h f").starts_with("-NOPERM"));
    let expected = advice("HGET", "codis-proxy");
    until("the proxy logs it", async || {
        process.log().contains(&expected)
    })
    .await;

    set("codis-proxy", "-wait");
    admin(&board, "write-ack 1");
    until("writes are not acknowledged", async || {
        run(&mut client, "SET low 1").contains("NOPERM")
    })
    .await;
    set("codis-proxy", "+wait");
    until_writes(&proxy).await;
}
