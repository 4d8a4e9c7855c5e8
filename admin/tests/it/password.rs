//! `status` at a dashboard that has a password.

use codis_bed::product::{Bed, Dashboard, PRODUCT, free_port, until};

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
