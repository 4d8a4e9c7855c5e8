//! The password of a product, on the page: the browser asks for it.

use super::browser::Browser;
use super::{Fe, write_list};
use codis_bed::product::{Bed, PRODUCT};

const PASSWORD: &str = "open sesame";

#[codis_bed::test(flavor = "multi_thread")]
async fn a_password_is_asked_for_once_and_opens_the_page() {
    let bed = Bed::new();
    let setting = format!("admin_auth = \"{PASSWORD}\"\n");
    let dashboard = bed.dashboard_with(&setting).await;
    let list = bed.path("list.json");
    write_list(&list, &[(PRODUCT, &dashboard.addr)]);
    let fe = Fe::on_file(&bed, &list).await;
    let url = format!("http://{}/#{PRODUCT}", fe.addr);
    // A reader is there before the first call: without one the browser waits for ever.
    let mut page = Browser::open(&bed, "about:blank").await;
    page.sit_down().await;
    page.eval(&format!("location.href = '{url}'")).await;
    let shows = |text: &str| {
        format!("document.getElementById('main')?.innerText.includes('{text}') === true")
    };
    page.until("that it needs one is said", &shows("asks for the password"))
        .await;
    // Who has cancelled is not asked again by each reading of figures.
    assert_eq!(page.logins, 1);
    for section in ["History", "Groups"] {
        page.click("nav.tabs a", section).await;
        page.until("it is said there too", &shows("asks for the password"))
            .await;
    }
    assert_eq!(page.logins, 1);

    page.password = Some(PASSWORD.to_owned());
    page.click("#main button", "Enter the password").await;
    page.click("#main button", "Create group").await;
    page.click("#dialog button", "Create group").await;
    page.until("the change is made", &shows("Group 1")).await;
    assert_eq!(page.logins, 2);
    page.check();
}
