//! A standby makes the active site no worse (`docs/design/0054-a-standby-does-no-harm.md`).

use codis_bed::operator::until_members;

use super::*;

async fn until_diskless(server: &Redis, value: &str) {
    until(&format!("repl-diskless-sync is {value}"), async || {
        let reply = server.call(&["CONFIG", "GET", "repl-diskless-sync"]).await;
        format!("{reply:?}").contains(&format!("\"{value}\""))
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_diskless_transfer_to_the_standby_does_not_delay_an_active_replica() {
    let (mut product, mut east) = with_standby(&[1], "").await;
    let ([master, replica], standby) = (&mut product.groups[0][..], &mut east[0]) else {
        unreachable!()
    };
    until_diskless(replica, "no").await;
    admin(&product.board, "server set repl-diskless-sync yes");
    until_diskless(master, "yes").await;
    // This fork takes over six minutes.
    let slow = ["CONFIG", "SET", "rdb-key-save-delay", "20000"];
    let populate = ["DEBUG", "POPULATE", "20000", "key", "1000"];
    for words in [&populate[..], &slow] {
        master.call(words).await.unwrap();
    }
    master
        .call(&["CONFIG", "SET", "rdbcompression", "no"])
        .await
        .unwrap();
    standby.process.kill();
    standby.process.restart().unwrap();
    until("the standby receives a snapshot", async || {
        let received = standby.info("master_sync_read_bytes").await;
        received.is_some_and(|it| it != "0")
    })
    .await;
    master
        .call(&["CONFIG", "SET", "rdb-key-save-delay", "0"])
        .await
        .unwrap();
    admin(&product.board, "server unset repl-diskless-sync");

    replica.process.kill();
    replica.process.restart().unwrap();
    for server in [&*replica, standby] {
        let exists = async || server.call(&["EXISTS", "key:19999"]).await;
        until("it has the keys", async || {
            exists().await == Ok(redis::Value::Int(1))
        })
        .await;
    }
    admin(
        &product.board,
        &format!("group remove-server 1 {}", standby.addr),
    );
    until_diskless(master, "yes").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_leader_in_the_standby_zone_yields() {
    let builder = Product::groups(&[1]).timers("succession=0.05");
    let mut product = builder.proxies(1).start().await;
    let standby = eastern(&product, 2).await;
    admin(&product.board, "zone standby east");
    admin(
        &product.board,
        &format!("group add-server 1 {}", standby.addr),
    );
    let flags = [&*format!(
        "--filesystem={}",
        product.bed.path("store").display()
    )];
    let eastern = product
        .bed
        .dashboard_on("127.0.0.2", free_port(), "", &flags);
    product.board.process.kill();
    until_leads(&eastern).await;

    product.board.process.restart().unwrap();
    until_leads(&product.board).await;
    let log = eastern.process.log();
    assert!(log.contains("this dashboard is in a standby zone"), "{log}");
    until_writes(product.data(), "later").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn commands_name_a_proxy_that_is_cut_off_and_succeed() {
    let product = Product::groups(&[1]).proxies(1).start().await;
    let (board, (_proxy, relay)) = (&product.board, product.bed.relayed_proxy().await);
    admin(board, &format!("proxy add {}", relay.addr));
    codis_bed::product::until_covered(board).await;
    relay.make(Mode::Dark).await;
    for server in product.groups[0].iter().rev() {
        until_members(board, 1).await;
        let output = run(
            board,
            &format!("codis-admin group promote 1 {}", server.addr),
            &[],
        );
        let notes = String::from_utf8_lossy(&output.stderr);
        let text = format!("proxy {} is behind, but cannot write", relay.addr);
        assert!(notes.contains(&text), "{notes}");
    }
    // Leases do not cover other changes.
    let output = attempt(board, "codis-admin group reads on --all", &[]);
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.contains("may still serve"), "{notes}");

    let target = product.bed.path("backups");
    let output = run(
        board,
        &format!("codis-admin backup create {}", target.display()),
        &[],
    );
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.contains("may not show one instant"), "{notes}");
    assert!(!notes.contains("retrying"), "{notes}");
}
