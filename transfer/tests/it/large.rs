//! Large keys move in pieces while they are written.

use std::time::Duration;

use codis_bed::plain::Server;
use codis_bed::process::peer;

use crate::faults::{all, calls, start};
use crate::follow::{compare, of};

/// Copies a server while a client sends the commands of one round after the other.
async fn copy_in_pieces(source: &Server, target: &Server, round: impl Fn(u32) -> Vec<String>) {
    let running = start(source).await;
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

#[tokio::test(flavor = "multi_thread")]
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

#[tokio::test(flavor = "multi_thread")]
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
