//! Advice about sentinels that are lost, reject a password, or disagree with the dashboard.

use codis_bed::product::{Bed, Product, Proxy, Redis, free_port, neighbour, until};
use codis_bed::relay::Mode;

use super::operator::{
    attempt, commands, follow_finding, notes_with, refused, run, shown, until_figure, until_writes,
};
use super::relay::Relay;

#[codis_bed::test(flavor = "multi_thread")]
async fn adding_the_master_of_the_sentinels_to_its_group_restores_writes() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let servers = bed.replicated(1).await;
    // The dashboard would set its priority to 0, because it is not in the group.
    let deny = ["ACL", "SETUSER", "default", "-config|set"];
    servers[1].call(&deny).await.unwrap();
    board.fill_group(1, &servers[..1]).await;
    board.give(0..=1023, 1).await;
    let sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 1).await;
    let Proxy { data, .. } = &bed.online_proxy(&board).await;
    let order = ["SENTINEL", "FAILOVER", "demo-1"];
    sentinels[0].call(&order).await.unwrap();

    follow_finding(&board, "master-elsewhere", &[]).await;
    until("the dashboard adopts the master", async || {
        board.order(1).await[0] == servers[1].addr
    })
    .await;
    until_writes(data, "k").await;
    let found = servers[1].call(&["EXISTS", "k"]).await.unwrap();
    assert_eq!(found, redis::Value::Int(1));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_replacing_lost_sentinels_works() {
    let mut product = Product::groups(&[0]).proxies(1).start().await;
    let (bed, board, sentinels) = (&product.bed, &product.board, &mut product.sentinels);
    let Proxy { admin, data, .. } = &product.proxies[0];
    let binary = neighbour("codis-sentinel");
    until_writes(data, "k").await;

    sentinels[2].process.kill();
    let ping = board.finding("sentinel-down").await.command;
    assert!(!attempt(board, &ping, &[]).status.success());
    bed.restart_sentinel(&mut sentinels[2], &binary).await;
    assert_eq!(shown(board, &ping, &[]), "PONG\n");

    sentinels[1..].iter_mut().for_each(|it| it.process.kill());
    notes_with(board, "but only 1 answer").await;
    let spare = bed.sentinel(&binary).await;
    let add = format!("codis-admin --sentinel-add --addr={}", spare.addr);
    let message = refused(board, &add, "may still grant leases");
    run(board, commands(&message, "codis-admin ")[0], &[]);
    run(board, &add, &[]);
    until_figure(admin, "codis_proxy_sentinels_followed", 2.0).await;
    until_writes(data, "k").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn findings_show_what_a_sentinel_sees() {
    let bed = Bed::with_settings("sentinel_quorum = 1\n");
    let board = bed.dashboard().await;
    let servers = [bed.redis().await];
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let binary = neighbour("codis-sentinel");
    let first = bed.sentinel(&binary).await;
    board.put(&format!("sentinels/add/X/{}", first.addr)).await;
    board.put("sentinels/resync-all/X").await;

    // The second one is lost before the first has found it.
    let mut second = bed.sentinel(&binary).await;
    let relay = Relay::before(&second.addr).await;
    relay.reject(&["MONITOR"]);
    board.put(&format!("sentinels/add/X/{}", relay.addr)).await;
    second.process.kill();
    let quorum = board.finding("no-quorum").await;
    assert!(quorum.last_resort.contains(&relay.addr), "{quorum:?}");

    // The dashboard polls with INFO.
    let deny = ["ACL", "SETUSER", "default", "-ping"];
    servers[0].call(&deny).await.unwrap();
    let master = follow_finding(&board, "master-down-there", &[]).await;
    assert!(master.contains("s_down"), "{master}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_settings_that_are_advised_for_a_rejected_password_work() {
    let mut bed = Bed::with_settings("sentinel_auth_pass = \"secret\"\n");
    let board = bed.dashboard().await;
    let servers = [bed.redis().await];
    board.fill_group(1, &servers).await;
    board.give(0..=1023, 1).await;
    let add = |it: &Redis| format!("codis-admin --sentinel-add --addr={}", it.addr);
    let wrong = bed.sentinel_with_password("typo").await;
    let advice = "set its requirepass to sentinel_auth_pass";
    refused(&board, &add(&wrong), advice);
    let sentinel = bed.sentinel_with_password("secret").await;
    run(&board, &add(&sentinel), &[]);

    let ports = (free_port(), free_port());
    let admin = format!("127.0.0.1:{}", ports.0);
    let mut proxy = bed.proxy_at(ports.0, ports.1, &[]).await.process;
    board.put(&format!("proxy/create/X/{admin}")).await;
    let advice = board
        .finding_with("proxy-unfollowing", "proxy.toml")
        .await
        .advice;
    let setting = advice.split(' ').nth(1).unwrap();
    bed.proxy_settings = format!("{setting} = \"secret\"\n");
    proxy.stop();
    let flag = format!("--dashboard={}", board.addr);
    let _proxy = bed.proxy_at(ports.0, ports.1, &[&flag]).await;
    until_figure(&admin, "codis_proxy_sentinels_followed", 1.0).await;
    until_writes(&format!("127.0.0.1:{}", ports.1), "k").await;
}

/// No sentinel without a defect reports that, so a relay changes another report into it.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_broken_invariant_is_a_finding_while_a_sentinel_reports_it() {
    let product = Product::groups(&[0]).without_sentinels().start().await;
    let (bed, board) = (&product.bed, &product.board);
    let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
    let relay = Relay::before(&sentinel.addr).await;
    relay.set(Mode::Replace(
        r#"no-replica","server":"","text":"no replica is known: add one"#,
        r#"broken-invariant","server":"","text":"a sentinel has refused"#,
    ));
    board.put(&format!("sentinels/add/X/{}", relay.addr)).await;

    let finding = board.finding("broken-invariant").await;
    assert_eq!(finding.detail, "a sentinel has refused");
    relay.set(Mode::Pass);
    until("the finding ends", async || {
        let findings = board.status().await.findings;
        findings.iter().all(|it| it.id != finding.id)
    })
    .await;
}
