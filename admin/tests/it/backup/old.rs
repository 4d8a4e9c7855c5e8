//! Backups in the format of the playbooks of version 0.3, and their retention.

use std::path::Path;
use std::process::Command;

use codis_bed::plain::{Server, Text as _};
use serde_json::json;

use super::{Target, product_of};
use crate::import::versions::data::run;
use crate::tool::{refusal, stderr, stdout};

const RECORDS: &str = r#"{"ha": {"group-pins": {"databases": {"1": 7, "2": 8}}}}"#;

/// Saves the server as group 1, which owns the slots 7 and 861.
fn save(server: &Server, folder: &Path) {
    std::fs::create_dir_all(folder).unwrap();
    run(server, "SAVE");
    let dir = server.run(&["CONFIG", "GET", "dir"]).as_array().unwrap()[1].text();
    std::fs::copy(format!("{dir}/dump.rdb"), folder.join("group-1.rdb")).unwrap();
    let owners = (0..1024).map(|slot| Vec::from_iter([7, 861].contains(&slot).then_some(1)));
    std::fs::write(
        folder.join("slots.json"),
        json!(Vec::from_iter(owners)).to_string(),
    )
    .unwrap();
    std::fs::write(folder.join("records.json"), RECORDS).unwrap();
    let mut sums = Command::new("sha256sum");
    let sums = sums
        .args(["group-1.rdb", "records.json", "slots.json"])
        .current_dir(folder);
    let sums = stdout(&sums.output().unwrap());
    std::fs::write(folder.join("SHA256SUMS"), sums).unwrap();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn old_backups_are_restored_and_pruned() {
    let (source, master) = (Server::start(&[]), Server::start(&[]));
    let product = product_of(&[&master]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    let fill = "for db=0,2 do redis.call('SELECT',db) redis.call('MSET','k',1,'a',1,'b',1) end";
    source.run(&["EVAL", fill, "0"]);
    let folder = |year: u32| Path::new(&target.name).join(format!("{year}-01-01T000000Z"));
    [2019, 2020, 2021, 2022]
        .into_iter()
        .for_each(|year| save(&source, &folder(year)));
    // The key `k` of database 0, all of database 1, and nothing of database 2.
    assert_eq!(target.json(board, "restore --confirm")["keys"], 4);
    let one = Target {
        name: folder(2020).display().to_string(),
        ..target.clone()
    };
    assert_eq!(one.json(board, "restore")["present"], 4);

    let by_hand = Target {
        name: product.bed.path("by-hand").display().to_string(),
        ..target.clone()
    };
    std::fs::create_dir(&by_hand.name).unwrap();
    std::fs::copy(
        folder(2020).join("group-1.rdb"),
        format!("{}/group-1.rdb", by_hand.name),
    )
    .unwrap();
    let counted = by_hand.run(board, "restore");
    assert!(
        stdout(&counted).contains("create 5 keys") && stderr(&counted).contains("no checksums")
    );

    // Neither a damaged backup nor a wrong date pushes out a good one. The clock may be what is
    // wrong, so the last one stays too.
    save(&source, &folder(2999));
    assert!(refusal(&target.run(board, "restore")).contains("dated in the future"));
    std::fs::write(
        folder(2022).join("group-1.rdb"),
        std::fs::read(folder(2022).join("group-1.rdb"))
            .unwrap()
            .to_ascii_lowercase(),
    )
    .unwrap();
    let mine = Path::new(&target.name).join("mine");
    std::fs::create_dir(&mine).unwrap();
    let exist = || [2019, 2020, 2021, 2022, 2999].map(|year| folder(year).exists());
    stdout(&target.run(board, "prune --keep 2"));
    assert_eq!(exist(), [true; 5]);
    stdout(&target.run(board, "prune --keep 2 --confirm"));
    assert_eq!(
        (exist(), mine.exists()),
        ([false, true, true, true, true], true)
    );
}
