//! What a reader has focused, selected, opened or scrolled to survives a refresh.

use serde_json::json;

use super::browser::Browser;
use super::page::open;
use codis_bed::product::Bed;

const GROUPS: u32 = 120;
/// The last group on the first page of the table.
const LAST_SHOWN: u32 = 50;

/// Waits until the status has been read and drawn twice more.
async fn refreshed(page: &mut Browser) {
    page.eval("performance.clearResourceTimings()").await;
    let reads = "performance.getEntriesByType('resource')\
                 .filter((one) => one.name.includes('/status?')).length > 2";
    page.until("the page is refreshed", reads).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn focus_selection_and_scroll_position_stay_among_120_groups() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let redis = bed.redis().await;
    for group in 1..=GROUPS {
        dashboard.put(&format!("group/create/X/{group}")).await;
    }
    dashboard
        .put(&format!("group/add/X/{LAST_SHOWN}/{}", redis.addr))
        .await;
    let (_fe, mut page) = open(&bed, &dashboard, "demo").await;
    page.resize(1280).await;
    page.shows(".tiles", "120").await;
    let height = page.eval("document.documentElement.scrollHeight").await;
    assert!(
        height.as_u64() < Some(1500),
        "the overview stays short: {height}"
    );

    page.click("nav.tabs a", "Groups").await;
    page.shows("#groups tbody tr:last-child", &redis.addr).await;
    page.eval(
        "(() => { const row = document.querySelector('#groups tbody tr:last-child'); \
         window.link = row.querySelector('a'); link.focus(); \
         const text = row.querySelector('.mono').firstChild; \
         getSelection().setBaseAndExtent(text, 0, text, text.length); })()",
    )
    .await;
    dashboard.put("group/remove/X/3").await;
    page.shows("#groups .pager", "1–50 of 119").await;
    refreshed(&mut page).await;
    let chosen = "[document.activeElement === link, String(getSelection()), scrollY > 1000]";
    assert_eq!(page.eval(chosen).await, json!([true, redis.addr, true]));
    page.check();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn opened_details_and_typed_filters_stay() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    dashboard.put("group/create/X/1").await;
    let (_fe, mut page) = open(&bed, &dashboard, "demo/history").await;
    page.click("#main summary", "Created group 1").await;
    page.fill("#history input", "created").await;
    dashboard.put("group/create/X/2").await;
    page.shows("#main summary", "Created group 2").await;
    refreshed(&mut page).await;
    assert_eq!(
        page.text("#main details[open] summary").await,
        "Created group 1"
    );
    assert_eq!(page.eval("document.activeElement.value").await, "created");
    page.check();
}
