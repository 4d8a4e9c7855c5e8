//! Hosts and zones that have too much of the product. Loopback addresses stand for hosts.

use std::net::TcpListener;

use codis_bed::product::{Bed, Product, Redis, Spec, free_port, neighbour, until};
use codis_bed::relay::Relay;
use codis_bed::stores::{Kind, Store};
use codis_core::addr::Addr;
use codis_core::api::{Finding, Severity};

use super::operator::{admin, run, shown, until_absent};

fn on(host: u8) -> Addr {
    Addr::new(format!("127.0.0.{host}"), free_port())
}

async fn server(bed: &Bed, host: u8) -> Redis {
    let addr = on(host);
    let dir = bed.path(&format!("redis-{}", addr.port()));
    let spec = Spec::server("redis-server", dir, &addr).in_memory();
    Redis::up(&spec.announced()).await
}

/// Moves a copy of group 1 as a finding advises.
async fn move_copy(product: &Product, finding: &Finding, from: &Redis, to: &Redis) {
    let (board, [master]) = (&product.board, product.masters());
    assert_eq!(finding.severity, Severity::Warning);
    assert!(finding.advice.contains(&from.addr), "{finding:?}");
    run(board, &finding.command, &[("HOST:PORT", &to.addr)]);
    admin(board, &format!("group replicate {}", to.addr));
    until("it has the data", async || to.follows(master).await).await;
    admin(board, &format!("group remove-server 1 {}", from.addr));
}

/// Returns the words of the first line that starts with `first`, separated by one space.
fn row(text: &str, first: &[&str]) -> String {
    let mut rows = text.lines().map(|it| Vec::from_iter(it.split_whitespace()));
    rows.find(|it| it.starts_with(first)).expect(text).join(" ")
}

#[codis_bed::test(flavor = "multi_thread")]
async fn copies_are_spread_over_hosts_and_then_over_zones() {
    let product = Product::groups(&[1]).without_sentinels().start().await;
    let (bed, board) = (&product.bed, &product.board);
    let alone = board.finding("shared-host").await;
    assert_eq!((alone.severity, &*alone.command), (Severity::Info, ""));
    let (second, third) = (server(bed, 2).await, server(bed, 3).await);
    admin(board, &format!("spare add {}", second.addr));
    let crowded = board.finding_with("shared-host", "to 127.0.0.2").await;
    move_copy(&product, &crowded, &product.groups[0][1], &second).await;
    until_absent(board, "shared-host").await;
    assert!(board.status().await.spares.is_empty());

    for host in ["127.0.0.1", "127.0.0.2"] {
        assert_eq!(admin(board, &format!("host zone {host} east")), "");
    }
    assert_eq!(board.finding("shared-zone").await.severity, Severity::Info);
    let early = admin(board, "host zone 127.0.0.3 west");
    assert!(early.contains("no process of the product"), "{early}");
    admin(board, &format!("spare add {}", third.addr));
    let crowded = board.finding_with("shared-zone", "to west").await;
    let status = shown(board, "codis-admin status", &[]);
    assert!(
        row(&status, &["east", "all"]).contains("group 1"),
        "{status}"
    );
    assert_eq!(
        row(&status, &["west", "127.0.0.3"]),
        "west 127.0.0.3 the cluster survives"
    );
    assert_eq!(
        row(&admin(board, "host list"), &["127.0.0.3"]),
        "127.0.0.3 0 0 0 0 0 - west the cluster survives"
    );
    move_copy(&product, &crowded, &second, &third).await;
    until_absent(board, "shared-zone").await;
    admin(board, "host zone 127.0.0.3 --unset");
    assert_eq!(board.status().await.zones.len(), 1);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn sentinels_are_spread_once_there_are_three_hosts() {
    let product = Product::groups(&[0]).asynchronous().start().await;
    let (bed, board) = (&product.bed, &product.board);
    let spares = [server(bed, 2).await, server(bed, 3).await];
    admin(board, &format!("spare add {}", spares[0].addr));
    assert_eq!(board.finding("shared-host").await.severity, Severity::Info);
    admin(board, &format!("spare add {}", spares[1].addr));
    let mut added = Vec::new();
    for host in [2, 3] {
        let (addr, dir) = (on(host), bed.path(&format!("sentinel-on-{host}")));
        let finding = board.finding_with("shared-host", addr.host()).await;
        let spec = Spec::sentinel(neighbour("codis-sentinel"), dir, &addr);
        added.push(Redis::up(&spec.unprotected().announced()).await);
        run(board, &finding.command, &[("HOST:PORT", &addr.to_string())]);
        let moved = finding.advice.split(' ').nth(1).unwrap();
        admin(board, &format!("sentinel remove {moved}"));
    }
    until_absent(board, "shared-host").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_member_of_the_coordinator_is_reported_until_it_is_started() {
    let (etcd, member) = (Store::start(Kind::Etcd), on(2).to_string());
    let members = format!("{},{member}", etcd.addr());
    let lines = format!("coordinator_name = \"etcd\"\ncoordinator_addr = \"{members}\"");
    let bed = Bed::with_settings(&lines);
    let board = bed.dashboard().await;
    let finding = board.finding("coordinator-member-down").await;
    assert_eq!(finding.object, member);
    // To a client, a relay is one more member.
    let _started = Relay::over(TcpListener::bind(&member).unwrap(), &etcd.addr());
    until_absent(&board, "coordinator-member-down").await;
}
