//! Many failovers under clients that append unique values: `make failovers`.
//!
//! One proxy has `ha_resend` and one has not, so both meet the same faults. Each seed is one
//! failover. `CODIS_TEST_SERVER=redis-8` selects another version.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use codis_bed::need;
use codis_bed::operator::{admin, until_writes};
use codis_bed::plain::{Client, Text as _};
use codis_bed::product::{Product, until, until_leased};
use codis_bed::seeds::seeds_or;
use codis_core::slot::SlotId;
use tokio::time::sleep;

use super::{count, send};

const CLIENTS: usize = 50;
const TAG: &str = "{list}";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    /// The master stops answering and closes no connection, as on a lost host.
    Silence,
    BusyScript,
    FullMaster,
    FullSync,
    Migration,
    /// The successor is killed too.
    Twice,
}

/// Appends 1, 2, 3 and so on, and returns the reply for each.
pub(super) fn append(addr: &str, key: &str, seed: u64, is_over: &AtomicBool) -> Vec<String> {
    let (mut client, mut replies) = (Client::connect(addr), Vec::new());
    let (depth, is_transaction) =
        [(1, false), (16, false), (1, true), (16, false)][seed as usize % 4];
    while !is_over.load(Ordering::Relaxed) {
        let values = (1..=depth).map(|it| format!("RPUSH {key} {}", replies.len() + it));
        let lines = Vec::from_iter(values).join("; ");
        if is_transaction {
            send(&mut client, &format!("MULTI; {lines}; EXEC"));
            assert_eq!(
                [client.read().text(), client.read().text()],
                ["OK", "QUEUED"]
            );
        } else {
            send(&mut client, &lines);
        }
        replies.extend((0..depth).map(|_| client.read().text()));
    }
    replies
}

/// Checks a list against its replies, and deletes it. Returns the number of unknown outcomes.
pub(super) fn check(client: &mut Client, key: &str, replies: &[String]) -> usize {
    let list = client.text(&["LRANGE", key, "0", "-1"]);
    let list = Vec::from_iter(
        list.split_whitespace()
            .map(|it| it.parse::<usize>().unwrap()),
    );
    let wrong = list.windows(2).find(|it| it[0] >= it[1]);
    assert_eq!(wrong, None, "{key} has a value twice or out of order");
    let known = (1..)
        .zip(replies)
        .filter(|it| !it.1.contains("outcome of the write is unknown"));
    for (value, reply) in known.clone() {
        let length = list.binary_search(&value).ok().map(|it| it + 1);
        assert_eq!(
            length,
            reply.parse().ok(),
            "value {value} of {key}: {reply}"
        );
    }
    client.run(&["DEL", key]);
    replies.len() - known.count()
}

pub(super) async fn until_redundant(product: &Product) {
    until("all replicas are in sync", async || {
        let groups = product.board.status().await.groups;
        groups
            .iter()
            .flat_map(|it| &it.servers[1..])
            .all(|it| it.replication == "in-sync")
    })
    .await;
}

/// Ends the master of a group, and returns its index once it is replaced.
async fn strike(product: &mut Product, group: u32, fault: Fault) -> usize {
    let (board, servers) = (&product.board, &mut product.groups[group as usize - 1]);
    let order = board.order(group).await;
    let index = servers.iter().position(|it| it.addr == order[0]).unwrap();
    let (mut master, slot) = (Client::connect(&order[0]), SlotId::of_key(TAG.as_bytes()));
    match fault {
        Fault::Kill | Fault::Silence | Fault::Twice => {}
        Fault::BusyScript => drop(master.run(&["EVAL", "for i = 1, 3e7 do end", "0"])),
        Fault::FullMaster => drop(master.run(&["CONFIG", "SET", "maxmemory", "1"])),
        Fault::Migration => drop(admin(
            board,
            &format!("slots move {slot} --to {}", 3 - group),
        )),
        Fault::FullSync => {
            let mut replica = Client::connect(&order[1]);
            send(
                &mut replica,
                "DEBUG CHANGE-REPL-ID; CLIENT KILL TYPE master",
            );
            assert_eq!([replica.read().text(), replica.read().text()], ["OK", "1"]);
            until("it has synced", async || {
                replica.text(&["INFO"]).contains("master_link_status:up")
            })
            .await;
        }
    }
    match fault {
        Fault::Silence => servers[index].process.freeze(),
        _ => servers[index].process.kill(),
    }
    until("it is replaced", async || {
        board.order(group).await[0] != order[0]
    })
    .await;
    if fault == Fault::Silence {
        servers[index].process.kill();
    }
    index
}

/// Returns the errors at each proxy.
async fn round(product: &mut Product, seed: u64, fault: Fault) -> [usize; 2] {
    let is_over = Arc::new(AtomicBool::new(false));
    let start = |number: usize| {
        let (addr, is_over) = (product.proxies[number % 2].data.clone(), is_over.clone());
        std::thread::spawn(move || append(&addr, &format!("{TAG}{number}"), seed, &is_over))
    };
    let clients = Vec::from_iter((0..2 * CLIENTS).map(start));
    sleep(Duration::from_millis(300 + seed % 50)).await;
    let slot = async |it: &Product| {
        it.board
            .stats()
            .await
            .slots
            .swap_remove(SlotId::of_key(TAG.as_bytes()).index())
    };
    let group = slot(product).await.group_id;
    let mut dead = vec![strike(product, group, fault).await];
    if fault == Fault::Twice {
        let has_member = async || {
            !product.board.stats().await.write_ack.sets[&group.to_string()]
                .members
                .is_empty()
        };
        until("the third server is a member", has_member).await;
        dead.push(strike(product, group, fault).await);
    }
    until_writes(product.data(), TAG).await;
    is_over.store(true, Ordering::Relaxed);
    let (mut reader, mut errors) = (Client::connect(product.data()), [0; 2]);
    for (number, client) in clients.into_iter().enumerate() {
        errors[number % 2] += check(
            &mut reader,
            &format!("{TAG}{number}"),
            &client.join().unwrap(),
        );
    }
    for index in dead {
        let server = &mut product.groups[group as usize - 1][index];
        server.process.restart().unwrap();
        until("it has synced", async || {
            server.info("master_link_status").await.as_deref() == Some("up")
        })
        .await;
        // A master streams to a new replica only after its first acknowledgement.
        let (key, value) = (format!("{TAG}streamed"), format!("{seed} {index}"));
        assert_eq!(reader.text(&["SET", &key, &value]), "OK");
        until("it receives writes", async || {
            // A sentinel that still reconfigures this replica closes its connections.
            let reply = Client::connect(&server.addr).try_run(&["GET", &key]);
            fault == Fault::Migration || reply.is_some_and(|reply| reply.text() == value)
        })
        .await;
    }
    until_redundant(product).await;
    until("the slot rests", async || {
        slot(product).await.action.target_id == 0
    })
    .await;
    errors
}

async fn run(builder: codis_bed::product::Builder, faults: &[Fault]) {
    let program = std::env::var("CODIS_TEST_SERVER")
        .ok()
        .map(|it| need::peer(&it));
    let mut product = builder.server_program(program).proxies(1).start().await;
    product.bed.proxy_settings = "ha_resend = false".to_owned();
    product
        .proxies
        .push(product.bed.online_proxy(&product.board).await);
    until_leased(&product.proxies[1].admin).await;
    let (mut with, mut without) = (0, 0);
    for seed in seeds_or(1..=5) {
        let fault = faults[seed as usize % faults.len()];
        let errors = round(&mut product, seed, fault).await;
        println!("CODIS_TEST_SEEDS={seed}: {fault:?}, errors {errors:?}");
        (with, without) = (with + errors[0], without + errors[1]);
    }
    let [resent, recovered] = ["resent", "recovered"].map(|it| count(product.data(), it));
    println!("{with} errors, {resent} resent, {recovered} recovered; {without} without ha_resend");
    assert_eq!(count(&product.proxies[1].data, "resent"), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make failovers"]
async fn kills() {
    run(Product::groups(&[1]), &[Fault::Kill]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make failovers"]
async fn silent_masters() {
    run(Product::groups(&[1]), &[Fault::Silence]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make failovers"]
async fn hazards() {
    use Fault::{BusyScript, FullMaster, FullSync, Migration, Twice};
    let builder = Product::groups(&[2, 2]).server_setting("lua-time-limit", "50");
    run(
        builder,
        &[BusyScript, FullMaster, FullSync, Migration, Twice],
    )
    .await;
}
