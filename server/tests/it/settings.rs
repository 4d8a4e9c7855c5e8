//! Settings of the operator and of the cluster, over restarts, with servers of several versions.

use codis_bed::process::peer;
use codis_core::buffers::{LIMIT_SETTING, Limit, Memory};
use codis_core::server_settings::{NOTE_SETTING, REPLICA_LIMIT, reported};

use super::bed::Server;

async fn restart(server: &mut Server) -> String {
    server.kill();
    server.start().await
}

async fn settings_outlive_a_restart(program: &str) {
    let mut master = Server::new("");
    master.set("CODIS_SERVER_PROGRAM", program);
    master.start().await;
    let follow = format!("replicaof 127.0.0.1 {}\n", master.port);
    let mut server = Server::new(&format!("{follow}maxmemory 1mb\nreplica-priority 7\n"));
    server.set("CODIS_SERVER_PROGRAM", program);
    assert_eq!(server.start().await, "slave");
    // What sentinels and dashboards do, and an operator for the moment.
    server.call("REPLICAOF NO ONE").await;
    server.call("CONFIG SET slave-priority 100").await;
    server.call("CONFIG SET masterauth secret").await;
    server.call("CONFIG SET maxmemory 5000000").await;
    server.call("CONFIG REWRITE").await;
    assert_eq!(restart(&mut server).await, "master", "{program}");
    assert_eq!(server.setting("slave-priority").await, "100");
    assert_eq!(server.setting("masterauth").await, "secret");
    assert_eq!(server.setting("maxmemory").await, "1048576");
    // The operator's later word counts, save for the role.
    server.call("CONFIG REWRITE").await;
    server.edit(&format!(
        "{follow}maxmemory 2mb\nreplica-priority 8\nmasterauth other\n"
    ));
    assert_eq!(restart(&mut server).await, "master", "{program}");
    assert_eq!(server.setting("slave-priority").await, "8");
    assert_eq!(server.setting("masterauth").await, "other");
    assert_eq!(server.setting("maxmemory").await, "2097152");
    server
        .call(&format!("SLAVEOF 127.0.0.1 {}", master.port))
        .await;
    server.call("CONFIG REWRITE").await;
    assert_eq!(restart(&mut server).await, "slave", "{program}");
    let data = server.setting("dir").await;
    assert!(data.ends_with("/state"), "{data}");
}

#[codis_bed::test]
async fn settings_outlive_a_restart_of_this_redis() {
    settings_outlive_a_restart("redis-server").await;
}

#[codis_bed::test]
async fn settings_outlive_a_restart_of_redis_6_2_and_valkey() {
    for program in ["redis-6.2", "valkey-9"] {
        if let Some(program) = peer(program) {
            settings_outlive_a_restart(&program.to_string_lossy()).await;
        }
    }
}

/// Redis alone refuses such a file.
#[codis_bed::test]
async fn a_file_with_a_byte_order_mark_starts_a_server() {
    let mut server = Server::new("maxmemory 3mb\r\n");
    let text = std::fs::read_to_string(server.file()).unwrap();
    std::fs::write(server.file(), format!("\u{feff}{text}")).unwrap();
    assert_eq!(server.start().await, "master");
    assert_eq!(server.setting("maxmemory").await, "3145728");
}

/// The file for operators starts a server, and its address is the one that sentinels list.
#[codis_bed::test]
async fn the_shipped_file_starts_a_server() {
    let mut server = Server::new("");
    let shipped = include_str!("../../../conf/server.conf");
    let port = server.port;
    let text = shipped.replace("\nport 6379\n", &format!("\nport {port}\n"));
    assert_ne!(text, shipped);
    std::fs::write(server.file(), text).unwrap();
    assert_eq!(server.start().await, "master", "{}", server.log());
    assert_eq!(server.setting("appendonly").await, "yes");
}

#[codis_bed::test]
async fn the_limit_of_replicas_follows_the_memory_unless_the_file_has_one() {
    for (line, is_chosen) in [
        ("", true),
        ("client-output-buffer-limit replica 256mb 64mb 60", true),
        (
            "client-output-buffer-limit pubsub 0 0 0 SLAVE 5mb 0 0",
            false,
        ),
    ] {
        let mut server = Server::new(line);
        server.start().await;
        let limits = server.setting(LIMIT_SETTING).await;
        let limit = Limit::parse(&reported(REPLICA_LIMIT, &limits).unwrap()).unwrap();
        let memory = Memory::read(&server.setting(NOTE_SETTING).await).unwrap();
        assert_eq!(limit.is_chosen(), is_chosen, "{limits}");
        assert!(limit.hard < memory.available / 4, "{limits}, {memory:?}");
    }
}
