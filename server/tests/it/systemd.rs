//! The program as a unit of systemd runs it.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use codis_bed::process::{Process, free_port};
use codis_bed::redis::info;
use codis_bed::wait::WAIT_MAX;

use super::bed::Server;

/// The start does not time out while sentinels are missing. Then the same process becomes the
/// server, notifies systemd that it is ready, and stops on a signal.
#[codis_bed::test]
async fn the_process_becomes_the_server() {
    let mut server = Server::new("");
    // Only a server with data starts without the sentinels.
    server.start().await;
    server.call("SET k v").await;
    server.save().await;
    server.kill();
    server.edit("supervised no\ndaemonize yes\n");
    let path = server.dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
    server.set("NOTIFY_SOCKET", path.display());
    server.set("CODIS_SENTINELS", format!("127.0.0.1:{}", free_port()));
    server.set("CODIS_SENTINEL_WAIT", "2");
    server.launch();
    let mut told = String::new();
    let mut buffer = [0; 4096];
    while !told.contains("READY=1") {
        let length = socket.recv(&mut buffer).unwrap();
        told += &String::from_utf8_lossy(&buffer[..length]);
        told.push('\n');
    }
    let (waits, _) = told.split_once("READY=1").unwrap();
    assert!(waits.contains("EXTEND_TIMEOUT_USEC=15000000"), "{told}");
    assert!(
        waits.contains("STATUS=0 of 1 sentinels answered, 1 required"),
        "{told}"
    );
    let pid = info(&server.addr(), "process_id").await.unwrap();
    let process = server.process.as_mut().unwrap();
    assert_eq!(pid, process.pid().to_string());
    assert!(process.stop().success());
    let lines = server.log().matches("retrying for").count();
    assert!((1..=3).contains(&lines), "{}", server.log());
}

/// The directory of systemd holds state and data.
#[codis_bed::test]
async fn the_state_is_in_the_directory_of_systemd() {
    let server = Server::new("dir ./\n");
    let state = server.dir.path().join("lib");
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
    command.arg(server.file()).env("STATE_DIRECTORY", &state);
    command
        .env_remove("CODIS_SENTINELS")
        .env_remove("NOTIFY_SOCKET");
    let log = server.dir.path().join("log");
    let _process = Process::start(command, &log);
    assert_eq!(server.first_role().await, "master");
    assert_eq!(server.setting("dir").await, state.to_string_lossy());
    assert!(state.join("redis.conf").is_file());
}
