//! The page says what has become of a change.

use codis_bed::product::{Bed, free_port};
use codis_bed::relay::Relay;

use super::page::open;

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dialog_names_the_proxy_that_is_behind() {
    let bed = Bed::new();
    let (dashboard, servers) = (bed.dashboard().await, bed.replicated(1).await);
    dashboard.fill_group(1, &servers).await;
    dashboard.give(0..=1023, 1).await;
    let admin = free_port();
    let relay = Relay::before(format!("127.0.0.1:{admin}")).await;
    let flag = format!("--host-admin={}", relay.addr);
    let _proxy = bed.proxy_at(admin, free_port(), &[&flag]).await;
    dashboard
        .put(&format!("proxy/create/X/{}", relay.addr))
        .await;
    relay.reject(&["fillslots"]);
    dashboard.put("group/replica-groups-all/X/1").await;

    let (_fe, mut page) = open(&bed, &dashboard, "demo/groups/1").await;
    page.click("#group button", "Send slots again").await;
    let title = page.text("#dialog-title").await;
    page.click("#dialog [type=submit]", &title).await;
    page.until("the outcome", "dialog.textContent.includes('is stored')")
        .await;
    let text = page.text("#dialog").await;
    assert!(
        text.contains(&format!("not confirmed it: {}", relay.addr)),
        "{text}"
    );
}
