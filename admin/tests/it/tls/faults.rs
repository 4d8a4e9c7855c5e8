//! Each mistake with a certificate or a mode is named, and its advice works.

use std::process::Command;

use codis_bed::certs::{Authority, Issued};
use codis_bed::need;
use codis_bed::process::{Process, free_port, local, neighbour};
use codis_bed::product::{Dashboard, PRODUCT, until};

use super::{Daemon, HOST, Secure};
use crate::tool::{admin, refusal};

/// Starts a dashboard that has TLS only to servers.
async fn with_plaintext_port(secure: &Secure) -> Dashboard {
    let spec = secure.configured(secure.bed.dashboard_spec(HOST, free_port()), "off");
    let board = Dashboard::launch(&spec.set("tls_redis", "on"), PRODUCT);
    board.online().await;
    board
}

async fn until_gone(board: &Dashboard, code: &str) {
    until(&format!("{code} is gone"), async || {
        let findings = board.status().await.findings;
        let mut all = findings.iter().flat_map(|it| it.with_consequences());
        all.all(|it| !it.code.starts_with(code))
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn certificates_and_users_are_reported_before_a_connection_fails() {
    let mut secure = Secure::new();
    "probes=0.05".clone_into(&mut secure.bed.timers);
    let (board, server) = (with_plaintext_port(&secure).await, secure.server().await);
    board.put("group/create/X/1").await;
    board.put(&format!("group/add/X/1/{}", server.addr)).await;
    let short = secure.ca.issue_until("clients", &[HOST], 5);
    let spec = secure.configured(secure.bed.proxy_spec(free_port(), free_port()), "off");
    let spec = spec.set("proxy_tls_addr", local(free_port()));
    let spec = spec.set("proxy_tls_cert_file", short.cert.display());
    let users = secure.bed.path("users.acl");
    std::fs::write(&users, "user app on >pw").unwrap();
    let spec = spec.set("proxy_acl_file", users.display());
    let proxy = Daemon::up(spec.set("proxy_tls_key_file", short.key.display())).await;
    let admin = secure.operator(&[&proxy], "off");
    let add = format!("proxy add {} --dashboard={}", proxy.addr, board.addr);
    admin.succeeds(&add).await;
    let serve = |issued: &Issued| {
        let (cert, key) = (issued.cert.display(), issued.key.display());
        let line = format!("CONFIG SET tls-cert-file {cert} tls-key-file {key}");
        assert_eq!(secure.cli(&server.addr, &line), "OK");
    };

    std::fs::write(&users, "user app on pw").unwrap();
    let finding = board.finding("users-not-loaded").await;
    assert!(finding.detail.contains("users.acl:1"), "{finding:?}");
    std::fs::write(&users, "user app on >pw").unwrap();
    until_gone(&board, "users-").await;

    serve(&secure.ca.issue_until("server", &[HOST], 5));
    until("both certificates are listed", async || {
        let detail = board.finding("certificate-expires").await.detail;
        detail.contains(&server.addr) && detail.contains("clients.crt")
    })
    .await;
    serve(&secure.ca.issue("far", &["far.test"]));
    let finding = board.finding("certificate-invalid").await;
    assert!(finding.detail.contains("wrong name"), "{finding:?}");
    std::fs::write(&short.cert, "-----BEGIN CERTIFICATE-----\nMIIB\n").unwrap();
    let finding = board.finding("certificate-not-loaded").await;
    assert!(finding.detail.contains("truncated"), "{finding:?}");
    serve(&secure.host);
    secure.ca.issue("clients", &[HOST]);
    until_gone(&board, "certificate-").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_alert_script_follows_the_variables_of_its_sentinel() {
    let secure = Secure::new();
    let (tls, plain) = (
        secure.sentinel().await,
        Daemon::up(secure.sentinel_spec()).await,
    );
    for (sentinel, mode, outcome) in [
        (&tls, "on", "0 masters"),
        (&tls, "mixed", "0 masters"),
        (&plain, "mixed", "0 masters"),
        (&tls, "off", "failed"),
    ] {
        let (file, addr) = (secure.bed.path("alerts.conf"), &sentinel.addr);
        let settings = format!("sentinel = {addr}\nmail_to = a@b.test\nmail_sendmail = /bin/true");
        std::fs::write(&file, settings).unwrap();
        need::file("/usr/bin/python3");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../conf/scripts/codis-alert");
        let mut command = Command::new(script);
        command.arg("--test").env("CODIS_ALERTS_CONF", file);
        command.envs(secure.variables(mode));
        until(&format!("{mode}: {outcome}"), async || {
            let report = String::from_utf8(command.output().unwrap().stdout).unwrap();
            report.contains(&format!("sentinel {addr}: {outcome}"))
        })
        .await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_server_with_a_bad_certificate_is_not_added() {
    let (secure, other) = (Secure::new(), Authority::new());
    let board = secure.dashboard("on").await;
    let admin = secure.operator(&[&board], "on");
    let cases = [
        (Some(secure.ca.issue_until("old", &[HOST], -1)), "expired"),
        (Some(secure.ca.issue("far", &["far.test"])), "wrong name"),
        (Some(other.issue("foreign", &[HOST])), "unknown CA"),
        (None, "does not use TLS"),
    ];
    for (group, (issued, cause)) in (1..).zip(cases) {
        let plain = secure.bed.redis_spec(free_port());
        let bad = issued.map_or(plain.clone(), |it| secure.only_tls(plain.clone(), &it));
        let mut server = Daemon::up(bad).await;
        admin.done(&format!("group create {group}"));
        let add = format!("group add-server {group} {}", server.addr);
        admin.fails(&add, cause).await;
        server.restart(secure.only_tls(plain, &secure.host)).await;
        admin.succeeds(&add).await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_names_the_setting_that_a_tls_server_needs() {
    let (secure, port) = (Secure::new(), free_port());
    let (server, [ca, cert, key]) = (secure.server().await, secure.files());
    let off = secure.bed.dashboard_spec(HOST, port);
    let anonymous = off.clone().set("tls_redis", "on").set("tls_ca_file", ca);
    let complete = anonymous.clone().set("tls_cert_file", cert);
    let complete = complete.set("tls_key_file", key);
    let mut board = Daemon::up(complete.clone()).await;
    let admin = secure.operator(&[&board], "off");
    admin.succeeds("group create 1").await;
    admin.group(2, std::slice::from_ref(&server)).await;
    let spare = secure.server().await;
    let add = format!("group add-server 1 {}", spare.addr);
    for (spec, cause) in [
        (off, "TLS on this port: set tls_redis"),
        (anonymous, "requires a client certificate"),
    ] {
        board.restart(spec).await;
        admin.fails(&add, cause).await;
        until(cause, async || {
            let status = String::from_utf8(admin.run("status").stdout).unwrap();
            status.contains(cause) && status.contains("tls-fails")
        })
        .await;
    }
    board.restart(complete).await;
    admin.succeeds(&add).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_port_of_a_dashboard_checks_its_callers_and_follows_its_files() {
    let (secure, other) = (Secure::new(), Authority::new());
    let served = secure.ca.issue("served", &["far.test"]);
    let spec = secure.configured(secure.bed.dashboard_spec(HOST, free_port()), "on");
    let spec = spec.set("tls_cert_file", served.cert.display());
    let board = Daemon::up(spec.set("tls_key_file", served.key.display())).await;
    let operator = || secure.operator(&[&board], "on");
    operator().fails("group list", "wrong name").await;
    until("the heading of the status names TLS", async || {
        let status = String::from_utf8(operator().run("status").stdout).unwrap();
        status.contains("CRITICAL  TLS to the dashboard fails.")
    })
    .await;
    let unverified = "group list --tls-verify-name=false";
    operator().succeeds(unverified).await;
    secure.ca.issue("served", &[HOST, "far.test"]);
    operator().succeeds("group list").await;

    let anonymous = operator().without(&["CODIS_TLS_CERT_FILE", "CODIS_TLS_KEY_FILE"]);
    let cause = "requires a client certificate";
    anonymous.fails("group list", cause).await;
    let old = secure.ca.issue_until("old", &[HOST], -1);
    for (issued, cause) in [(old, "expired"), (other.issue("x", &[HOST]), "unknown CA")] {
        let (cert, key) = (issued.cert.display(), issued.key.display());
        let line = format!("--list-group --tls-cert-file={cert} --tls-key-file={key}");
        anonymous.fails(&line, cause).await;
    }
    let line = format!("--tls-ca-file {} group list", other.ca_file().display());
    operator().fails(&line, "unknown CA").await;

    let plaintext = operator().without(&["CODIS_TLS_HTTP"]);
    plaintext.fails("group list", "use https").await;
    let line = format!("group list --dashboard=https://{}/", board.addr);
    plaintext.succeeds(&line).await;
    let line = format!("group list --dashboard=http://{}", board.addr);
    operator().fails(&line, "contradicts").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_whose_certificate_expires_is_not_replaced() {
    let secure = Secure::new();
    let board = with_plaintext_port(&secure).await;
    let mut servers = [secure.server().await, secure.server().await];
    for line in ["group/create/X/1".to_owned()].into_iter().chain(
        servers
            .iter()
            .map(|it| format!("group/add/X/1/{}", it.addr)),
    ) {
        board.put(&line).await;
    }
    let replicate = format!("REPLICAOF {HOST} {}", servers[0].port());
    secure.cli(&servers[1].addr, &replicate);
    secure.shows(&servers[1].addr, "ROLE", "connected").await;
    let url = format!("--dashboard=https://{}", board.addr);
    let ca = format!("--tls-ca-file={}", secure.files()[0]);
    let message = refusal(&admin(&[&url, &ca, "group", "list"]));
    assert!(message.contains("does not use TLS"), "{message}");

    let (valid, old) = (
        servers[0].spec.clone(),
        secure.ca.issue_until("old", &[HOST], -1),
    );
    let expired = secure.only_tls(secure.bed.redis_spec(servers[0].port()), &old);
    servers[0].restart(expired).await;
    let finding = board.finding("tls-fails").await;
    assert!(finding.detail.contains("expired"), "{finding:?}");
    assert!(!format!("{finding:?}").contains("--force"), "{finding:?}");
    let mut command = Command::new(neighbour("codis-ha"));
    command.args([
        &format!("--dashboard=http://{}", board.addr),
        "--interval=1",
    ]);
    let ha = Process::start(command, &secure.bed.path("ha.log"));
    until("codis-ha sees that the master runs", async || {
        ha.log().contains("answers codis-ha but not the dashboard")
    })
    .await;
    drop(ha);
    assert_eq!(board.order(1).await[0], servers[0].addr);
    servers[0].restart(valid).await;
    until_gone(&board, "tls-fails").await;
}

#[codis_bed::test]
fn the_check_of_the_settings_reads_the_certificates() {
    let secure = Secure::new();
    let old = secure.ca.issue_until("old", &[HOST], -1);
    let spec = secure.configured(secure.bed.dashboard_spec(HOST, free_port()), "on");
    let spec = spec.arg("--check-config");
    let check = |spec: &codis_bed::process::Spec| spec.plan().unwrap().command().output().unwrap();
    assert!(check(&spec).status.success());
    let spec = spec.set("tls_key_file", old.key.display());
    assert!(refusal(&check(&spec)).contains("the key does not belong"));
    let spec = spec.set("tls_cert_file", old.cert.display());
    assert!(refusal(&check(&spec)).contains("expired"));
}
