//! Opens what a release stored: records on all coordinators, the files of sentinels, the routes of
//! a proxy, an audit log and a dump. The peers that they name do not run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use codis_bed::http;
use codis_bed::process::{Process, Spec, free_port, local, neighbour};
use codis_bed::stores::{Kind, Store};
use codis_bed::wait;
use codis_cluster::query;
use codis_core::addr::Addr;
use codis_core::xauth;
use serde_json::{Value, json};

use super::{RELEASES, recorded};

const PRODUCT: &str = "released";

/// Paths and texts, as a coordinator had them.
fn records(release: &str, store: &str, folder: &Path) -> BTreeMap<String, String> {
    let text = recorded(release, &format!("records-{store}.json"), folder);
    serde_json::from_str(&text).unwrap()
}

/// Writes recorded records into a directory below `folder`, and returns it.
fn directory(release: &str, name: &str, folder: &Path) -> PathBuf {
    let root = folder.join("records");
    for (path, text) in records(release, name, folder) {
        let file = root.join(path.trim_start_matches('/'));
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    root
}

/// A dashboard of today on `store`, once it leads.
async fn dashboard(store: &str, addr: &str, folder: &Path) -> (Process, String) {
    let admin = local(free_port()).to_string();
    let spec = Spec::dashboard(neighbour("codis-dashboard"), folder, PRODUCT, &admin)
        .coordinator(store, addr)
        .set("audit_log", "audit.log");
    (spec.up().await, admin)
}

/// The records that a dashboard shows, in the form of the recorded ones.
async fn shown(admin: &str) -> Value {
    let answer = http::call(admin, "GET", "/topom/stats", "").await.unwrap();
    let stats: Value = serde_json::from_str(&answer.body).unwrap();
    let mut groups = stats["group"]["models"].clone();
    in_sync(&mut groups);
    let slots = stats["slots"].as_array().unwrap().iter();
    let owned: Vec<_> = slots.filter(|slot| slot["group_id"] != 0).collect();
    json!({
        "slots": owned,
        "groups": groups,
        "proxies": stats["proxy"]["models"],
        "sentinels": stats["sentinels"]["model"],
    })
}

/// Removes the flag for proxies that lack a group's newest state: it is constantly recomputed.
fn in_sync(groups: &mut Value) {
    for group in groups.as_array_mut().unwrap() {
        group["out_of_sync"] = Value::Bool(false);
    }
}

/// Starts a dashboard on the records and compares what it shows and keeps.
async fn opens(release: &str, store: &str, addr: &str, folder: &Path) {
    let (_dashboard, admin) = dashboard(store, addr, folder).await;
    let text = recorded(release, &format!("shown-{store}.json"), folder);
    let mut expected: Value = serde_json::from_str(&text).unwrap();
    in_sync(&mut expected["groups"]);
    assert_eq!(shown(&admin).await, expected, "{store}");

    let kept = codis_coordinator::open(store, addr, "").await.unwrap();
    let stored = records(release, store, folder);
    for group in [1, 2] {
        let path = format!("/codis3/{PRODUCT}/ha/group-{group:04}");
        let (_, before) = stored.iter().find(|it| it.0.ends_with(&path)).unwrap();
        let before: Value = serde_json::from_str(before).unwrap();
        let epoch = before["epoch"].as_u64().filter(|it| *it > 0).unwrap();
        let record = kept.read(&path).await.unwrap().unwrap();
        let record: Value = serde_json::from_slice(&record).unwrap();
        assert_eq!(record["epoch"], epoch, "{store}: {record}");
    }
    let leader = format!("/codis3/{PRODUCT}/ha/leader");
    let leader = kept.read(&leader).await.unwrap().unwrap();
    let leader: Value = serde_json::from_slice(&leader).unwrap();
    assert_eq!(leader["term"], 2, "{store}: the next term");
}

#[codis_bed::test]
async fn records_in_a_directory_and_the_audit_log_open() {
    for release in RELEASES {
        let dir = tempfile::tempdir().unwrap();
        let root = directory(release, "filesystem", dir.path());
        let audited = recorded(release, "audit.log", dir.path());
        std::fs::write(dir.path().join("audit.log"), &audited).unwrap();
        opens(release, "filesystem", root.to_str().unwrap(), dir.path()).await;
        let now = std::fs::read_to_string(dir.path().join("audit.log")).unwrap();
        assert!(now.starts_with(&audited), "the log goes on where it was");
    }
}

#[codis_bed::test]
async fn records_in_etcd_open() {
    records_in_a_server_open(Kind::Etcd, "etcd").await;
}

#[codis_bed::test]
async fn records_in_zookeeper_open() {
    records_in_a_server_open(Kind::ZooKeeper, "zookeeper").await;
}

async fn records_in_a_server_open(kind: Kind, name: &str) {
    for release in RELEASES {
        let dir = tempfile::tempdir().unwrap();
        let server = Store::start(kind);
        let store = codis_coordinator::open(name, &server.addr(), "")
            .await
            .unwrap();
        for (path, text) in records(release, name, dir.path()) {
            store.update(&path, text.as_bytes()).await.unwrap();
        }
        opens(release, name, &server.addr(), dir.path()).await;
    }
}

#[codis_bed::test]
async fn files_of_sentinels_open() {
    for release in RELEASES {
        let files = [
            "sentinel.conf",
            "state/sentinel-state.conf",
            "state/sentinel-history.jsonl",
        ];
        sentinel_opens(release, "sentinel-1", &files, &["--state-dir", "state"]).await;
        sentinel_opens(
            release,
            "sentinel-2",
            &["sentinel.conf", "sentinel.conf.history"],
            &[],
        )
        .await;
    }
}

/// Starts a sentinel below `dir` on the files that were recorded in the folder `name`.
async fn sentinel(
    (release, name): (&str, &str),
    files: &[&str],
    flags: &[&str],
    dir: &Path,
) -> (Process, Addr) {
    let folder = dir.join(Path::new(name).file_name().unwrap());
    std::fs::create_dir_all(folder.join("state")).unwrap();
    for file in files {
        let text = recorded(release, &format!("{name}/{file}"), dir);
        std::fs::write(folder.join(file), text).unwrap();
    }
    let addr = Addr::new("127.0.0.1", free_port());
    let mut command = Command::new(neighbour("codis-sentinel"));
    command
        .arg("sentinel.conf")
        .args(flags)
        .current_dir(&folder);
    command.args(["--port", &addr.port().to_string(), "--bind", addr.host()]);
    let process = Process::start(command, &folder.join("output"));
    wait::until("it answers", async || query::pings(&addr).await.is_ok()).await;
    (process, addr)
}

async fn sentinel_opens(release: &str, name: &str, files: &[&str], flags: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let (_sentinel, addr) = sentinel((release, name), files, flags, dir.path()).await;
    let topology = query::topology(&addr).await.unwrap();
    let told: Vec<_> = topology
        .iter()
        .map(|record| {
            (
                record.name.as_str(),
                record.epoch.0,
                record.master.to_string(),
            )
        })
        .collect();
    let masters = ["127.0.77.2:6379", "127.0.77.4:6379"].map(str::to_owned);
    let [first, second] = masters;
    assert_eq!(told, [("released-1", 1, first), ("released-2", 2, second)]);
    let history = query::ask(&addr, &["SENTINEL", "HISTORY"]).await.unwrap();
    let redis::Value::Array(history) = history else {
        panic!("{history:?}");
    };
    assert_eq!(history.len(), 2, "{name}: {history:?}");
}

/// Starts a proxy on recorded routes. Returns it, its address for clients, and its slots.
async fn proxy(release: &str, file: &str, dir: &Path) -> (Process, String, Value) {
    let [admin, addr] = [free_port(), free_port()].map(|port| local(port).to_string());
    std::fs::write(dir.join("proxy.routes"), recorded(release, file, dir)).unwrap();
    let process = Spec::proxy(neighbour("codis-proxy"), dir, PRODUCT, &addr, &admin)
        .set("ha_cache", "proxy.routes")
        .set_flag("ha_cache_alone", true)
        .launch();
    let mut slots = Value::Null;
    wait::until("it serves by its routes", async || {
        let Ok(answer) = http::call(&admin, "GET", "/proxy/slots", "").await else {
            return false;
        };
        slots = serde_json::from_str(&answer.body).unwrap();
        slots[0]["backend_addr"].is_string()
    })
    .await;
    (process, addr, slots)
}

#[codis_bed::test]
async fn routes_of_a_proxy_open() {
    for release in RELEASES {
        let dir = tempfile::tempdir().unwrap();
        let (_proxy, _, slots) = proxy(release, "proxy.routes", dir.path()).await;
        for (slot, master) in [(0, "127.0.77.2:6379"), (15, "127.0.77.4:6379")] {
            assert_eq!(slots[slot]["backend_addr"], master, "{}", slots[slot]);
        }
    }
}

#[codis_bed::test]
async fn the_sync_mode_and_pins_open() {
    for release in &RELEASES[2..] {
        modes_open(release).await;
    }
}

#[codis_bed::test]
async fn settings_drains_and_ids_open() {
    for release in &RELEASES[3..] {
        settings_open(release).await;
    }
}

#[codis_bed::test]
async fn spares_and_zones_open() {
    for release in &RELEASES[4..] {
        let dir = tempfile::tempdir().unwrap();
        let root = directory(release, "modes", dir.path());
        let (_dashboard, admin) = dashboard("filesystem", root.to_str().unwrap(), dir.path()).await;
        let answer = http::call(&admin, "GET", "/topom/stats", "").await.unwrap();
        let stats: Value = serde_json::from_str(&answer.body).unwrap();
        assert_eq!(stats["spares"][0]["addr"], "127.0.77.3:6379");
        assert_eq!(stats["placement"]["zones"]["127.0.77.1"], "east");
    }
}

#[codis_bed::test]
async fn roles_of_zones_open() {
    for release in &RELEASES[6..] {
        let dir = tempfile::tempdir().unwrap();
        let root = directory(release, "standby", dir.path());
        let (_dashboard, admin) = dashboard("filesystem", root.to_str().unwrap(), dir.path()).await;
        let answer = http::call(&admin, "GET", "/topom/status", "").await;
        let status: Value = serde_json::from_str(&answer.unwrap().body).unwrap();
        let rows = status["zone_roles"].as_array().unwrap().iter();
        let roles = Value::from_iter(rows.map(|row| json!([row["zone"], row["role"]])));
        assert_eq!(roles, json!([["east", "preferred"], ["west", "standby"]]));

        let files = ["sentinel.conf", "state/sentinel-state.conf"];
        let (recorded, flags) = ((*release, "standby/sentinel-1"), ["--state-dir", "state"]);
        let (_sentinel, addr) = sentinel(recorded, &files, &flags, dir.path()).await;
        let master = query::ask(&addr, &["SENTINEL", "MASTER", "released-1"]).await;
        let master: BTreeMap<String, String> = redis::from_redis_value(master.unwrap()).unwrap();
        assert_eq!(master["product-sites"], "127.0.77.3:6379=west");
    }
}

#[codis_bed::test]
async fn a_stored_description_opens() {
    for release in &RELEASES[7..] {
        let dir = tempfile::tempdir().unwrap();
        // Its other records name servers that are not on this machine.
        let path = "/data/codis3/shop/ha/description";
        let text = &records(release, "described", dir.path())[path];
        let root = dir.path().join("records");
        let file = root.join(format!("data/codis3/{PRODUCT}/ha/description"));
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
        let (_dashboard, admin) = dashboard("filesystem", root.to_str().unwrap(), dir.path()).await;
        let route = format!("/api/topom/description/{}", xauth::dashboard(PRODUCT));
        let answer = http::call(&admin, "GET", &route, "").await.unwrap();
        let [shown, stored]: [Value; 2] =
            [&answer.body, text].map(|it| serde_json::from_str(it).unwrap());
        assert_eq!(stored["rotation"]["changing"], json!(["client"]));
        for (field, value) in stored.as_object().unwrap() {
            assert_eq!(shown[field], *value, "{field}");
        }
    }
}

async fn settings_open(release: &str) {
    let dir = tempfile::tempdir().unwrap();
    let root = directory(release, "modes", dir.path());
    let (_dashboard, admin) = dashboard("filesystem", root.to_str().unwrap(), dir.path()).await;
    let answer = http::call(&admin, "GET", "/topom/stats", "").await.unwrap();
    let stats: Value = serde_json::from_str(&answer.body).unwrap();
    let settings = json!({"all": {"hz": "20"}, "groups": {"1": {"maxmemory": "1073741824"}}});
    assert_eq!(stats["server_settings"], settings);
    assert_eq!(stats["drained"]["127.0.77.2"]["note"], "recorded");
    assert_eq!(stats["group"]["ids"].as_object().unwrap().len(), 2);

    let (file, port) = (dir.path().join("127.0.77.1.conf"), free_port().to_string());
    std::fs::write(&file, "bind 127.0.0.1\n").unwrap();
    let state = recorded(release, "modes/server/redis.conf", dir.path());
    std::fs::write(dir.path().join("redis.conf"), state).unwrap();
    let mut command = Command::new(neighbour("codis-server-start"));
    command.arg(file).args(["--port", &port]);
    command.current_dir(dir.path());
    let _server = Process::start(command, &dir.path().join("output"));
    let addr = format!("127.0.0.1:{port}");
    let info = async |field| codis_bed::redis::info(&addr, field).await;
    wait::until("it answers", async || info("role").await.is_some()).await;
    assert_eq!(info("configured_hz").await.as_deref(), Some("20"));
}

async fn modes_open(release: &str) {
    let dir = tempfile::tempdir().unwrap();
    let root = directory(release, "modes", dir.path());
    let (_dashboard, admin) = dashboard("filesystem", root.to_str().unwrap(), dir.path()).await;
    let answer = http::call(&admin, "GET", "/topom/stats", "").await.unwrap();
    let stats: Value = serde_json::from_str(&answer.body).unwrap();
    assert_eq!(stats["pins"], json!({"1": 7}));
    assert_eq!(stats["write_ack"]["mode"], "sync");

    let files = ["sentinel.conf", "state/sentinel-state.conf"];
    let (recorded, flags) = ((release, "modes/sentinel-1"), ["--state-dir", "state"]);
    let (_sentinel, addr) = sentinel(recorded, &files, &flags, dir.path()).await;
    let members = query::topology(&addr).await.unwrap().remove(0).in_sync;
    assert_eq!(members, Some(vec![Addr::new("127.0.77.2", 6379)]));

    let (_proxy, addr, _) = proxy(release, "modes/proxy.routes", dir.path()).await;
    let pings = async || query::pings(&addr.parse().unwrap()).await.is_ok();
    wait::until("it accepts clients", pings).await;
    let mut client = codis_bed::plain::Client::connect(&addr);
    let replies = ["SELECT 1", "MULTI", "DBSIZE"].map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        client.text(&words)
    });
    assert_eq!(replies[2], "QUEUED", "only a pinned database allows it");
}

#[codis_bed::test]
async fn a_dump_can_be_restored() {
    for release in RELEASES {
        let dir = tempfile::tempdir().unwrap();
        let dump = dir.path().join("dump.json");
        std::fs::write(&dump, recorded(release, "dump.json", dir.path())).unwrap();
        let root = dir.path().join("records");
        std::fs::create_dir(&root).unwrap();
        let admin = |flags: &[&str]| {
            let mut command = Command::new(neighbour("codis-admin"));
            command.arg(format!("--filesystem={}", root.display()));
            let done = command
                .arg(format!("--product={PRODUCT}"))
                .args(flags)
                .output()
                .unwrap();
            let errors = String::from_utf8_lossy(&done.stderr);
            assert!(done.status.success(), "{flags:?}: {errors}");
            done.stdout
        };
        admin(&[&format!("--config-restore={}", dump.display()), "--confirm"]);
        let [mut again, mut before]: [Value; 2] =
            [admin(&["--config-dump"]), std::fs::read(&dump).unwrap()]
                .map(|text| serde_json::from_slice(&text).unwrap());
        // A restored product has a term above all that its proxies may have seen.
        let terms = [&mut again, &mut before].map(|dump| dump["ha"]["leader"]["term"].take());
        assert!(terms[0].as_u64() > terms[1].as_u64(), "{terms:?}");
        assert_eq!(again, before);
    }
}

#[codis_bed::test]
async fn the_state_of_a_server_opens() {
    for release in &RELEASES[1..] {
        server_opens(release).await;
    }
}

async fn server_opens(release: &str) {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("server");
    std::fs::create_dir_all(folder.join("state")).unwrap();
    for file in ["server.conf", "state/redis.conf"] {
        let text = recorded(release, &format!("server/{file}"), dir.path());
        std::fs::write(folder.join(file), text).unwrap();
    }
    let port = free_port().to_string();
    let mut command = Command::new(neighbour("codis-server-start"));
    command.arg(folder.join("server.conf"));
    command.arg("--state-dir").arg(folder.join("state"));
    command.args(["--port", &port, "--bind", "127.0.0.1"]);
    let _server = Process::start(command, &folder.join("output"));
    let addr = format!("127.0.0.1:{port}");
    let info = async |field| codis_bed::redis::info(&addr, field).await;
    wait::until("it answers", async || info("role").await.is_some()).await;
    assert_eq!(info("master_host").await.as_deref(), Some("127.0.77.2"));
    assert_eq!(info("slave_priority").await.as_deref(), Some("7"));
}
