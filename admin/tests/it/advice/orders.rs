//! Changes of roles in a group with an in-sync set.

use codis_bed::plain::Client;
use codis_bed::product::{Product, Redis, until};
use codis_core::api::Severity;
use codis_core::model::ActionState;
use codis_core::orders::MARK;

use super::older::{is_master, members};
use super::operator::{admin, refused, until_absent, until_writes};

async fn set_right(process: &Redis, rule: &str) {
    process
        .call(&["ACL", "SETUSER", "default", rule])
        .await
        .unwrap();
}

/// Runs `group replicate`, and returns the server's record of the order.
async fn replicate(product: &Product, server: &Redis, options: &str) -> String {
    let mut client = Client::connect(&server.addr);
    client.text(&["CONFIG", "SET", "slowlog-max-len", "10000"]);
    client.text(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    client.text(&["SLOWLOG", "RESET"]);
    admin(
        &product.board,
        &format!("group replicate {}{options}", server.addr),
    );
    let mut order = None;
    until("the order has run", async || {
        let log = server.call(&["SLOWLOG", "GET", "10000"]).await.ok();
        let entries = log.iter().filter_map(redis::Value::as_sequence).flatten();
        let is_order = |it: &String| it.contains("SLAVEOF") && !it.contains("sentinel");
        order = entries.map(|it| format!("{it:?}")).find(is_order);
        order.is_some()
    })
    .await;
    order.unwrap()
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_order_is_marked_once_the_advised_rights_are_granted() {
    let mut product = Product::groups(&[1]).timers("probes=0.02").start().await;
    let (board, replica) = (&product.board, &product.groups[0][1]);
    for (process, right) in [
        (replica, "client|setname"),
        (&product.sentinels[0], "sentinel|promise"),
    ] {
        set_right(process, &format!("-{right}")).await;
        let finding = board
            .finding_with("orders-unfenced", "dashboard's user")
            .await;
        assert!(finding.summary.contains(&process.addr), "{finding:?}");
        assert_eq!(finding.severity, Severity::Warning);
        if process.addr == replica.addr {
            admin(board, &format!("group replicate {}", replica.addr));
            until("the order is refused", async || {
                let servers = &board.stats().await.group.models[0].servers;
                servers[1].action.state == ActionState::SyncedFailed
            })
            .await;
        } else {
            // The other two sentinels are a majority.
            replicate(&product, replica, "").await;
        }
        let rule = finding.advice.split(' ').find(|it| it.ends_with(right));
        set_right(process, rule.unwrap()).await;
        until_absent(board, "orders-unfenced").await;
    }
    assert!(replicate(&product, replica, "").await.contains(MARK));

    product.sentinels[1..]
        .iter_mut()
        .for_each(|it| it.process.kill());
    replicate(&product, &product.groups[0][1], " --force").await;
}

/// Filtering packets needs root. Here the master refuses logins, so it is lost to each process that
/// must connect again.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_serves_a_majority_is_not_deposed() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    let mut master = Client::connect(&product.groups[0][0].addr);
    until_writes(product.data(), "k").await;
    product.groups[0][1].process.kill();
    until_writes(product.data(), "k").await;
    until("the set is empty", async || {
        members(&product).await.is_empty()
    })
    .await;
    // Replicas may have a user of their own.
    let users = product.groups[0][0].call(&["ACL", "USERS"]).await.unwrap();
    for user in redis::from_redis_value::<Vec<String>>(users).unwrap() {
        master.text(&["ACL", "SETUSER", &user, "off"]);
    }
    product.bed.redis_again(&mut product.groups[0][1]).await;
    product.sentinels[0].process.kill();
    product.sentinels[0].process.restart().unwrap();
    let list = master.text(&["CLIENT", "LIST"]);
    for poller in list.lines().filter(|it| it.contains(" name= ")) {
        let id = poller.split(['=', ' ']).nth(1).unwrap();
        master.text(&["CLIENT", "KILL", "ID", id]);
    }

    let (board, replica) = (&product.board, &product.groups[0][1]);
    board
        .finding_with("master-down", "Repair the network")
        .await;
    until("the first sentinel has lost the master", async || {
        let monitors = product.sentinels[0].call(&["SENTINEL", "MASTERS"]).await;
        format!("{monitors:?}").contains("s_down")
    })
    .await;
    assert!(members(&product).await.is_empty());
    let findings = format!("{:?}", board.status().await.findings);
    assert!(!findings.contains("--force"), "{findings}");
    let order = format!(
        "SENTINEL FAILOVER demo-1 TO {} FORCE",
        replica.addr.replace(':', " ")
    );
    let reply = product.sentinels[0]
        .call(&Vec::from_iter(order.split(' ')))
        .await;
    let (refusal, cause) = (reply.unwrap_err().to_string(), "only 1 of 3 sentinels");
    assert!(refusal.contains(cause), "{refusal}");
    refused(
        board,
        &format!("codis-admin group promote 1 {} --force", replica.addr),
        cause,
    );
    assert!(!is_master(replica).await);

    master.text(&["ACL", "SETUSER", "default", "on"]);
    until_absent(board, "master-down").await;
}
