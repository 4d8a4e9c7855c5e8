//! Dashboards and proxies that have passwords, and the change of those.

use std::time::Duration;

use codis_bed::product::{Bed, Dashboard, PRODUCT, free_port, until};
use codis_core::description::Rotation;
use codis_runtime::http::Client;
use serde_json::json;

use crate::tool::admin_in;

#[codis_bed::test(flavor = "multi_thread")]
async fn the_heading_names_a_missing_or_wrong_password_and_its_advice_works() {
    let bed = Bed::new();
    let spec = bed.dashboard_spec("127.0.0.1", free_port());
    let board = Dashboard::launch(&spec.set("admin_auth", "right"), PRODUCT);
    let file = bed.path("admin-auth");
    std::fs::write(&file, "right\n").unwrap();
    let option = format!("--dashboard={}", board.addr);
    let verdict = format!("{PRODUCT}: ");
    let heading = "CRITICAL  The password for the dashboard is missing or wrong.";
    for (variable, expected) in [
        (("CODIS_ADMIN_AUTH", ""), heading),
        (("CODIS_ADMIN_AUTH", "wrong"), heading),
        (("CODIS_ADMIN_AUTH", "right"), &verdict),
        (("CODIS_ADMIN_AUTH_FILE", file.to_str().unwrap()), &verdict),
    ] {
        until(expected, async || {
            let output = admin_in(variable, &[&option, "status"]);
            String::from_utf8_lossy(&output.stdout).contains(expected)
        })
        .await;
    }
}

async fn accepts(board: &Dashboard, password: &str) -> bool {
    let limit = Duration::from_secs(5);
    let client = Client::new(limit, limit).with_password(password);
    let model = client.get::<serde_json::Value>(&board.addr, "/topom/model");
    model.await.is_ok()
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_running_port_accepts_the_passwords_of_its_file() {
    let bed = Bed::new();
    let (spec, file) = (
        bed.dashboard_spec("127.0.0.1", free_port()),
        bed.path("accepted"),
    );
    let spec = spec.env("CODIS_ADMIN_PASSWORDS_FILE", file.display());
    let board = Dashboard::launch(&spec.set("admin_auth", "old"), PRODUCT);
    for (text, expected) in [
        ("", [true, false]),
        ("old\nnew", [true, true]),
        ("new", [false, true]),
    ] {
        std::fs::write(&file, text).unwrap();
        let are_accepted = async || [accepts(&board, "old").await, accepts(&board, "new").await];
        until(text, async || are_accepted().await == expected).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_with_two_passwords_serves_a_dashboard_with_either() {
    let mut bed = Bed::with_settings("product_auth = \"old\"\n");
    let board = bed.dashboard().await;
    for (first, second) in [("old", "new"), ("new", "old")] {
        bed.proxy_settings =
            format!("product_auth = \"{first}\"\nproduct_auth_previous = \"{second}\"\n");
        bed.online_proxy(&board).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_status_reminds_of_a_rotation_and_a_dashboard_that_has_missed_it_does_not_lead() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let rotation = Rotation {
        unfinished: vec!["client".to_owned()],
        ended: vec![Rotation::digest(PRODUCT, "old")],
        ..Rotation::default()
    };
    let record = json!({ "revision": { "id": "a" }, "rotation": rotation }).to_string();
    board.put_body("description/X/none", &record).await;
    let summary = board.finding("rotation-unfinished").await.summary;
    assert_eq!(summary, "These old passwords are still valid: client.");
    drop(board);

    let launch = |password: &str| {
        let spec = bed.dashboard_spec("127.0.0.1", free_port());
        let spec = spec.set("product_auth", "p").set("sentinel_auth_pass", "s");
        Dashboard::launch(&spec.set("admin_auth", password), PRODUCT)
    };
    let stale = launch("old");
    let refuses = async || stale.process.log().contains("so it does not lead");
    until("the refusal is logged", refuses).await;
    let current = launch("new");
    let leads = async || {
        bed.record("/codis3/demo/ha/leader")
            .is_some_and(|it| it.contains(&current.addr))
    };
    until("the current dashboard leads", leads).await;

    let option = format!("--dashboard={},{}", stale.addr, current.addr);
    until("codis-admin passes the stale dashboard", async || {
        let output = admin_in(("CODIS_ADMIN_AUTH", "new"), &[&option, "group", "list"]);
        output.status.success()
    })
    .await;
}
