//! Advice in the refusals of additions, promotions and removals.

use codis_bed::process::Signal;
use codis_bed::product::{Bed, Dashboard, Product, Redis, neighbour, until};
use codis_core::slot::SlotId;

use super::operator::{
    advised, attempt, commands, flag_after, refused, run, shown, slot_error, until_gone,
    until_served_by,
};
use super::relay::{Relay, RelayedProxy};

fn add(group: u32, server: &Redis) -> String {
    format!(
        "codis-admin --group-add --gid={group} --addr={}",
        server.addr
    )
}

fn promote(group: u32, server: &Redis) -> String {
    let addr = &server.addr;
    format!("codis-admin --promote-server --gid={group} --addr={addr}")
}

async fn assert_master(board: &Dashboard, group: u32, server: &Redis) {
    assert_eq!(server.info("role").await.unwrap(), "master");
    assert_eq!(board.order(group).await[0], server.addr);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_refused_additions_works() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (master, others) = (bed.redis().await, bed.replicated(2).await);
    board.put("group/create/X/1").await;

    let wrong = format!("codis-admin --sentinel-add --addr={}", master.addr);
    let message = refused(&board, &wrong, "it is a server");
    let command = commands(&message, "codis-admin ")[0];
    run(&board, &format!("{command} 1 {}", master.addr), &[]);
    assert_master(&board, 1, &master).await;
    board.give(0..=1023, 1).await;

    let advice = &advised(&board, "is the only server of its group").await[0];
    let (join, sync) = advice.split_once(", then ").unwrap();
    let join = join.replace("SERVER", &others[1].addr);
    let message = refused(&board, &join, "which is not in group-[1]");
    let (_, words) = message.split_once("or run ").unwrap();
    let words: Vec<&str> = words.split(' ').take(3).collect();
    others[1].call(&words).await.unwrap();
    run(&board, &join, &[]);
    run(&board, sync, &[("SERVER", &others[1].addr)]);
    until_gone(&board, "One more fault").await;

    let (host, port) = others[0].addr.split_once(':').unwrap();
    others[1].call(&["REPLICAOF", host, port]).await.unwrap();
    let sync = &advised(&board, "and not from the master of its group").await[0];
    run(&board, sync, &[]);
    until_gone(&board, "One more fault").await;

    let message = refused(&board, &add(1, &others[2]), "which is not in group-[1]");
    let force = flag_after(&message, "(codis-admin: ");
    run(&board, &format!("{} {force}", add(1, &others[2])), &[]);
    assert_eq!(board.order(1).await[2], others[2].addr);

    let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
    let message = refused(&board, &add(1, &sentinel), "it is a sentinel");
    let command = commands(&message, "codis-admin ")[0];
    run(&board, &format!("{command} {}", sentinel.addr), &[]);
    let sentinels = board.stats().await.sentinels.model.servers;
    assert_eq!(sentinels, [sentinel.addr.as_str()]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn force_overrides_the_refusals_of_a_promotion_without_sentinels() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (mut restarted, silent) = (bed.replicated(2).await, bed.replicated(1).await);
    board.fill_group(1, &restarted).await;
    board.fill_group(2, &silent).await;

    restarted[1].call(&["CONFIG", "REWRITE"]).await.unwrap();
    restarted[..2].iter_mut().for_each(|it| it.process.kill());
    bed.redis_again(&mut restarted[1]).await;
    silent[0].process.signal(Signal::STOP);
    for (group, replica, cause) in [
        (1, &restarted[1], "has not replicated from its master"),
        (2, &silent[1], "may still be alive"),
    ] {
        let command = promote(group, replica);
        let message = refused(&board, &command, cause);
        let force = flag_after(&message, "or use ");
        run(&board, &format!("{command} {force}"), &[]);
        assert_master(&board, group, replica).await;
    }
}

/// Registers a proxy and kills it; returns its token and its relay. While the relay accepts
/// connections, the dashboard cannot tell that the proxy is dead.
async fn lose_proxy(bed: &Bed, board: &Dashboard) -> (String, Relay) {
    let mut proxy = RelayedProxy::start(bed).await;
    let addr = &proxy.relay.addr;
    board.put(&format!("proxy/create/X/{addr}")).await;
    proxy.process.kill();
    let token = board.stats().await.proxy.models.remove(0).token;
    (token, proxy.relay)
}

/// Removes the proxy that `message` names, as it advises.
async fn remove_proxy(board: &Dashboard, message: &str) {
    let (_, named) = message.split_once("proxy-[").unwrap();
    let (token, _) = named.split_once(']').unwrap();
    let command = commands(message, "codis-admin ")[0];
    run(board, command, &[("TOKEN", token)]);
    assert!(board.stats().await.proxy.models.is_empty());
}

#[codis_bed::test(flavor = "multi_thread")]
async fn removing_a_dead_proxy_as_advised_unblocks_promotions_and_moves() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let (servers, target) = (bed.replicated(1).await, [bed.redis().await]);
    board.fill_group(1, &servers).await;
    board.fill_group(2, &target).await;
    board.give(0..=1023, 1).await;

    let _lost = lose_proxy(&bed, &board).await;
    let command = promote(1, &servers[1]);
    let message = refused(&board, &command, "clients may write through it");
    remove_proxy(&board, &message).await;
    run(&board, &command, &[]);
    assert_master(&board, 1, &servers[1]).await;

    let _lost = lose_proxy(&bed, &board).await;
    let slot = SlotId::of_key(b"k").get();
    board.put(&format!("slots/action/create/X/{slot}/2")).await;
    let error = slot_error(&board, slot, "the slot fence does not cover it").await;
    remove_proxy(&board, &error).await;
    until_served_by(&board, slot, 2).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn force_completes_an_interrupted_removal_of_a_proxy() {
    let bed = Bed::new();
    let mut board = bed.dashboard().await;
    let (token, _relay) = lose_proxy(&bed, &board).await;
    let remove = format!("codis-admin --remove-proxy --token={token}");
    std::fs::write(bed.fault(board.port), "store.write.after 1").unwrap();
    assert!(!attempt(&board, &remove, &[]).status.success());
    board.process.ended().await;

    board = bed.dashboard_offline("127.0.0.1", board.port, &[]);
    board.online().await;
    let advice = "remove it again, with ";
    until(advice, async || board.process.log().contains(advice)).await;
    let log = board.process.log();
    let force = flag_after(&log, advice);
    run(&board, &format!("{remove} {force}"), &[]);
    assert!(board.stats().await.proxy.models.is_empty());
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_status_shows_why_a_promotion_by_the_sentinels_timed_out() {
    let product = Product::groups(&[1]).start().await;
    let (board, servers) = (&product.board, &product.groups[0]);
    // It accepts no order, although the sentinels have just seen it in sync.
    servers[1].process.signal(Signal::STOP);
    let command = promote(1, &servers[1]);
    let message = refused(board, &command, "did not become master");
    let status = shown(board, commands(&message, "codis-admin ")[0], &[]);
    let cause = format!("Server {} of group 1 is blocked", servers[1].addr);
    assert!(status.contains(&cause), "{status}");
    servers[1].process.signal(Signal::CONT);
    until("the replica is promoted", async || {
        attempt(board, &command, &[]);
        board.order(1).await[0] == servers[1].addr
    })
    .await;
}
