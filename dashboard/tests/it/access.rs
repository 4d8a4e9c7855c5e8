//! Who may call the ports of a product, and whom its passwords go to.

use std::path::Path;
use std::process::Command;

use codis_core::xauth;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use codis_bed::fake::Trap;
use codis_bed::product::{
    Answer, Bed, PRODUCT, Process, call, call_with, free_port, neighbour, until,
};

const PASSWORD: &str = "let-me-in";
/// `codis:let-me-in`, as basic credentials.
const CREDENTIALS: &str = "Authorization: Basic Y29kaXM6bGV0LW1lLWlu\r\n";

/// A call as a browser makes it that was sent by a page of `site`, which leads to `addr`.
async fn rebound(addr: &str, method: &str, path: &str, site: &str) -> u16 {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {site}\r\nOrigin: http://{site}\r\n\
         Accept-Encoding: gzip, deflate\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    let answer = String::from_utf8_lossy(&answer).into_owned();
    answer.split(' ').nth(1).unwrap().parse().unwrap()
}

async fn fe(bed: &Bed, list: &Path, password: &str) -> (Process, String) {
    let spec = bed
        .front_end_spec(free_port())
        .arg(format!("--dashboard-list={}", list.display()))
        .env("CODIS_ADMIN_AUTH", password);
    (spec.up().await, spec.probe().addr().to_owned())
}

fn write_list(bed: &Bed, dashboard: &str) -> std::path::PathBuf {
    let list = bed.path("list.json");
    let row = serde_json::json!([{ "name": PRODUCT, "dashboard": dashboard }]);
    std::fs::write(&list, row.to_string()).unwrap();
    list
}

/// A page on a foreign host name that resolves to this host can neither change nor read anything.
/// The operator's names still work.
#[codis_bed::test(flavor = "multi_thread")]
async fn pages_of_strangers_are_not_obeyed() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let proxy = &bed.proxy().await.admin;
    let (_fe, fe) = fe(&bed, &write_list(&bed, &dashboard.addr), "").await;
    let create = format!("/api/topom/group/create/{}/7", xauth::dashboard(PRODUCT));
    let forwarded = format!("{create}?forward={PRODUCT}");
    for (addr, method, path) in [
        (&dashboard.addr, "PUT", &*create),
        (&dashboard.addr, "GET", "/topom"),
        (&fe, "PUT", &*forwarded),
        (&fe, "GET", "/list"),
        (proxy, "GET", "/proxy"),
    ] {
        assert_eq!(
            rebound(addr, method, path, "another.example").await,
            403,
            "{path}"
        );
    }
    assert!(dashboard.stats().await.group.models.is_empty());

    dashboard.put("group/create/X/1").await;
    let reads = async |site: &str| rebound(&dashboard.addr, "GET", "/topom", site).await;
    for known in ["localhost:18080", "codis06", &dashboard.addr] {
        assert_eq!(reads(known).await, 200, "{known}");
    }
    // Another page of the same host is another site.
    let lines = "Origin: http://127.0.0.1:1\r\n";
    let sent = call_with(&dashboard.addr, "PUT", &create, lines, "")
        .await
        .unwrap();
    assert_eq!(sent.status, 403, "{}", sent.body);
}

/// The one password goes the whole way: codis-admin and the page to the dashboard, that to the
/// proxy, a standby to its leader.
#[codis_bed::test(flavor = "multi_thread")]
async fn one_password_for_the_whole_product() {
    let setting = format!("admin_auth = \"{PASSWORD}\"\n");
    let mut bed = Bed::with_settings(&setting);
    bed.proxy_settings = setting;
    let leader = bed.dashboard().await;
    let standby = bed.dashboard_offline("127.0.0.1", free_port(), &[]);
    standby.online().await;
    let (admin, data) = (free_port(), free_port());
    let flag = format!("--dashboard={}", leader.addr);
    let _proxy = proxy(&bed, admin, data, &flag);
    let proxy = format!("127.0.0.1:{admin}");
    until("the proxy brought itself online", async || {
        let ready = call(&proxy, "GET", "/ready", "").await;
        ready.is_ok_and(|ready| !ready.body.contains("not started"))
    })
    .await;

    for (addr, path) in [
        (&leader.addr, "/topom"),
        (&leader.addr, "/metrics"),
        (&standby.addr, "/topom/stats"),
        (&proxy, "/proxy"),
        (&proxy, "/metrics"),
    ] {
        let stranger = call(addr, "GET", path, "").await.unwrap();
        assert_eq!(stranger.status, 401, "{path}: {}", stranger.body);
        assert!(
            stranger
                .head
                .to_ascii_lowercase()
                .contains("www-authenticate: basic")
        );
        assert_eq!(known(addr, "GET", path).await.status, 200, "{path}");
    }

    let dashboard = format!("--dashboard={}", standby.addr);
    let create = [&*dashboard, "--create-group", "--gid=3"];
    let refused = codis_admin("", &create);
    assert!(refused.contains("CODIS_ADMIN_AUTH"), "{refused}");
    assert_eq!(codis_admin(PASSWORD, &create), "");
    let of_proxy = format!("--proxy={proxy}");
    assert_eq!(codis_admin(PASSWORD, &[&of_proxy, "--reset-stats"]), "");

    let (_fe, fe) = fe(&bed, &write_list(&bed, &standby.addr), PASSWORD).await;
    let path = format!("/topom/stats?forward={PRODUCT}");
    assert_eq!(call(&fe, "GET", "/", "").await.unwrap().status, 401);
    let stats = known(&fe, "GET", &path).await;
    assert!(stats.body.contains("\"id\": 3"), "{}", stats.body);
}

async fn known(addr: &str, method: &str, path: &str) -> Answer {
    call_with(addr, method, path, CREDENTIALS, "")
        .await
        .unwrap()
}

fn proxy(bed: &Bed, admin: u16, data: u16, flag: &str) -> Process {
    bed.proxy_spec(admin, data).arg(flag).launch()
}

/// Runs `codis-admin`, and returns its output.
fn codis_admin(password: &str, words: &[&str]) -> String {
    let mut command = Command::new(neighbour("codis-admin"));
    let ran = command
        .args(words)
        .env("CODIS_ADMIN_AUTH", password)
        .output();
    let ran = ran.unwrap();
    String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap()
}

/// A new address receives the password only if it behaves like a server that requires one.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_new_address_is_told_no_password() {
    let settings = "product_auth = \"pass-of-servers\"\nsentinel_auth_pass = \"pass-of-watch\"\n";
    let bed = Bed::with_settings(settings);
    let dashboard = bed.dashboard().await;
    dashboard.put("group/create/X/1").await;
    for answer in ["+OK\r\n", "-NOAUTH Authentication required.\r\n"] {
        for path in ["group/add/X/1", "sentinels/add/X"] {
            let trap = Trap::answering(answer);
            let addr = &trap.server.addr;
            dashboard.refused(&format!("{path}/{addr}")).await;
            let received = trap.received();
            assert!(
                !received.is_empty() && !received.contains("pass-of"),
                "{path}: {received}"
            );
        }
    }
}
