//! The Redis and the etcd that the distribution's packages start, without a password.

use std::fs;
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
pub fn ports(unit: &str) -> &'static [u16] {
    match unit {
        ETCD_UNIT => &[ETCD_PORT, ETCD_PEER_PORT],
        _ => &[REDIS_PORT],
    }
}

/// Returns the units that are unused, and why those in use prevent the join.
pub async fn examine(
    bundle: &Bundle,
    record: &Record,
) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    let (mut unused, mut problems) = (Vec::new(), Vec::new());
    let needs_port = bundle
        .layout
        .wanted
        .server_ports(&bundle.host)
        .contains(&REDIS_PORT);
    let units = systemd::show(&REDIS_UNITS)?;
    for (name, unit) in REDIS_UNITS.iter().zip(&units).filter(|it| it.1.id == *it.0) {
        if unit.is_running() && is_unused_redis(unit).await {
            unused.push((*name).to_owned());
        } else if needs_port && unit.is_enabled && !unit.is_running() {
            problems.push(format!(
                "{name} is stopped, and could take port {REDIS_PORT} at the next boot: start it, \
                 or run `systemctl disable {name}`"
            ));
        }
    }
    let is_ours = record.files.contains_key(ETCD_DROP_IN) && fs::metadata(ETCD_DROP_IN).is_ok();
    for unit in systemd::show(&[ETCD_UNIT])?.iter().filter(|_| !is_ours) {
        if !has_settings(unit) && (!unit.is_running() || is_unused_etcd().await) {
            unused.extend(unit.is_running().then(|| ETCD_UNIT.to_owned()));
        } else if bundle.host.has(Role::Etcd) {
            problems.push(
                "the etcd of this host has settings or keys, so it is in use: choose another host, \
                 or create the cluster with `init --etcd ADDR` to keep the records there"
                    .to_owned(),
            );
        }
    }
    Ok((unused, problems))
}

fn has_settings(unit: &State) -> bool {
    let text = fs::read_to_string("/etc/default/etcd").unwrap_or_default();
    let mut lines = text.lines().map(str::trim);
    unit.has_own_drop_ins || lines.any(|it| !it.is_empty() && !it.starts_with('#'))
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
