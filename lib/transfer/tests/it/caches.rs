//! Copies into a server that evicts keys. `DEL` at the target is an eviction at a chosen moment.

use codis_bed::plain::{Server, Text as _, wait_for};
use codis_transfer::{Copier, Limits, Names, Pace};

use crate::faults::all;
use crate::follow::{Running, compare};
use crate::migrations::run;

async fn start(policy: &str) -> (Server, Server, Running) {
    let [source, target] = [(); 2].map(|()| {
        Server::start(&[
            "--maxmemory",
            "1gb",
            "--maxmemory-policy",
            policy,
            "--lfu-decay-time",
            "0",
        ])
    });
    let (names, pace) = (Names::new("test", "1"), Pace::new(Limits::default));
    let running = Running::prepared(&source, None, (&names, pace), Copier::allow_eviction).await;
    (source, target, running)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_write_to_an_evicted_copy_restores_the_whole_key() {
    let (source, target, running) = start("allkeys-random").await;
    running.copy(&target, all()).await;
    run(
        &source,
        "HSET h a 1 b 2,SET n 1000 EX 999,SET p 1 EX 999,RPUSH l 1 2,RPUSH q 1 2,SADD s 1 \
         2,SADD u 0,RPUSH m 0,XADD x 1 a b",
    );
    wait_for("all are in sync", || run(&target, "DBSIZE") == "9");
    run(&target, "DEL h n p l q s x");
    run(
        &source,
        "HINCRBY h a 1,INCR n,PERSIST p,LSET l 1 x,RPOPLPUSH q m,SUNIONSTORE u s,RENAME s \
         t,XGROUP CREATE x g 0",
    );
    running.complete(all()).await;
    compare(&source, &target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_that_is_always_evicted_between_its_pieces_arrives_in_one() {
    let (source, target, running) = start("allkeys-random").await;
    source.run(&[
        "EVAL",
        "for i=1,30000 do redis.call('HSET','h',i,string.rep('v',200)) end",
        "0",
    ]);
    let evict = "if redis.call('HLEN','h') < 15000 then redis.call('DEL','h') end";
    let evictions =
        codis_bed::repeat::Load::start(&target.addr(), |it| drop(it.run(&["EVAL", evict, "0"])));
    running.copy(&target, all()).await;
    running.complete(all()).await;
    drop(evictions);
    compare(&source, &target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn copies_keep_their_ages() {
    for (policy, measure, range) in [
        ("allkeys-lru", "IDLETIME", 200..400),
        ("volatile-lfu", "FREQ", 200..201),
    ] {
        let (source, target, running) = start(policy).await;
        run(&source, "SELECT 2,SET string v,SADD set v");
        for key in ["string", "set"] {
            let words = format!("'{key}',0,redis.call('DUMP','{key}'),'REPLACE','{measure}',200");
            let script = format!("redis.call('SELECT',2) return redis.call('RESTORE',{words})");
            assert_eq!(source.run(&["EVAL", &script, "0"]).text(), "OK");
        }
        running.copy(&target, all()).await;
        running.complete(all()).await;
        for key in ["string", "set"] {
            let age = run(&target, &format!("SELECT 2,OBJECT {measure} {key}"));
            assert!(
                range.contains(&age.parse().unwrap()),
                "{measure} of {key}: {age}"
            );
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_evicted_copy_returns_if_clients_keep_reading_it() {
    let (source, target, running) = start("allkeys-lru").await;
    run(&source, "SET hot 1");
    running.copy(&target, all()).await;
    wait_for("it is evicted", || run(&target, "DEL hot") == "1");
    wait_for("it has returned", || {
        run(&source, "GET hot") == run(&target, "GET hot")
    });
}
