//! Workloads against a server that mishandles its third write.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::checker::{self, Findings};
use super::*;
use crate::client::SOON;
use crate::fake::{Fake, bulk};

const FAULTY: usize = 3;
const OPTIONS: Options = Options {
    pause: Duration::from_millis(1),
    patience: SOON,
    reconnects: false,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// The write is acknowledged but not executed.
    Lose,
    Double,
    /// The write is executed, and answered with an error.
    Fail,
    /// Reads miss the write and all later ones.
    Stale,
}

/// One list, whose length also serves as a counter.
#[derive(Default)]
struct Store {
    list: Vec<u64>,
    writes: usize,
    /// Reads since the faulty write.
    reads: usize,
}

fn server(fault: Fault, store: Arc<Mutex<Store>>) -> Fake {
    Fake::start(move |words, client| {
        let mut store = store.lock().unwrap();
        if words[0] == "LINDEX" {
            store.reads += usize::from(store.writes > FAULTY);
            let is_visible = |it: &&u64| fault != Fault::Stale || **it < FAULTY as u64;
            let last = store.list.iter().rfind(is_visible);
            return client.reply(&last.map_or(Value::null(), |it| bulk(&it.to_string())));
        }
        store.writes += 1;
        let is = |this| fault == this && store.writes == FAULTY;
        let times = usize::from(!is(Fault::Lose)) + usize::from(is(Fault::Double));
        let fails = is(Fault::Fail);
        let number = words.get(2).map_or(0, |it| it.parse().unwrap());
        store.list.extend(std::iter::repeat_n(number, times));
        if fails {
            client.send("-ERR outcome unknown\r\n");
        } else {
            client.reply(&Value::Integer(store.list.len() as i64));
        }
    })
}

/// Runs each lane through its own server. Returns the history and the final list.
fn run(fault: Fault, kinds: &[LaneKind]) -> (History, Vec<u64>) {
    let store = Arc::<Mutex<Store>>::default();
    let servers: Vec<_> = kinds.iter().map(|_| server(fault, store.clone())).collect();
    let lanes = servers.iter().zip(kinds).map(|(server, kind)| Lane {
        proxy: server.addr.parse().unwrap(),
        group: 1,
        kind: kind.clone(),
    });
    let workload = Workload::start(lanes, OPTIONS).unwrap();
    let reads = 2 * usize::from(kinds.contains(&LaneKind::Reader));
    let deadline = Instant::now() + SOON;
    while workload.acked_min() < 5 || store.lock().unwrap().reads < reads {
        assert!(Instant::now() < deadline, "the clients are stuck");
        std::thread::sleep(OPTIONS.pause);
    }
    let history = workload.stop().unwrap();
    (history, store.lock().unwrap().list.clone())
}

fn findings(fault: Fault) -> Findings {
    let writer = LaneKind::Writer { key: "k".into() };
    let (history, list) = run(fault, &[writer, LaneKind::Reader]);
    checker::check(&history, &BTreeMap::from([("k".to_owned(), list)]))
}

/// Returns whether the ledger accepts the final value, and the first wrong reply.
fn counted(fault: Fault, is_unknown: bool) -> (bool, Option<String>) {
    let keys = vec!["k".to_owned()];
    let (history, list) = run(fault, &[LaneKind::Counters { db: 0, keys }]);
    let ledger = counters::ledger(&history, |_| is_unknown);
    let is_right = ledger[&(0, "k".to_owned())].contains(list.len() as u64);
    (
        is_right,
        counters::wrong_replies(&history).into_iter().next(),
    )
}

#[test]
fn a_correct_server_has_no_findings() {
    assert_eq!(findings(Fault::None).examples, [""; 0]);
    assert_eq!(counted(Fault::None, false), (true, None));
}

#[test]
fn a_lost_write_is_found() {
    let found = findings(Fault::Lose);
    assert_eq!((found.lost, found.doubled), (1, 0));
    let reply = "k: 2 after 2, 3 sent".to_owned();
    assert_eq!(counted(Fault::Lose, true), (false, Some(reply)));
}

#[test]
fn a_doubled_write_is_found() {
    let found = findings(Fault::Double);
    assert_eq!((found.lost, found.doubled), (0, 1));
    let reply = "k: 4 after 2, 3 sent".to_owned();
    assert_eq!(counted(Fault::Double, true), (false, Some(reply)));
}

#[test]
fn a_stale_read_is_found() {
    let found = findings(Fault::Stale);
    assert!(found.reads_stale > 0 && found.lost == 0, "{found:?}");
}

#[test]
fn a_failed_write_may_be_executed_only_if_its_outcome_is_unknown() {
    let found = findings(Fault::Fail);
    assert_eq!((found.unknown_present, found.lost), (1, 0));
    assert_eq!(counted(Fault::Fail, true), (true, None));
    assert_eq!(counted(Fault::Fail, false), (false, None));
}
