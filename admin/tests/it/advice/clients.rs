//! `CLIENT` and `MONITOR` across proxies, for clients and for operators.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use codis_bed::plain::{Client, Text as _};
use codis_bed::process::Signal;
use codis_bed::product::{Bed, Product, until};
use codis_bed::repeat::Load;
use codis_core::api::{ClientRanking, MonitoredRequest};

use super::load::product;
use super::operator::{json, refused, run};

const ALLOW: &str = "proxy_allow_monitor = true\nproxy_allow_client_kill = true";

fn ask(client: &mut Client, line: &str) -> String {
    client.text(&Vec::from_iter(line.split(' ')))
}

fn names(client: &mut Client, filter: &str) -> String {
    let list = ask(client, format!("CLIENT LIST {filter}").trim());
    let fields = list
        .split_whitespace()
        .filter_map(|it| it.strip_prefix("name="));
    let mut names: Vec<&str> = fields.collect();
    names.sort_unstable();
    names.join(" ")
}

fn named(product: &Product, proxy: usize, login: &str, name: &str) -> Client {
    let mut client = Client::connect(&product.proxies[proxy].data);
    if !login.is_empty() {
        assert_eq!(ask(&mut client, &format!("AUTH {login}")), "OK");
    }
    assert_eq!(ask(&mut client, &format!("CLIENT SETNAME {name}")), "OK");
    client
}

/// Returns a client of each proxy, once both proxies know each other.
async fn pair(product: &Product, login: &str) -> [Client; 2] {
    let mut pair = [named(product, 0, login, "a"), named(product, 1, login, "b")];
    until("both see both", async || {
        pair.iter_mut().all(|it| names(it, "") == "a b")
    })
    .await;
    pair
}

#[codis_bed::test(flavor = "multi_thread")]
async fn clients_list_and_close_each_other_without_a_dashboard() {
    let mut product = product(ALLOW).await;
    let [mut a, mut b] = pair(&product, "").await;
    product.board.process.kill();
    let id = ask(&mut b, "CLIENT ID");
    assert_ne!(id, ask(&mut a, "CLIENT ID"));
    assert!(id.parse::<u64>().unwrap() < 1 << 53);
    let (mut reader, mut worker) = (named(&product, 1, "", "r"), named(&product, 1, "", "w"));
    ask(&mut reader, "SUBSCRIBE news");
    worker.send(&["BLPOP", "jobs", "0"]);
    until("it waits", async || {
        ask(&mut a, "CLIENT LIST").contains("flags=b db=0")
    })
    .await;
    assert_eq!(names(&mut a, "TYPE pubsub"), "r");
    assert_eq!(names(&mut a, &format!("ID {id} 1")), "b");

    assert_eq!(ask(&mut a, "CLIENT KILL NAME w MAXAGE 9999"), "0");
    assert_eq!(ask(&mut a, "CLIENT KILL NAME w"), "1");
    assert!(worker.try_read().is_none());
    assert_eq!(ask(&mut a, "RPUSH jobs kept"), "1");
    assert_eq!(ask(&mut a, "LLEN jobs"), "1");
    assert_eq!(ask(&mut a, "CLIENT KILL TYPE pubsub"), "1");
    assert!(ask(&mut a, "CLIENT KILL 10.0.0.1:1").contains("No such client"));
    assert!(ask(&mut a, "CLIENT KILL USER nobody").contains("No such user"));

    product.proxies[1].process.signal(Signal::STOP);
    assert_eq!(names(&mut a, ""), "a");
    let silent = ask(&mut a, "CLIENT KILL NAME none");
    assert!(silent.contains(&product.proxies[1].admin), "{silent}");
    assert!(ask(&mut a, "MONITOR").contains("does not answer"));
    product.proxies[1].process.kill();
    let partial = ask(&mut a, "CLIENT PAUSE 0");
    assert!(partial.contains(&product.proxies[1].admin), "{partial}");
    assert_eq!(ask(&mut a, "CLIENT KILL TYPE normal SKIPME no"), "1");
    assert!(a.try_read().is_none());
}

/// Makes `worker` wait for a job, and returns its id.
async fn block(worker: &mut Client, observer: &mut Client) -> String {
    let id = ask(worker, "CLIENT ID");
    worker.send(&["BLPOP", "jobs", "0"]);
    let list = format!("CLIENT LIST ID {id}");
    until("it waits", async || {
        ask(observer, &list).contains("flags=b")
    })
    .await;
    id
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_client_of_another_proxy_is_unblocked_once() {
    let product = product(ALLOW).await;
    let [mut a, mut b] = pair(&product, "").await;
    for (reason, reply) in [("TIMEOUT", "(nil array)"), ("error", "-UNBLOCKED client")] {
        let id = block(&mut b, &mut a).await;
        assert!(ask(&mut a, &format!("CLIENT UNBLOCK {id} x")).contains("should be"));
        assert_eq!(ask(&mut a, &format!("CLIENT UNBLOCK {id} {reason}")), "1");
        let seen = b.read().text();
        assert!(seen.starts_with(reply), "{seen}");
        assert_eq!(ask(&mut a, &format!("CLIENT UNBLOCK {id}")), "0");
    }
    block(&mut b, &mut a).await;
    assert_eq!(ask(&mut a, "RPUSH jobs next"), "1");
    assert_eq!(b.read().text(), "jobs next");
    for _ in 0..50 {
        let id = block(&mut b, &mut a).await;
        ask(&mut a, "RPUSH jobs raced");
        let is_unblocked = ask(&mut a, &format!("CLIENT UNBLOCK {id}")) == "1";
        assert_eq!(b.read().text() == "(nil array)", is_unblocked);
        assert_eq!(ask(&mut a, "DEL jobs") == "1", is_unblocked);
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_blocked_client_takes_nothing_during_a_pause_which_the_status_shows() {
    let product = Product::groups(&[1]).proxies(1).proxy_settings(ALLOW);
    let product = product.start().await;
    let [mut a, mut b] = ["a", "b"].map(|name| named(&product, 0, "", name));
    b.send(&["BLPOP", "jobs", "0"]);
    // An attempt in flight would complete.
    until("it has found nothing", async || {
        ask(&mut a, "INFO clients").contains("blocked_clients:1")
    })
    .await;
    assert_eq!(ask(&mut a, "CLIENT PAUSE 600000 WRITE"), "OK");
    let mut server = Client::connect(&product.groups[0][0].addr);
    assert_eq!(ask(&mut server, "RPUSH jobs held"), "1");
    let finding = product.board.finding("proxy-fails").await;
    assert!(finding.detail.contains("CLIENT UNPAUSE"), "{finding:?}");
    assert_eq!(ask(&mut a, "LLEN jobs"), "1");
    assert_eq!(ask(&mut a, "CLIENT UNPAUSE"), "OK");
    assert_eq!(b.read().text(), "jobs held");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_pause_holds_the_writes_of_all_proxies_and_drops_those_of_closed_clients() {
    let product = product(ALLOW).await;
    let [mut a, mut b] = pair(&product, "").await;
    let [mut queued, mut gone] = ["q", "g"].map(|name| named(&product, 1, "", name));
    assert_eq!(ask(&mut a, "CLIENT PAUSE 600000 WRITE"), "OK");
    assert_eq!(ask(&mut queued, "MULTI"), "OK");
    assert_eq!(ask(&mut queued, "INCR n"), "QUEUED");
    queued.send(&["EXEC"]);
    b.send(&["INCR", "n"]);
    gone.send(&["INCR", "n"]);
    drop(gone);
    until("it is closed", async || names(&mut a, "") == "a b q").await;
    assert_eq!(ask(&mut a, "GET n"), "(nil)");
    assert_eq!(ask(&mut a, "CLIENT PAUSE 600000"), "OK");
    assert_eq!(ask(&mut a, "PING"), "PONG");
    assert_eq!(ask(&mut a, "CLIENT UNPAUSE"), "OK");
    let mut counts = [b.read().text(), queued.read().text()];
    counts.sort();
    assert_eq!(counts, ["1", "2"]);

    let began = Instant::now();
    assert_eq!(ask(&mut a, "CLIENT PAUSE 300 ALL"), "OK");
    assert_eq!(ask(&mut b, "GET n"), "2");
    assert!(began.elapsed() >= Duration::from_millis(300));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn invalidations_reach_another_proxy_or_close_the_tracking_client() {
    let product = product("").await;
    let [mut a, mut b] = pair(&product, "").await;
    let (mut writer, id) = (named(&product, 0, "", "w"), ask(&mut b, "CLIENT ID"));
    ask(&mut b, "SUBSCRIBE __redis__:invalidate");
    let redirect = format!("CLIENT TRACKING ON REDIRECT {id}");
    assert_eq!(ask(&mut a, &redirect), "OK");
    assert_eq!(ask(&mut a, "CLIENT GETREDIR"), id);
    ask(&mut a, "GET k");
    ask(&mut writer, "SET k 1");
    assert_eq!(b.read().text(), "message __redis__:invalidate k");

    ask(&mut a, "GET k");
    product.proxies[1].process.signal(Signal::STOP);
    ask(&mut writer, "SET k 2");
    assert!(a.try_read().is_none());
    assert!(ask(&mut writer, &redirect).contains(&product.proxies[1].admin));
    product.proxies[1].process.signal(Signal::CONT);
    let everything = "message __redis__:invalidate (nil)";
    // The batch that timed out may still arrive.
    while b.read().text() != everything {}
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_end_of_a_tracking_connection_invalidates_its_keys_at_its_recipient() {
    let product = product("").await;
    let [mut a, mut b] = pair(&product, "").await;
    ask(&mut b, "HELLO 3");
    let id = ask(&mut b, "CLIENT ID");
    ask(&mut a, &format!("CLIENT TRACKING ON REDIRECT {id}"));
    ask(&mut a, "GET k");
    drop(a);
    assert_eq!(b.read().text(), "invalidate k");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_monitor_sees_all_proxies_but_no_password_and_a_slow_one_is_dropped() {
    let settings = format!("{ALLOW}\nsession_auth = \"hush\"\nsession_max_push_bytes = \"1mb\"");
    let product = product(&settings).await;
    let [mut a, mut b] = pair(&product, "hush").await;
    assert_eq!(ask(&mut a, "MONITOR"), "OK");
    for line in [
        "AUTH hush",
        "SELECT 2",
        "CONFIG SET requirepass x",
        "SET k \"\n",
    ] {
        ask(&mut b, line);
    }
    let info = ask(&mut b, "CLIENT INFO");
    let addr = info
        .split(' ')
        .find_map(|it| it.strip_prefix("addr="))
        .unwrap();
    for (db, words) in [
        (0, r#""AUTH" "(redacted)""#),
        (2, r#""SELECT" "2""#),
        (2, r#""SET" "k" "\"\n""#),
    ] {
        let line = a.read().text();
        assert_eq!(
            line.split_once(' ').unwrap().1,
            format!("[{db} {addr}] {words}")
        );
    }
    assert!(ask(&mut b, "CLIENT LIST").contains("flags=O"));
    let value = "v".repeat(60_000);
    until("the monitor is dropped", async || {
        (0..100).for_each(|_| assert_eq!(b.text(&["SET", "k", &value]), "OK"));
        names(&mut b, "") == "b"
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn each_proxy_needs_the_settings_for_clients_and_none_for_operators() {
    let mut product = Product::groups(&[1]).proxies(1).start().await;
    product.bed.proxy_settings += ALLOW;
    let second = product.bed.online_proxy(&product.board).await;
    product.proxies.push(second);
    let (board, [mut a, mut b]) = (&product.board, pair(&product, "").await);
    for client in [&mut a, &mut b] {
        assert!(ask(client, "MONITOR").contains("proxy_allow_monitor"));
        assert!(ask(client, "CLIENT KILL NAME a SKIPME no").contains("proxy_allow_client_kill"));
        assert!(ask(client, "CLIENT UNBLOCK 1").contains("proxy_allow_client_kill"));
        assert!(ask(client, "CLIENT UNPAUSE").contains("proxy_allow_client_kill"));
    }

    let _load = Load::start(&product.proxies[1].data, |it| drop(ask(it, "GET busy")));
    let ranking: ClientRanking = json(board, "client list");
    assert_eq!(ranking.rows[0].client.as_ref().unwrap().cmd, "get");
    assert_eq!((ranking.connections, ranking.rows[1].requests), (3, 0.0));
    let ranking: ClientRanking = json(board, "client list --group-by host --by bytes");
    assert_eq!(
        (&*ranking.rows[0].label, ranking.rows[0].connections),
        ("127.0.0.1", 3)
    );

    let mut monitor = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
    monitor.args("monitor --key user:* --command set --count 2 --output json".split(' '));
    monitor.env("CODIS_DASHBOARD", &board.addr);
    let mut monitor = monitor
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut notes = BufReader::new(monitor.stderr.take().unwrap()).lines();
    assert!(
        notes
            .next()
            .unwrap()
            .unwrap()
            .contains("monitoring 2 proxies")
    );
    for line in ["GET user:1", "SET other user:1", "SET user:1 v"] {
        ask(&mut a, line);
        ask(&mut b, line);
    }
    let output = monitor.wait_with_output().unwrap();
    let requests = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let shown = |it: MonitoredRequest| format!("{} {}", it.name, it.args.join(" "));
    let mut requests = Vec::from_iter(requests.map(|it| shown(it.unwrap())));
    requests.sort();
    assert_eq!(requests, ["a SET user:1 v", "b SET user:1 v"]);

    run(board, "codis-admin client kill --name a", &[]);
    assert!(a.try_read().is_none());
    refused(
        board,
        "codis-admin client kill --name a",
        "no client matches",
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_limited_user_reaches_only_its_own_connections() {
    let files = Bed::new();
    let (file, app) = (
        files.path("users.acl"),
        "user app on >p ~app:* &* +@all (+get ~* &*)\n",
    );
    std::fs::write(
        &file,
        format!("user default off\nuser ops on >p ~* &* +@all\n{app}"),
    )
    .unwrap();
    let product = product(&format!("{ALLOW}\nproxy_acl_file = {file:?}")).await;
    let [mut a, mut b] = pair(&product, "ops p").await;
    let mut apps = [
        named(&product, 0, "app p", "x"),
        named(&product, 1, "app p", "y"),
    ];
    assert_eq!(names(&mut apps[0], ""), "x y");
    assert!(ask(&mut apps[0], "MONITOR").contains("NOPERM"));
    assert!(ask(&mut apps[0], "CLIENT PAUSE 1").contains("NOPERM"));
    let id = block(&mut b, &mut a).await;
    assert_eq!(ask(&mut apps[0], &format!("CLIENT UNBLOCK {id}")), "0");
    let redirect = format!("CLIENT TRACKING ON REDIRECT {id}");
    assert!(ask(&mut apps[0], &redirect).contains("does not exist"));
    assert_eq!(ask(&mut a, &format!("CLIENT UNBLOCK {id}")), "1");
    b.read();
    assert_eq!(ask(&mut apps[0], "CLIENT KILL USER ops"), "0");
    assert_eq!(ask(&mut apps[0], "CLIENT KILL TYPE normal"), "1");
    assert_eq!(names(&mut b, ""), "a b x");

    assert_eq!(ask(&mut a, "MONITOR"), "OK");
    std::fs::write(
        &file,
        format!("user default off\nuser ops on >p ~a* &* +@all\n{app}"),
    )
    .unwrap();
    while let Some(line) = a.try_read() {
        assert!(line.text().contains("CLIENT"), "{line:?}");
    }
    assert!(!names(&mut b, "").contains('a'));
}
