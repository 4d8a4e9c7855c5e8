//! Renders instances as the maps of `SENTINEL MASTER` and related commands. In RESP2 a map is a
//! flat array that clients index by position, so the field order is part of the interface.

use std::time::Duration;

use codis_core::resp::Value;
use codis_core::stamp::ProductId;
use codis_sentinel_proto::ids::SentinelId;
use codis_sentinel_proto::view::{
    InSyncView, InstanceView, MasterView, ReplicaView, RoleView, SentinelView, WitnessView,
};

/// Names and values in order: a map in RESP3, a flat array in RESP2.
#[derive(Debug, Default)]
pub(crate) struct Map(Vec<(Value, Value)>);

impl Map {
    /// Adds a string field.
    pub(crate) fn text(&mut self, key: &'static str, value: impl Into<String>) {
        self.value(key, bulk(value));
    }

    /// Adds a field of any type.
    pub(crate) fn value(&mut self, key: &'static str, value: Value) {
        self.0.push((Value::bulk(key), value));
    }

    /// Adds a number, as a string.
    pub(crate) fn number(&mut self, key: &'static str, value: impl ToString) {
        self.text(key, value.to_string());
    }

    /// Adds a duration in milliseconds, as a string.
    pub(crate) fn millis(&mut self, key: &'static str, value: Duration) {
        self.number(key, value.as_millis());
    }
}

impl From<Map> for Value {
    fn from(map: Map) -> Self {
        Value::Map(map.0)
    }
}

/// Returns a bulk string reply.
pub(crate) fn bulk(text: impl Into<String>) -> Value {
    Value::bulk(text.into().into_bytes())
}

/// Returns a count as an integer reply.
pub(crate) fn integer(count: usize) -> Value {
    Value::Integer(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Renders an entry of `SENTINEL MASTERS`.
pub(super) fn master_fields(view: &MasterView) -> Map {
    let MasterView {
        instance,
        role,
        failover_state,
        config_epoch,
        replicas,
        other_sentinels,
        quorum,
        failover_timeout,
        parallel_syncs,
        refused_after,
        unreachable_after,
        lease,
        lease_floor,
        master_wait,
        paused_until,
        write_ack,
        in_sync,
        product_sentinels,
        product_servers,
        product_ids,
        notification_script,
        client_reconfig_script,
        blocked: _,
        restart_loss,
        witness,
        current: _,
    } = view;
    let mut map = Map::default();
    common(&mut map, instance, *failover_state);
    role_part(&mut map, role);
    map.number("config-epoch", config_epoch);
    map.number("num-slaves", replicas);
    map.number("num-other-sentinels", other_sentinels);
    map.number("quorum", quorum);
    map.millis("failover-timeout", *failover_timeout);
    map.number("parallel-syncs", parallel_syncs);
    if let Some(path) = notification_script {
        map.text("notification-script", path);
    }
    if let Some(path) = client_reconfig_script {
        map.text("client-reconfig-script", path);
    }
    // Our fields follow those of a stock sentinel. These are always present, so that clients can
    // detect that the options are supported.
    map.millis("refused-after-milliseconds", *refused_after);
    map.millis("lease-milliseconds", *lease);
    map.number("lease-floor", lease_floor);
    map.millis("master-wait-milliseconds", *master_wait);
    map.number("failover-paused-until", paused_until);
    map.number("write-ack-replicas", write_ack);
    map.number("product-sentinels", product_sentinels);
    map.text("product-servers", product_servers);
    map.text("product-ids", product_ids);
    in_sync_part(&mut map, in_sync);
    map.millis("unreachable-after-milliseconds", *unreachable_after);
    map.text("servers-fsync-always", yes_no(in_sync.fsync_always));
    add_obstacles(&mut map, view);
    if let Some((age, size)) = restart_loss {
        map.text("restart-loss", size);
        map.millis("restart-loss-time", *age);
    }
    add_witness(&mut map, witness);
    map
}

fn add_obstacles(map: &mut Map, view: &MasterView) {
    if !view.blocked.is_empty() {
        let each = view.blocked.iter().map(|it| match it.server.as_str() {
            "" => it.reason.clone(),
            server => format!("{} {server}", it.reason),
        });
        map.text("failover-blocked", each.collect::<Vec<_>>().join(", "));
    }
}

fn add_witness(map: &mut Map, witness: &WitnessView) {
    map.text("product-id", ProductId::format_optional(witness.stamp.id));
    map.number("product-version", witness.stamp.version);
    map.number("leased-version", witness.leased_version);
    if let Some(age) = witness.leased_ago {
        map.millis("leased-time", age);
    }
    if let Some((age, master)) = &witness.overruled {
        map.text("overruled-master", master.to_string());
        map.millis("overruled-master-time", *age);
    }
}

const fn yes_no(is_yes: bool) -> &'static str {
    if is_yes { "yes" } else { "no" }
}

fn in_sync_part(map: &mut Map, view: &InSyncView) {
    map.text("write-ack-sync", yes_no(view.is_wanted));
    map.number("in-sync-min", view.min);
    map.millis("unclean-after-milliseconds", view.unclean_after);
    if let Some(set) = &view.set {
        map.text("in-sync-set", set.to_string());
    }
    if let Some(span) = view.empty_for {
        map.millis("in-sync-empty-time", span);
    }
}

/// Renders an entry of `SENTINEL REPLICAS`.
pub(crate) fn replica(view: &ReplicaView) -> Value {
    let ReplicaView {
        instance,
        role,
        master_link_down,
        master_link_up,
        master,
        priority,
        offset,
        announced,
        refused_words,
    } = view;
    let mut map = Map::default();
    common(&mut map, instance, None);
    role_part(&mut map, role);
    map.millis("master-link-down-time", *master_link_down);
    map.text(
        "master-link-status",
        if *master_link_up { "ok" } else { "err" },
    );
    map.text(
        "master-host",
        master.as_ref().map_or("?", |addr| addr.host()),
    );
    map.number("master-port", master.as_ref().map_or(0, |addr| addr.port()));
    map.number("slave-priority", priority);
    map.number("slave-repl-offset", offset);
    map.number("replica-announced", u8::from(*announced));
    if !refused_words.is_empty() {
        let mut words = refused_words.clone();
        words.dedup();
        map.text("promotion-refused", words.join(","));
    }
    map.into()
}

/// Renders an entry of `SENTINEL SENTINELS`.
pub(crate) fn sentinel(view: &SentinelView) -> Value {
    let SentinelView {
        instance,
        last_hello,
        voted_leader,
        voted_leader_epoch,
    } = view;
    let mut map = Map::default();
    common(&mut map, instance, None);
    map.millis("last-hello-message", *last_hello);
    let leader = voted_leader.as_ref().map_or("?", SentinelId::as_str);
    map.text("voted-leader", leader);
    map.number("voted-leader-epoch", voted_leader_epoch);
    map.into()
}

fn common(map: &mut Map, view: &InstanceView, failover_state: Option<&'static str>) {
    let InstanceView {
        name,
        addr,
        run_id,
        flags,
        pending_commands,
        link_refcount,
        last_ping_sent,
        last_ok_ping_reply,
        last_ping_reply,
        s_down,
        o_down,
        down_after,
    } = view;
    map.text("name", name);
    map.text("ip", addr.host());
    map.number("port", addr.port());
    map.text("runid", run_id);
    map.text("flags", flags.join(","));
    map.number("link-pending-commands", pending_commands);
    map.number("link-refcount", link_refcount);
    if let Some(state) = failover_state {
        map.text("failover-state", state);
    }
    map.millis("last-ping-sent", *last_ping_sent);
    map.millis("last-ok-ping-reply", *last_ok_ping_reply);
    map.millis("last-ping-reply", *last_ping_reply);
    if let Some(age) = s_down {
        map.millis("s-down-time", *age);
    }
    if let Some(age) = o_down {
        map.millis("o-down-time", *age);
    }
    map.millis("down-after-milliseconds", *down_after);
}

fn role_part(map: &mut Map, role: &RoleView) {
    map.millis("info-refresh", role.info_refresh);
    let reported = if role.reported_master {
        "master"
    } else {
        "slave"
    };
    map.text("role-reported", reported);
    map.millis("role-reported-time", role.reported_for);
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_core::addr::Addr;
    use codis_core::epoch::Epoch;

    #[test]
    fn an_idle_master_has_its_fields_at_the_places_that_clients_expect() {
        let view = MasterView {
            instance: InstanceView {
                name: "m".into(),
                addr: Addr::new("127.0.0.1", 6379),
                run_id: String::new(),
                flags: vec!["s_down", "master"],
                pending_commands: 1,
                link_refcount: 1,
                last_ping_sent: Duration::ZERO,
                last_ok_ping_reply: Duration::from_millis(5),
                last_ping_reply: Duration::from_millis(5),
                s_down: None,
                o_down: None,
                down_after: Duration::from_secs(30),
            },
            role: RoleView {
                info_refresh: Duration::ZERO,
                reported_master: true,
                reported_for: Duration::ZERO,
            },
            current: Addr::new("127.0.0.1", 6379),
            failover_state: None,
            config_epoch: Epoch(3),
            replicas: 2,
            other_sentinels: 4,
            quorum: 2,
            failover_timeout: Duration::from_secs(180),
            parallel_syncs: 1,
            refused_after: Duration::ZERO,
            unreachable_after: Duration::ZERO,
            lease: Duration::ZERO,
            lease_floor: codis_core::table::Floor::NONE,
            paused_until: 0,
            master_wait: Duration::ZERO,
            write_ack: 0,
            in_sync: InSyncView::default(),
            product_sentinels: 0,
            product_servers: String::new(),
            product_ids: String::new(),
            notification_script: None,
            client_reconfig_script: None,
            blocked: Vec::new(),
            restart_loss: None,
            witness: WitnessView::default(),
        };
        let value = Value::from(master_fields(&view));
        let fields = value.as_map().unwrap();
        let at = |index: usize| (fields[index].0.as_str(), fields[index].1.as_str());
        assert_eq!(at(4), (Some("flags"), Some("s_down,master")));
        // This value is at index 33 of the flat array.
        assert_eq!(at(16), (Some("num-other-sentinels"), Some("4")));
        assert_eq!(at(20), (Some("refused-after-milliseconds"), Some("0")));
        assert_eq!(fields.len(), 37);
    }
}
