//! Data of other servers comes into a product while their clients write.

pub(crate) mod caveats;
mod conditions;
mod cut_over;
mod files;
mod moves;
mod pinned;
mod reshardings;
mod safety;
mod slips;
pub(crate) mod versions;

use codis_bed::import::{SILENT, fill, two_groups};
use codis_bed::plain::{Server, Text as _, free_port, wait_for};
use codis_bed::product::{Dashboard, HALVES, Product, Redis};

use crate::terminal::Terminal;
use crate::tool::{admin, stdout};

/// Starts two single servers without sentinels, for tests that change or break the servers.
async fn two_servers() -> Product {
    let builder = Product::groups(&[0, 0]).without_sentinels();
    builder.slots(&HALVES).start().await
}

/// The copy of the first one takes longer than a copy without slots would wait for some.
#[codis_bed::test(flavor = "multi_thread")]
async fn several_servers_are_imported_together() {
    let product = two_groups().await;
    let board = &product.board;
    let (large, small) = (Server::start(&[]), Server::start(&[]));
    large.run(&["DEBUG", "POPULATE", "200000"]);
    small.run(&["SET", "one", "1"]);
    let to = format!("--dashboard={}", board.addr);
    let from = format!("--from={},{}", large.addr(), small.addr());
    let imported = admin(&[&to, "--import", &from, "--cut-over"]);
    let shown = stdout(&imported);
    assert!(shown.contains("200000 of 200000 keys"), "{imported:?}");
    assert!(shown.contains("1 of 1 keys"), "{imported:?}");
    let message = String::from_utf8_lossy(&imported.stderr);
    assert!(!message.contains("retrying"), "{message}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_file_is_imported() {
    let product = two_groups().await;
    let board = &product.board;
    let to = format!("--dashboard={}", board.addr);
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display().to_string();
    let source = Server::start(&["--dir", &dir, "--dbfilename", "old.rdb"]);
    fill(&source);
    assert_eq!(source.run(&["SAVE"]).text(), "OK");
    let from = format!("--from={dir}/old.rdb");
    let imported = admin(&[&to, "--import", &from]);
    assert!(
        stdout(&imported).contains("902 of 902 keys"),
        "{imported:?}"
    );
}

/// Two masters. The second has the tag `{a}`, and the first the key `b`.
fn cluster() -> [Server; 2] {
    let [(one, _), (other, bus)] = [("0", "8191"), ("8192", "16383")].map(|(first, last)| {
        let bus = free_port().to_string();
        let node = Server::start(&["--cluster-enabled", "yes", "--cluster-port", &bus]);
        node.run(&["CLUSTER", "ADDSLOTSRANGE", first, last]);
        (node, bus)
    });
    one.run(&[
        "CLUSTER",
        "MEET",
        "127.0.0.1",
        &other.port.to_string(),
        &bus,
    ]);
    for node in [&one, &other] {
        wait_for("the cluster is up", || {
            node.run(&["CLUSTER", "INFO"])
                .text()
                .contains("cluster_state:ok")
        });
    }
    [one, other]
}

/// Starts an import at a terminal, where it waits for Enter before the cut-over. Returns when
/// everything is copied.
fn attended(board: &Dashboard, source: &Server) -> Terminal {
    let mut terminal = Terminal::run(board, &format!("--import --from={}", source.addr()));
    terminal.prints("Press Enter");
    terminal
}

async fn count(servers: &[&Redis], command: &[&str]) -> u64 {
    let mut sum = 0;
    for server in servers {
        sum += redis::from_redis_value::<u64>(server.call(command).await.unwrap()).unwrap();
    }
    sum
}

#[codis_bed::test(flavor = "multi_thread")]
async fn all_masters_of_a_cluster_are_imported() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let nodes = cluster();
    // Each node takes the keys of its own slots.
    nodes.iter().for_each(fill);
    nodes[0].run(&["SET", "b", "kept"]);
    nodes[1].run(&["SETRANGE", "{a}large", "1000000", "end"]);
    let mut import = attended(board, &nodes[0]);
    // Any argument of these commands may be a key, and some belong to the other node.
    for command in [
        "RPUSH {a}1 x y",
        "COPY {a}1 {a}2 REPLACE",
        "COPY b {b}2 REPLACE",
    ] {
        for node in &nodes {
            node.run(&command.split(' ').collect::<Vec<_>>());
        }
    }
    import.enter();
    let (status, rest) = import.finish();
    assert!(status.success() && !rest.contains("; retrying"), "{rest}");
    assert_eq!(count(&servers, &["DBSIZE"]).await, 907);
    assert_eq!(count(&servers, &["STRLEN", "{a}large"]).await, 1_000_003);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_cluster_whose_slots_move_is_not_cut_over() {
    let product = two_groups().await;
    let board = &product.board;
    let nodes = cluster();
    let mut import = attended(board, &nodes[0]);
    let other = nodes[1].run(&["CLUSTER", "MYID"]).text();
    nodes[0].run(&["CLUSTER", "SETSLOT", "0", "MIGRATING", &other]);
    import.prints("other slots of its cluster");
    assert_eq!(import.finish().0.code(), Some(1));
    assert_eq!(nodes[0].run(&["SET", "b", "not paused"]).text(), "OK");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_that_is_deleted_between_two_tries_is_deleted_in_the_product() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let mut import = attended(board, &source);
    let mut client = source.client();
    for command in ["MULTI", "CLIENT KILL TYPE replica", "DEL s:1 h:2", "EXEC"] {
        client.run(&command.split(' ').collect::<Vec<_>>());
    }
    import.prints("retrying");
    import.prints("Press Enter");
    import.enter();
    import.prints("900 of 900 keys");
    assert_eq!(count(&servers, &["EXISTS", "s:1", "h:2"]).await, 0);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_of_the_product_is_not_deleted_because_a_command_names_it() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    for server in &servers {
        server.call(&["SET", "own", "1"]).await.unwrap();
    }
    let mut import = attended(board, &source);
    source.run(&["BITOP", "OR", "new", "s:1", "own"]);
    source.run(&["DEL", "s:2", "h:2"]);
    import.enter();
    import.prints("901 of 901 keys");
    assert_eq!(count(&servers, &["EXISTS", "own"]).await, 2);
    assert_eq!(count(&servers, &["EXISTS", "s:2", "h:2"]).await, 0);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_that_restarts_empty_does_not_empty_the_product() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let mut source = Server::start(&[]);
    fill(&source);
    let mut import = attended(board, &source);
    source.kill();
    let _empty = Server::start_at(source.port, &[]);
    import.prints("has restarted");
    // With the marker of the unfinished import.
    assert_eq!(count(&servers, &["DBSIZE"]).await, 902);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_cut_over_that_failed_needs_another_enter() {
    let product = two_groups().await;
    let board = &product.board;
    let source = Server::start(&[]);
    let mut import = attended(board, &source);
    let mut client = source.client();
    // The copy has its connections; the cut-over opens new ones.
    client.run(&["CONFIG", "SET", "maxclients", "1"]);
    import.enter();
    import.prints("retrying");
    client.run(&["CONFIG", "SET", "maxclients", "100"]);
    import.prints("Press Enter");
    tokio::time::sleep(SILENT).await;
    assert_eq!(client.text(&["SET", "k", "not paused"]), "OK");
    import.enter();
    import.prints("1 of 1 keys");
}
