//! Imports into a product with pinned databases.

use codis_bed::plain::{Client, Server};
use codis_bed::product::Redis;

use super::{attended, fill, two_groups};
use crate::tool::{admin, refusal, stdout};

fn client(server: &Redis, db: &str) -> Client {
    let mut client = Client::connect(&server.addr);
    client.run(&["SELECT", db]);
    client
}

#[codis_bed::test(flavor = "multi_thread")]
async fn all_keys_of_a_pinned_database_go_to_the_owner_of_its_slot() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    board.put("db/pin/X/3?slot=700").await;
    let source = Server::start(&[]);
    fill(&source);
    let mut writer = source.client();
    writer.run(&["SELECT", "3"]);
    writer.run(&["DEBUG", "POPULATE", "200"]);
    let to = format!("--dashboard={}", board.addr);
    let from = format!("--from={}", source.addr());
    let imported = admin(&[&to, "--import", &from, "--cut-over"]);
    assert!(
        stdout(&imported).contains("1102 of 1102 keys"),
        "{imported:?}"
    );
    let sizes = |db| {
        servers
            .each_ref()
            .map(|it| client(it, db).text(&["DBSIZE"]))
    };
    assert_eq!(sizes("3"), ["0", "200"]);
    assert!(!sizes("0").contains(&"0".to_owned()));

    client(servers[1], "3").run(&["DEL", "key:7"]);
    client(servers[0], "3").run(&["SET", "key:7", "value:7"]);
    let message = refusal(&admin(&[&to, "--verify", &from]));
    assert!(message.contains("key:7 is missing"), "{message}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_import_fails_if_the_pins_change() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let mut import = attended(board, &source);
    // The dashboard refuses a pin while it sees the import's claim.
    let mut master = client(servers[0], "0");
    let list = master.text(&["CLIENT", "LIST"]);
    for claim in list.lines().filter(|it| it.contains("name=codis-import:")) {
        let id = claim.split(['=', ' ']).nth(1).unwrap();
        master.run(&["CLIENT", "KILL", "ID", id]);
    }
    board.put("db/pin/X/3?slot=700").await;
    import.prints("pinned or unpinned during the import");
    let (status, shown) = import.finish();
    assert_eq!(status.code(), Some(1));
    assert!(!shown.contains("retrying"), "{shown}");
}
