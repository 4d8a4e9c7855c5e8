//! A flip and a sweep wait for the target's servers on record. The tests run the status's advice.

use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::plain::{Server, Text as _};
use codis_bed::process::Signal;
use codis_bed::product::{neighbour, until};
use codis_core::api::ServerStats;

use super::{Kind, Migration, SLOTS, keys_of};

const MOVE: &str = "slots/action/create-range/X/0/11";
const KEYS: i64 = 24;

fn size(server: &Server) -> i64 {
    server.run(&["DBSIZE"]).as_int().unwrap()
}

/// Group 1 has keys. The replica of group 2 is on record under another name than its master lists.
async fn stage() -> (Migration, Server) {
    let stage = Migration::of("", &[Kind::Stock, Kind::Stock]).await;
    for key in keys_of(SLOTS, 2) {
        stage.sites[0].data.run(&["SET", &key, "value"]);
    }
    let replica = Server::start(&["--replica-announce-ip", "127.0.0.9"]);
    replica.follow(&stage.sites[1].data);
    let path = format!("group/add/X/2/{}", replica.addr());
    stage.board.put(&path).await;
    (stage, replica)
}

impl Migration {
    /// Waits until the error of the first slot has all these words, and returns it.
    async fn until_error(&self, words: &[&str]) -> String {
        let mut error = String::new();
        until(&format!("an error with {words:?}"), async || {
            let shown = self.slot_action().await;
            let first = shown.slots.into_iter().find(|slot| slot.id == 0);
            error = first.map(|slot| slot.error).unwrap_or_default();
            shown.progress.status.starts_with("[ERROR]")
                && words.iter().all(|word| error.contains(word))
        })
        .await;
        error
    }

    /// Runs the command with this word among those that a text advises.
    fn run_advice(&self, text: &str, word: &str) {
        let mut commands = text.split('`').skip(1).step_by(2);
        let mut words = commands.find(|it| it.contains(word)).unwrap().split(' ');
        let mut command = Command::new(neighbour(words.next().unwrap()));
        command.arg(format!("--dashboard=127.0.0.1:{}", self.board.port));
        let done = command.args(words).output().unwrap();
        assert!(done.status.success(), "{done:?}");
    }

    /// Moves the slots to group 2, and stops before their sweep.
    async fn flip(&self) {
        let source = &self.sites[0].data;
        source.run(&["ACL", "SETUSER", "default", "-unlink"]);
        self.board.put(&format!("{MOVE}/2")).await;
        self.moved_to(2).await;
    }

    fn allow_sweep(&self) {
        let source = &self.sites[0].data;
        source.run(&["ACL", "SETUSER", "default", "+unlink"]);
    }

    async fn until_swept(&self) {
        let source = &self.sites[0].data;
        until("the source is swept", async || size(source) == 0).await;
    }

    /// Replaces the master of group 2 by an empty process at its address.
    fn restart_target_empty(&mut self) -> Server {
        let port = self.sites[1].data.port;
        self.sites[1].data.kill();
        Server::start_at(port, &[])
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stranger_does_not_stand_in_for_a_detached_replica() {
    let (stage, replica) = stage().await;
    let stranger = Server::start(&[]);
    stranger.follow(&stage.sites[1].data);
    replica.run(&["REPLICAOF", "127.0.0.1", "1"]);
    stage.board.put(&format!("{MOVE}/2")).await;
    let error = stage.until_error(&[&replica.addr(), "not in sync"]).await;
    assert!(stage.slots().await.iter().all(|slot| slot.group_id == 1));
    let forms = stage.board.get("/topom/slots").await;
    assert!(SLOTS.map(usize::from).all(|id| forms[id]["locked"] != true));
    stage.run_advice(&error, "group replicate");
    stage.moved_to(2).await;
    assert_eq!(size(&replica), KEYS);
    stage.until_swept().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_move_continues_when_its_dead_replica_is_removed() {
    let (stage, replica) = stage().await;
    replica.signal(Signal::KILL);
    stage.board.put(&format!("{MOVE}/2")).await;
    let error = stage.until_error(&[&replica.addr(), "not answer"]).await;
    stage.run_advice(&error, "group remove-server");
    stage.moved_to(2).await;
    stage.until_swept().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sweep_waits_for_a_replica_and_continues_after_a_promotion() {
    let (stage, replica) = stage().await;
    stage.flip().await;
    replica.signal(Signal::STOP);
    stage.until_error(&["old keys", &replica.addr()]).await;
    stage.allow_sweep();
    assert_eq!(size(&stage.sites[0].data), KEYS);
    replica.signal(Signal::CONT);
    let promote = format!("group/promote/X/2/{}", replica.addr());
    replica.follow(&stage.sites[1].data);
    stage.board.put(&promote).await;
    stage.sites[1].data.follow(&replica);
    stage.until_swept().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sweep_continues_after_two_promotions() {
    let (stage, replica) = stage().await;
    stage.flip().await;
    let first = &stage.sites[1].data;
    for (new, old) in [(&replica, first), (first, &replica)] {
        let promote = format!("group/promote/X/2/{}", new.addr());
        stage.board.put(&promote).await;
        old.follow(new);
    }
    stage.allow_sweep();
    stage.until_swept().await;
    assert_eq!(size(first), KEYS);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_that_skips_the_copy_does_not_confirm_it() {
    let (stage, _replica) = stage().await;
    let skipping = Server::start(&["--databases", "1"]);
    skipping.follow(&stage.sites[1].data);
    let mut source = stage.sites[0].data.client();
    source.run(&["SELECT", "1"]);
    source.run(&["SET", &keys_of(SLOTS, 1)[0], "value"]);
    stage
        .board
        .put(&format!("group/add/X/2/{}", skipping.addr()))
        .await;
    stage.board.put("slots/action/create/X/0/2").await;
    let error = stage
        .until_error(&[&skipping.addr(), "failed to apply"])
        .await;
    assert_eq!(stage.slots().await[0].group_id, 1);
    stage.run_advice(&error, "group remove-server");
    until("the slot has moved", async || {
        stage.slots().await[0].group_id == 2
    })
    .await;
}

/// The new process has another replication id, and its replica was cut off before.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_sweep_continues_after_the_target_restarts_from_its_file() {
    let (mut stage, replica) = stage().await;
    let target = &stage.sites[1].data;
    target.run(&["CONFIG", "SET", "appendonly", "yes"]);
    until("the file is written", async || {
        let info = target.run(&["INFO", "persistence"]).text();
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    })
    .await;
    let dir = target.run(&["CONFIG", "GET", "dir"]).as_array().unwrap()[1].text();
    stage.flip().await;
    replica.run(&["REPLICAOF", "127.0.0.1", "1"]);
    let port = target.port;
    stage.sites[1].data.kill();
    let restarted = Server::start_at(port, &["--appendonly", "yes", "--dir", &dir]);
    stage.until_error(&["old keys", &replica.addr()]).await;
    stage.allow_sweep();
    replica.follow(&restarted);
    stage.until_swept().await;
    assert_eq!([size(&restarted), size(&replica)], [KEYS; 2]);
    until("the receipt is deleted", async || {
        let libraries = restarted.run(&["FUNCTION", "LIST"]);
        libraries.as_array().unwrap().is_empty()
    })
    .await;
}

/// Neither a new dashboard nor a move back deletes the last copy.
#[codis_bed::test(flavor = "multi_thread")]
async fn old_keys_are_served_again_after_the_target_restarts_empty() {
    let (mut stage, _replica) = stage().await;
    stage.flip().await;
    stage.board.process.kill();
    let _empty = stage.restart_target_empty();
    stage.allow_sweep();
    let port = stage.board.port;
    stage.board = stage.bed.dashboard_offline("127.0.0.1", port, &[]);
    stage.board.online().await;
    stage.board.put(&format!("{MOVE}/1")).await;
    let error = stage.until_error(&["restarted", "slots assign 0-11"]).await;
    stage.run_advice(&error, "--to 1");
    stage.moved_to(1).await;
    let mut client = codis_bed::plain::Client::connect(&stage.proxies[0].data);
    for key in keys_of(SLOTS, 2) {
        assert_eq!(client.run(&["GET", &key]).text(), "value");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn old_keys_are_deleted_when_the_operator_accepts_the_new_owner() {
    let (mut stage, _replica) = stage().await;
    stage.flip().await;
    let _empty = stage.restart_target_empty();
    let error = stage.until_error(&["restarted", "slots assign 0-11"]).await;
    stage.allow_sweep();
    assert_eq!(size(&stage.sites[0].data), KEYS);
    stage.run_advice(&error, "--to 2");
    stage.until_swept().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_flip_waits_for_the_disk_and_a_lost_copy_is_a_problem() {
    let (mut stage, _replica) = stage().await;
    let target = &stage.sites[1].data;
    target.run(&["CONFIG", "SET", "appendonly", "yes"]);
    until("the dashboard knows of the file", async || {
        let polled = stage.board.stats().await.group.stats;
        let appends = |it: &ServerStats| it.stats.get("aof_enabled").is_some_and(|it| it == "1");
        polled.values().any(appends)
    })
    .await;
    let began = Instant::now();
    stage.flip().await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    let _empty = stage.restart_target_empty();
    until("the status reports it", async || {
        let problems = stage.board.stats().await.problems;
        problems.iter().any(|it| it.reason == "copy-in-doubt")
    })
    .await;
    let finding = stage.board.finding("copy-in-doubt").await;
    stage.run_advice(&format!("`{}`", finding.command), "stats");
    let error = stage
        .until_error(&["restarted", "wait for the failover"])
        .await;
    stage.run_advice(&error, "--to 1");
    until("the finding has ended", async || {
        let problems = stage.board.stats().await.problems;
        problems.iter().all(|it| it.reason != "copy-in-doubt")
    })
    .await;
}
