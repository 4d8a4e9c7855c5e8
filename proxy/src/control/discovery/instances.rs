//! Describes proxies as a sentinel describes a master and other sentinels. Some libraries read the
//! fields by position, so they have the order of Redis.

use codis_core::addr::Addr;
use codis_core::resp::Value;
use sha2::{Digest, Sha256};

/// Returns the run id of a port. It depends only on the address, so all proxies agree on it.
pub(crate) fn run_id(addr: &Addr) -> String {
    hex::encode(&Sha256::digest(addr.to_string())[..20])
}

/// Returns an entry of `SENTINEL MASTERS`.
pub(crate) fn master(name: &str, addr: &Addr, other_sentinels: usize) -> Value {
    let others = other_sentinels.to_string();
    let fields = [
        ("info-refresh", "0"),
        ("role-reported", "master"),
        ("role-reported-time", "0"),
        ("config-epoch", "0"),
        ("num-slaves", "0"),
        ("num-other-sentinels", &others),
        ("quorum", "1"),
        ("failover-timeout", "0"),
        ("parallel-syncs", "1"),
    ];
    instance(name, addr, "master", &fields)
}

/// Returns an entry of `SENTINEL SENTINELS`.
pub(crate) fn sentinel(addr: &Addr, is_down: bool) -> Value {
    let flags = if is_down {
        "s_down,sentinel"
    } else {
        "sentinel"
    };
    let fields = [
        ("last-hello-message", "0"),
        ("voted-leader", "?"),
        ("voted-leader-epoch", "0"),
    ];
    instance(&run_id(addr), addr, flags, &fields)
}

fn instance(name: &str, addr: &Addr, flags: &str, rest: &[(&'static str, &str)]) -> Value {
    let (port, id) = (addr.port().to_string(), run_id(addr));
    let common = [
        ("name", name),
        ("ip", addr.host()),
        ("port", &port),
        ("runid", &id),
        ("flags", flags),
        ("link-pending-commands", "0"),
        ("link-refcount", "1"),
        ("last-ping-sent", "0"),
        ("last-ok-ping-reply", "0"),
        ("last-ping-reply", "0"),
        ("down-after-milliseconds", "2500"),
    ];
    let pair =
        |(key, text): &(&'static str, &str)| (Value::bulk(*key), Value::bulk(text.to_string()));
    Value::Map(common.iter().chain(rest).map(pair).collect())
}
