//! The page in a real browser.

use std::process::Command;

use rustix::process::Signal;

use super::browser::Browser;
use super::{Fe, write_list};
use codis_bed::product::{
    Bed, Dashboard, PRODUCT, Product, Redis, free_port, neighbour, redis_call,
};
use codis_bed::product::{until, until_leads};

/// Opens the page at `hash`. It lists the product of `dashboard`, and one without a dashboard.
pub(crate) async fn open(bed: &Bed, dashboard: &Dashboard, hash: &str) -> (Fe, Browser) {
    let list = bed.path("list.json");
    write_list(
        &list,
        &[(PRODUCT, &dashboard.addr), ("other", "127.0.0.1:1")],
    );
    let fe = Fe::on_file(bed, &list).await;
    let page = Browser::open(bed, &format!("http://{}/#{hash}", fe.addr)).await;
    (fe, page)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_failover_is_shown_from_the_start_page_to_its_timeline() {
    let builder = Product::groups(&[1])
        .settings("proxy_write_ack = \"sync\"")
        .proxy_settings("slowlog_log_slower_than = \"0ms\"");
    let mut product = builder.asynchronous().proxies(1).start().await;
    let (bed, dashboard, servers) = (&product.bed, &product.board, &mut product.groups[0]);
    let data = &product.proxies[0].data;
    let (_fe, mut page) = open(bed, dashboard, "").await;
    page.shows("#products tbody tr:first-child", "No dashboard answers.")
        .await;
    page.shows("#products tbody tr:last-child", "There is only one proxy.")
        .await;
    page.click("#products a", PRODUCT).await;
    page.shows(".card", "In sync").await;
    no_label_of_an_axis_is_clipped(&mut page).await;

    servers[0].process.kill();
    let [old, new] = [&servers[0].addr, &servers[1].addr];
    page.shows(
        "#findings",
        &format!("Replica {old} of group 1 does not answer."),
    )
    .await;
    page.shows("#failovers", &format!("{new} took over in"))
        .await;
    page.shows(".card li:first-child", new).await;
    page.until(
        "four charts mark it",
        "document.querySelectorAll('.chart line.mark').length === 4",
    )
    .await;
    page.click("#failovers a", "Timeline").await;
    page.shows("#timeline", &format!("{new} is the master"))
        .await;

    let markup = "<img src=x onerror=alert(1)>";
    redis_call(data, &["SET", markup, "v"]).await.unwrap();
    page.click("nav.tabs a", "Traffic").await;
    page.shows("#slowlog", markup).await;
    page.click("nav.tabs a", "Overview").await;
    page.click("[data-code=replica-down] button", "Acknowledge")
        .await;
    page.fill("#dialog [name=note]", markup).await;
    page.click("#dialog button", "Acknowledge").await;
    page.shows("[data-code=replica-down] .note", markup).await;
    assert_eq!(page.eval("document.images.length").await, 0);

    page.click("#language", "").await;
    page.shows("#findings", &format!("Group 1 的 replica {old} 无响应。"))
        .await;
    every_view_fits_a_phone(&mut page).await;
    page.check();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_cluster_that_can_lose_writes_is_not_green() {
    let builder = Product::groups(&[1]).settings("proxy_write_ack = 0");
    let product = builder.proxies(2).start().await;
    let (_fe, mut page) = open(&product.bed, &product.board, "").await;
    page.shows("#products tbody tr:last-child", "Protections are missing")
        .await;
    page.click("#products a", PRODUCT).await;
    page.shows(
        "#protections",
        "a failover can lose the last acknowledged writes",
    )
    .await;
    let green = page
        .eval("document.querySelectorAll('.finding.good').length")
        .await;
    assert_eq!(green, 0);
    page.check();
}

/// An idle cluster has the longest labels, such as `0.002 ms`.
async fn no_label_of_an_axis_is_clipped(page: &mut Browser) {
    let labels = "[...document.querySelectorAll('.axis text')]";
    let is_drawn = format!("{labels}.some((label) => label.textContent.endsWith(' ms'))");
    page.until("the latency axis", &is_drawn).await;
    let clipped = format!("{labels}.filter((label) => label.getBBox().x < 0).length");
    assert_eq!(page.eval(&clipped).await, 0);
}

async fn every_view_fits_a_phone(page: &mut Browser) {
    page.resize(360).await;
    for (view, section) in [
        ("overview", "sentinels"),
        ("groups", "groups"),
        ("groups/1", "group"),
        ("slots", "slots"),
        ("traffic", "slowlog"),
        ("proxies", "proxies"),
        ("sentinels", "sentinels"),
        ("failovers", "failovers"),
        ("history", "history"),
    ] {
        page.go(view).await;
        let is_drawn = format!("document.querySelector('#{section} :is(td, li)') !== null");
        page.until(view, &is_drawn).await;
        let width = page.eval("document.documentElement.scrollWidth").await;
        assert!(width.as_u64() <= Some(360), "{view}: {width}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn changes_are_previewed_and_then_listed_in_the_history() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let (servers, other) = (bed.replicated(1).await, [bed.redis().await]);
    dashboard.fill_group(1, &servers).await;
    dashboard.fill_group(2, &other).await;
    dashboard.give(0..=1023, 1).await;
    let (_fe, mut page) = open(&bed, &dashboard, "demo/groups").await;
    page.click("#main button", "Create group").await;
    page.fill("#dialog input", "1").await;
    page.click("#dialog button", "Create group").await;
    page.shows("#dialog [role=alert]", "group-[1] already exists")
        .await;
    page.click("#dialog button", "Back").await;

    promoted_after_a_preview(&mut page, &dashboard, &servers).await;
    moved_by_keyboard(&mut page, &dashboard).await;

    page.click("nav.tabs a", "History").await;
    page.shows("#history", "Migrated slots 0 to 32 to group 2")
        .await;
    page.fill("#history input", "promoted").await;
    let rows = page.text("#history tbody").await;
    assert_eq!(rows.matches("web page").count(), 1, "{rows}");
    assert_eq!(page.eval("location.hash").await, "#demo/history?q=promoted");
    page.check();
}

async fn promoted_after_a_preview(page: &mut Browser, dashboard: &Dashboard, servers: &[Redis]) {
    let [old, new] = [&servers[0].addr, &servers[1].addr];
    page.press("/", false).await;
    page.fill("#search:focus", new).await;
    page.press("Enter", false).await;
    page.click("#group button", "Promote").await;
    page.shows(
        "#dialog",
        &format!("{new} becomes the master of group 1 in place of {old}."),
    )
    .await;
    assert_eq!(
        dashboard.order(1).await[0],
        *old,
        "a preview changes nothing"
    );
    page.click("#dialog button", "Promote").await;
    page.shows("#group tbody tr:first-child", new).await;
    assert_eq!(servers[1].info("role").await.as_deref(), Some("master"));

    // The command that a dialog shows does the same.
    page.click("#group button", "Pause failover").await;
    page.fill("#dialog [name=note]", "it's $HOME").await;
    let shown = page.text("#dialog .command").await;
    let line = shown.replacen("codis-admin", "\"$0\"", 1);
    let ran = Command::new("sh")
        .args(["-c", &line])
        .arg(neighbour("codis-admin"))
        .output();
    assert!(ran.as_ref().unwrap().status.success(), "{shown}: {ran:?}");
    page.click("#dialog button", "Back").await;
    page.shows("[data-code=failover-paused]", "it's $HOME")
        .await;
}

async fn moved_by_keyboard(page: &mut Browser, dashboard: &Dashboard) {
    dashboard.put("slots/action/disabled/X/1").await;
    page.click("nav.tabs a", "Slots").await;
    page.click("#slots button", "Rebalance").await;
    page.shows("#dialog tbody tr:last-child", "512 (50.0 %)")
        .await;
    page.click("#dialog button", "Back").await;
    page.eval("document.querySelector('.map').focus()").await;
    page.press("ArrowRight", false).await;
    page.press("ArrowDown", true).await;
    assert_eq!(page.eval("location.hash").await, "#demo/slots/0-32");
    page.click("#slots button", "Migrate slots").await;
    page.shows("#dialog tbody tr:first-child", "991 (96.8 %)")
        .await;
    page.click("#dialog button", "Migrate slots").await;
    page.shows("#migration", "0 of 33 slots have migrated")
        .await;
    page.click("#migration button", "Resume migration").await;
    page.click("#dialog button", "Resume migration").await;
    until("the slots have moved", async || {
        dashboard.stats().await.slots[32].group_id == 2
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_page_keeps_the_last_state_until_a_standby_takes_over() {
    let bed = Bed::new();
    let store = bed.path("store").display().to_string();
    let lines = format!(
        "coordinator_name = \"filesystem\"\ncoordinator_addr = \"{store}\"\nleader_lease = \"5s\"\n"
    );
    let start = || bed.dashboard_on("127.0.0.1", free_port(), &lines, &[]);
    let mut leader = start();
    until_leads(&leader).await;
    let standby = start();
    leader.put("group/create/X/7").await;
    let fe = Fe::start(&bed, &[&format!("--filesystem={store}")]).await;
    let mut page = Browser::open(&bed, &format!("http://{}/#demo", fe.addr)).await;
    page.shows(".about", &leader.addr).await;
    // The standby waits, so that there is no leader for as long as the page needs to show it.
    standby.process.signal(Signal::STOP);
    leader.process.kill();
    page.shows("[data-code=no-dashboard]", "No dashboard answers.")
        .await;
    page.shows(".stale", "Group 7").await;
    standby.process.signal(Signal::CONT);
    page.shows(".view:not(.stale) .about", &standby.addr).await;
    page.check();
}
