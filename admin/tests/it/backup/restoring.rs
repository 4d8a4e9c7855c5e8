//! What clients see during a restore, and what one leaves that is refused or interrupted.

use codis_bed::plain::{Server, Text as _};
use codis_bed::process::Signal;
use codis_bed::product::{Dashboard, until};
use codis_cluster::process::Process;

use super::{Target, admin, product_of, say, server};
use crate::tool::{refusal, stdout};

fn repeat(server: &Server, count: u32, words: &str) {
    let script = format!("for i=1,{count} do redis.call({words}) end");
    assert_eq!(server.run(&["EVAL", &script, "0"]).text(), "(nil)");
}

/// Starts a restore, and suspends it while it has a staged key at this server.
fn suspended(
    target: &Target,
    board: &Dashboard,
    server: &Server,
    flags: &str,
) -> (Process, String) {
    let (mut restore, mut client) = (
        target.spawn(board, &format!("restore --confirm {flags}")),
        server.client(),
    );
    loop {
        assert_eq!(restore.status(), None, "{}", restore.log());
        let staged = client.text(&["KEYS", "codis:tmp:*"]);
        if !staged.is_empty() {
            restore.freeze();
            return (restore, staged);
        }
        std::thread::sleep(std::time::Duration::from_millis(2));
    }
}

async fn succeeds(restore: &mut Process) -> bool {
    restore.thaw();
    until("it has ended", async || restore.status().is_some()).await;
    restore.status().unwrap().success()
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_large_key_is_replaced_in_one_step_whatever_happens_to_the_restore() {
    let (master, other) = (server(), server());
    let product = product_of(&[&master, &other]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    repeat(&master, 300_000, "'RPUSH', 'low', i");
    target.json(board, "create");
    say(&master, "LTRIM low 0 6");
    let state = |server| ["LLEN low", "PTTL low", "DBSIZE"].map(|it| say(server, it));

    let (mut restore, _) = suspended(&target, board, &master, "");
    assert_eq!(state(&master), ["7", "-1", "2"]);
    restore.signal(Signal::TERM);
    assert!(!succeeds(&mut restore).await);
    assert_eq!(say(&master, "KEYS *"), "low");

    let (restore, staged) = suspended(&target, board, &master, "");
    restore.signal(Signal::KILL);
    until("only the log is left", async || {
        target.scratch.read_dir().unwrap().count() == 1
    })
    .await;
    assert!((1..=60).contains(&master.run(&["TTL", &staged]).as_int().unwrap()));
    master.run(&["DEL", &staged]);

    let (mut restore, staged) = suspended(&target, board, &master, "");
    master.run(&["DEL", &staged]);
    assert!(succeeds(&mut restore).await && restore.log().contains("has vanished"));
    assert_eq!(state(&master), ["300000", "-1", "1"]);

    say(&master, "DEL low");
    let (mut restore, _) = suspended(&target, board, &master, "--missing");
    say(&master, "RPUSH low new");
    assert!(succeeds(&mut restore).await);
    assert_eq!(state(&master), ["1", "-1", "1"]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_that_vanishes_without_a_write_at_a_proxy_fails_the_restore() {
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    repeat(&master, 300_000, "'RPUSH', 'low', i");
    say(&master, "SET small 1");
    target.json(board, "create");
    say(&master, "FLUSHALL");
    let (mut restore, mut client) = (target.spawn(board, "restore --confirm"), master.client());
    while client.text(&["DEL", "small"]) == "0" {
        assert_eq!(restore.status(), None);
    }
    assert!(!succeeds(&mut restore).await);
    assert!(restore.log().contains("only 0 writes: small is missing"));
    assert_eq!(target.json(board, "restore --confirm")["keys"], 2);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_restore_that_is_suspended_during_a_migration_leaves_no_stray_key() {
    let (first, second) = (server(), server());
    let product = product_of(&[&first, &second]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    // These are enough for a copy by a snapshot.
    repeat(&first, 40_000, "'SET', '{low}'..i, string.rep('v', 200)");
    repeat(&first, 5000, "'HSET', 'low', i, i");
    target.json(board, "create");
    say(&first, "FLUSHALL");
    let (mut restore, mut client) = (target.spawn(board, "restore --confirm"), first.client());
    while client.text(&["DBSIZE"]) == "0" {
        assert_eq!(restore.status(), None);
    }
    restore.freeze();
    let slot = codis_core::slot::SlotId::of_key(b"low");
    admin(board, &format!("slots move {slot} --to 2 --wait"));
    until("the old keys are deleted", async || {
        say(&first, "DBSIZE") == "0"
    })
    .await;
    assert!(succeeds(&mut restore).await);
    assert_eq!(
        [
            say(&first, "KEYS *"),
            say(&second, "DBSIZE"),
            say(&second, "HLEN low")
        ],
        ["", "40001", "5000"]
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_product_without_room_is_refused_before_the_first_key_and_expired_keys_are_counted() {
    let (first, second, small) = (server(), server(), server());
    let (wide, narrow) = (
        product_of(&[&first, &second]).await,
        product_of(&[&small]).await,
    );
    let (board, target) = (&narrow.board, Target::folder(&wide));
    repeat(&first, 1000, "'SET', '{low}'..i, string.rep('v', 4000)");
    repeat(&second, 1000, "'SET', '{B}'..i, string.rep('v', 4000)");
    let mut follower = target.spawn(&wide.board, "follow");
    target.until_saved(board).await;
    // No server expires a key while writes are paused, so the backup lacks its deletion.
    let mut client = first.client();
    for line in [
        "MULTI",
        "SET low old PX 100",
        "CLIENT PAUSE 600000 WRITE",
        "EXEC",
    ] {
        client.run(&Vec::from_iter(line.split(' ')));
    }
    follower.stop();
    say(&small, "CONFIG SET maxmemory 7mb");
    for line in ["restore", "restore --confirm"] {
        assert!(refusal(&target.run(board, line)).contains("maxmemory"));
    }
    assert_eq!(say(&small, "DBSIZE"), "0");
    say(&small, "CONFIG SET maxmemory 13mb");
    say(&small, "SET low live");
    for line in ["restore", "restore --confirm", "restore --confirm"] {
        let outcome = target.json(board, line);
        assert_eq!([&outcome["keys"], &outcome["expired"]], [2000, 1], "{line}");
    }
    assert_eq!(say(&small, "GET low"), "live");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn large_keys_are_overwritten_without_room_for_all_of_them_twice() {
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, target) = (&product.board, Target::folder(&product));
    repeat(&master, 40, "'SET', i, string.rep('v', 1000000)");
    target.json(board, "create");
    say(&master, "CONFIG SET maxmemory 60mb");
    assert_eq!(target.json(board, "restore --confirm")["keys"], 40);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_temporary_server_gets_the_modules_that_its_error_asks_for() {
    let folder = tempfile::tempdir().unwrap();
    let module = crate::import::caveats::module(folder.path(), &[]);
    let conf = folder.path().join("conf").display().to_string();
    let master = Server::start(&[&super::AT_ONCE[..], &["--loadmodule", &module]].concat());
    let product = product_of(&[&master]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    say(&master, "MARK k");
    target.json(board, "create");
    say(&master, "FLUSHALL");
    let variable = "CODIS_TEMPORARY_SERVER_CONF";
    assert!(refusal(&target.run(board, "restore --confirm")).contains(variable));
    std::fs::write(&conf, format!("\u{feff}loadmodule {module}\r\n")).unwrap();
    target.env.push((variable.to_owned(), conf));
    let restored = target.run(board, "restore --confirm");
    stdout(&restored);
    assert!(crate::tool::stderr(&restored).contains("emptymark of an unknown module"));
    assert_eq!(say(&master, "TYPE k"), "emptymark");
}
