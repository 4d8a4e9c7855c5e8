//! The data of another server comes into a product while its clients write.

use codis_bed::import::{SILENT, fill, two_groups};
use codis_bed::plain::Server;
use codis_bed::tool::{admin, refusal, stdout};

#[tokio::test(flavor = "multi_thread")]
async fn a_running_server_is_imported_and_compared() {
    let product = two_groups().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    let source = Server::start(&[]);
    fill(&source);
    let client = std::thread::spawn({
        let mut client = source.client();
        move || {
            let mut written = 0;
            // From the cut-over on the server answers no write.
            client.send(&["INCR", "counter"]);
            while !client.is_silent_for(SILENT) {
                client.read();
                written += 1;
                client.send(&["INCR", "counter"]);
            }
            written
        }
    });
    let to = format!("--dashboard={}", board.addr);
    let from = format!("--from={}", source.addr());
    let imported = admin(&[&to, "--import", &from, "--cut-over"]);
    assert!(
        stdout(&imported).contains("903 of 903 keys"),
        "{imported:?}"
    );
    let written: u64 = client.join().unwrap();
    assert!(written > 0);
    let mut counters = Vec::new();
    for server in &servers {
        let value = server.call(&["GET", "counter"]).await.unwrap();
        let value: Option<u64> = redis::from_redis_value(value).unwrap();
        counters.extend(value);
    }
    assert_eq!(counters, [written], "every answered write is there, once");

    let own = format!("--from={}", servers[0].addr);
    let message = refusal(&admin(&[&to, "--import", &own]));
    assert!(message.contains("is a server of this cluster"), "{message}");

    let (_, port) = servers[0].addr.rsplit_once(':').unwrap();
    let alias = format!("--from=localhost:{port}");
    let message = refusal(&admin(&[&to, "--import", &alias]));
    assert!(message.contains("is a server of this cluster"), "{message}");
    let replica = Server::start(&[]);
    replica.follow(&source);
    let message = refusal(&admin(&[
        &to,
        "--import",
        &format!("--from={}", replica.addr()),
    ]));
    assert!(message.contains("is a replica"), "{message}");

    source.run(&["CLIENT", "UNPAUSE"]);
    source.run(&["SET", "late", "1"]);
    let message = refusal(&admin(&[&to, "--verify", &from]));
    assert!(message.contains("late is missing"), "{message}");
}
