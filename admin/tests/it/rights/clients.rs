//! Each kind of client command, through a proxy. Each half of the slots has one group, and
//! databases 1 and 2 are pinned to one slot.

use codis_bed::plain::{Client, Text as _};
use codis_bed::product::until;

use super::servers::{Server, run};

/// Requests, and the start of their replies. The key `low` has slot 161, and `B` 817.
const EXCHANGES: &str = "\
MSET low 1 B 2 => OK
MGET low B => 1 2
MULTI => OK
INCR {low}counter => QUEUED
SET {low}logged yes => QUEUED
EXEC => 1 OK
MULTI => OK
ECHO hello => QUEUED
PING => QUEUED
TIME => QUEUED
EXEC => hello PONG
EVAL return(redis.call('echo','hello')) 0 => hello
OBJECT HELP => OBJECT
WATCH low => OK
MULTI => OK
GET low => QUEUED
EXEC => 1
EVAL return(redis.call('incr',KEYS[1])) 1 low => 2
SCRIPT LOAD return(1) =>
SCRIPT EXISTS 0000000000000000000000000000000000000000 => 0
SCRIPT KILL => -NOTBUSY
SADD {low}set 1 2 => 2
SADD {B}set 2 3 => 2
SINTER {low}set {B}set => 2
SUNIONSTORE {low}union {low}set {B}set => 3
COPY B {low}copy => 1
SORT {low}set => 1 2
HSET {low}hash f v => 1
ZADD {low}ranks 1 one => 1
XADD {low}stream 1-1 f v => 1-1
XGROUP CREATE {low}stream group 0 => OK
XREADGROUP GROUP group me BLOCK 10 STREAMS {low}stream > => {low}stream 1-1
BLPOP {low}none {B}none 0.05 => (nil
SET {low}expiring v EX 5000 => OK
SETRANGE {low}large 600000 v => 600001
OBJECT ENCODING low => int
MEMORY USAGE low =>
WAIT 1 0 => 1
SCAN 0 =>
KEYS *has? => {low}hash
RANDOMKEY =>
DBSIZE =>
INFO keyspace => # Keyspace
CONFIG GET appendonly => appendonly yes
LASTSAVE =>
LATENCY LATEST =>
MODULE LIST =>
ROLE =>
PING hello => hello
SELECT 1 => OK
SET pinned 1 => OK
SWAPDB 1 2 => OK
SELECT 0 => OK";
const SINCE_REDIS_7: &str = "\
FCALL one 1 low => 1
FUNCTION LIST => library_name lib
SORT_RO {low}set => 1 2
SPUBLISH news hello => 0";
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

fn exchange(client: &mut Client, exchanges: &str) {
    for (request, start) in exchanges.lines().map(|it| it.split_once(" =>").unwrap()) {
        let (reply, start) = (run(client, request), start.trim());
        let is_error = |text: &str| text.starts_with('-');
        let is_right = reply.starts_with(start) && is_error(&reply) == is_error(start);
        assert!(is_right, "{request}: {reply}");
    }
}

pub(super) async fn run_all(proxy: &str, version: &str, masters: [&Server; 2]) {
    let mut client = Client::connect(proxy);
    exchange(&mut client, EXCHANGES);
    assert_ne!(masters[0].run("EXISTS low"), masters[0].run("EXISTS B"));
    if version != "redis-6.2" {
        assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "lib");
        exchange(&mut client, SINCE_REDIS_7);
    }

    let mut subscriber = Client::connect(proxy);
    run(&mut subscriber, "SUBSCRIBE news");
    run(&mut subscriber, "PSUBSCRIBE __keyspace@0__:B");
    exchange(&mut client, "PUBLISH news hello =>\nPUBSUB NUMSUB news =>");
    assert_eq!(subscriber.read().text(), "message news hello");
    run(&mut client, "SET B 3");
    assert!(subscriber.read().text().ends_with(":B set"));

    let mut cache = Client::connect(proxy);
    exchange(&mut cache, "HELLO 3 =>\nCLIENT TRACKING ON =>\nGET B => 3");
    run(&mut client, "SET B 4");
    assert!(cache.read().text().starts_with("invalidate"));
}

/// Returns a client that waits for the list `{low}queue`.
pub(super) async fn blocked(proxy: &str) -> Client {
    let mut client = Client::connect(proxy);
    client.send(&["BLPOP", "{low}queue", "0"]);
    let mut observer = Client::connect(proxy);
    let mut blocks = || {
        observer
            .text(&["INFO", "proxy"])
            .contains("blocked_clients:1")
    };
    until("the client blocks", async || blocks()).await;
    client
}
