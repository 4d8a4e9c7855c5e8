//! A pinned database migrates with its slot, and with no other.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use codis_bed::load::Clients;
use codis_bed::plain::{Server, Text as _, wait_for};
use codis_core::pins::Pins;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;
use codis_transfer::{Act, Limits, Names, Pace, compare_pinned, sweep_pinned};

use crate::faults::{all, calls};
use crate::follow::Running;
use crate::migrations::{keys, migrate, pins, run, slot};

const SNAPSHOTS: &[&str] = &[
    "--repl-diskless-sync",
    "yes",
    "--repl-diskless-sync-delay",
    "0",
];

fn size(server: &Server, db: u32) -> String {
    run(server, &format!("SELECT {db},DBSIZE"))
}

/// Returns all slots but that of `{a}`.
fn others() -> Vec<SlotId> {
    all().into_iter().filter(|it| *it != slot("a")).collect()
}

async fn delete(server: &Server, slots: &[SlotId], pins: impl Fn() -> Pins) -> Option<u64> {
    let (name, slots) = (
        Names::new("test", "1").hold(),
        slots.iter().copied().collect(),
    );
    let (addr, login) = (server.addr(), Login::default());
    let found = sweep_pinned((&addr, &login), &name, &slots, pins, Act::Delete).await;
    Some(found.ok()?.values().sum())
}

#[codis_bed::test(flavor = "multi_thread")]
async fn other_slots_leave_a_pinned_database_whole_and_its_own_takes_all_of_it() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    run(&source, "MSET {a}0 1 {b}0 1,SELECT 1,DEBUG POPULATE 3000");
    let running = migrate(&source).await;
    running.copy(&target, others()).await;
    run(&source, "SELECT 1,SET {b}written 1,INCR {c}counted");
    running.complete(others()).await;
    assert_eq!(delete(&source, &others(), pins).await, Some(1));
    assert_eq!([size(&source, 1), size(&target, 1)], ["3002", "0"]);

    let running = migrate(&source).await;
    running.copy(&target, vec![slot("a")]).await;
    run(
        &source,
        "SELECT 1,DEL key:1,INCR {c}counted,SELECT 2,SET new 1",
    );
    running.complete(vec![slot("a")]).await;
    let (addr, login) = (source.addr(), Login::default());
    let targets = [(slot("a"), target.addr())].into();
    let (source_of, pinned) = ((addr.as_str(), &login), pins());
    let compared = compare_pinned(source_of, (&targets, &login), &pinned, 50, |_| ());
    let compared = compared.await.unwrap();
    assert_eq!((compared.keys, compared.named), (3003, vec![]));
    assert_eq!(delete(&source, &[slot("a")], pins).await, Some(3003));
    assert_eq!([size(&source, 1), size(&target, 1)], ["0", "3001"]);
    assert_eq!(run(&target, "SELECT 1,GET {c}counted"), "2");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_snapshot_has_all_keys_of_a_pinned_database_and_none_of_another() {
    let (source, target) = (Server::start(SNAPSHOTS), Server::start(&[]));
    run(
        &source,
        "SELECT 1,DEBUG POPULATE 3000 key 4000,SELECT 3,DEBUG POPULATE 100 {a}",
    );
    let limits = || Limits {
        snapshot_memory: u64::MAX,
        ..Default::default()
    };
    let of = (&Names::new("test", "1"), Pace::new(limits));
    let running = Running::prepared(&source, None, of, |it| it.use_pins(pins)).await;
    running.copy(&target, vec![slot("a")]).await;
    running.complete(vec![slot("a")]).await;
    assert_eq!([size(&target, 1), size(&target, 3)], ["3000", "0"]);
    assert_eq!(calls(&source, "mget"), 0);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sweep_deletes_nothing_by_outdated_pins() {
    let server = Server::start(&[]);
    run(&server, "SELECT 1,SET {c}key 1");
    let asked = AtomicU32::new(0);
    let changing = || match asked.fetch_add(1, Ordering::Relaxed) {
        0 => Pins::default(),
        _ => pins(),
    };
    assert_eq!(delete(&server, &[slot("c")], changing).await, None);
    assert_eq!(keys(&server, 1), "{c}key");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_target_needs_the_pinned_databases_of_its_slots_and_no_others() {
    let (source, target) = (Server::start(&[]), Server::start(&["--databases", "2"]));
    run(&source, "SELECT 3,SET key 1");
    let running = migrate(&source).await;
    assert!(!running.try_copy(&target, vec![slot("a")]).await);
    assert!(running.try_copy(&target, vec![slot("c")]).await);
}

/// The slot of `{a}` leaves, and that of `{c}` stays. Temporary keys may hash to either.
#[codis_bed::test(flavor = "multi_thread")]
async fn commands_with_keys_in_several_slots_or_databases_are_copied() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let running = migrate(&source).await;
    running.copy(&target, vec![slot("a")]).await;
    run(
        &source,
        "MSET {a}in old {a}out 2 {a}bits a {c}bits b {c}in new,SELECT 1,MSET m 1 c 2",
    );
    run(
        &source,
        "DEL {a}set {a}list,SADD {a}set x,SADD {c}set y,RPUSH {a}list 1 2 3",
    );
    let store = "local dump = redis.call('DUMP', '{c}set') \
                 for _, key in ipairs(KEYS) do redis.call('RESTORE', key, 0, dump) end \
                 redis.call('SUNIONSTORE', '{a}set', '{a}set', unpack(KEYS)) \
                 return redis.call('DEL', unpack(KEYS))";
    let stored = source.run(&["EVAL", store, "2", "codis:tmp:{a}", "codis:tmp:{c}"]);
    assert_eq!(stored.text(), "2");
    for commands in [
        "EXPIRE {c}in 9000,RENAME {c}in {a}in,RENAMENX {a}out {c}out",
        "MULTI,MSETNX {a}nx 1 {c}nx 1,BITOP OR {a}bits {a}bits {c}bits,PUBLISH {a}x y,EXEC",
        "BLMOVE {a}list {c}list LEFT LEFT 0,BRPOP {c}none {a}list 0,SPUBLISH {a}x y",
        "SELECT 1,MOVE m 2,COPY c d DB 2,COPY c e",
    ] {
        run(&source, commands);
    }
    running.complete(vec![slot("a")]).await;
    assert!(run(&target, "TTL {a}in").parse::<u32>().unwrap() > 8000);
    delete(&source, &others(), pins).await.unwrap();
    assert_eq!(keys(&target, 0), "{a}bits {a}in {a}list {a}nx {a}set");
    assert_eq!(run(&target, "DEBUG DIGEST"), run(&source, "DEBUG DIGEST"));
}

/// One job of a queue like BullMQ's, from its creation to its end. `#` is its number.
const JOB: &str = "MULTI;HSET job:# state new;LPUSH wait #;ZADD delayed # #;\
    XADD events MAXLEN ~ 3000 * job #;EXEC;BRPOPLPUSH wait active 0;SET lock:# 1 PX 900000;\
    XREADGROUP GROUP workers w COUNT 1 STREAMS events >;BZPOPMIN delayed 0;\
    EVAL redis.call('LPOP','active')redis.call('DEL','lock:#') 0";

#[codis_bed::test(flavor = "multi_thread")]
async fn a_busy_job_queue_is_copied_and_its_long_list_is_not_read_in_the_hold() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let mut client = source.client();
    client.run(&["SELECT", "1"]);
    let fill = "for i = 1, 3000 do local text = string.rep('x', 200) .. i \
                redis.call('LPUSH', 'wait', text) redis.call('ZADD', 'delayed', i, text) \
                redis.call('XADD', 'events', '*', 'job', text) end";
    client.run(&["EVAL", fill, "0"]);
    client.run(&["XGROUP", "CREATE", "events", "workers", "$"]);
    let workers = Clients::start([client], |mut client, control| {
        for job in (0..).take_while(|_| control.is_running()) {
            for command in JOB.replace('#', &job.to_string()).split(';') {
                let reply = client.run(&command.split(' ').collect::<Vec<_>>());
                assert_eq!(reply.as_error(), None, "{command}");
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    let running = migrate(&source).await;
    running.copy(&target, vec![slot("a")]).await;
    wait_for("the long list is followed", || {
        calls(&target, "rpop") + calls(&target, "rpoplpush") > 100
    });
    let reads = calls(&source, "lrange");
    let more = calls(&source, "hset") + 100;
    wait_for("more jobs have run", || calls(&source, "hset") > more);
    workers.stop();
    running.complete(vec![slot("a")]).await;
    assert_eq!(calls(&source, "lrange"), reads);
    assert_eq!(run(&target, "DEBUG DIGEST"), run(&source, "DEBUG DIGEST"));
    let pending = "SELECT 1,XPENDING events workers";
    assert_eq!(run(&target, pending), run(&source, pending));
}
