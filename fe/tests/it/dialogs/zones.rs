//! The dialogs for the roles of zones. Loopback addresses stand for the sites.

use codis_bed::product::{PRODUCT, Product, Redis, call, figure, free_port, until};
use codis_core::addr::Addr;
use codis_core::api::Status;

use super::{Operator, open, titles};

/// The source file of these dialogs.
pub(super) const FILE: &str = "zones.js";
const EAST: &str = "#zones tbody tr:nth-child(1)";
const WEST: &str = "#zones tbody tr:nth-child(2)";

#[codis_bed::test(flavor = "multi_thread")]
async fn a_standby_is_set_up_switched_to_and_replaced() {
    let product = Product::groups(&[0]).start().await;
    let (bed, board, [west]) = (&product.bed, &product.board, product.masters());
    let spec = bed.identified_spec_at(&Addr::new("127.0.0.2", free_port()), &product.sentinels);
    let mut east = Redis::up(&spec.announced()).await;
    until("it is open", async || east.call(&["PING"]).await.is_ok()).await;
    for change in [
        &format!("group/add/X/1/{}", east.addr),
        &format!("group/action/create/X/{}", east.addr),
        "host/zone/X/127.0.0.1/west",
        "host/zone/X/127.0.0.2/east",
    ] {
        board.put(change).await;
    }
    let (_fe, page) = open(bed, board, "demo/hosts").await;
    let mut operator = Operator {
        page,
        dashboard: board,
        submitted: Vec::new(),
    };
    assign(&mut operator, WEST, "Prefer", "Preferred").await;
    assign(&mut operator, WEST, "End preference", "Active").await;
    assign(&mut operator, EAST, "Make it a standby", "Standby").await;
    standby_is_shown(&mut operator).await;

    let is_switched = |it: &Status| it.groups[0].servers[0].addr == east.addr;
    operator.run(EAST, "Switch to it", is_switched).await;
    until("the former master has left the set", async || {
        board.status().await.groups[0].servers[1].replication == "replicating"
    })
    .await;
    operator.page.shows(WEST, "at most").await;
    takeover(&mut operator, &mut east, west).await;

    let target = [bed.redis().await];
    board.fill_group(2, &target).await;
    skip(&mut operator).await;
    assign(&mut operator, EAST, "Make it active", "Active").await;
    operator.page.go("history").await;
    for text in ["Made zone east a standby", "Took over with zone west"] {
        operator.page.shows("#history", text).await;
    }
    operator.page.check();
    operator.submitted.sort();
    assert_eq!(operator.submitted, titles(|file| file == FILE));
}

/// Submits the dialog of a button, and waits for the new role in that row.
async fn assign(operator: &mut Operator<'_>, row: &str, button: &str, role: &str) {
    operator.open(row, button, &[]).await;
    operator.submit(|_| true).await;
    let cell = format!("{row} [data-label=Role]");
    operator.page.shows(&cell, role).await;
}

async fn standby_is_shown(operator: &mut Operator<'_>) {
    let (page, board) = (&mut operator.page, operator.dashboard);
    page.shows(EAST, "at most").await;
    let hosts = "document.querySelectorAll('#hosts tbody tr').length";
    assert_eq!(page.eval(hosts).await, 2, "a mark is no host");
    until("the metrics have the age", async || {
        let figure = async |name| figure(&board.addr, &format!("codis_dashboard_{name}")).await;
        figure("standby_behind_seconds{zone=\"east\"}").await >= Some(1.0)
            && figure("standby_behind_seconds_max").await >= Some(1.0)
            && figure("standby_groups_unknown").await == Some(0.0)
    })
    .await;
    page.go("groups/1").await;
    page.shows("#group tbody tr:nth-child(2)", "Standby").await;
    let master = page.text("#group tbody tr:nth-child(1)").await;
    assert!(!master.contains("Standby"), "{master}");
    page.go("hosts").await;
}

async fn takeover(operator: &mut Operator<'_>, master: &mut Redis, standby: &Redis) {
    let (page, board) = (&mut operator.page, operator.dashboard);
    page.click(&format!("{WEST} button"), "Take over").await;
    page.shows("#dialog [role=alert]", "still reaches").await;
    let is_disabled = "document.querySelector('#dialog [type=submit]').disabled";
    assert_eq!(page.eval(is_disabled).await, true, "there is no plan");
    page.eval("dialog.close()").await;

    master.process.kill();
    page.shows("#findings", "zone west could take over").await;
    let secret = codis_core::xauth::dashboard(PRODUCT);
    let plan = format!("/api/topom/zone/takeover/{secret}/west");
    until("no sentinel reaches the master", async || {
        let answer = call(&board.addr, "GET", &plan, "").await;
        answer.unwrap().status == 200
    })
    .await;
    operator.open(WEST, "Take over", &[]).await;
    let line = format!("{} → {}. Writes since ", master.addr, standby.addr);
    operator.page.shows("#dialog .preview", &line).await;
    let preview = operator.page.text("#dialog .preview").await;
    assert!(!preview.contains("unknown time"), "{preview}");
    operator
        .submit(|it| it.groups[0].servers[0].addr == standby.addr)
        .await;
}

async fn skip(operator: &mut Operator<'_>) {
    let board = operator.dashboard;
    board.put("slots/action/disabled/X/1").await;
    board.put("slots/action/create/X/7/2").await;
    operator.page.go("slots").await;
    operator.open("#migration", "Skip the standby", &[]).await;
    operator.submit(|_| true).await;
    assert!(board.stats().await.placement.skip().is_some());
    operator.page.go("hosts").await;
}
