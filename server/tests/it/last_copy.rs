//! Starts that could destroy the last copy of the data.

use std::fs;

use codis_bed::process::neighbour;
use codis_bed::redis::call;
use codis_bed::wait::until;
use codis_core::identity::Binding;
use redis::Value;

use super::bed::{GROUP, Group, Kind, Sentinel, Server};

/// A group with one key on both disks, whose sentinels have stored that the replica is in sync.
async fn saved_group() -> Group {
    let group = Group::start(Kind::Ours).await;
    group.servers[0].call("SET k v").await;
    for server in &group.servers {
        let has_key = async || server.call("DBSIZE").await == Value::Int(1);
        until("the key has arrived", has_key).await;
        server.save().await;
    }
    for sentinel in &group.sentinels {
        let set = ["SENTINEL", "SET", GROUP, "master-wait-milliseconds", "500"];
        call(&sentinel.addr(), &set).await.unwrap();
        let is_stored = async || sentinel.config().contains("replica-lag");
        until("the lag is stored", is_stored).await;
    }
    group
}

#[codis_bed::test]
async fn a_master_that_lost_its_disk_in_a_power_cut_returns_as_a_replica() {
    let mut group = saved_group().await;
    group.sentinels.iter_mut().for_each(Sentinel::kill);
    group.servers.iter_mut().for_each(Server::kill);
    let [master, replica] = &mut group.servers;
    fs::remove_dir_all(master.dir.path().join("state")).unwrap();
    master.set("CODIS_SENTINEL_WAIT", "0");
    master.launch();
    until("it waits", async || master.log().contains("has no data")).await;
    group.sentinels.iter_mut().for_each(Sentinel::run);
    replica.launch();
    assert_eq!(master.first_role().await, "slave", "{}", master.log());
    until("it is in sync", async || master.is_in_sync().await).await;
    assert_eq!(master.call("DBSIZE").await, Value::Int(1));
}

/// Empties the disk of the master, starts it, and waits until it refuses to open because of the
/// replica.
async fn empty_master_waits(group: &mut Group) {
    let [master, replica] = &mut group.servers;
    master.kill();
    fs::remove_dir_all(master.dir.path().join("state")).unwrap();
    master.launch();
    let reason = format!("codis_server::ask: {} ", replica.addr());
    until(&reason, async || master.log().contains(&reason)).await;
}

#[codis_bed::test]
async fn an_empty_master_waits_for_a_replica_when_the_sentinels_monitor_nothing() {
    let mut group = saved_group().await;
    for sentinel in &group.sentinels {
        let remove = ["SENTINEL", "REMOVE", GROUP];
        call(&sentinel.addr(), &remove).await.unwrap();
    }
    // As behind address translation, the announced address is none of this host.
    group.servers[0].edit("replica-announce-ip 198.51.100.1\n");
    empty_master_waits(&mut group).await;
    assert_eq!(group.servers[1].call("DBSIZE").await, Value::Int(1));

    let master = &mut group.servers[0];
    master.kill();
    let _taken = std::net::TcpListener::bind(master.addr()).unwrap();
    master.launch();
    let reason = "cannot listen for replicas";
    until(reason, async || master.log().contains(reason)).await;
}

#[codis_bed::test]
async fn an_empty_master_waits_for_a_replica_that_only_the_record_has() {
    let mut group = saved_group().await;
    group.servers[1].kill();
    let servers = group.servers.each_ref().map(Server::addr).join(",");
    until("the master has lost its replica", async || {
        let info = group.servers[0].call("INFO replication").await;
        format!("{info:?}").contains("connected_slaves:0")
    })
    .await;
    for sentinel in &group.sentinels {
        let reset = ["SENTINEL", "RESET", GROUP];
        call(&sentinel.addr(), &reset).await.unwrap();
        let set = ["SENTINEL", "SET", GROUP, "product-servers", &servers];
        call(&sentinel.addr(), &set).await.unwrap();
    }
    empty_master_waits(&mut group).await;
    let [master, replica] = &mut group.servers;
    replica.launch();
    assert_eq!(master.first_role().await, "slave", "{}", master.log());
    assert_eq!(replica.call("DBSIZE").await, Value::Int(1));
}

#[codis_bed::test]
async fn a_master_that_loads_for_long_is_replaced() {
    let mut group = saved_group().await;
    for sentinel in &group.sentinels {
        let addr = sentinel.addr();
        // Its restart alone is no reason for a failover.
        let set = [
            "SENTINEL",
            "SET",
            GROUP,
            "down-after-milliseconds",
            "100000",
        ];
        call(&addr, &set).await.unwrap();
    }
    let [master, replica] = &mut group.servers;
    let fill = "for i = 1, 20000 do redis.call('SET', 'key' .. i, i) end";
    call(&master.addr(), &["EVAL", fill, "0"]).await.unwrap();
    let has_all = async || replica.call("DBSIZE").await == Value::Int(20_001);
    until("the keys have arrived", has_all).await;
    master.save().await;
    master.edit("key-load-delay 20000\nloading-process-events-interval-bytes 1024\n");
    master.kill();
    master.launch();
    until("it is replaced", async || replica.role().await == "master").await;
}

/// The master has all keys, but a power cut has left it with an older value.
#[codis_bed::test]
async fn a_restarted_master_yields_to_a_replica_that_acknowledged_its_writes() {
    let mut group = saved_group().await;
    for sentinel in &group.sentinels {
        let addr = sentinel.addr();
        let set = ["SENTINEL", "SET", GROUP, "write-ack-replicas", "1"];
        call(&addr, &set).await.unwrap();
    }
    let [master, replica] = &mut group.servers;
    master.call("SET k newer").await;
    let newer = Value::BulkString(b"newer".to_vec());
    until("it has arrived", async || {
        replica.call("GET k").await == newer
    })
    .await;
    master.kill();
    assert_eq!(master.start().await, "slave", "{}", master.log());
    assert_eq!(replica.call("GET k").await, newer);
}

#[codis_bed::test]
async fn the_files_of_a_replaced_master_are_set_aside() {
    let mut group = saved_group().await;
    let state = group.servers[0].dir.path().join("state");
    let saved = fs::read(state.join("dump.rdb")).unwrap();
    group.fail_over().await;
    group.servers[1].call("SET other v").await;
    let old = &mut group.servers[0];
    for _ in 0..2 {
        assert_eq!(old.start().await, "slave");
        until("it is in sync", async || old.is_in_sync().await).await;
        old.save().await;
        old.kill();
    }
    assert_eq!(fs::read(state.join("set-aside/1/dump.rdb")).unwrap(), saved);
}

#[codis_bed::test]
async fn the_files_of_a_master_that_is_demoted_while_it_runs_are_set_aside() {
    let group = saved_group().await;
    let [old, new] = &group.servers;
    let state = old.dir.path().join("state");
    let saved = fs::read(state.join("dump.rdb")).unwrap();
    let has_saved = |path| fs::read(state.join(path)).is_ok_and(|bytes| bytes == saved);
    until("they are held", async || {
        has_saved(".master-files/dump.rdb")
    })
    .await;
    let set = ["SENTINEL", "FAILOVER", GROUP];
    call(&group.sentinels[0].addr(), &set).await.unwrap();
    until("it is in sync", async || old.is_in_sync().await).await;
    new.call("SET other v").await;
    old.save().await;
    until("they are kept", async || has_saved("set-aside/1/dump.rdb")).await;
}

/// The files that a server writes without any key are no data.
#[codis_bed::test]
async fn the_command_in_the_log_opens_an_empty_master_once() {
    for settings in ["appendonly yes\n", ""] {
        let mut server = Server::new(settings);
        server.start().await;
        server.save().await;
        server.kill();
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        server.set("CODIS_SENTINELS", silent.local_addr().unwrap());
        server.set("CODIS_SENTINEL_WAIT", "0");
        server.launch();
        let permit = server.dir.path().join("state/start-empty");
        let advice = format!("run: touch {}", permit.display());
        until("it advises", async || server.log().contains(&advice)).await;
        fs::write(&permit, "").unwrap();
        assert_eq!(server.first_role().await, "master");
        assert!(!permit.exists());
    }
}

#[codis_bed::test]
async fn an_append_only_file_with_an_unwritten_end_is_loaded() {
    let mut server = Server::new("appendonly yes\n");
    server.start().await;
    server.call("SET k v").await;
    server.kill();
    let name = "state/appendonlydir/appendonly.aof.1.incr.aof";
    let path = server.dir.path().join(name);
    let mut bytes = fs::read(&path).unwrap();
    bytes.extend(b"*3\r\n$3\r\nSE".iter().chain(&[0; 5000]));
    fs::write(&path, bytes).unwrap();
    server.start().await;
    let addr = server.addr();
    until("the key is loaded", async || {
        call(&addr, &["DBSIZE"]).await.ok() == Some(Value::Int(1))
    })
    .await;
    assert!(server.log().contains("last 5010 bytes"), "{}", server.log());
}

/// Returns the append-only file that a server writes to.
fn last_log(server: &Server) -> std::path::PathBuf {
    let files = fs::read_dir(server.dir.path().join("state/appendonlydir")).unwrap();
    let files = files.map(|it| it.unwrap().path());
    let logs = files.filter(|it| it.to_string_lossy().ends_with(".incr.aof"));
    logs.max().unwrap()
}

/// A group with an in-sync set and the keys `old` and `new` in both append-only files. Also returns
/// the size of the master's file before `new`.
async fn appended_group() -> (Group, u64) {
    let mut group = Group::start(Kind::Ours).await;
    for server in &mut group.servers {
        server
            .call("CONFIG SET appendonly yes appendfsync always")
            .await;
        let is_written = async || {
            let info = format!("{:?}", server.call("INFO persistence").await);
            info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
        };
        until("the first file is written", is_written).await;
        server.edit("appendonly yes\n");
    }
    let [master, replica] = &group.servers;
    master.call("SET old v").await;
    let size = fs::metadata(last_log(master)).unwrap().len();
    master.call("SET new v").await;
    let has_both = async || replica.call("DBSIZE").await == Value::Int(2);
    until("the keys have arrived", has_both).await;
    for sentinel in &group.sentinels {
        let options = "master-wait-milliseconds 500 lease-milliseconds 500 write-ack-sync yes";
        let words = format!("SENTINEL SET {GROUP} {options}");
        call(&sentinel.addr(), &Vec::from_iter(words.split(' ')))
            .await
            .unwrap();
    }
    for sentinel in &group.sentinels {
        let has_member = async || {
            let record = call(&sentinel.addr(), &["SENTINEL", "TOPOLOGY", GROUP]).await;
            let record = format!("{record:?}").replace('\\', "");
            record.contains(&format!("\"in_sync\":[\"{}\"]", replica.addr()))
        };
        until("the replica is a member", has_member).await;
    }
    (group, size)
}

fn cut_log(server: &Server, size: u64) {
    let file = fs::File::options().write(true).open(last_log(server));
    file.unwrap().set_len(size).unwrap();
}

async fn until_both_have_both_keys(group: &Group) {
    let [old, new] = &group.servers;
    until("the roles have changed", async || {
        call(&old.addr(), &["PING"]).await.is_ok() && old.is_in_sync().await
    })
    .await;
    assert_eq!(new.role().await, "master");
    assert_eq!(old.call("EXISTS old new").await, Value::Int(2));
}

#[codis_bed::test]
async fn a_master_without_sentinels_waits_for_a_replica_that_has_kept_running() {
    let (mut group, size) = appended_group().await;
    for sentinel in &mut group.sentinels {
        call(&sentinel.addr(), &["SENTINEL", "FLUSHCONFIG"])
            .await
            .unwrap();
        sentinel.kill();
    }
    let master = &mut group.servers[0];
    master.kill();
    cut_log(master, size);
    master.set("CODIS_SENTINEL_WAIT", "0");
    master.launch();
    until("it waits", async || master.log().contains("To open anyway")).await;
    group.sentinels.iter_mut().for_each(Sentinel::run);
    until_both_have_both_keys(&group).await;
}

#[codis_bed::test]
async fn the_better_file_wins_when_both_servers_crash() {
    let (mut group, size) = appended_group().await;
    group.servers.iter_mut().rev().for_each(Server::kill);
    cut_log(&group.servers[0], size);
    group.servers.iter_mut().for_each(Server::launch);
    until_both_have_both_keys(&group).await;
}

#[codis_bed::test]
async fn a_parked_replica_follows_a_master_that_has_lost_nothing() {
    let (mut group, _) = appended_group().await;
    group.servers.iter_mut().rev().for_each(Server::kill);
    group.servers.iter_mut().for_each(Server::launch);
    let [master, replica] = &group.servers;
    assert_eq!(replica.first_role().await, "slave");
    assert!(
        replica.log().contains("compared the two"),
        "{}",
        replica.log()
    );
    until("it is in sync", async || replica.is_in_sync().await).await;
    assert_eq!(master.call("EXISTS old new").await, Value::Int(2));
}

#[codis_bed::test]
async fn a_running_replica_keeps_the_files_that_another_stream_replaces() {
    let (mut group, size) = appended_group().await;
    group.sentinels.iter_mut().for_each(Sentinel::kill);
    let [master, replica] = &mut group.servers;
    let state = replica.dir.path().join("state");
    let held = state
        .join(".master-files/appendonlydir")
        .join(last_log(replica).file_name().unwrap());
    // The companion reads the settings of the start.
    replica.kill();
    replica.set("CODIS_SENTINEL_WAIT", "0");
    replica.launch();
    replica.first_role().await;
    until("it is in sync", async || replica.is_in_sync().await).await;
    let is_held = async || {
        held.with_file_name(last_log(replica).file_name().unwrap())
            .exists()
            && !format!("{:?}", replica.call("INFO persistence").await)
                .contains("aof_rewrite_in_progress:1")
    };
    until("its files are held", is_held).await;
    master.kill();
    cut_log(master, size);
    master.set("CODIS_SENTINELS", "");
    master.launch();
    let kept = "the files that this server had as replica are kept in";
    until("they are set aside", async || replica.log().contains(kept)).await;
    assert_eq!(replica.call("DBSIZE").await, Value::Int(1));
}

#[codis_bed::test]
async fn a_master_waits_for_a_running_replica_while_no_sentinel_knows_the_set() {
    let (mut group, size) = appended_group().await;
    group.sentinels.iter_mut().for_each(Sentinel::kill);
    let master = &mut group.servers[0];
    master.kill();
    cut_log(master, size);
    let program = neighbour("codis-sentinel");
    let new = [(); 3].map(|()| Sentinel::start(&program, master, 2, ""));
    for sentinel in &new {
        let options = "down-after-milliseconds 900000 lease-milliseconds 500 write-ack-sync yes";
        let words = format!("SENTINEL SET {GROUP} {options}");
        let words = Vec::from_iter(words.split(' '));
        let is_up = async || call(&sentinel.addr(), &["PING"]).await.is_ok();
        until("it answers", is_up).await;
        call(&sentinel.addr(), &words).await.unwrap();
        let has_noticed = async || {
            let record = call(&sentinel.addr(), &["SENTINEL", "TOPOLOGY", GROUP]).await;
            format!("{record:?}").contains(codis_core::topology::SET_UNKNOWN)
        };
        until("it reports that it lacks the set", has_noticed).await;
    }
    master.set(
        "CODIS_SENTINELS",
        new.each_ref().map(Sentinel::addr).join(","),
    );
    master.launch();
    let reason = "too few sentinels know the in-sync set";
    until(reason, async || master.log().contains(reason)).await;
    let log = master.log();
    assert_eq!(group.servers[1].call("DBSIZE").await, Value::Int(2));

    let (_, permit) = log.split_once("run: touch ").unwrap();
    fs::write(permit.lines().next().unwrap(), "").unwrap();
    assert_eq!(group.servers[0].first_role().await, "master");
}

#[codis_bed::test]
async fn an_old_copy_of_the_files_is_reported_although_it_is_larger() {
    let (mut group, _) = appended_group().await;
    group.servers[1].kill();
    for sentinel in &group.sentinels {
        let has_left = async || sentinel.log().contains("-in-sync");
        until("the set is empty", has_left).await;
    }
    let master = &mut group.servers[0];
    master.kill();
    let long_ago = std::time::SystemTime::now() - std::time::Duration::from_secs(3600);
    master.start().await;
    let has_noticed = async || group.sentinels[0].log().contains("+reboot master");
    until("the sentinel has seen the files' time", has_noticed).await;
    let master = &mut group.servers[0];
    master.call("SET newer v").await;
    master.kill();
    for file in fs::read_dir(master.dir.path().join("state/appendonlydir")).unwrap() {
        let file = fs::File::options().append(true).open(file.unwrap().path());
        file.unwrap().set_modified(long_ago).unwrap();
    }
    master.launch();
    let is_reported = async || group.sentinels[0].log().contains("s older than before");
    until("the loss is reported", is_reported).await;
}

#[codis_bed::test]
async fn the_better_file_wins_when_the_sentinels_return_after_the_servers() {
    let (mut group, size) = appended_group().await;
    for sentinel in &mut group.sentinels {
        let is_stored = async || sentinel.config().contains("replica-lag");
        until("the lag is stored", is_stored).await;
        call(&sentinel.addr(), &["SENTINEL", "FLUSHCONFIG"])
            .await
            .unwrap();
    }
    group.sentinels.iter_mut().for_each(Sentinel::kill);
    let user = Binding::parse("codis-group:codis-demo:1:0000000000000001").unwrap();
    for server in group.servers.iter_mut().rev() {
        // A dashboard sets this user, which shows that the group has one.
        server.call(&format!("CONFIG SET masteruser {user}")).await;
        // Only a master that does not sync each write can lose its last one.
        server.call("CONFIG SET appendfsync everysec").await;
        server.call("CONFIG REWRITE").await;
        server.kill();
        server.set("CODIS_SENTINEL_WAIT", "0");
    }
    cut_log(&group.servers[0], size);
    assert_eq!(group.servers[0].start().await, "master");
    assert_eq!(group.servers[1].start().await, "slave");
    let log = group.servers[1].log();
    assert!(log.contains("compared the two"), "{log}");
    group.sentinels.iter_mut().for_each(Sentinel::run);
    until_both_have_both_keys(&group).await;
}
