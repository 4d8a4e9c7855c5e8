//! Large keys move in pieces while they are written.

use std::time::{Duration, Instant};

use codis_bed::plain::{Server, Text as _};
use codis_bed::process::peer;
use codis_core::resp::Value;
use codis_transfer::{Limits, Names, Pace};

use crate::faults::{all, calls, start};
use crate::follow::{Running, compare, of};

async fn start_with(source: &Server, limits: Limits) -> Running {
    Running::paced(
        source,
        None,
        &Names::new("test", "1"),
        Pace::new(move || limits),
    )
    .await
}

/// Copies a server while a client sends the commands of one round after the other.
async fn copy_in_pieces(source: &Server, target: &Server, round: impl Fn(u32) -> Vec<String>) {
    // The pause lets the client write between any two pieces.
    let pause = Duration::from_millis(2);
    let running = start_with(
        source,
        Limits {
            pause,
            ..Limits::default()
        },
    )
    .await;
    let mut client = source.client();
    let writing = async {
        for command in (1..).flat_map(round) {
            let reply = client.run(&command.split(' ').collect::<Vec<_>>());
            assert_eq!(reply.as_error(), None, "{command}");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = running.copy(target, all()) => {}
        () = writing => {}
    }
    running.complete(all()).await;
    assert_eq!(calls(source, "dump"), 0);
    compare(source, target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_list_is_pushed_popped_and_trimmed_meanwhile() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let fill = "for i = 1, 100000 do redis.call('RPUSH', 'queue', 'job' .. i) end";
    source.run(&["EVAL", fill, "0"]);
    source.run(&["EXPIRE", "queue", "5000"]);
    let round = |n| {
        vec![
            format!("LPUSH queue a{n} b{n} c{n}"),
            "BRPOP queue 1".to_owned(),
            "LPOP queue 4".to_owned(),
            format!("RPUSH queue d{n} e{n} f{n}"),
            "RPOPLPUSH queue queue".to_owned(),
            "LTRIM queue 2 -2".to_owned(),
        ]
    };
    copy_in_pieces(&source, &target, round).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn collections_are_scanned_once_however_often_they_are_written() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let fill = "for i = 1, 20000 do
        redis.call('HSET', 'counts', i, i)
        redis.call('ZADD', 'scores', i, i)
        redis.call('ZADD', 'window', i, i)
    end";
    source.run(&["EVAL", fill, "0"]);
    let round = |n: u32| {
        let (one, other) = (n * 7919 % 21_000, n * 31 % 500);
        vec![
            format!("HINCRBY counts {one} 3"),
            format!("HINCRBYFLOAT counts {other} 2"),
            format!("HDEL counts {n}"),
            format!("ZINCRBY scores 1.5 {one}"),
            format!("ZADD scores GT 9000 {one} 9000 {other}"),
            format!("ZADD window {} {one}", 20_000 + n),
            format!("ZREMRANGEBYSCORE window 0 {n}"),
        ]
    };
    copy_in_pieces(&source, &target, round).await;
    assert_eq!(calls(&target, "del"), 3);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn fields_of_a_hash_keep_their_ttls() {
    let Some(program) = peer("valkey-9") else {
        return;
    };
    let [source, target] =
        [(); 2].map(|()| of(program.clone(), &["--enable-debug-command", "yes"]));
    let fill = "for i = 1, 20000 do
        redis.call('HSET', 'h', i, 'value' .. i)
        if i % 2 == 0 then redis.call('HEXPIRE', 'h', 5500, 'FIELDS', 1, i) end
    end";
    source.run(&["EVAL", fill, "0"]);
    let round = |n| {
        vec![
            format!("HPERSIST h FIELDS 1 {}", 4 * n),
            format!("HEXPIRE h 7500 FIELDS 1 {}", 4 * n + 1),
            format!("HSET h {} new", 4 * n + 2),
            format!("HSETEX h EX 9500 FIELDS 1 {} new", 4 * n + 3),
        ]
    };
    copy_in_pieces(&source, &target, round).await;
    let thousands_of_seconds = "local all = {}
        for i = 1, 20000 do
            all[i] = math.floor(redis.call('HTTL', 'h', 'FIELDS', 1, i)[1] / 1000)
        end
        return all";
    let [here, there] = [source, target].map(|it| it.run(&["EVAL", thousands_of_seconds, "0"]));
    assert_eq!(here.as_array().unwrap().len(), 20_000);
    assert!(here == there);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_string_is_changed_and_extended_meanwhile() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let fill = "for i = 1, 2000 do redis.call('APPEND', 's', redis.sha1hex(i):rep(100)) end";
    source.run(&["EVAL", fill, "0"]);
    source.run(&["EXPIRE", "s", "5000"]);
    // A field across the end of each piece.
    let field = |piece: u32| format!(" INCRBY i64 {} 99999999999", (piece << 20) - 20);
    let fields: String = (1..60).map(field).collect();
    let round = |n: u32| {
        let at = n.wrapping_mul(2_654_435_761) % 8_000_000;
        vec![
            format!("SETBIT s {} 1", at * 8),
            format!("SETRANGE s {} written{n}", at / 2),
            format!("APPEND s more{n}"),
            format!("BITFIELD s{fields}"),
        ]
    };
    copy_in_pieces(&source, &target, round).await;
    assert_eq!(calls(&source, "mget"), 0);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_limit_of_bytes_holds_within_a_key() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    source.run(&["SETRANGE", "s", "2000000", "end"]);
    let bytes = 1_000_000;
    let running = start_with(
        &source,
        Limits {
            bytes,
            ..Limits::default()
        },
    )
    .await;
    let begun = Instant::now();
    running.copy(&target, all()).await;
    assert!(begun.elapsed() > Duration::from_millis(1500));
}

/// A stream with two groups. Some of the pending entries are trimmed or deleted.
fn fill_stream(server: &Server) {
    let fill = "for i = 1, 20000 do redis.call('XADD', 'x', i .. '-1', 'f', redis.sha1hex(i)) end";
    server.run(&["EVAL", fill, "0"]);
    for command in [
        "XGROUP CREATE x slow 0",
        "XREADGROUP GROUP slow dead COUNT 3000 STREAMS x >",
        "XGROUP CREATE x fast $",
        "XGROUP CREATECONSUMER x fast idle",
        "XTRIM x MINID 700",
        "XDEL x 2000-1 9000-1",
        "EXPIRE x 5000",
    ] {
        let reply = server.run(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(reply.as_error(), None, "{command}");
    }
}

/// Some columns of the rows of a reply.
fn columns(server: &Server, command: &str, wanted: &[usize]) -> Vec<Vec<Value>> {
    let rows = server.run(&command.split(' ').collect::<Vec<_>>());
    let row = |row: &Value| {
        wanted
            .iter()
            .map(|at| row.as_array().unwrap()[*at].clone())
            .collect()
    };
    rows.as_array().unwrap().iter().map(row).collect()
}

async fn copies_a_stream(source: Server, target: Server) {
    fill_stream(&source);
    let round = |n: u32| {
        vec![
            format!("XADD x MINID {} * f {n}", 700 + n.min(1000)),
            format!("XREADGROUP GROUP fast c{} STREAMS x >", n % 3),
            "XREADGROUP GROUP slow alive COUNT 2 STREAMS x >".to_owned(),
            format!("XACK x slow {n}-1 {}-1", 3000 + 2 * n),
            format!("XCLAIM x slow alive 0 {}-1", 2100 + n % 200),
            format!("XDEL x {}-1", 2400 + n * 97),
        ]
    };
    copy_in_pieces(&source, &target, round).await;
    // All but the times.
    for (command, wanted) in [
        ("XINFO GROUPS x", &[1, 3, 5, 7][..]),
        ("XINFO CONSUMERS x fast", &[1, 3]),
        ("XPENDING x fast - + 99999", &[0, 1, 3]),
        ("XPENDING x slow - + 99999", &[0, 1, 3]),
    ] {
        let [here, there] = [&source, &target].map(|it| columns(it, command, wanted));
        assert!(here == there, "{command}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stream_is_written_consumed_and_trimmed_meanwhile() {
    copies_a_stream(Server::start(&[]), Server::start(&[])).await;
    let debugged = ["--enable-debug-command", "yes"];
    for (name, args) in [
        ("redis-6.2", &[][..]),
        ("redis-8", &debugged),
        ("valkey-9", &debugged),
    ] {
        if let Some(program) = peer(name) {
            println!("{name}");
            copies_a_stream(of(program.clone(), args), of(program, args)).await;
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stream_keeps_its_counters_and_the_age_of_its_deliveries() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    fill_stream(&source);
    source.run(&[
        "XCLAIM", "x", "slow", "old", "0", "800-1", "IDLE", "5000000",
    ]);
    source.run(&["XDEL", "x", "20000-1"]);
    start(&source).await.copy(&target, all()).await;
    assert_eq!(calls(&source, "dump"), 0);
    let [here, there] = [&source, &target].map(|it| {
        // The first fields describe the layout in memory.
        let stream = it.run(&["XINFO", "STREAM", "x"]).as_array().unwrap()[6..].to_vec();
        (stream, it.run(&["XINFO", "GROUPS", "x"]))
    });
    assert_eq!(here, there);
    let old = columns(&target, "XPENDING x slow IDLE 5000000 - + 9", &[0]);
    assert_eq!(old, [[Value::bulk("800-1")]]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stream_with_state_that_no_command_reads_is_dumped() {
    let Some(program) = peer("redis-8") else {
        return;
    };
    for command in [
        "XADD x IDMP producer 1 * f v",
        "XNACK x slow FAIL IDS 1 800-1",
    ] {
        let [source, target] = [(); 2].map(|()| of(program.clone(), &[]));
        fill_stream(&source);
        source.run(&command.split(' ').collect::<Vec<_>>());
        start(&source).await.copy(&target, all()).await;
        // The first one tests the format.
        assert_eq!(calls(&target, "restore"), 2, "{command}");
        assert_eq!(
            target.run(&["XLEN", "x"]).text(),
            source.run(&["XLEN", "x"]).text()
        );
    }
}
