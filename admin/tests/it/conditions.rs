//! The dashboard and servers that refuse commands because of their state.

use codis_bed::condition::Condition;
use codis_bed::plain::Client;
use codis_bed::product::{Bed, until};

/// Returns the ids of the connections whose last command was `INFO`.
fn pollers(client: &mut Client) -> Vec<String> {
    let list = client.text(&["CLIENT", "LIST"]);
    let polls = list.lines().filter(|it| it.contains(" cmd=info "));
    let id = |line: &str| line.split(' ').next().unwrap().to_owned();
    polls.map(id).collect()
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_busy_server_keeps_its_connection_and_is_added_later() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let server = bed.redis().await;
    board.put("group/create/X/1").await;
    let add = format!("group/add/X/1/{}", server.addr);
    let busy = Condition::Busy.enter(&server.addr);
    let message = board.refused(&add).await;
    assert!(message.contains("(BUSY"), "{message}");
    assert!(message.ends_with("try again later"), "{message}");
    busy.leave();
    board.put(&add).await;

    let shows = async |text: &str| board.read("/topom/stats").await.body.contains(text);
    until("it is polled", async || shows("used_memory").await).await;
    let mut client = Client::connect(&server.addr);
    let before = pollers(&mut client);
    let busy = Condition::Busy.enter(&server.addr);
    until("the reply is shown", async || shows("BUSY Redis").await).await;
    busy.leave();
    let after = pollers(&mut client);
    assert!(after.iter().any(|id| before.contains(id)), "{after:?}");
}

/// A full master refuses to queue any command, and a change of role is a transaction.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_master_that_refuses_writes_becomes_a_replica_and_saves_that() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let master = bed.redis().await;
    board.fill_group(1, std::slice::from_ref(&master)).await;
    for condition in [Condition::Full, Condition::Unsavable, Condition::NoReplicas] {
        let server = bed.redis_with("masterauth outdated\n").await;
        board.put(&format!("group/add/X/1/{}", server.addr)).await;
        let mut client = Client::connect(&server.addr);
        let _entered = condition.enter(&server.addr);
        let action = format!("group/action/create/X/{}", server.addr);
        board.put(&action).await;
        until("its clients are disconnected", async || {
            client.try_run(&["PING"]).is_none()
        })
        .await;
        let file = bed.redis_spec(server.port()).config_file().unwrap();
        let saved = std::fs::read_to_string(file).unwrap();
        let role = format!("replicaof 127.0.0.1 {}", master.port());
        assert!(saved.contains(&role), "{condition:?}: {saved}");
        assert!(!saved.contains("outdated"), "{condition:?}: {saved}");
        board.put(&format!("group/del/X/1/{}", server.addr)).await;
    }
}
