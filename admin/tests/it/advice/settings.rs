//! `server set` on servers that `codis-server-start` runs.

use std::collections::BTreeMap;

use codis_bed::process::local;
use codis_bed::product::{Bed, Product, Redis, Spec, free_port, neighbour, until};
use codis_core::server_settings::{ALLOWED, Kind, argument, parameter, reported};

use super::operator::{admin, flag_after, follow_finding, refused, run};

fn spec(bed: &Bed, name: &str) -> Spec {
    let addr = local(free_port());
    Spec::server_start(neighbour("codis-server-start"), bed.path(name), &addr)
        .state_dir(&bed.path(&format!("{name}/state")))
        .sync_at_once()
        .set("maxmemory", "100mb")
}

pub(super) async fn value(server: &Redis, name: &str) -> String {
    let pair = server.call(&["CONFIG", "GET", name]).await.unwrap();
    let mut pair: Vec<String> = redis::from_redis_value(pair).unwrap();
    pair.pop().unwrap_or_default()
}

async fn until_value(server: &Redis, name: &str, wanted: &str) {
    until(name, async || value(server, name).await == wanted).await;
}

async fn restart(server: &mut Redis, spec: &Spec) {
    server.process.stop();
    *server = Redis::up(spec).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_setting_reaches_every_server_and_outlasts_its_file() {
    let bed = Bed::new();
    let mut board = bed.dashboard().await;
    let specs = ["a", "b", "c"].map(|name| spec(&bed, name));
    let mut servers = [Redis::up(&specs[0]).await, Redis::up(&specs[1]).await];
    board.fill_group(1, &servers).await;
    admin(&board, &format!("group replicate {}", servers[1].addr));
    until("it follows", async || servers[1].follows(&servers[0]).await).await;
    admin(&board, "server set maxmemory 0");
    admin(&board, "server set slowlog-log-slower-than -1 --group 1");
    assert!(admin(&board, "server settings").contains("slowlog-log-slower-than"));
    for server in &servers {
        assert_eq!(value(server, "maxmemory").await, "0");
    }
    let added = [Redis::up(&specs[2]).await];
    board.fill_group(2, &added).await;
    until_value(&added[0], "maxmemory", "0").await;
    assert_eq!(value(&added[0], "slowlog-log-slower-than").await, "10000");

    assert!(admin(&board, "server set slowlog-log-slower-than 7").contains("keeps its own"));
    assert_eq!(value(&added[0], "slowlog-log-slower-than").await, "7");
    servers[0]
        .call(&["CONFIG", "SET", "slowlog-log-slower-than", "5"])
        .await
        .unwrap();
    follow_finding(&board, "setting-differs", &[]).await;
    assert_eq!(value(&servers[0], "slowlog-log-slower-than").await, "-1");
    servers[1].process.stop();
    assert!(admin(&board, "server set hz 33").contains("when it answers again"));
    servers[1] = Redis::up(&specs[1]).await;
    until_value(&servers[1], "hz", "33").await;
    admin(&board, "server unset hz");

    board.process.kill();
    for _ in 0..2 {
        restart(&mut servers[1], &specs[1]).await;
        assert_eq!(value(&servers[1], "maxmemory").await, "0");
        assert_eq!(value(&servers[1], "hz").await, "10");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_limit_below_the_use_needs_force_and_other_names_are_refused() {
    let bed = Bed::new();
    let (board, mut servers) = (bed.dashboard().await, bed.replicated(1).await);
    board.fill_group(1, &servers).await;
    servers[0]
        .call(&["SETRANGE", "k", "9000000", "v"])
        .await
        .unwrap();
    let error = refused(
        &board,
        "codis-admin server set requirepass hush",
        "--allowed",
    );
    assert!(!error.contains("hush") && admin(&board, "server settings --allowed").contains("hz"));
    assert!(
        board
            .refused("server/set/X/0/dir/tmp")
            .await
            .contains("cannot be stored")
    );
    refused(&board, "codis-admin server set hz 501", "from 1 to 500");
    refused(
        &board,
        "codis-admin server set hz 5 --group 9",
        "doesn't exist",
    );
    let command = "codis-admin server set maxmemory 5mb";
    let error = refused(&board, command, "nothing was changed");
    assert_eq!(value(&servers[1], "maxmemory").await, "0");
    run(
        &board,
        &format!("{command} {}", flag_after(&error, "; ")),
        &[],
    );
    assert_eq!(value(&servers[1], "maxmemory").await, "5242880");
    admin(&board, "server set maxmemory 1gb --group 1");
    let unset = "codis-admin server unset maxmemory --group 1";
    let error = refused(&board, unset, "nothing was changed");
    run(
        &board,
        &format!("{unset} {}", flag_after(&error, "; ")),
        &[],
    );
    servers[0].process.kill();
    refused(
        &board,
        "codis-admin server set maxmemory 1gb",
        "does not answer",
    );
}

/// Debian's server is Redis 7.0.
#[codis_bed::test(flavor = "multi_thread")]
async fn the_extreme_values_of_each_setting_are_accepted_or_skipped() {
    let bed = Bed::new();
    let (board, spec) = (bed.dashboard().await, spec(&bed, "a"));
    let mut servers = [Redis::up(&spec).await];
    board.fill_group(1, &servers).await;
    for setting in ALLOWED {
        let values = match setting.kind {
            Kind::Integer(min, _) if setting.name == "maxclients" => vec![min.to_string()],
            Kind::Integer(min, max) => vec![min.to_string(), max.to_string()],
            Kind::Size => vec!["0".to_owned(), i64::MAX.to_string()],
            Kind::Limit => vec![
                format!("{0} {0} {1}", i64::MAX, i32::MAX),
                "0 0 0".to_owned(),
            ],
            Kind::Word(words) => words.iter().map(ToString::to_string).collect(),
        };
        for wanted in values {
            let (name, server) = (setting.name, &servers[0]);
            let is_set = server
                .call(&["CONFIG", "SET", parameter(name), &argument(name, &wanted)])
                .await
                .is_ok();
            assert_eq!(is_set, setting.since <= (7, 0), "{name} {wanted}");
            assert!(
                !is_set || reported(name, &value(server, parameter(name)).await).unwrap() == wanted,
                "{name} {wanted}"
            );
        }
    }
    assert!(admin(&board, "server set set-max-listpack-value 9").contains("skips"));
    board.finding("setting-skipped").await;
    restart(&mut servers[0], &spec).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn sentinels_rely_on_appendfsync_only_while_every_server_has_it() {
    let product = Product::groups(&[1]).start().await;
    let (board, replica) = (&product.board, &product.groups[0][1]);
    let shows = async |wanted: &str| {
        let masters = product.sentinels[0].call(&["SENTINEL", "MASTERS"]).await;
        let masters: Vec<BTreeMap<String, String>> =
            redis::from_redis_value(masters.unwrap()).unwrap();
        masters[0]["servers-fsync-always"] == wanted
    };
    assert!(shows("no").await);
    admin(board, "server set appendfsync always");
    until("it is on", async || shows("yes").await).await;
    let skip = ["CONFIG", "SET", "no-appendfsync-on-rewrite", "yes"];
    replica.call(&skip).await.unwrap();
    until("it is off", async || shows("no").await).await;
    admin(board, "server set no-appendfsync-on-rewrite no");
    until("it is on again", async || shows("yes").await).await;
    admin(board, "server unset appendfsync");
    until("it is off again", async || shows("no").await).await;
}
