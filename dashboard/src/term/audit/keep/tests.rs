use std::sync::Arc;

use codis_coordinator::Memory;

use super::super::{Changed, Kind, Ordered, Origin, Outcome};
use super::*;

fn entry(at: u64, what: &str) -> Entry {
    Entry {
        at: format!("2026-12-01T00:00:00.{at:03}Z"),
        kind: Kind::Call,
        from: Origin::peer("10.0.0.1:4000"),
        what: what.to_owned(),
        ordered: None,
        records: Vec::new(),
        records_left_out: 0,
        took_ms: 1,
        outcome: Outcome::Done,
    }
}

const DIR: &str = "/codis3/demo/ha/audit";

/// Makes the dashboard with `token` the leader, and returns its shelf.
async fn shelf(coordinator: &Shared, token: &str) -> Shelf {
    let leader = LeaderRecord {
        token: token.to_owned(),
        ..LeaderRecord::default()
    };
    let path = paths::ha_leader("demo");
    let record = json::encode(&leader);
    coordinator.update(&path, &record).await.unwrap();
    let mut shelf = Shelf::new(coordinator, "demo", token);
    shelf.read().await.unwrap();
    shelf
}

async fn put(shelf: &mut Shelf, entries: &[Entry]) {
    let mut waiting = Waiting::default();
    for entry in entries {
        waiting.push(entry, &serde_json::to_string(entry).unwrap());
    }
    shelf.write(|| waiting.lines.pop_front()).await.unwrap();
}

async fn whats(shelf: &mut Shelf) -> Vec<String> {
    let read = shelf.read().await.unwrap().into_iter();
    read.map(|(_, entry)| entry.what).collect()
}

#[test]
fn every_kind_of_entry_is_read_as_it_was_written() {
    let plain = entry(1, "a");
    let order = Entry {
        kind: Kind::Order,
        from: Origin {
            user: None,
            forwarded: Some("10.9.9.9".to_owned()),
            agent: Some("codis-admin/3.3".to_owned()),
            ..plain.from.clone()
        },
        ordered: Some(Ordered {
            to: "s:1".to_owned(),
            order: "SLAVEOF NO ONE".to_owned(),
        }),
        outcome: Outcome::Failed("no answer".to_owned()),
        ..plain.clone()
    };
    let change = Entry {
        kind: Kind::Change,
        from: Origin::sentinels("majority"),
        records: vec![Changed {
            record: "group-[1]".to_owned(),
            epoch: 7,
            before: Value::Null,
            after: serde_json::json!({ "id": 1 }),
        }],
        outcome: Outcome::Refused("a rule".to_owned()),
        ..plain.clone()
    };
    for written in [plain, order, change.clone(), change.without_records()] {
        let text = serde_json::to_string(&written).unwrap();
        let read: Entry = serde_json::from_str(&text).unwrap();
        assert_eq!(read, written, "{text}");
    }
}

#[tokio::test]
async fn sheets_are_small_and_their_number_is_bounded() {
    let store: Shared = Arc::new(Memory::new());
    let mut own = shelf(&store, "one").await;
    let long = "x".repeat(SHEET_BYTES / 2);
    for n in 0..SHEETS_MAX + 10 {
        // Sheet names have a resolution of one millisecond.
        tokio::time::sleep(Duration::from_millis(2)).await;
        let pair = [entry(1, &format!("{n} {long}")), entry(2, &long)];
        put(&mut own, &pair).await;
    }
    let sheets = store.read_dir(DIR).await.unwrap();
    assert_eq!(sheets.len(), SHEETS_MAX);
    let largest = sheets.iter().map(|(_, text)| text.len()).max().unwrap();
    assert!(largest < 2 * SHEET_BYTES, "{largest}");
    assert!(whats(&mut own).await[0].starts_with("10 "), "the oldest go");
}

#[tokio::test]
async fn a_long_entry_is_stored_without_its_records() {
    let store: Shared = Arc::new(Memory::new());
    let record = Changed {
        record: "slot-[1]".to_owned(),
        epoch: 0,
        before: "x".repeat(ENTRY_BYTES_MAX).into(),
        after: Value::Null,
    };
    let long = Entry {
        records: vec![record],
        ..entry(1, "slots/assign")
    };
    put(&mut shelf(&store, "one").await, &[long]).await;
    let read = shelf(&store, "two").await.read().await.unwrap();
    let (_, read) = &read[0];
    assert_eq!((read.records.len(), read.records_left_out), (0, 1));
}

/// A leader that acts once and dies leaves a sheet that is nearly empty.
#[tokio::test]
async fn the_next_leader_goes_on_with_the_last_sheet() {
    let store: Shared = Arc::new(Memory::new());
    let mut first = shelf(&store, "one").await;
    put(&mut first, &[entry(1, "a")]).await;
    let mut second = shelf(&store, "two").await;
    assert_eq!(whats(&mut second).await, ["a"], "read once more");
    put(&mut second, &[entry(2, "b")]).await;
    assert_eq!(store.list(DIR).await.unwrap().len(), 1);
    assert_eq!(whats(&mut second).await, ["a", "b"]);

    // The first leader was only paused: its write is refused, and it keeps the entry.
    let mut late = vec![serde_json::to_string(&entry(3, "late")).unwrap()];
    let refused = first.write(|| late.pop()).await.unwrap_err();
    assert!(matches!(refused, Error::Changed { path } if path == first.leader_path));
    assert!(first.sheet.is_unwritten);

    // Reading the stored entries twice does not duplicate them.
    let log = AuditLog::default();
    for _ in 0..2 {
        let past = second.read().await.unwrap();
        super::super::held(&log.inner.recent).remember(past);
    }
    let told: Vec<String> = log.recent(9).iter().map(|e| e.what.clone()).collect();
    assert_eq!(told, ["a", "b"]);
}

#[tokio::test]
async fn what_is_no_sheet_or_of_a_later_kind_is_passed_over() {
    let store: Shared = Arc::new(Memory::new());
    let known = serde_json::to_string(&entry(1, "a")).unwrap();
    let later = known.replace("call", "guess");
    let path = |name| format!("{DIR}/{name}");
    store.create(&path("1"), b"no JSON").await.unwrap();
    let text = format!("[{later},{known}]");
    store.create(&path("2"), text.as_bytes()).await.unwrap();
    assert_eq!(whats(&mut shelf(&store, "one").await).await, ["a"]);
}

/// Recording does not wait for the store, and the queue of unstored entries is bounded.
#[test]
fn what_waits_for_the_store_is_bounded() {
    let log = AuditLog::default();
    for n in 0..=WAITING_MAX {
        let who = Origin::peer("a");
        let what = n.to_string();
        log.begin(crate::term::state::Audit { who, what }).end(None);
    }
    let waiting = super::super::held(&log.inner.waiting);
    assert_eq!(waiting.lines.len(), WAITING_MAX);
    assert!(waiting.lines[0].contains("\"what\":\"1\""));
}
