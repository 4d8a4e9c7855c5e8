//! A copy keeps all that its keys hold, or stops before it changes anything.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use codis_bed::need;
use codis_bed::operator::{admin, commands, refused, run, until_served_by};
use codis_bed::plain::{Server, Text as _, free_port};
use codis_core::slot::SlotId;

use super::moves::groups_of;
use super::versions::start;
use crate::tool::stdout;

/// Builds the module of the tests in `folder`, and returns its path.
pub(crate) fn module(folder: &Path, flags: &[&str]) -> String {
    let module = folder.join("module.so").display().to_string();
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/backup/module.c");
    let mut compiler = Command::new(need::program("cc"));
    compiler.args(["-shared", "-fPIC", source, "-o", &module]);
    stdout(&compiler.args(flags).output().unwrap());
    module
}

/// Copies the key `k` of one `source` by a migration, and that of another one by an import. Each is
/// refused for `cause` first, and continues by its advice. Returns the two targets.
async fn copy_by_advice(
    source: impl Fn() -> Server,
    target: impl Fn() -> Server,
    cause: &str,
) -> [Server; 2] {
    let (sources, targets) = ([source(), source()], [target(), target()]);
    let is_empty = |server: &Server| server.run(&["DBSIZE"]).as_int() == Some(0);
    let product = groups_of(&[&sources[0], &targets[0]]).start().await;
    let (board, slot) = (&product.board, SlotId::of_key(b"k").get());
    let line = format!("codis-admin slots move {slot} --to 2 --wait");
    let message = refused(board, &line, cause);
    assert!(is_empty(&targets[0]));
    refused(board, "codis-admin slots accept all", "no migration stops");
    run(
        board,
        commands(&message, "codis-admin slots accept")[0],
        &[],
    );
    until_served_by(board, slot, 2).await;

    let product = groups_of(&[&targets[1]]).start().await;
    let line = format!("codis-admin import run {} --cut-over", sources[1].addr());
    let message = refused(&product.board, &line, cause);
    assert!(is_empty(&targets[1]));
    let flag = commands(&message, "--accept")[0];
    run(&product.board, &format!("{line} {flag}"), &[]);
    targets
}

fn after(server: Server, command: &[&str]) -> Server {
    server.run(command);
    server
}

#[codis_bed::test(flavor = "multi_thread")]
async fn keys_of_an_unknown_module_and_series_with_rules_need_consent() {
    for (flags, cause, kind) in [
        (
            &[][..],
            "the key k of database 0 has the type emptymark",
            "emptymark",
        ),
        (
            &["-DSERIES"],
            "the key k of database 0 is a time series",
            "TSDB-TYPE",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let module = module(folder.path(), flags);
        let server = || Server::start(&["--loadmodule", &module]);
        let source = || after(server(), &["MARK", "k"]);
        for target in copy_by_advice(source, server, cause).await {
            assert_eq!(target.run(&["TYPE", "k"]).text(), kind);
        }
    }
}

/// The server is Debian's, with another text for its version.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_later_version_needs_consent_and_is_copied_as_dumps() {
    let info = Server::start(&[]).run(&["INFO", "server"]).text();
    let version = info
        .lines()
        .find_map(|it| it.strip_prefix("redis_version:"));
    let version = format!("{}\0", version.unwrap());
    let mut bytes = std::fs::read(need::program("redis-server")).unwrap();
    let at = (bytes.windows(version.len())).position(|it| it == version.as_bytes());
    bytes[at.unwrap()] = b'9';
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("redis-server");
    std::fs::write(&program, bytes).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let server = || Server::start_program(&program, free_port(), &[]);
    let fill = "for i = 1, 50000 do redis.call('SADD', 'k', 'member' .. i) end";
    let source = || after(server(), &["EVAL", fill, "0"]);
    for target in copy_by_advice(source, server, "does not know").await {
        assert_eq!(target.run(&["SCARD", "k"]).as_int(), Some(50_000));
        let stats = target.run(&["INFO", "commandstats"]).text();
        assert!(!stats.contains("cmdstat_sadd"), "{stats}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_element_that_would_crash_the_target_is_refused_or_rebuilt() {
    let element = "x".repeat(16_378);
    let source = || after(Server::start(&[]), &["RPUSH", "k", &element]);
    for target in copy_by_advice(source, || start("redis-8"), "crashes Redis 8.8").await {
        assert_eq!(target.run(&["RPOP", "k"]).text(), element);
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_key_that_an_older_target_cannot_store_stops_an_import_before_its_first_write() {
    let (source, target) = (start("redis-8"), Server::start(&[]));
    let product = groups_of(&[&target]).start().await;
    source.run(&[
        "EVAL",
        "for i = 1, 900 do redis.call('HSET', i, 'f', i) end",
        "0",
    ]);
    source.run(&["HEXPIRE", "450", "900", "FIELDS", "1", "f"]);
    let line = format!("codis-admin import run {} --cut-over", source.addr());
    let message = refused(&product.board, &line, "has hash fields with a TTL");
    assert!(message.contains("nothing was changed"), "{message}");
    assert_eq!(target.run(&["DBSIZE"]).as_int(), Some(0));
}

/// The source fails its first copy, and gets the key before the second one follows it.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_caveat_that_arises_between_two_tries_stops_an_import() {
    let folder = tempfile::tempdir().unwrap();
    let module = module(folder.path(), &["-DSERIES"]);
    let [source, target] = [(); 2].map(|()| Server::start(&["--loadmodule", &module]));
    let product = groups_of(&[&target]).start().await;
    let mut import = super::attended(&product.board, &source);
    let mut client = source.client();
    for command in ["MULTI", "CLIENT KILL TYPE replica", "MARK k", "EXEC"] {
        client.run(&Vec::from_iter(command.split(' ')));
    }
    import.prints("--accept compaction-rules");
    assert_eq!(import.finish().0.code(), Some(1));
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_source_takes_no_write_until_the_operator_reopens_it() {
    let (source, target) = (
        Server::start(&["--slowlog-log-slower-than", "0"]),
        Server::start(&[]),
    );
    let product = groups_of(&[&target]).start().await;
    let line = format!("import run {} --cut-over", source.addr());
    let printed = admin(&product.board, &line);
    let log = source.run(&["SLOWLOG", "GET", "-1"]).text();
    assert!(log.contains("1000000000000"), "{log}");
    let mut client = source.client();
    client.send(&["SET", "late", "1"]);
    assert!(client.is_silent_for(codis_bed::import::SILENT));
    let reopen = commands(&printed, "redis-cli")[0].lines().next().unwrap();
    run(&product.board, reopen, &[]);
    assert_eq!(client.read().text(), "OK");
}
