//! Empty password files, variables and flags.

use super::{DASHBOARD, FE, HA, PROXY, Place, SENTINEL, SENTINEL_PORTS, SERVER, WATCHDOG};

const OPENS: &str = "is empty, so the port would need no password";
const IS_OPEN: &str = "is empty, so the port needs no password";
/// The end of a daemon that has accepted its settings.
const STARTED: &str = "in use";

#[codis_bed::test]
async fn an_empty_password_file_opens_no_port() {
    let place = Place::new();
    place.write("settings.toml", "");
    for (line, variable) in [
        (PROXY, "CODIS_SESSION_AUTH"),
        (FE, "CODIS_ADMIN_AUTH"),
        (HA, "CODIS_ADMIN_AUTH"),
        (WATCHDOG, "CODIS_ADMIN_AUTH"),
        (SENTINEL, "CODIS_ADMIN_AUTH"),
    ] {
        let of_file = &*format!("{variable}_FILE");
        for text in ["", "\n", " \t\r\n\r\n", "\u{feff}"] {
            place.write("pass", text);
            let cause = format!("the file pass of {of_file} {OPENS}");
            place.refused(line, &[(of_file, "pass")], &cause).await;
        }
        for text in ["\n", " \t\r\n\r\n", "\u{feff}"] {
            let cause = format!("the variable {variable} {OPENS}");
            place.refused(line, &[(variable, text)], &cause).await;
        }
        let (is_valid, output) = place.run(line, &[(variable, "")]).await;
        assert!(is_valid || output.contains(STARTED), "{line}: {output}");
        assert!(output.contains(IS_OPEN), "{line}: {output}");
        place.write("pass", "§\n");
        for variables in [&[][..], &[(variable, ""), (of_file, "pass")]] {
            let (is_valid, output) = place.run(line, variables).await;
            assert!(is_valid || output.contains(STARTED), "{line}: {output}");
        }
    }
    for line in [
        format!("{PROXY} --session_auth="),
        format!("{FE} --admin-auth="),
    ] {
        let (is_valid, output) = place.run(&line, &[]).await;
        assert!(is_valid || output.contains(STARTED), "{line}: {output}");
        assert!(output.contains(IS_OPEN), "{line}: {output}");
    }
}

#[codis_bed::test]
async fn an_empty_password_overrides_no_setting() {
    let place = Place::new();
    place.write("pass", "\n");
    let etcd = format!("{DASHBOARD} --etcd=127.0.0.1:CLOSED");
    let users = "product_auth_user = 'u'\nproduct_auth = 'p'";
    for (line, variable, key, others) in [
        (
            PROXY,
            "CODIS_SESSION_AUTH",
            "session_auth",
            "proxy_acl_file = 'users.acl'",
        ),
        (PROXY, "CODIS_PRODUCT_AUTH", "product_auth", ""),
        (PROXY, "CODIS_PRODUCT_AUTH_PASS", "product_auth_pass", users),
        (DASHBOARD, "CODIS_PRODUCT_AUTH", "product_auth", ""),
        (
            DASHBOARD,
            "CODIS_SENTINEL_SERVER_PASS",
            "sentinel_server_pass",
            "",
        ),
        (&*etcd, "CODIS_ETCD_AUTH", "coordinator_auth", ""),
    ] {
        place.write("users.acl", "user app on >§ +@all");
        place.write("settings.toml", &format!("{others}\n{key} = 'u:§'"));
        let of_file = &*format!("{variable}_FILE");
        let empty = format!("the file pass of {of_file} is empty, and");
        let cause = format!("{empty} would override {key}");
        place.refused(line, &[(of_file, "pass")], &cause).await;
        let (_, output) = place.run(line, &[(variable, "")]).await;
        assert!(!output.contains("is empty"), "{output}");

        place.write("settings.toml", others);
        let (is_valid, output) = place.run(line, &[(of_file, "pass")]).await;
        assert!(is_valid, "{output}");
        assert!(output.contains(&format!("warning: {empty}")), "{output}");
    }
}

#[codis_bed::test]
async fn an_empty_acl_file_opens_no_port() {
    let place = Place::new();
    let lines = "requirepass §\naclfile users.acl";
    for (line, file, ports) in [
        (SENTINEL, "sentinel.conf", SENTINEL_PORTS),
        (SERVER, "server.conf", "port BUSY"),
    ] {
        place.write(file, &format!("{ports}\n{lines}\n"));
        place.write("users.acl", "\r\n");
        place
            .refused(line, &[], &format!("users.acl {OPENS}"))
            .await;
        place.write("users.acl", "user default on nopass ~* &* +@all");
        let (has_run, output) = place.run(line, &[]).await;
        assert!(has_run || output.contains(STARTED), "{line}: {output}");
    }
}

#[codis_bed::test]
async fn an_acl_file_that_redis_would_read_as_empty_opens_no_port() {
    let place = Place::new();
    let users = "user default on >§ ~* &* +@all\r\n";
    place.write("server.conf", "port BUSY\naclfile users.acl\n");
    place.write("users.acl", &format!("\0{users}"));
    place.refused(SERVER, &[], "save it as UTF-8").await;
    place.write("users.acl", users);
    let (has_run, output) = place.run(SERVER, &[]).await;
    assert!(has_run || output.contains(STARTED), "{output}");
}
