//! An import checks before it writes, and leaves the source serving when it fails.

use std::path::Path;
use std::process::Output;

use codis_bed::plain::{Server, Text as _, free_port, wait_for};
use codis_bed::process::peer;
use codis_bed::product::{Dashboard, Product, Redis};
use codis_bed::wait::until;

use super::{attended, count, two_servers};
use crate::terminal::Terminal;
use crate::tool::{admin, refusal, stdout};

pub(super) fn import(board: &Dashboard, from: &str, flags: &[&str]) -> Output {
    let (to, from) = (
        format!("--dashboard={}", board.addr),
        format!("--from={from}"),
    );
    admin(&[&[to.as_str(), "--import", from.as_str()], flags].concat())
}

/// Returns the error of an import that must fail at its first try.
pub(super) fn refused(board: &Dashboard, from: &str) -> String {
    let message = refusal(&import(board, from, &["--cut-over"]));
    assert!(!message.contains("; retrying"), "{message}");
    message
}

fn assert_serves(source: &Server) {
    assert_eq!(source.run(&["SET", "probe", "1"]).text(), "OK");
}

async fn assert_empty(servers: &[&Redis]) {
    assert_eq!(count(servers, &["DBSIZE"]).await, 0);
}

pub(super) fn server_of(name: &str) -> Option<Server> {
    let server = Server::start_program(&peer(name)?, free_port(), &[]);
    wait_for("it answers", || server.run(&["PING"]).text() == "PONG");
    Some(server)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_that_sentinels_watch_is_refused_until_they_forget_it() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    source.run(&["SET", "k", "v"]);
    let sentinel = watch(&product, &source).await;
    let watchers = || {
        source
            .run(&["PUBSUB", "NUMSUB", "__sentinel__:hello"])
            .text()
    };
    let message = refused(board, &source.addr());
    assert!(message.contains(&sentinel.addr), "{message}");
    assert_empty(&servers).await;
    assert_serves(&source);
    sentinel.call(&["SENTINEL", "REMOVE", "old"]).await.unwrap();
    until("it has left", async || watchers().ends_with(" 0")).await;
    stdout(&import(board, &source.addr(), &["--cut-over"]));
}

/// Starts a stock sentinel that monitors `source` as `old`.
async fn watch(product: &Product, source: &Server) -> Redis {
    let sentinel = product.bed.sentinel(Path::new("redis-sentinel")).await;
    monitor(&sentinel, source).await;
    sentinel
}

async fn monitor(sentinel: &Redis, master: &Server) {
    let port = master.port.to_string();
    let monitor = ["SENTINEL", "MONITOR", "old", "127.0.0.1", &port, "1"];
    sentinel.call(&monitor).await.unwrap();
    let watchers = || master.run(&["PUBSUB", "NUMSUB", "__sentinel__:hello"]);
    until("it watches", async || watchers().text().ends_with(" 1")).await;
    let id = master.run(&["INFO", "server"]).text();
    let id = id
        .lines()
        .find_map(|it| it.strip_prefix("run_id:"))
        .unwrap();
    until("it knows the master", async || {
        format!("{:?}", sentinel.call(&["SENTINEL", "MASTER", "old"]).await).contains(id)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sentinel_that_has_left_the_source_is_asked_for_its_master() {
    let product = two_servers().await;
    let (source, next) = (Server::start(&[]), Server::start(&[]));
    let sentinel = watch(&product, &source).await;
    let mut running = attended(&product.board, &source);
    sentinel.call(&["SENTINEL", "REMOVE", "old"]).await.unwrap();
    running.enter();
    running.prints("may have replaced the source");
    running.prints("Press Enter");
    monitor(&sentinel, &next).await;
    running.enter();
    let (status, rest) = running.finish();
    let advice = format!("by {}, which has newer writes: import from", next.addr());
    assert!(rest.contains(&advice), "{rest}");
    assert_eq!(status.code(), Some(1));
    assert_serves(&source);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_keeps_its_failover_until_the_cut_over_and_its_sentinels_beyond() {
    let product = two_servers().await;
    let source = Server::start(&[]);
    let (sentinel, port) = (watch(&product, &source).await, source.port.to_string());
    let mut running = attended(&product.board, &source);
    running.enter();
    running.prints("its down-after-milliseconds is 30000");
    running.prints("Press Enter");
    assert_serves(&source);
    source.run(&["SET", "late", "v"]);
    let advice = [
        "SENTINEL",
        "SET",
        "old",
        "down-after-milliseconds",
        "86400000",
    ];
    sentinel.call(&advice).await.unwrap();
    running.enter();
    let (status, rest) = running.finish();
    assert!(status.success(), "{rest}");
    assert_eq!(count(&product.masters::<2>(), &["EXISTS", "late"]).await, 1);
    let asked = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "old"];
    assert!(format!("{:?}", sentinel.call(&asked).await).contains(&port));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn only_a_flag_or_an_answer_to_the_question_cuts_over() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    source.run(&["SET", "k", "v"]);
    let message = refusal(&import(board, &source.addr(), &[]));
    assert!(message.contains("add --cut-over"), "{message}");
    assert_empty(&servers).await;

    let mut terminal = Terminal::run(board, &format!("--import --from={}", source.addr()));
    terminal.enter();
    terminal.prints("Press Enter");
    // Ctrl-D.
    terminal.press(b"\x04");
    let (status, rest) = terminal.finish();
    assert!(rest.contains("before the cut-over was confirmed"), "{rest}");
    assert_eq!(status.code(), Some(1));
    assert_serves(&source);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn keys_of_a_database_that_the_product_lacks_reach_no_other_database() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&["--databases", "64"]);
    let mut running = attended(board, &source);
    let mut client = source.client();
    client.run(&["SELECT", "20"]);
    client.run(&["SET", "cart", "other"]);
    running.enter();
    let (status, rest) = running.finish();
    assert!(rest.contains("has no database 20"), "{rest}");
    assert_eq!(status.code(), Some(1));
    source.run(&["SET", "first", "1"]);
    let message = refused(board, &source.addr());
    assert!(message.contains("has no database 20"), "{message}");
    let marker = format!("codis-import-unfinished:{}", source.addr());
    assert_eq!(count(&servers, &["DEL", &marker]).await, 1);
    assert_empty(&servers).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_preflight_reports_and_changes_nothing() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    source.run(&["DEBUG", "POPULATE", "2000", "key", "10000"]);
    let report = stdout(&import(board, &source.addr(), &["--dry-run"]));
    let facts = [
        "Redis ",
        "2000 keys in db0",
        "noeviction",
        "sentinels: none",
    ];
    for fact in facts.into_iter().chain([servers[1].addr.as_str()]) {
        assert!(report.contains(fact), "{fact}: {report}");
    }
    let limit = ["CONFIG", "SET", "maxmemory", "5mb"];
    servers[0].call(&limit).await.unwrap();
    let message = refused(board, &source.addr());
    assert!(message.contains("too little room"), "{message}");
    source.run(&["ACL", "SETUSER", "default", "-dump"]);
    let message = refused(board, &source.addr());
    assert!(message.contains("needs (DUMP)"), "{message}");
    assert_empty(&servers).await;
    assert_serves(&source);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_failed_comparison_ends_the_pause_and_a_pause_is_named() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    source.run(&["SET", "k", "v"]);
    let mut running = attended(board, &source);
    until("it is copied", async || {
        count(&servers, &["EXISTS", "k"]).await == 1
    })
    .await;
    assert_eq!(count(&servers, &["DEL", "k"]).await, 1);
    running.enter();
    let (status, rest) = running.finish();
    assert!(
        rest.contains("k is missing") && !rest.contains("all data"),
        "{rest}"
    );
    assert_eq!(status.code(), Some(1));
    assert_serves(&source);
    stdout(&import(board, &source.addr(), &["--cut-over"]));
    let message = refused(board, &source.addr());
    assert!(message.contains("CLIENT UNPAUSE"), "{message}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn scores_are_compared_as_numbers() {
    let Some(target) = server_of("redis-8") else {
        return;
    };
    let product = super::moves::groups_of(&[&target]).start().await;
    let board = &product.board;
    let source = Server::start(&[]);
    let script = "for i = 1, 200 do redis.call('ZADD', i, '0.1', 'a', 'inf', 'b') end";
    source.run(&["EVAL", script, "0"]);
    let report = stdout(&import(board, &source.addr(), &["--cut-over"]));
    assert!(report.contains("2 values compared, 0 differ"), "{report}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn keys_that_two_sources_have_are_counted_and_named() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let sources = [Server::start(&[]), Server::start(&[])];
    for source in &sources {
        source.run(&[
            "MSET",
            "one",
            &source.addr(),
            "two",
            "2",
            &source.addr(),
            "3",
        ]);
    }
    let message = refused(board, &sources.each_ref().map(Server::addr).join(","));
    for part in ["2 keys are in more than one", "one (database 0)"] {
        assert!(message.contains(part), "{message}");
    }
    assert_empty(&servers).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_without_replication_commands_is_copied_if_it_is_idle() {
    let product = two_servers().await;
    let board = &product.board;
    let renamed = ["PSYNC", "SYNC", "REPLCONF"].map(|name| ["--rename-command", name, ""]);
    let source = Server::start(renamed.as_flattened());
    source.run(&["DEBUG", "POPULATE", "300", "s"]);
    source.run(&["HSET", "h", "field", "value"]);
    let mut running = attended(board, &source);
    source.run(&["SET", "s:1", "late"]);
    running.enter();
    let (status, rest) = running.finish();
    assert!(rest.contains("took writes"), "{rest}");
    assert_eq!(status.code(), Some(1));
    let report = stdout(&import(board, &source.addr(), &["--cut-over"]));
    assert!(report.contains("301 of 301 keys"), "{report}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_is_read_as_an_acl_user() {
    let product = two_servers().await;
    let board = &product.board;
    let source = Server::start(&[]);
    let mut client = source.client();
    client.run(&["SET", "k", "v"]);
    client.run(&["ACL", "SETUSER", "me", "on", ">p@ss", "~*", "&*", "+@all"]);
    client.run(&["CONFIG", "SET", "requirepass", "a:b"]);
    let addr = source.addr();
    let message = refused(board, &addr);
    assert!(message.contains("USER:PASSWORD"), "{message}");
    for auth in ["--from-auth=me:p@ss", "--from-auth=a:b"] {
        stdout(&import(board, &addr, &["--dry-run", auth]));
    }
    let url = format!("redis://me:p%40ss@{addr}/0");
    let report = stdout(&import(board, &url, &["--cut-over"]));
    assert!(report.contains("1 of 1 keys"), "{report}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn limits_of_a_target_are_not_retried_and_a_read_only_user_can_import() {
    let product = two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    super::fill(&source);
    source.run(&["SET", "long", &"x".repeat(3 << 20)]);
    let set = async |name, value| {
        for server in &servers {
            server.call(&["CONFIG", "SET", name, value]).await.unwrap();
        }
    };
    set("min-replicas-to-write", "1").await;
    assert!(refused(board, &source.addr()).contains("NOREPLICAS"));
    assert_empty(&servers).await;
    set("min-replicas-to-write", "0").await;
    set("proto-max-bulk-len", "1mb").await;
    assert!(refused(board, &source.addr()).contains("proto-max-bulk-len"));
    assert_serves(&source);
    set("proto-max-bulk-len", "512mb").await;

    let user = "ACL SETUSER me on >pw ~* +@read +@connection +info";
    source.run(&user.split(' ').collect::<Vec<_>>());
    let from = format!("redis://me:pw@{}", source.addr());
    stdout(&import(board, &from, &["--cut-over"]));
    assert_eq!(count(&servers, &["STRLEN", "long"]).await, 3 << 20);
}
