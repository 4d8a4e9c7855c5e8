//! The dialogs for server settings, keys, clients, hosts and spares.

use codis_bed::plain::Client;
use codis_bed::product::{Bed, Redis, Spec, free_port, neighbour, until};
use codis_core::addr::Addr;
use codis_core::api::{SpareState, Status};
use rustix::process::Signal;

use super::{Operator, is_moving};

pub(super) async fn settings(operator: &mut Operator<'_>, master: &Redis) {
    let is_set = |it: &Status| !it.server_settings.all.is_empty();
    operator.page.go("groups").await;
    operator
        .open("#settings", "Change setting", &[("value", "2gb")])
        .await;
    operator.submit(is_set).await;
    assert_eq!(master.info("maxmemory").await.unwrap(), "2147483648");
    operator.run("#settings", "Remove", |it| !is_set(it)).await;
}

pub(super) async fn load(operator: &mut Operator<'_>, bed: &Bed, master: &Redis) {
    let proxy = bed.online_proxy(operator.dashboard).await;
    let mut client = Client::connect(&proxy.data);
    assert_eq!(client.text(&["PING"]), "PONG");
    operator.page.go("clients").await;
    operator.open("#clients", "Disconnect", &[]).await;
    operator.submit(|_| true).await;
    assert!(client.try_read().is_none());
    operator
        .dashboard
        .put(&format!(
            "proxy/remove/X/{}/1",
            operator.dashboard.status().await.proxies[0].token
        ))
        .await;

    operator.page.go("keys").await;
    operator.open("#big", "Scan for big keys", &[]).await;
    operator.submit(|_| true).await;
    operator.page.shows("#big", "Group 1 is incomplete").await;
    // A scan keeps running while its server is silent.
    master.process.signal(Signal::STOP);
    let click = "[...document.querySelectorAll('#big button')]\
                 .find((one) => one.textContent === 'Stop the scan')?.click(); dialog.open";
    until("the scan can be stopped", async || {
        operator
            .dashboard
            .try_put("keys/scan/X/1?masters=1", "")
            .await;
        operator.page.eval(click).await == true
    })
    .await;
    operator.submit(|_| true).await;
    master.process.signal(Signal::CONT);
    operator.has_called("keys/cancel-scan").await;
}

pub(super) async fn hosts(operator: &mut Operator<'_>, master: &Redis) {
    operator.page.go("hosts").await;
    operator.open("#hosts", "Balance masters", &[]).await;
    operator.submit(|_| true).await;
    operator.has_called("group/balance").await;
    // All processes are on one host.
    operator.open("#hosts", "Drain host", &[]).await;
    operator.page.click("#dialog [type=submit]", "").await;
    operator
        .page
        .shows("#dialog [role=alert]", "the host is needed")
        .await;
    operator.page.click("#dialog [name=force]", "").await;
    operator.submit(|it| !it.drained.is_empty()).await;
    operator
        .run("#hosts", "Resume host", |it| it.drained.is_empty())
        .await;

    // It was populated directly, so it has keys of the slots that it is about to receive.
    master.call(&["FLUSHALL"]).await.unwrap();
    operator.page.go("groups/2").await;
    let is_empty = |it: &Status| it.groups[1].slots == 0 && !is_moving(it);
    operator.run("#group", "Drain group", is_empty).await;
    operator
        .run("#group", "Remove group and servers", |it| {
            it.groups.len() == 1
        })
        .await;
}

/// Replaces a replica of group 1, which has only its master so far.
pub(super) async fn spares(operator: &mut Operator<'_>, bed: &Bed) {
    let (board, addr) = (operator.dashboard, Addr::new("127.0.0.2", free_port()));
    let spec = Spec::server("redis-server", bed.path("spare"), &addr).in_memory();
    let (spare, mut lost) = (Redis::up(&spec.announced()).await, bed.redis().await);
    let is = |state| move |it: &Status| it.spares.first().is_some_and(|it| it.state == state);
    operator.page.go("hosts").await;
    operator.page.shows("#spares", "is not replaced").await;
    operator
        .open("#spares", "Add spare", &[("addr", &spare.addr)])
        .await;
    operator.submit(is(SpareState::Ready)).await;
    operator.page.shows("#spares tbody", "Ready").await;
    zones(operator).await;

    board.put(&format!("group/add/X/1/{}", lost.addr)).await;
    lost.process.kill();
    let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
    let add = format!("sentinels/add/X/{}", sentinel.addr);
    board.put(&add).await;
    operator.page.shows("#spares tbody", "Replaced").await;
    lost.process.restart().unwrap();
    operator.page.shows("#spares tbody", "running again").await;
    lost.call(&["SET", "old", "1"]).await.unwrap();
    operator
        .run("#spares", "Make it a spare", is(SpareState::Ready))
        .await;
    assert_eq!(lost.info("db0").await, None);
    operator
        .run("#spares", "Remove", |it| it.spares.is_empty())
        .await;

    operator.page.go("history").await;
    let (spare, lost) = (&spare.addr, &lost.addr);
    for text in [
        format!("Began to replace {lost} with {spare} in group 1"),
        format!("Removed the lost server {lost} from group 1"),
        format!("Added the spare {lost} (forced)"),
    ] {
        operator.page.shows("#history", &text).await;
    }
}

/// The product is on 127.0.0.1, and only a spare on 127.0.0.2.
async fn zones(operator: &mut Operator<'_>) {
    let [first, second] = [1, 2].map(|row| format!("#hosts tbody tr:nth-child({row})"));
    operator.page.shows(&second, "127.0.0.2").await;
    operator.page.shows(&second, "The cluster survives").await;
    operator.open(&first, "Set zone", &[("zone", "east")]).await;
    operator.submit(|it| it.zones.len() == 1).await;
    let harm = "group 1 has no replica in sync on another host";
    for place in [&second, "#zones tbody"] {
        operator.page.shows(place, "east").await;
        operator.page.shows(place, harm).await;
    }
    operator.page.shows(&first, "127.0.0.2").await;
}

/// The overview shows how far a target reaches back.
pub(super) async fn backups(operator: &mut Operator<'_>) {
    let [oldest, newest] = [50, 3].map(|hours| codis_bed::backup::now_ms() - hours * 3_610_000);
    let saved = format!(r#"{{"target":"/<b>","oldest_ms":{oldest},"newest_ms":{newest}}}"#);
    operator.dashboard.put_body("backup/saved/X", &saved).await;
    operator.page.go("overview").await;
    for text in ["/<b>", "(50 h ago)", "(3 h ago)"] {
        operator.page.shows("#backups tbody", text).await;
    }
}
