//! A cluster that begins with one group, is checked, grows, and shrinks again.

use std::path::Path;
use std::process::{Command, Output};

use codis_bed::operator::{admin, attempt, until_members};
use codis_bed::oracle::Oracle;
use codis_bed::plain::Client;
use codis_bed::product::{Dashboard, PRODUCT, Product};
use codis_bed::wait::until;

use super::{WAIT, apply, group, slot_counts};
use crate::tool::{refusal, stderr, stdout};

fn init(folder: &Path, board: &Dashboard, words: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_codis-admin"))
        .args(["--dashboard", &board.addr, "init", PRODUCT])
        .args(words.split(' '))
        .env("CODIS_DASHBOARD", &board.addr)
        .current_dir(folder)
        .output()
        .unwrap()
}

#[track_caller]
fn succeeded(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    stdout(output) + &stderr(output)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn sharding_is_refused_while_a_client_needs_one_group() {
    let product = Product::groups(&[0, 0]).without_sentinels().proxies(2);
    let mut product = product.start().await;
    let folder = tempfile::tempdir().unwrap();
    let (board, folder) = (&product.board, folder.path());
    // No machine has these addresses, and no test connects to them.
    succeeded(&init(
        folder,
        board,
        "192.0.2.1 192.0.2.2 192.0.2.3 --unsharded",
    ));
    let state = folder.join(PRODUCT).join("state.json");
    let text = std::fs::read_to_string(&state).unwrap();
    let mut created: serde_json::Value = serde_json::from_str(&text).unwrap();
    created["is_created"] = true.into();
    std::fs::write(state, created.to_string()).unwrap();
    let [one, other] = product.masters();
    let plain = group(1, &[one]) + &group(2, &[other]);
    let of_init = format!(
        "{plain}[cluster]\nname = '{PRODUCT}'\nmaxmemory = '1gb'\nunsharded = false\n\
         [[hosts]]\naddress = '192.0.2.1'\nroles = []\n"
    );

    let mut client = Client::connect(&product.proxies[1].data);
    client.run(&["CLIENT", "SETNAME", "worker"]);
    assert_eq!(client.text(&["SMOVE", "a", "b", "m"]), "0");
    let is_listed = |text: &str| text.contains("SMOVE") && text.contains("127.0.0.1 worker");
    let check = attempt(board, "codis-admin db check", &[]);
    assert_eq!(check.status.code(), Some(1));
    assert!(is_listed(&String::from_utf8_lossy(&check.stdout)));
    for refused in [init(folder, board, "--shard"), apply(board, &of_init, &[])] {
        let error = refusal(&refused);
        assert!(is_listed(&error) && error.contains("--force"), "{error}");
    }
    assert_eq!(slot_counts(&board.stats().await), [(1, 1024), (2, 0)]);
    for warned in [
        apply(board, &of_init, &["--dry-run", "--force"]),
        apply(board, &plain, &["--dry-run"]),
        attempt(board, "codis-admin slots rebalance", &[]),
        attempt(board, "codis-admin --rebalance", &[]),
        attempt(board, "codis-admin slots assign 7 --to 2", &[]),
    ] {
        assert!(is_listed(&succeeded(&warned)), "{warned:?}");
    }

    assert!(admin(board, "db check --reset").contains("is clean"));
    succeeded(&apply(board, &of_init, &["--dry-run"]));
    product.proxies[0].process.kill();
    let error = refusal(&init(folder, board, "--shard"));
    assert!(error.contains("is missing"), "{error}");
    assert!(succeeded(&init(folder, board, "--shard --force")).contains("has 3 groups"));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_clean_cluster_grows_to_three_groups_and_shrinks_again_under_clients() {
    let product = Product::groups(&[1, 1, 1]).proxies(2).start().await;
    let board = &product.board;
    let groups = Vec::from_iter(
        (1..)
            .zip(&product.groups)
            .map(|(id, it)| group(id, &[&it[0], &it[1]])),
    );
    until_members(board, 3).await;
    let oracle = Oracle::start(&product.data_addrs(), 1);
    let mut client = Client::connect(product.data());
    client.run(&["MSET", "a", "1", "b", "2"]);
    assert!(admin(board, "db check").contains("is clean"));

    let grown = succeeded(&apply(board, &groups.concat(), &[WAIT]));
    assert!(!grown.contains("warning"), "{grown}");
    assert!(
        slot_counts(&board.stats().await)
            .iter()
            .all(|it| it.1 > 340)
    );
    assert_eq!(client.text(&["MGET", "a", "b"]), "1 2");
    succeeded(&apply(board, &groups[0], &["--prune", WAIT]));
    assert_eq!(slot_counts(&board.stats().await), [(1, 1024)]);
    assert!(admin(board, "db check").contains("is clean"));
    assert_eq!(oracle.stop().failures, [""; 0]);
    assert_eq!(client.text(&["RENAME", "a", "b"]), "OK");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_rebalance_by_memory_leaves_room_for_a_pinned_queue() {
    let product = Product::groups(&[0, 0]).without_sentinels().proxies(1);
    let product = product
        .slots(&[(0..=511, 1), (512..=1023, 2)])
        .start()
        .await;
    let (board, mut client) = (&product.board, Client::connect(product.data()));
    admin(board, "db pin 1 --group 1");
    let value = "v".repeat(12_000);
    (0..2000).for_each(|key| drop(client.run(&["SET", &key.to_string(), &value])));
    client.run(&["SELECT", "1"]);
    (0..1500).for_each(|_| drop(client.run(&["RPUSH", "queue", &value])));
    for master in product.masters::<2>() {
        master
            .call(&["CONFIG", "SET", "maxmemory", "40mb"])
            .await
            .unwrap();
    }
    let percents = |text: &str| -> Vec<u64> {
        let ends = text.split("%)").filter_map(|it| it.rsplit_once('('));
        ends.filter_map(|it| it.1.parse().ok()).collect()
    };
    let plan = || {
        percents(&stderr(&attempt(
            board,
            "codis-admin slots rebalance --by memory",
            &[],
        )))
    };
    until(
        "the dashboard has polled the data",
        async || matches!(plan()[..], [_, _, second, _] if second >= 25),
    )
    .await;
    let [first, first_after, second, second_after] = plan()[..] else {
        panic!("no forecast");
    };
    assert!(first > second + 30, "{first} {second}");
    assert!(first_after.abs_diff(second_after) <= 2, "{:?}", plan());
    admin(board, "slots rebalance --by memory --confirm --wait");
    for (master, expected) in product
        .masters::<2>()
        .into_iter()
        .zip([first_after, second_after])
    {
        until("the forecast is true", async || {
            let used: u64 = master.info("used_memory").await.unwrap().parse().unwrap();
            (used * 100 / (40 << 20)).abs_diff(expected) <= 8
        })
        .await;
    }
}
