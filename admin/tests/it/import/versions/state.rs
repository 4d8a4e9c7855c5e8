//! Reads everything that clients can see of a server. It shares no code with `--verify`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use codis_bed::plain::{Client, Server, Text as _};
use codis_core::resp::{Value, encode_command};

/// Milliseconds by which times may differ. Those in the data are at least 100 s apart.
const TIME_MAX: i64 = 20_000;

/// One key.
#[derive(Default)]
pub(crate) struct Key {
    /// The type and the value.
    rows: Vec<String>,
    /// When the key and its fields expire, and when entries were delivered.
    times: BTreeMap<String, i64>,
    /// Counters of streams, which Redis 6.2 lacks.
    counters: Vec<String>,
}

/// All keys, by database and name.
pub(crate) struct State {
    keys: BTreeMap<String, Key>,
    has_counters: bool,
}

fn call(client: &mut Client, words: &[&[u8]]) -> Value {
    let mut command = Vec::new();
    encode_command(&mut command, words);
    client.send_raw(&command);
    client.read()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value:?}"))
}

/// Unlike `text`, this loses no byte.
fn exact(value: &Value) -> String {
    match value {
        Value::Array(Some(all)) => {
            format!("[{}]", all.iter().map(exact).collect::<Vec<_>>().join(","))
        }
        Value::Bulk(Some(bytes)) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Error(_) => panic!("{value:?}"),
        other => other.text(),
    }
}

fn named(info: &Value, names: &[&str]) -> Vec<String> {
    let pairs = list(info).chunks(2);
    let pairs = pairs.filter(|pair| names.contains(&pair[0].text().as_str()));
    pairs
        .map(|it| format!("{}={}", it[0].text(), exact(&it[1])))
        .collect()
}

fn now() -> i64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap();
    since.as_millis().try_into().unwrap()
}

pub(crate) fn read(server: &Server) -> State {
    let (mut client, mut keys) = (server.client(), BTreeMap::new());
    for db in 0..16 {
        client.run(&["SELECT", &db.to_string()]);
        for name in list(&client.run(&["KEYS", "*"])) {
            let key = Key::read(&mut client, name.as_bytes().unwrap());
            keys.insert(format!("{db} {}", exact(name)), key);
        }
    }
    let has_counters = !client.text(&["INFO", "server"]).contains("redis_version:6");
    State { keys, has_counters }
}

impl Key {
    fn read(client: &mut Client, name: &[u8]) -> Self {
        let kind = call(client, &[b"TYPE", name]).text();
        let mut key = Self::default();
        key.expires("key".to_owned(), &call(client, &[b"PTTL", name]));
        match kind.as_str() {
            "string" => {
                let string = call(client, &[b"GET", name]);
                let bytes = string.as_bytes().unwrap();
                // The header of a HyperLogLog caches its count.
                let header = if bytes.starts_with(b"HYLL") { 16 } else { 0 };
                let pieces = bytes[header..].chunks(1 << 16);
                key.rows
                    .extend(pieces.map(|it| match it.iter().all(|byte| *byte == 0) {
                        true => format!("{} zeros", it.len()),
                        false => it.escape_ascii().to_string(),
                    }));
            }
            "list" => {
                let elements = call(client, &[b"LRANGE", name, b"0", b"-1"]);
                key.rows.extend(list(&elements).iter().map(exact));
            }
            "set" => {
                key.rows
                    .extend(list(&call(client, &[b"SMEMBERS", name])).iter().map(exact));
                key.rows.sort();
            }
            "zset" => {
                let pairs = call(client, &[b"ZRANGE", name, b"0", b"-1", b"WITHSCORES"]);
                let score = |it: &Value| it.text().parse::<f64>().unwrap();
                let row = |it: &[Value]| format!("{} {:e}", exact(&it[0]), score(&it[1]));
                key.rows.extend(list(&pairs).chunks(2).map(row));
            }
            "hash" => key.read_hash(client, name),
            "stream" => key.read_stream(client, name),
            other => panic!("type {other}"),
        }
        key.rows.push(kind);
        key
    }

    fn expires(&mut self, what: String, ttl: &Value) {
        if let Some(millis @ 0..) = ttl.as_int() {
            self.times.insert(what, now() + millis);
        }
    }

    fn read_hash(&mut self, client: &mut Client, name: &[u8]) {
        let pairs = call(client, &[b"HGETALL", name]);
        let pairs = list(&pairs).chunks(2);
        self.rows
            .extend(pairs.clone().map(|it| exact(&it[0]) + &exact(&it[1])));
        self.rows.sort();
        let count = pairs.len().to_string();
        let mut command = vec![b"HPTTL", name, b"FIELDS", count.as_bytes()];
        command.extend(pairs.clone().map(|it| it[0].as_bytes().unwrap()));
        // A server without the command has no such TTLs.
        let ttls = call(client, &command);
        for (pair, ttl) in pairs.zip(ttls.as_array().unwrap_or_default()) {
            self.expires(exact(&pair[0]), ttl);
        }
    }

    fn read_stream(&mut self, client: &mut Client, name: &[u8]) {
        let entries = call(client, &[b"XRANGE", name, b"-", b"+"]);
        self.rows.extend(list(&entries).iter().map(exact));
        let info = call(client, &[b"XINFO", b"STREAM", name]);
        self.rows
            .extend(named(&info, &["length", "last-generated-id"]));
        self.counters = named(&info, &["entries-added", "max-deleted-entry-id"]);
        for info in list(&call(client, &[b"XINFO", b"GROUPS", name])) {
            self.rows
                .extend(named(info, &["name", "last-delivered-id"]));
            let group = list(info)[1].as_bytes().unwrap();
            for consumer in list(&call(client, &[b"XINFO", b"CONSUMERS", name, group])) {
                self.rows.extend(named(consumer, &["name", "pending"]));
            }
            let pending = call(client, &[b"XPENDING", name, group, b"-", b"+", b"1000000"]);
            for row in list(&pending) {
                let [id, consumer, idle, count] = list(row) else {
                    panic!("{row:?}");
                };
                let delivery = format!("{} {}", group.escape_ascii(), exact(id));
                self.rows
                    .push(format!("{delivery} {} {}", exact(consumer), exact(count)));
                self.times.insert(delivery, now() - idle.as_int().unwrap());
            }
        }
    }
}

/// Fails at the first difference.
pub(crate) fn assert_equal(source: &State, target: &State) {
    for (one, other) in [(source, target), (target, source)] {
        let only = one.keys.keys().find(|it| !other.keys.contains_key(*it));
        assert_eq!(only, None, "a key at only one server");
    }
    for ((name, here), there) in source.keys.iter().zip(target.keys.values()) {
        for (one, other) in here.rows.iter().zip(&there.rows) {
            assert_eq!(one, other, "{name}");
        }
        assert_eq!(here.rows.len(), there.rows.len(), "{name}");
        assert!(here.times.keys().eq(there.times.keys()), "{name}: TTLs");
        for ((what, one), other) in here.times.iter().zip(there.times.values()) {
            assert!(
                (one - other).abs() < TIME_MAX,
                "{name} {what}: {one} {other}"
            );
        }
        if source.has_counters && target.has_counters {
            assert_eq!(here.counters, there.counters, "{name}");
        }
    }
}
