//! Servers that run, but are overloaded or blocked, or that close shared connections.

use codis_bed::plain::Client;
use codis_bed::product::{Product, figure, until};
use codis_bed::repeat::Load;

use super::operator::{admin, follow_alert, refused, run, shown, until_absent, until_writes};

/// Takes 60 ms, however fast the machine is.
const SLOW_SCRIPT: &str = "local function now() local t = redis.call('TIME') \
    return t[1] * 1e6 + t[2] end local stop = now() + 60000 while now() < stop do end";

async fn one_server() -> Product {
    Product::groups(&[0])
        .without_sentinels()
        .proxies(1)
        .start()
        .await
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_overload_leads_to_its_command_key_and_client() {
    let product = one_server().await;
    let (board, proxy) = (&product.board, &product.proxies[0].admin);
    let report = |client: &mut Client| {
        client.run(&["CLIENT", "SETNAME", "report"]);
        client.run(&["EVAL", SLOW_SCRIPT, "1", "heavy"]);
    };
    let _loads = [(); 10].map(|()| Load::start(product.data(), report));
    let finding = board.finding_with("group-overloaded", "client list").await;
    assert_eq!(finding.groups, [1]);
    assert!(finding.summary.contains("EVAL"), "{finding:?}");
    assert!(shown(board, &finding.command, &[]).contains("heavy"));
    let printed = follow_alert(board, "CodisGroupOverloaded", &[]);
    assert!(printed.contains("hottest key: heavy"), "{printed}");
    let client = finding.summary.split(' ').find(|word| word.contains(':'));
    let list = admin(board, &format!("client list --addr {}", client.unwrap()));
    assert!(list.contains("report"), "{list}");
    for series in ["codis_proxy_overloaded_servers", "codis_proxy_ready"] {
        assert_eq!(figure(proxy, series).await, Some(1.0), "{series}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_blocked_server_is_kept_and_its_script_is_ended_as_advised() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    until_writes(product.data(), "kept").await;
    admin(&product.board, "server set lua-time-limit 10");
    let mut client = Client::connect(&product.groups[0][0].addr);
    client.send(&["EVAL", "redis.call('DEL', 'kept') while true do end", "0"]);
    let finding = product
        .board
        .finding_with("replica-down", "SCRIPT KILL")
        .await;
    assert!(shown(&product.board, &finding.command, &[]).contains("UNKILLABLE"));

    product.groups[0][1].process.freeze();
    product
        .board
        .finding_with("master-down", "still has its data")
        .await;
    let status = shown(&product.board, "codis-admin status", &[]);
    assert!(!status.contains("--force"), "{status}");
    product.groups[0][1].process.thaw();

    run(&product.board, &finding.last_resort, &[]);
    product.board.finding_with("replica-down", "Start it").await;
    product.groups[0][0].process.restart().unwrap();
    let old = &product.groups[0][0];
    until("it follows the new master", async || {
        old.follows(&product.groups[0][1]).await
    })
    .await;
    assert!(old.has("kept").await);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_limit_that_closes_shared_connections_needs_force_and_is_reported() {
    let product = one_server().await;
    let board = &product.board;
    for limit in [
        "client-output-buffer-limit 'normal 16mb 0 0'",
        "--group 1 client-output-buffer-limit 'normal 0 16mb 5'",
        "maxmemory-clients 16mb",
        "--group 1 maxmemory-clients 16mb",
    ] {
        let set = format!("server set {limit}");
        refused(board, &format!("codis-admin {set}"), "--force accepts");
        admin(board, &format!("{set} --force"));
        let finding = board.finding("reply-limit").await;
        assert!(finding.summary.contains("16777216"), "{finding:?}");
        run(board, &finding.command, &[]);
        until_absent(board, "reply-limit").await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_list_of_big_keys_has_the_commands_for_lazy_freeing() {
    let product = one_server().await;
    let (board, mut client) = (&product.board, Client::connect(product.data()));
    let fill = "for i = 1, 1e5 do redis.call('SADD', KEYS[1], i) end";
    client.run(&["EVAL", fill, "1", "large"]);
    let list = admin(board, "keys big --masters");
    for command in list.lines().filter(|line| line.contains("codis-admin")) {
        run(board, command, &[]);
    }
    assert!(admin(board, "server settings").contains("user-del"));
    client.run(&["DEL", "large"]);
    until("it is freed in the background", async || {
        product.groups[0][0]
            .info("lazyfreed_objects")
            .await
            .as_deref()
            == Some("1")
    })
    .await;
}
