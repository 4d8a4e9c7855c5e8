//! Two servers that are given one directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use codis_bed::process::{Process, free_port};
use codis_bed::redis::info;
use codis_bed::wait::{eventually, until};

use super::bed::Server;

/// Returns a command that keeps the state in the `dir` of the server's file.
fn without_state_dir(server: &Server) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
    command.arg(server.file()).env_remove("STATE_DIRECTORY");
    command.env_remove("CODIS_SENTINELS");
    command
}

async fn start(server: &mut Server) -> String {
    let log = server.dir.path().join("log");
    server.process = Some(Process::start(without_state_dir(server), &log));
    server.first_role().await
}

async fn refused(command: Command, log: &Path) -> String {
    let mut process = Process::start(command, log);
    assert_eq!(process.ended().await.code(), Some(1));
    process.log()
}

/// Returns a master and its replica, with one `dir` and a snapshot each.
fn pair(dir: &Path) -> [Server; 2] {
    let dir = dir.display();
    let master = Server::new(&format!("dir {dir}\ndbfilename a.rdb\n"));
    let role = format!("replicaof 127.0.0.1 {}", master.port);
    let replica = Server::new(&format!("dir {dir}\ndbfilename b.rdb\n{role}\n"));
    [master, replica]
}

#[codis_bed::test]
async fn a_second_server_does_not_take_the_role_of_the_first() {
    let shared = tempfile::tempdir().unwrap();
    let log = |name: &str| shared.path().join(name);
    let [mut master, mut replica] = pair(shared.path());
    assert_eq!(start(&mut master).await, "master");
    let state = fs::read(shared.path().join("redis.conf")).unwrap();
    let error = refused(without_state_dir(&replica), &log("running")).await;
    assert!(error.contains("a running server keeps its role"), "{error}");

    master.kill();
    let error = refused(without_state_dir(&replica), &log("stopped")).await;
    assert!(error.contains(&format!("port {}", master.port)), "{error}");
    assert!(error.contains("with --state-dir"), "{error}");
    let mut by_options = without_state_dir(&master);
    by_options.args(["--port", &replica.port.to_string(), "--dbfilename", "b.rdb"]);
    let error = refused(by_options, &log("options")).await;
    assert!(error.contains("the role of another server"), "{error}");
    assert_eq!(fs::read(shared.path().join("redis.conf")).unwrap(), state);

    // Both pieces of advice work.
    assert_eq!(start(&mut master).await, "master");
    assert_eq!(replica.start().await, "slave");
    master.kill();
    replica.kill();
    fs::remove_file(shared.path().join("redis.conf")).unwrap();
    assert_eq!(start(&mut replica).await, "slave");
}

#[codis_bed::test]
async fn two_servers_do_not_write_the_same_files() {
    for (lines, setting) in [
        ("appendonly yes", "appendfilename"),
        ("save 60 1", "dbfilename"),
    ] {
        let shared = tempfile::tempdir().unwrap();
        let lines = format!("dir {}\n{lines}\n", shared.path().display());
        let [mut first, mut second] = [(); 2].map(|()| Server::new(&lines));
        first.start().await;
        let mut command = without_state_dir(&second);
        command.arg("--state-dir").arg(shared.path().join("own"));
        let error = refused(command, &shared.path().join("log")).await;
        assert!(
            error.contains(&format!("its own dir or {setting}")),
            "{error}"
        );
        second.edit(&format!("{lines}{setting} second\n"));
        assert_eq!(second.start().await, "master");
    }
}

#[codis_bed::test]
async fn a_server_keeps_its_role_with_a_new_port_or_new_file_names() {
    let mut server = Server::new("");
    server.start().await;
    let role = format!("REPLICAOF 127.0.0.1 {}", free_port());
    server.call(&role).await;
    server.call("CONFIG REWRITE").await;
    server.kill();
    server.port = free_port();
    server.edit("");
    assert_eq!(server.start().await, "slave");
    server.call("CONFIG REWRITE").await;
    server.kill();

    let copy = server.dir.path().join("copy.conf");
    fs::copy(server.file(), &copy).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
    command.arg(copy).args(["--dbfilename", "new.rdb"]);
    command
        .arg("--state-dir")
        .arg(server.dir.path().join("state"));
    let _process = Process::start(command, &server.dir.path().join("log"));
    let addr = server.addr();
    let role = eventually("it answers", || info(&addr, "role")).await;
    assert_eq!(role, "slave");
}

#[codis_bed::test]
async fn servers_with_one_data_directory_keep_the_files_of_each_other() {
    let shared = tempfile::tempdir().unwrap();
    let has = |path: &str| shared.path().join(path).exists();
    let [mut master, mut replica] = pair(shared.path());
    for set in ["set-aside/1", "set-aside/2"] {
        fs::create_dir_all(shared.path().join(set)).unwrap();
        fs::write(shared.path().join(set).join("b.rdb"), "older").unwrap();
    }
    master.start().await;
    master.call("SET k v").await;
    master.save().await;
    until("they are held", async || has(".master-files-a.rdb/a.rdb")).await;
    assert_eq!(replica.start().await, "slave");
    let role = format!("REPLICAOF 127.0.0.1 {}", free_port());
    master.call(&role).await;
    master.call("CONFIG REWRITE").await;
    master.save().await;
    until("they are kept", async || has("set-aside/3/a.rdb")).await;
    assert!(has("set-aside/1/b.rdb") && has("set-aside/2/b.rdb"));
}
