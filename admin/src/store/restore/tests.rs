//! For any product, restoring a dump reproduces its records, however the JSON is formatted.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_coordinator::{FileSystem, Memory, Shared};
use codis_core::model::{Group, GroupServer, Promoting, Proxy, Sentinel, ServerAction, SlotAction};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use serde_json::json;

use super::*;

const PRODUCT: &str = "demo";
const SEED: u64 = 20;
/// Strings with characters that need escaping, and non-ASCII ones.
const TEXT: &str = "[a-z0-9 \"\\\\/<&\u{e9}\u{4e2d}\u{2028}]{0,12}";

fn runner(cases: u32) -> TestRunner {
    TestRunner::new(Config {
        cases,
        rng_seed: RngSeed::Fixed(SEED),
        failure_persistence: None,
        ..Config::default()
    })
}

fn state() -> impl Strategy<Value = ActionState> {
    select(vec![
        ActionState::Nothing,
        ActionState::Pending,
        ActionState::Preparing,
        ActionState::Prepared,
        ActionState::Migrating,
        ActionState::Finished,
        ActionState::SyncedFailed,
    ])
}

prop_compose! {
    fn server()(
        datacenter in TEXT, replica_group: bool, index: u64, state in state(),
    ) -> GroupServer {
        let action = ServerAction { index, state };
        GroupServer { addr: String::new(), datacenter, action, replica_group }
    }
}

prop_compose! {
    fn group()(
        mut servers in vec(server(), 1..4), out_of_sync: bool, state in state(),
        at: prop::sample::Index,
    ) -> Group {
        let index = at.index(servers.len());
        for (number, server) in servers.iter_mut().enumerate() {
            server.addr = number.to_string();
        }
        Group { id: 0, promoting: Promoting { index, state }, servers, out_of_sync }
    }
}

prop_compose! {
    fn proxy()(
        id in 0_u32..9, texts in vec(TEXT, 4), jodis_path in "|/jodis/demo/proxy", pid: u32,
    ) -> Proxy {
        let [start_time, pwd, sys, hostname] = texts.try_into().unwrap();
        Proxy { id, start_time, pwd, sys, hostname, jodis_path, pid, ..Proxy::default() }
    }
}

prop_compose! {
    fn products()(
        groups in btree_map(1_u32..=9999, group(), 1..5),
        slots in btree_map(0_u16..1024, (any::<prop::sample::Index>(), any::<u64>(), state()),
            0..40),
        proxies in btree_map("[0-9a-f]{32}", proxy(), 0..4),
        sentinels in option::of((btree_set("[a-z]{1,9}:26379", 0..4), any::<bool>())),
        term in option::of(any::<u32>()),
        notes in btree_map("group-[0-9]{4}", TEXT, 0..3),
    ) -> Dump {
        let ids: Vec<u32> = groups.keys().copied().collect();
        let slots = slots.into_iter().map(|(id, (at, index, state))| SlotMapping {
            id,
            group_id: *at.get(&ids),
            action: SlotAction { index, state, target_id: ids[0] },
        });
        let group = groups.into_iter().map(|(id, mut group)| {
            group.id = id;
            for server in &mut group.servers {
                server.addr = format!("group{id}:{}", server.addr);
            }
            group
        });
        let proxies = proxies.into_iter().map(|(token, proxy)| Proxy { token, ..proxy });
        let mut proxy: Vec<Proxy> = proxies.collect();
        proxy.sort_by_key(|proxy| proxy.id);
        let sentinel = sentinels.map(|(servers, out_of_sync)| {
            Sentinel { servers: servers.into_iter().collect(), out_of_sync }
        });
        let mut ha: BTreeMap<String, Value> = notes.into_iter()
            .map(|(name, note)| (name, json!({ "epoch": 7, "source": note })))
            .collect();
        if let Some(term) = term {
            ha.insert(plan::LEADER.to_owned(), json!({ "term": term }));
        }
        Dump { slots: slots.collect(), group: group.collect(), proxy, sentinel, ha }
    }
}

async fn comes_back(store: Shared, dump: Dump) {
    let records = Records::new(store, false);
    let text = String::from_utf8(json::encode(&dump)).unwrap();
    let read = parse("dump", &text).unwrap();
    assert_eq!(read, dump);
    let restore = Restore::begin(&records, PRODUCT, &read, false);
    restore.await.unwrap().write(&read).await.unwrap();
    let mut expected = dump;
    expected.sentinel.get_or_insert_default();
    if let Some(leader) = expected.ha.get_mut(plan::LEADER) {
        let term = leader["term"].as_u64().unwrap();
        leader["term"] = json!(term + 1000);
    }
    assert_eq!(dump::read(&records, PRODUCT).await.unwrap(), expected);
}

#[test]
fn any_product_comes_back_from_its_dump() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let in_memory = |dump| {
        runtime.block_on(comes_back(Arc::new(Memory::new()), dump));
        Ok(())
    };
    runner(64).run(&products(), in_memory).unwrap();
    let in_files = |dump| {
        let dir = tempfile::tempdir().unwrap();
        runtime.block_on(async {
            let store = FileSystem::open(dir.path()).await.unwrap();
            comes_back(Arc::new(store), dump).await;
        });
        Ok(())
    };
    runner(6).run(&products(), in_files).unwrap();
}

/// Writes JSON in forms that Go's decoder accepts, but that no encoder of Codis produces.
struct Odd<'a> {
    dice: std::iter::Cycle<std::slice::Iter<'a, u8>>,
    text: String,
}

impl Odd<'_> {
    fn roll(&mut self, sides: u8) -> bool {
        self.dice.next().is_some_and(|byte| byte % sides == 0)
    }

    fn space(&mut self) {
        if self.roll(3) {
            self.text.push_str(" \r\n\t");
        }
    }

    fn string(&mut self, text: &str, is_name: bool) {
        self.text.push('"');
        for c in text.chars() {
            let c = if is_name && self.roll(5) {
                c.to_ascii_uppercase()
            } else {
                c
            };
            if c.is_control() || "\"\\".contains(c) || self.roll(7) {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    let _ = write!(self.text, "\\u{unit:04X}");
                }
            } else {
                self.text.push(c);
            }
        }
        self.text.push('"');
    }

    fn value(&mut self, value: &Value) {
        self.space();
        match value {
            Value::Object(members) => {
                self.text.push('{');
                let mut members: Vec<_> = members.iter().collect();
                if self.roll(2) {
                    members.reverse();
                }
                for (name, member) in members {
                    self.string(name, true);
                    self.space();
                    self.text.push(':');
                    let is_blank = [json!(0), json!(""), json!(false), json!([])].contains(member);
                    if is_blank && !["id", "token"].contains(&name.as_str()) && self.roll(2) {
                        self.text.push_str("null");
                    } else {
                        self.value(member);
                    }
                    self.text.push(',');
                }
                self.text
                    .push_str("\"of a fork\": [null, {\"Id\": -1.5e3}]}");
            }
            Value::Array(elements) => {
                self.text.push('[');
                for (at, element) in elements.iter().enumerate() {
                    if at > 0 {
                        self.text.push(',');
                    }
                    self.value(element);
                }
                self.text.push(']');
            }
            Value::String(text) => self.string(text, false),
            plain => self.text.push_str(&plain.to_string()),
        }
        self.space();
    }
}

#[test]
fn a_dump_opens_in_any_form_that_the_original_reads() {
    let forms = (products(), vec(any::<u8>(), 61));
    let opens = |(mut dump, dice): (Dump, Vec<u8>)| {
        // The records of Codis HA are preserved verbatim, including blank members.
        dump.ha.clear();
        let plain = serde_json::to_value(&dump).unwrap();
        let mut odd = Odd {
            dice: dice.iter().cycle(),
            text: String::new(),
        };
        odd.value(&plain);
        let read = parse("dump", &odd.text);
        assert_eq!(
            read.unwrap_or_else(|error| panic!("{error:#}: {}", odd.text)),
            dump
        );
        Ok(())
    };
    runner(128).run(&forms, opens).unwrap();
}
