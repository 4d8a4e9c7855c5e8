//! The Redis and the etcd that the distribution's packages start, without a password.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use codis_coordinator::{Etcd, SESSION};
use codis_runtime::peer::{Fields, Login, Peer};

use super::record::Record;
use super::systemd::{self, State};
use crate::apply::cluster::{ETCD_PEER_PORT, ETCD_PORT, Role};
use crate::setup::bundle::Bundle;
use crate::setup::files::{ETCD_DROP_IN, ETCD_UNIT};
use crate::setup::running::ANSWER_MAX;

const REDIS_UNITS: [&str; 4] = [
    "redis-server.service",
    "valkey-server.service",
    "redis.service",
    "valkey.service",
];
const ETCD_DATA: &str = "/var/lib/etcd";
const REDIS_PORT: u16 = 6379;
/// The commands that only look at a server.
const LOOKS: [&str; 9] = [
    "info",
    "ping",
    "hello",
    "client",
    "command",
    "config|get",
    "select",
    "dbsize",
    "auth",
];
/// An etcd that has just started needs a moment to elect itself.
const ETCD_TRIES: u32 = 5;

/// Returns the ports that a unit has with its packaged settings.
pub(crate) fn ports(unit: &str) -> &'static [u16] {
    match unit {
        ETCD_UNIT => &[ETCD_PORT, ETCD_PEER_PORT],
        _ => &[REDIS_PORT],
    }
}

/// What `join` does to those units.
#[derive(Default)]
pub(crate) struct Distribution {
    /// They run, unused.
    pub to_disable: Vec<String>,
    /// They could take the port of a server at a later boot.
    pub to_mask: Vec<String>,
    /// Why those in use prevent the join.
    pub problems: Vec<String>,
}

pub(crate) async fn examine(bundle: &Bundle, record: &Record) -> anyhow::Result<Distribution> {
    let mut found = Distribution::default();
    let needs_port = (bundle.layout.wanted.server_ports(&bundle.host)).contains(&REDIS_PORT);
    let units = systemd::show(&REDIS_UNITS)?;
    for (name, unit) in REDIS_UNITS.iter().zip(&units).filter(|it| it.1.id == *it.0) {
        let is_unused = unit.is_running() && is_unused_redis(unit).await;
        found
            .to_disable
            .extend(is_unused.then(|| (*name).to_owned()));
        if !needs_port || (unit.is_running() && !is_unused) || has_other_port(name) {
            continue;
        } else if unit.is_enabled && !is_unused {
            found.problems.push(format!(
                "{name} is stopped, and could take port {REDIS_PORT} at the next boot: start it, \
                 or run `systemctl disable {name}`"
            ));
        }
        // A unit of the operator's own cannot be masked.
        let is_own = fs::symlink_metadata(format!("/etc/systemd/system/{name}")).is_ok();
        found
            .to_mask
            .extend((!is_own && unit.load != "masked").then(|| (*name).to_owned()));
    }
    let was_taken = record.files.contains_key(ETCD_DROP_IN);
    if !bundle.host.has(Role::Etcd) || (was_taken && fs::metadata(ETCD_DROP_IN).is_ok()) {
        return Ok(found);
    }
    for unit in systemd::show(&[ETCD_UNIT])? {
        if has_settings(&unit) || (unit.is_running() && !is_unused_etcd().await) {
            found.problems.push(
                "the etcd of this host has settings or keys, so it is in use: choose another host, \
                 or create the cluster with `init --etcd ADDR` to keep the records there"
                    .to_owned(),
            );
        } else if unit.is_running() {
            found.to_disable.push(ETCD_UNIT.to_owned());
        } else if let Some(data) = etcd_data().filter(|_| !was_taken) {
            found.problems.push(format!(
                "the etcd of this host is stopped, and may have keys in {}: start it, so that \
                 `join` can see that, or choose another host",
                data.display()
            ));
        }
    }
    Ok(found)
}

/// Returns true if the settings of a Redis unit name another port.
fn has_other_port(unit: &str) -> bool {
    let family = unit.split(['-', '.']).next().unwrap_or_default();
    let paths = [
        format!("/etc/{family}/{family}.conf"),
        format!("/etc/{family}.conf"),
    ];
    let text = String::from_iter(paths.iter().filter_map(|it| fs::read_to_string(it).ok()));
    let port = text
        .lines()
        .rev()
        .find_map(|it| it.trim().strip_prefix("port "));
    port.is_some_and(|it| {
        it.trim()
            .parse()
            .is_ok_and(|it: u16| ![0, REDIS_PORT].contains(&it))
    })
}

fn entries(folder: &str) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
}

fn etcd_data() -> Option<PathBuf> {
    let mut folders = entries(ETCD_DATA).chain([ETCD_DATA.into()]);
    folders.find(|it| it.join("member").exists())
}

fn has_settings(unit: &State) -> bool {
    let named = unit.variable_files.iter().map(PathBuf::from);
    let usual = ["/etc/default/etcd", "/etc/sysconfig/etcd"].map(PathBuf::from);
    let files = named
        .chain(usual)
        .chain(entries("/etc/etcd"))
        .filter(|it| it.is_file());
    let texts =
        files.map(|it| String::from_utf8_lossy(&fs::read(it).unwrap_or_default()).into_owned());
    let texts = Vec::from_iter(texts);
    let lines = texts.iter().flat_map(|it| it.lines());
    unit.has_own_drop_ins
        || !lines
            .chain(unit.words.iter().map(String::as_str))
            .all(is_stock)
}

/// Returns true for a line of etcd's settings, or a flag, as Debian or Red Hat ships it.
fn is_stock(line: &str) -> bool {
    let (name, value) = line.trim().split_once('=').unwrap_or((line.trim(), ""));
    let value = value.trim_matches(['"', '\'']);
    match name {
        _ if name.is_empty() || name.starts_with('#') => true,
        _ if name.starts_with("--") => value.contains('$'),
        "DAEMON_ARGS" => value.is_empty(),
        "ETCD_NAME" => ["default", &codis_runtime::host::hostname()].contains(&value),
        "ETCD_DATA_DIR" => ["/var/lib/etcd/default", "/var/lib/etcd/default.etcd"].contains(&value),
        "ETCD_LISTEN_CLIENT_URLS" | "ETCD_ADVERTISE_CLIENT_URLS" => {
            value == "http://localhost:2379"
        }
        _ => false,
    }
}

async fn is_unused_etcd() -> bool {
    let Ok(etcd) = Etcd::open(&format!("127.0.0.1:{ETCD_PORT}"), None, SESSION) else {
        return false;
    };
    for _ in 0..ETCD_TRIES {
        match etcd.is_unused().await {
            Ok(is_unused) => return is_unused,
            Err(_) => tokio::time::sleep(Duration::from_millis(500)).await,
        }
    }
    false
}

async fn is_unused_redis(unit: &State) -> bool {
    let ask = async {
        let (addr, login) = (format!("127.0.0.1:{REDIS_PORT}"), Login::default());
        let mut peer = Peer::connect_unchecked(&addr, &login, ANSWER_MAX)
            .await
            .ok()?;
        let info: String = peer.call(redis::cmd("INFO").arg("all")).await.ok()?;
        let bind: Vec<String> = peer
            .call(redis::cmd("CONFIG").arg("GET").arg("bind"))
            .await
            .ok()?;
        let fields = info.lines().filter_map(|it| it.split_once(':'));
        let fields = Fields::from_iter(fields.map(|it| (it.0.to_owned(), it.1.to_owned())));
        let is_unit = fields.get("process_id") == Some(&unit.pid.to_string());
        Some(is_unit && is_untouched(&fields, bind.last()?))
    };
    ask.await.unwrap_or(false)
}

/// Returns true for a server on loopback that has no data, no other client, and has done no work.
fn is_untouched(info: &Fields, bind: &str) -> bool {
    let is = |name: &str, value: &str| info.get(name).is_some_and(|it| it == value);
    let looks = |command: &str| {
        LOOKS
            .iter()
            .any(|it| command == *it || command.starts_with(&format!("{it}|")))
    };
    let shows_use = |(name, value): (&String, &String)| match name.strip_prefix("cmdstat_") {
        // Redis 6 counts no sub-commands.
        Some(command) => !looks(command) && command != "config",
        None => name.starts_with("db") && value.starts_with("keys="),
    };
    let is_loopback = |it: &str| ["127.0.0.1", "::1"].contains(&it.trim_start_matches('-'));
    bind.split(' ').all(is_loopback)
        && is("role", "master")
        && is("connected_slaves", "0")
        && is("connected_clients", "1")
        && is("loading", "0")
        && info.get("number_of_libraries").is_none_or(|it| it == "0")
        && !info.iter().any(shows_use)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_own_setting_protects_an_etcd() {
        for (line, expected) in [
            ("#ETCD_ENABLE_V2=true", true),
            ("ETCD_DATA_DIR=\"/var/lib/etcd/default.etcd\"", true),
            ("ETCD_LISTEN_CLIENT_URLS=\"http://localhost:2379\"", true),
            ("--name=\"${ETCD_NAME}\"", true),
            ("ETCD_LISTEN_CLIENT_URLS=\"http://0.0.0.0:2379\"", false),
            ("ETCD_DATA_DIR=/srv/etcd", false),
            ("ETCD_ENABLE_V2=true", false),
            ("--config-file", false),
            ("data-dir: /srv/etcd", false),
        ] {
            assert_eq!(is_stock(line), expected, "{line}");
        }
    }

    #[test]
    fn any_sign_of_use_protects_a_server() {
        let fresh = "role:master connected_slaves:0 connected_clients:1 loading:0 \
                     cmdstat_info:calls=2 cmdstat_config|get:calls=1 cmdstat_command|docs:calls=1";
        let untouched = |more: &str, bind: &str| {
            let fields = fresh
                .split(' ')
                .chain([more])
                .filter_map(|it| it.split_once(':'));
            let fields = fields.map(|it| (it.0.to_owned(), it.1.to_owned()));
            is_untouched(&fields.collect(), bind)
        };
        assert!(untouched("", "127.0.0.1 -::1"));
        for bind in ["", "0.0.0.0", "127.0.0.1 10.0.0.1"] {
            assert!(!untouched("", bind), "{bind}");
        }
        for sign in [
            "db3:keys=1,expires=0",
            "cmdstat_get:calls=1",
            "cmdstat_config|set:calls=1",
            "connected_clients:2",
            "connected_slaves:1",
            "role:slave",
            "loading:1",
            "number_of_libraries:1",
        ] {
            assert!(!untouched(sign, "127.0.0.1"), "{sign}");
        }
    }
}
