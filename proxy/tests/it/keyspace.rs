//! Commands for all keys: `SCAN`, `KEYS`, `DBSIZE`, `RANDOMKEY`, `FLUSHDB` and `FLUSHALL`.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::api::Slot;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_core::units::TimeSpan;
use codis_proxy::Settings;

use super::harness::{
    Client, Fixture, ONE_GROUP, Server, Text, key_on, patient, settings, slot, spread, wait_for,
};

const KEYS: usize = 600;
/// Database 1 is pinned to this slot, which the second group owns.
const PIN: usize = 4;

/// Three groups behind two proxies, with [`KEYS`] keys in database 0.
struct Keyspace {
    servers: [Server; 3],
    proxies: [Fixture; 2],
    slots: Vec<Slot>,
    /// The counter of owner changes; 0 under a dashboard that has none.
    arrival: u32,
}

impl Keyspace {
    fn start(settings: &Settings, arrival: u32) -> Self {
        let servers = [(); 3].map(|()| Server::start(&[]));
        let mut slots = spread(&servers.each_ref(), 1);
        slots[PIN].pinned = vec![1];
        let slots: Vec<Slot> = slots.into_iter().map(|it| numbered(it, arrival)).collect();
        let product = Self {
            servers,
            proxies: [(); 2].map(|()| Fixture::serving(settings.clone(), &slots)),
            slots,
            arrival,
        };
        write_keys(&mut product.client(0));
        product
    }

    fn fill(&self) {
        for proxy in &self.proxies {
            proxy.fill(&self.slots).unwrap();
        }
    }

    fn client(&self, db: u16) -> Client {
        let mut client = self.proxies[0].client();
        assert_eq!(client.text(&["SELECT", &db.to_string()]), "OK");
        client
    }

    /// Locks the slots `ids`, and copies their keys of database 0 to server `to`.
    fn hold(&mut self, ids: &[usize], to: usize) {
        for id in ids {
            self.slots[*id].locked = true;
        }
        self.fill();
        let mut target = self.servers[to].client();
        for key in keys_in(ids) {
            target.run(&["SET", &key, "v"]);
        }
    }

    /// Makes server `to` the owner of the slots `ids`, and deletes their keys elsewhere.
    fn flip(&mut self, ids: &[usize], to: usize) {
        self.arrival += u32::from(self.arrival > 0);
        for id in ids {
            let next = slot(*id as u16, to as u32 + 1, &self.servers[to].addr(), 1);
            let pinned = std::mem::take(&mut self.slots[*id].pinned);
            self.slots[*id] = numbered(Slot { pinned, ..next }, self.arrival);
        }
        self.fill();
        let keys = keys_in(ids);
        let words: Vec<&str> = ["DEL"]
            .into_iter()
            .chain(keys.iter().map(|it| &**it))
            .collect();
        for other in (0..3).filter(|other| *other != to) {
            self.servers[other].run(&words);
        }
    }

    /// Promotes `replica` in the second group.
    fn promote(&mut self, replica: &Server) {
        replica.follow(&self.servers[1]);
        replica.run(&["REPLICAOF", "NO", "ONE"]);
        for it in self
            .slots
            .iter_mut()
            .filter(|it| it.backend_addr_group_id == 2)
        {
            it.backend_addr = replica.addr();
            it.backend_addr_epoch = it.backend_addr_epoch.next();
        }
        self.fill();
    }

    /// Scans through both proxies in turn, and calls `between` with the keys found so far.
    fn scan(&mut self, db: &str, mut between: impl FnMut(&mut Self, usize)) -> Vec<String> {
        let mut clients = self.proxies.each_ref().map(Fixture::client);
        for client in &mut clients {
            client.run(&["SELECT", db]);
        }
        let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
        for turn in 0..5_000 {
            let page = clients[turn % 2].run(&["SCAN", &cursor, "COUNT", "20"]);
            let page = page.as_array().unwrap_or_else(|| panic!("{page:?}"));
            cursor = page[0].text();
            assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
            keys.extend(sorted(&page[1]));
            if cursor == "0" {
                keys.sort();
                return keys;
            }
            between(self, keys.len());
        }
        panic!("the scan does not end");
    }
}

fn numbered(slot: Slot, arrival: u32) -> Slot {
    let group_index = u16::from(arrival > 0) * slot.backend_addr_group_id as u16;
    Slot {
        arrival,
        group_index,
        ..slot
    }
}

fn all_keys() -> Vec<String> {
    let keys: BTreeSet<String> = (0..KEYS).map(|n| format!("k:{n}")).collect();
    keys.into_iter().collect()
}

fn keys_in(ids: &[usize]) -> Vec<String> {
    let mut keys = all_keys();
    keys.retain(|key| ids.contains(&SlotId::of_key(key.as_bytes()).index()));
    keys
}

/// Returns half of the slots that server `index` starts with.
fn half_of(index: usize) -> Vec<usize> {
    (index..1024).step_by(6).collect()
}

fn write_keys(client: &mut Client) {
    let keys = all_keys();
    let pairs = keys.iter().flat_map(|key| [key, "v"]);
    let words: Vec<&str> = ["MSET"].into_iter().chain(pairs).collect();
    assert_eq!(client.text(&words), "OK");
}

fn sorted(reply: &Value) -> Vec<String> {
    let keys = reply.as_array().unwrap_or_else(|| panic!("{reply:?}"));
    let mut keys: Vec<String> = keys.iter().map(Text::text).collect();
    keys.sort();
    keys
}

fn flushing() -> Settings {
    Settings {
        proxy_allow_flush: true,
        ..patient()
    }
}

#[codis_bed::test]
fn the_keys_of_all_groups_are_listed_once_and_copies_are_hidden() {
    let mut product = Keyspace::start(&patient(), 1);
    let mut client = product.client(0);
    assert_eq!(client.text(&["DBSIZE"]), KEYS.to_string());
    product.servers[0].run(&["SET", &key_on(1, 3, 0), "a copy"]);
    assert_eq!(client.text(&["SET", "codis:tmp:1", "v"]), "OK");
    assert_eq!(product.scan("0", |_, _| {}), all_keys());
    for protocol in ["2", "3"] {
        client.run(&["HELLO", protocol]);
        assert_eq!(sorted(&client.run(&["KEYS", "*"])), all_keys());
        assert_eq!(sorted(&client.run(&["keys", "k:59?"])).len(), 10);
        assert_eq!(client.text(&["RPUSH", protocol, "v"]), "1");
        let scan = [
            "SCAN", "0", "MATCH", protocol, "TYPE", "list", "COUNT", "9999",
        ];
        assert_eq!(client.text(&scan), format!("0 {protocol}"), "in one call");
        client.run(&["DEL", protocol]);
    }
    for words in [
        &["SCAN"][..],
        &["SCAN", "x"],
        &["SCAN", "0", "COUNT", "0"],
        &["SCAN", "0", "COUNT", "x"],
        &["SCAN", "0", "MATCH"],
        &["KEYS"],
        &["DBSIZE", "x"],
        &["RANDOMKEY", "x"],
    ] {
        assert_eq!(
            client.run(words),
            product.servers[0].run(words),
            "{words:?}"
        );
    }
}

#[codis_bed::test]
fn a_scan_misses_no_key_when_slots_migrate_behind_it_and_a_master_changes() {
    for arrival in [1, 0] {
        let (mut product, replica) = (Keyspace::start(&patient(), arrival), Server::start(&[]));
        let mut is_done = false;
        let mut keys = product.scan("0", |product, found| {
            if found > KEYS / 2 && !std::mem::replace(&mut is_done, true) {
                product.hold(&half_of(2), 0);
                product.flip(&half_of(2), 0);
            }
        });
        keys.dedup();
        assert!(is_done && keys == all_keys(), "{} keys", keys.len());

        write_keys(&mut product.client(1));
        let mut is_done = false;
        let mut keys = product.scan("1", |product, found| {
            if found > KEYS / 2 && !std::mem::replace(&mut is_done, true) {
                product.promote(&replica);
            }
        });
        keys.dedup();
        assert!(is_done && keys == all_keys(), "{} keys", keys.len());
    }
}

#[codis_bed::test]
fn keys_and_scan_wait_for_a_change_of_owner() {
    let mut product = Keyspace::start(&patient(), 1);
    product.hold(&half_of(2), 0);
    let (mut keys, mut scan) = (product.client(0), product.client(0));
    keys.send(&["KEYS", "*"]);
    scan.send(&["SCAN", "0", "COUNT", "9999"]);
    assert!(keys.is_silent_for(Duration::from_millis(100)));
    product.flip(&half_of(2), 0);
    assert_eq!(sorted(&keys.read()), all_keys());
    assert_eq!(sorted(&scan.read().as_array().unwrap()[1]), all_keys());
}

#[codis_bed::test]
fn a_slot_that_cannot_be_read_fails_the_command() {
    let settings = Settings {
        slot_wait_timeout: TimeSpan::from_secs(1),
        ..flushing()
    };
    let mut product = Keyspace::start(&settings, 1);
    product.slots[0].migrate_from = product.servers[2].addr();
    product.fill();
    let commands = [&["SCAN", "0"][..], &["KEYS", "*"], &["FLUSHDB"]];
    let mut clients = commands.map(|_| product.client(0));
    for (client, words) in clients.iter_mut().zip(commands) {
        client.send(words);
    }
    for client in &mut clients {
        let reply = client.read().text();
        assert!(
            reply.starts_with("-ERR a slot migrates key by key"),
            "{reply}"
        );
    }
    product.slots[0] = Slot::default();
    product.fill();
    for words in commands
        .into_iter()
        .chain([&["DBSIZE"][..], &["RANDOMKEY"]])
    {
        let reply = clients[0].text(words);
        assert!(reply.contains("slot is not ready"), "{words:?}: {reply}");
    }
    assert_eq!(product.client(1).text(&["SCAN", "0"]), "0 ", "pinned");
}

#[codis_bed::test]
fn a_pinned_database_is_that_of_its_owner() {
    let product = Keyspace::start(&flushing(), 1);
    let (mut client, mut other) = (product.client(1), product.servers[0].client());
    other.run(&["SELECT", "1"]);
    other.run(&["SET", "a copy", "v"]);
    assert_eq!(client.text(&["RANDOMKEY"]), "(nil)");
    client.run(&["SET", "codis:tmp:1", "v"]);
    assert_eq!(client.text(&["DBSIZE"]), "1");
    assert_eq!(client.text(&["KEYS", "*"]), "codis:tmp:1");
    assert_eq!(client.text(&["SCAN", "0"]), "0 codis:tmp:1");
    assert_eq!(client.text(&["RANDOMKEY"]), "codis:tmp:1");
    let info = client.text(&["INFO", "keyspace"]);
    assert!(info.contains("\ndb1:keys=1,"), "{info}");
    assert_eq!(client.text(&["FLUSHDB"]), "OK");
    assert_eq!(client.text(&["DBSIZE"]), "0");
    assert_eq!(product.client(0).text(&["DBSIZE"]), KEYS.to_string());
}

#[codis_bed::test]
fn a_random_key_comes_from_any_group_and_is_never_a_copy() {
    let product = Keyspace::start(&patient(), 1);
    let mut client = product.client(0);
    let mut groups = BTreeSet::new();
    wait_for("keys of all groups", || {
        let key = client.text(&["RANDOMKEY"]);
        assert!(key.starts_with("k:"), "{key}");
        groups.insert(SlotId::of_key(key.as_bytes()).index() % 3);
        groups.len() == 3
    });
    let (mut client, mut copies) = (product.client(2), product.servers[0].client());
    copies.run(&["SELECT", "2"]);
    for n in 0..100 {
        copies.run(&["SET", &format!("{{{}}}{n}", key_on(1, 3, 0)), "a copy"]);
    }
    assert_eq!(client.text(&["RANDOMKEY"]), "(nil)");
    client.run(&["SET", &key_on(0, 3, 0), "v"]);
    for _ in 0..5 {
        assert_eq!(client.text(&["RANDOMKEY"]), key_on(0, 3, 0));
    }
}

#[codis_bed::test]
fn a_flush_needs_its_setting() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(patient(), &[&server]);
    server.run(&["SET", "k", "v"]);
    for name in ["FLUSHDB", "FLUSHALL"] {
        let reply = fixture.client().text(&[name]);
        assert!(
            reply.starts_with('-') && reply.contains("proxy_allow_flush"),
            "{reply}"
        );
    }
    assert_eq!(server.run(&["DBSIZE"]).text(), "1");
}

#[codis_bed::test]
fn a_flush_reaches_every_group_and_follows_a_held_slot() {
    let mut product = Keyspace::start(&flushing(), 1);
    let (mut client, mut pinned) = (product.client(0), product.client(1));
    pinned.run(&["SET", "k", "v"]);
    assert_eq!(client.text(&["FLUSHDB", "x"]), "-ERR syntax error");
    product.hold(&half_of(2), 0);
    client.send(&["FLUSHDB", "ASYNC"]);
    assert!(client.is_silent_for(Duration::from_millis(100)));
    // The copy is repeated if the flush has reached its target.
    product.hold(&half_of(2), 0);
    product.flip(&half_of(2), 0);
    assert_eq!(client.read().text(), "OK");
    assert_eq!(client.text(&["DBSIZE"]), "0");
    assert_eq!(pinned.text(&["DBSIZE"]), "1");

    write_keys(&mut client);
    product.servers[2].run(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    let reply = pinned.text(&["FLUSHALL"]);
    assert!(
        reply.starts_with("-ERR not every group has run the command: group 3"),
        "{reply}"
    );
    product.servers[2].run(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    assert_eq!(pinned.text(&["FLUSHALL"]), "OK");
    assert_eq!(client.text(&["INFO", "keyspace"]), "# Keyspace\r\n");
}

/// Spring Session sets these flags when it starts.
#[codis_bed::test]
fn config_set_confirms_notifications_that_are_in_force() {
    let servers = [
        Server::start(&["--notify-keyspace-events", "EA"]),
        Server::start(&[]),
    ];
    let set = |flags| ["CONFIG", "SET", "notify-keyspace-events", flags];
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let refusal = fixture.client().text(&set("Egx"));
    assert!(refusal.ends_with("set backend_notify_keyspace_events in proxy.toml"));
    let flags = servers[1].run(&["CONFIG", "GET", "notify-keyspace-events"]);
    assert_eq!(flags.text(), "notify-keyspace-events ", "nothing is set");

    let mut advised = settings();
    advised.backend_notify_keyspace_events = "AE".to_owned();
    let fixture = Fixture::online(advised, &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    for flags in ["Egx", "xE", "EA"] {
        assert_eq!(client.text(&set(flags)), "OK", "{flags}");
    }
    for flags in ["Kx", "Em", "E?", ""] {
        assert_eq!(client.text(&set(flags)), refusal, "{flags}");
    }
    let two = client.text(&["CONFIG", "SET", "notify-keyspace-events", "E", "save", ""]);
    assert!(two.ends_with("is not allowed"), "{two}");
}
