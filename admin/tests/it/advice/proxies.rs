//! Advice about proxies that are missing, not covered by the slot fence, behind or removed.

use codis_bed::product::{Bed, Dashboard, figure, neighbour, redis_call, until};
use codis_core::slot::SlotId;

use super::operator::{
    Alert, commands, follow_alert, follow_finding, run, shown, until_figure, until_writes,
};
use super::relay::RelayedProxy;

#[codis_bed::test(flavor = "multi_thread")]
async fn advice_about_proxies_works() {
    let mut bed = Bed::new();
    let cache = bed.path("missing/routes");
    bed.proxy_settings = format!("ha_cache = \"{}\"\nha_hold = \"2s\"\n", cache.display());
    let board = bed.dashboard().await;
    let servers = [bed.redis().await, bed.redis().await];
    for (group, server) in (1..).zip(&servers) {
        board.fill_group(group, std::slice::from_ref(server)).await;
    }
    board.give(0..=1022, 1).await;
    board.give(1023..=1023, 2).await;
    let _sentinels = bed.sentinels(&neighbour("codis-sentinel"), &board, 0).await;
    let proxy = RelayedProxy::start(&bed).await;
    let addr = proxy.relay.addr.as_str();
    follow_finding(&board, "no-proxy", &[("HOST:11080", addr)]).await;
    until_writes(&proxy.data, "k").await;

    let labels = format!(r#"kind="not-fenced",reason="old-proxy",group="0",proxy="{addr}""#);
    let series = format!("codis_dashboard_problem{{{labels}}}");
    until_figure(&board.addr, &series, 1.0).await;
    board.finding("proxy-not-fenced").await;
    let status = follow_alert(&board, "CodisProxyNotFenced", &[]);
    let summary = format!("does not cover proxy {addr}");
    assert!(status.contains(&summary), "{status}");
    assert!(status.contains("ha_cache"), "{status}");
    std::fs::create_dir(cache.parent().unwrap()).unwrap();
    until("the fence covers the proxy", async || {
        figure(&board.addr, &series).await.is_none()
    })
    .await;

    behind(&board, &proxy).await;
    removed(&board, &proxy).await;
}

fn move_slot(board: &Dashboard, key: &str) {
    let slot = SlotId::of_key(key.as_bytes()).get();
    let command = format!("codis-admin --slot-action --create --sid={slot} --gid=2 --wait");
    run(board, &command, &[]);
}

/// The proxy answers polls, but no slots reach it.
async fn behind(board: &Dashboard, proxy: &RelayedProxy) {
    let addr = proxy.relay.addr.as_str();
    let series = |name| format!("codis_dashboard_proxy_{name}{{proxy=\"{addr}\"}}");
    proxy.relay.reject(&["fillslots"]);
    move_slot(board, "k");
    until_figure(&board.addr, &series("behind"), 1.0).await;
    until_figure(&board.addr, &series("up"), 1.0).await;
    board.finding("proxy-behind").await;
    let mut alert = Alert::new("CodisProxyBehind");
    let summary = format!("Proxy {addr} has different routes");
    alert.until_shows(board, "status", &summary).await;
    let listing = shown(board, "codis-admin --proxy-status", &[]);
    let note = format!("Not accepting slots:\n  proxy {addr}: ");
    assert!(listing.contains(&note), "{listing}");
    proxy.relay.reject(&[]);
    alert.run(board, "proxy resync", &[("{{ $labels.proxy }}", addr)]);
    until_figure(&board.addr, &series("behind"), 0.0).await;
    until_writes(&proxy.data, "k").await;
    let status = shown(board, "codis-admin --proxy-status", &[]);
    assert!(!status.contains("Not accepting slots"), "{status}");
}

/// The proxy is unreachable, first briefly, then for so long that an operator removes it.
async fn removed(board: &Dashboard, proxy: &RelayedProxy) {
    proxy.relay.reject(&["HTTP"]);
    let command = board.finding("proxy-down").await.command;
    proxy.relay.reject(&[]);
    run(board, &command, &[]);
    board.finding("one-proxy").await;

    proxy.relay.reject(&["HTTP"]);
    let logged = proxy.process.log().len();
    let remove = "codis-admin --remove-proxy --addr=PROXY --force";
    run(board, remove, &[("PROXY", &proxy.relay.addr)]);
    move_slot(board, "other");
    let is_advice = |line: &&str| line.contains("codis-admin proxy add");
    let advice = || {
        Some(
            proxy.process.log()[logged..]
                .lines()
                .find(is_advice)?
                .to_owned(),
        )
    };
    until("the proxy logs its advice", async || advice().is_some()).await;
    let refused = redis_call(&proxy.data, &["SET", "other", "v"]).await;
    assert!(refused.unwrap_err().to_string().contains("slot table"));
    proxy.relay.reject(&[]);
    // The fields of the log line follow its message.
    let line = advice().unwrap();
    let words = commands(&line, "codis-admin")[0].split(' ').take(4);
    run(board, &words.collect::<Vec<_>>().join(" "), &[]);
    until_writes(&proxy.data, "other").await;
}
