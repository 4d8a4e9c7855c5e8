//! With a server in an unusual state, an import succeeds or is refused before it writes.

use codis_bed::condition::Condition;
use codis_bed::plain::Server;
use codis_bed::product::Bed;

use super::count;
use super::safety::{import, refused};
use crate::tool::{stderr, stdout};

const KEYS: &str = "20000";

fn filled() -> Server {
    let source = Server::start(&[]);
    source.run(&["DEBUG", "POPULATE", KEYS]);
    source
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_source_is_imported_if_it_serves_reads_as_a_master() {
    let product = super::two_servers().await;
    let (board, servers) = (&product.board, product.masters::<2>());
    for condition in Condition::ALL {
        let source = filled();
        let entered = condition.enter(&source.addr());
        let expected = match condition {
            Condition::Unsavable | Condition::Full | Condition::NoReplicas => None,
            Condition::Loading => Some("wait until it has loaded its data"),
            Condition::Busy => Some("BUSY"),
            Condition::Stale | Condition::ReadOnly => Some("is a replica: name its master"),
        };
        if let Some(expected) = expected {
            let message = refused(board, &source.addr());
            assert!(message.contains(expected), "{message}");
            assert_eq!(count(&servers, &["DBSIZE"]).await, 0, "{message}");
            entered.leave();
            continue;
        }
        let output = import(board, &source.addr(), &["--cut-over"]);
        assert!(stdout(&output).contains(&format!("{KEYS} of {KEYS} keys")));
        assert!(!stderr(&output).contains("retrying"), "{output:?}");
        for server in &servers {
            server.call(&["FLUSHALL"]).await.unwrap();
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_refuses_writes_fails_the_preflight() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let debugged = "enable-debug-command yes\n";
    let servers = [bed.redis().await, bed.redis_with(debugged).await];
    for (group, server) in (1..).zip(&servers) {
        board.fill_group(group, std::slice::from_ref(server)).await;
    }
    board.give(0..=511, 1).await;
    board.give(512..=1023, 2).await;
    let source = filled();
    for condition in Condition::ALL {
        let entered = condition.enter(&servers[1].addr);
        let message = refused(&board, &source.addr());
        assert!(message.contains(condition.code()), "{message}");
        assert!(message.contains(&servers[1].addr), "{message}");
        assert!(!message.contains("incomplete"), "{message}");
        entered.leave();
        assert_eq!(
            count(&servers.each_ref(), &["DBSIZE"]).await,
            0,
            "{message}"
        );
    }
    stdout(&import(&board, &source.addr(), &["--cut-over"]));
}
