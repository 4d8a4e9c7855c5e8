//! Users and their roles.

use std::io::Write as _;
use std::process::{Command, Stdio};

use codis_core::xauth;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

use super::browser::Browser;
use super::{Fe, write_list};
use codis_bed::product::{Answer, Bed, Dashboard, PRODUCT, call_with};

/// `ana:first` and `ana:wrong` in base64.
const ANA: &str = "Authorization: Basic YW5hOmZpcnN0\r\n";
const WRONG: &str = "Authorization: Basic YW5hOndyb25n\r\n";

fn hash(password: &str) -> String {
    let mut fe = Command::new(env!("CARGO_BIN_EXE_codis-fe"));
    fe.arg("--make-hash")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut fe = fe.spawn().unwrap();
    writeln!(fe.stdin.take().unwrap(), "{password}").unwrap();
    String::from_utf8(fe.wait_with_output().unwrap().stdout)
        .unwrap()
        .trim()
        .to_owned()
}

pub(crate) async fn start(bed: &Bed, dashboard: &Dashboard, users: &str, flags: &[&str]) -> Fe {
    let (list, file) = (bed.path("list.json"), bed.path("users"));
    write_list(&list, &[(PRODUCT, &dashboard.addr)]);
    std::fs::write(&file, users).unwrap();
    let own = [
        format!("--dashboard-list={}", list.display()),
        format!("--users={}", file.display()),
    ];
    Fe::start(bed, &[&[&*own[0], &own[1]], flags].concat()).await
}

async fn create_group(fe: &Fe, group: u32, headers: &str) -> Answer {
    let secret = xauth::dashboard(PRODUCT);
    let path = format!("/api/topom/group/create/{secret}/{group}?forward={PRODUCT}");
    call_with(&fe.addr, "PUT", &path, headers, "")
        .await
        .unwrap()
}

async fn log_in(page: &mut Browser, name: &str, password: &str) {
    page.fill("[name=name]", name).await;
    page.fill("[name=password]", password).await;
    page.click("#main button", "Log in").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_operator_changes_and_is_named_and_a_viewer_only_reads() {
    let bed = Bed::new();
    let dashboard = bed.dashboard_with("admin_auth = \"secret\"\n").await;
    let users = format!("张伟:{}:operator\nbo:{}\n", hash("first"), hash("second"));
    let fe = start(&bed, &dashboard, &users, &["--admin-auth=secret"]).await;
    let mut page = Browser::open(&bed, &format!("http://{}/#demo/groups", fe.addr)).await;
    log_in(&mut page, "张伟", "second").await;
    page.shows("[role=alert]", "The name or the password is wrong.")
        .await;
    log_in(&mut page, "张伟", "first").await;
    page.click("#main button", "Create group").await;
    page.click("#dialog button", "Create group").await;
    page.shows("#groups tbody", "Group 1").await;
    page.click("header button", "Log out").await;

    log_in(&mut page, "bo", "second").await;
    page.shows("#groups tbody", "Group 1").await;
    assert_eq!(
        page.eval("document.querySelectorAll('#main button').length")
            .await,
        0
    );
    page.click("nav.tabs a", "History").await;
    page.shows("#history tbody", "张伟").await;
    // A new password ends the session.
    std::fs::write(bed.path("users"), format!("bo:{}\n", hash("third"))).unwrap();
    page.shows("form.login", "Password").await;
    page.check();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_call_is_checked_against_the_current_file() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let ana = format!("ana:{}", hash("first"));
    let fe = start(&bed, &dashboard, &format!("{ana}:operator"), &[]).await;
    for path in [
        "/list",
        "/status",
        "/metrics",
        "/topom?forward=demo",
        "/ready?forward=demo",
    ] {
        assert_eq!(fe.get(path).await.status, 401, "{path}");
    }
    assert_eq!(fe.get("/ready").await.status, 200);
    assert_eq!(create_group(&fe, 1, WRONG).await.status, 401);
    let claimed = format!("{ANA}X-Codis-User: root\r\nConnection: x-codis-user\r\n");
    assert_eq!(create_group(&fe, 1, &claimed).await.status, 200);
    assert_eq!(dashboard.audit("call").await.pop().unwrap()["user"], "ana");

    for (users, status) in [
        (&*ana, 403),
        ("bo:-:operator", 401),
        ("ana:first:operator", 503),
    ] {
        std::fs::write(bed.path("users"), users).unwrap();
        assert_eq!(create_group(&fe, 2, ANA).await.status, status, "{users}");
    }
    assert_eq!(dashboard.stats().await.group.models.len(), 1);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn only_a_trusted_proxy_can_name_the_user() {
    let bed = Bed::new();
    let dashboard = bed.dashboard().await;
    let start = async |proxies| {
        let flags = ["--user-header=X-User", "--trusted-proxies", proxies];
        start(&bed, &dashboard, "ana:-:operator", &flags).await
    };
    let (trusting, wary) = (start("::1,127.0.0.1").await, start("127.0.0.2").await);
    assert_eq!(create_group(&wary, 1, "X-User: ana\r\n").await.status, 401);
    for (headers, status) in [
        ("", 401),
        ("X-User: unlisted\r\n", 403),
        ("X-User: ana\r\nX-User: unlisted\r\n", 401),
        ("X-User: ana\r\n", 200),
    ] {
        assert_eq!(
            create_group(&trusting, 1, headers).await.status,
            status,
            "{headers}"
        );
    }
    assert_eq!(dashboard.audit("call").await.pop().unwrap()["user"], "ana");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_missing_password_for_the_dashboard_is_not_blamed_on_the_user() {
    let bed = Bed::new();
    let dashboard = bed.dashboard_with("admin_auth = \"secret\"\n").await;
    let fe = start(
        &bed,
        &dashboard,
        &format!("ana:{}:operator", hash("first")),
        &[],
    )
    .await;
    let answer = create_group(&fe, 1, ANA).await;
    assert_eq!(answer.status, 502);
    assert!(
        answer.body.contains("CODIS_ADMIN_AUTH_FILE"),
        "{}",
        answer.body
    );
}

/// Returns true if these credentials are accepted from this address.
async fn is_accepted(fe: String, from: [u8; 4], credentials: &str) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((from, 0).into()).unwrap();
    let mut stream = socket.connect(fe.parse().unwrap()).await.unwrap();
    let request = format!("GET /list HTTP/1.0\r\n{credentials}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.contains(" 200 OK")
}

#[codis_bed::test(flavor = "multi_thread")]
async fn guessing_delays_neither_another_address_nor_another_name() {
    /// `bo:first` in base64.
    const BO: &str = "Authorization: Basic Ym86Zmlyc3Q=\r\n";
    let (bed, guesser) = (Bed::new(), [127, 0, 0, 2]);
    let hash = bcrypt::hash("first", 4).unwrap();
    let users = format!("ana:{hash}\nbo:{hash}\n");
    let fe = start(&bed, &bed.dashboard().await, &users, &[]).await;
    let mut guesses = JoinSet::new();
    for _ in 0..40 {
        guesses.spawn(is_accepted(fe.addr.clone(), guesser, WRONG));
    }
    assert!(!guesses.join_next().await.unwrap().unwrap());
    assert!(is_accepted(fe.addr.clone(), [127, 0, 0, 3], ANA).await);
    assert!(is_accepted(fe.addr.clone(), guesser, BO).await);
    while guesses.try_join_next().is_some() {}
    assert!(guesses.len() > 10, "{} guesses still wait", guesses.len());
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_admin_password_reads_the_metrics_and_nothing_else() {
    /// `any:secret` and `any:` in base64.
    const ADMIN: &str = "Authorization: Basic YW55OnNlY3JldA==\r\n";
    const EMPTY: &str = "Authorization: Basic YW55Og==\r\n";
    let bed = Bed::new();
    let dashboard = bed.dashboard_with("admin_auth = \"secret\"\n").await;
    let users = format!("ana:{}\n", hash("first"));
    let fe = start(&bed, &dashboard, &users, &["--admin-auth=secret"]).await;
    for (method, path, login, status) in [
        ("GET", "/metrics", ADMIN, 200),
        ("GET", "/metrics", ANA, 200),
        ("GET", "/metrics", WRONG, 401),
        ("GET", "/metrics", "", 401),
        ("PUT", "/metrics", ADMIN, 401),
        ("GET", "/metrics?forward=demo", ADMIN, 401),
        ("GET", "/list", ADMIN, 401),
    ] {
        let answer = call_with(&fe.addr, method, path, login, "").await.unwrap();
        assert_eq!(answer.status, status, "{method} {path} {login}");
    }
    drop(fe);
    let fe = start(&bed, &dashboard, &users, &[]).await;
    let answer = call_with(&fe.addr, "GET", "/metrics", EMPTY, "").await;
    assert_eq!(answer.unwrap().status, 401);
}
