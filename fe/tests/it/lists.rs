//! Long lists have pages.

use super::browser::Browser;
use super::page::open;
use codis_bed::product::{Product, redis_call};

async fn assert_page(page: &mut Browser, list: &str, range: &str, rows: u64) {
    page.shows(&format!("{list} .pager"), range).await;
    let count = format!("document.querySelectorAll('{list} tbody tr').length");
    assert_eq!(page.eval(&count).await, rows, "{list}: {range}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn slow_requests_and_history_are_paged() {
    let builder = Product::groups(&[0])
        .without_sentinels()
        .proxy_settings("slowlog_log_slower_than = \"0ms\"");
    let product = builder.proxies(1).start().await;
    let (bed, dashboard, data) = (&product.bed, &product.board, product.data());
    for n in 0..60 {
        redis_call(data, &["GET", &format!("slow-{n:02}")])
            .await
            .unwrap();
        dashboard.put(&format!("group/create/X/{}", 100 + n)).await;
    }

    let (_fe, mut page) = open(bed, dashboard, "demo/traffic?q=slow-").await;
    assert_page(&mut page, "#slowlog", "1–25 of 60", 25).await;
    page.shows("#slowlog tbody tr", "slow-59").await;
    page.click("#slowlog button", "Next").await;
    page.click("#slowlog button", "Next").await;
    assert_page(&mut page, "#slowlog", "51–60 of 60", 10).await;
    page.shows("#slowlog tbody tr:last-child", "slow-00").await;
    assert_eq!(
        page.eval("location.hash").await,
        "#demo/traffic?q=slow-&page=3"
    );
    page.click("#slowlog button", "Previous").await;
    assert_page(&mut page, "#slowlog", "26–50 of 60", 25).await;
    page.fill("#slowlog input", "slow").await;
    assert_page(&mut page, "#slowlog", "1–25 of 60", 25).await;

    page.go("history?q=create&page=99").await;
    page.shows("#history tbody tr:last-child", "Created group 1")
        .await;
    assert_page(&mut page, "#history", "51–62 of 62", 12).await;
    page.check();
}
