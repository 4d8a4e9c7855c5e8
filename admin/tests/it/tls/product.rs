//! The life of a product that has no plaintext connection but that of the test's client.

use std::fs::File;
use std::process::Command;

use codis_bed::need;
use codis_bed::process::{free_port, local, neighbour};
use codis_bed::product::{redis_call, until};

use super::{Daemon, Operator, Secure};
use crate::tool::stdout;

/// Findings of a product this small.
const SMALL: &[&str] = &["one-proxy", "no-replica", "shared-host"];

#[codis_bed::test(flavor = "multi_thread")]
async fn a_product_migrates_fails_over_and_restarts_a_server() {
    let secure = Secure::new();
    let (leader, standby) = (secure.dashboard("on").await, secure.dashboard("on").await);
    // The standby forwards each call to the leader.
    let admin = secure.operator(&[&standby], "on");
    let mut sentinels = Vec::new();
    for _ in 0..3 {
        sentinels.push(secure.sentinel().await);
    }
    let started = || secure.only_tls(secure.start_spec(free_port(), &sentinels), &secure.host);
    let specs = [started(), started().env("CODIS_TLS_REDIS", "on")];
    let (mut pair, single) = (specs.map(Daemon::launch), [secure.server().await]);
    for server in &pair {
        secure.shows(&server.addr, "PING", "PONG").await;
    }
    admin.group(1, &single).await;
    admin.group(2, &pair).await;
    admin.done("slots assign 0-1023 --to 1 --confirm");
    for sentinel in &sentinels {
        admin.done(&format!("sentinel add {}", sentinel.addr));
    }
    let (port, data) = (free_port(), free_port());
    let mut proxy = Daemon::up(secure.configured(secure.bed.proxy_spec(port, data), "on")).await;
    admin.succeeds(&format!("proxy add {}", proxy.addr)).await;
    admin.done(&format!("--proxy=https://{} model", proxy.addr));
    let data = local(data).to_string();
    let writes = async || redis_call(&data, &["INCR", "n"]).await.is_ok();
    until("a write succeeds", writes).await;

    // Enough data for a snapshot. A space would end the script.
    let fill = "EVAL for\ti=1,1000\tdo\tredis.call('SETRANGE',i,10000,i)end 0";
    secure.cli(&single[0].addr, fill);
    admin.done("slots move 1-1023 --to 2 --wait");
    leader.logs("keys are copied from a snapshot").await;
    assert!(!leader.process.log().contains("the snapshot is dropped"));
    let len = redis_call(&data, &["STRLEN", "1000"]).await.unwrap();
    assert_eq!(len, redis::Value::Int(10_004));

    // The dashboard recognizes a paused proxy behind TLS, and does not wait for it.
    admin.finds_only(SMALL).await;
    proxy.process.freeze();
    admin.done("slots move 0 --to 2 --wait");
    proxy.process.thaw();
    admin.finds_only(SMALL).await;

    pair[0].process.kill();
    secure.shows(&pair[1].addr, "ROLE", "master").await;
    until("a write succeeds again", writes).await;
    pair[0] = Daemon::launch(pair[0].spec.clone());
    let follows = format!("starts as replica of {}", pair[1].addr);
    pair[0].logs(&follows).await;
    secure.shows(&pair[0].addr, "STRLEN 1000", "10004").await;

    browse(&secure, &admin).await;
}

/// Logs in at codis-fe, and reads the product through it.
async fn browse(secure: &Secure, admin: &Operator) {
    let ([ca, cert, key], path) = (secure.files(), |name| secure.bed.path(name));
    std::fs::write(path("password"), "secret\n").unwrap();
    let mut hasher = Command::new(neighbour("codis-fe"));
    hasher
        .arg("--make-hash")
        .stdin(File::open(path("password")).unwrap());
    let hash = stdout(&hasher.output().unwrap()).trim().to_owned();
    std::fs::write(path("users"), format!("ann:{hash}:viewer\n")).unwrap();
    let spec = secure.bed.front_end_spec(free_port()).args([
        format!("--filesystem={}", path("store").display()),
        format!("--users={}", path("users").display()),
        "--tls-http-auth-clients=yes".to_owned(),
    ]);
    let variables = admin.0.iter();
    let fe = Daemon::up(variables.fold(spec, |spec, (name, it)| spec.env(name, it))).await;
    let origin = format!("https://{}", fe.addr);
    let curl = |path: &str, more: &[&str]| {
        let mut command = Command::new(need::program("curl"));
        command.args(["-si", "--noproxy", "*", "-H", &format!("Origin: {origin}")]);
        command.args(["--cacert", &ca, "--cert", &cert, "--key", &key]);
        let output = command.args(more).arg(format!("{origin}{path}")).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let login = curl("/session", &["-d", r#"{"name":"ann","password":"secret"}"#]);
    assert!(login.contains("SameSite=Strict; Secure"), "{login}");
    until("codis-fe reaches the dashboard", async || {
        curl("/topom?forward=demo", &["-u", "ann:secret"]).contains("\"tls_http\": \"on\"")
    })
    .await;
}
