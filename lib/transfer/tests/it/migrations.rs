//! What a migration does at its target besides writing keys.

use std::sync::Arc;

use codis_bed::plain::{Server, Text as _};
use codis_core::copy::{Mark, Unconfirmed};
use codis_core::pins::Pins;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;
use codis_transfer::{Act, Copier, Limits, Names, Pace, Records, sweep};

use crate::faults::start;
use crate::follow::Running;

/// A product whose groups have no replicas.
#[derive(Debug)]
struct NoReplicas {
    target_serves_slots: bool,
}

impl Records for NoReplicas {
    fn replicas(&self, _master: &str) -> Vec<String> {
        Vec::new()
    }

    fn serves_slots(&self, _master: &str) -> bool {
        self.target_serves_slots
    }

    fn completed(&self, _slots: &[SlotId], _mark: &Mark) {}

    fn explain(&self, _master: &str, unconfirmed: &Unconfirmed) -> String {
        format!("{unconfirmed:?}")
    }
}

pub(crate) fn slot(tag: &str) -> SlotId {
    SlotId::of_key(tag.as_bytes())
}

/// Databases 1 and 2 are pinned to the slot of `{a}`, and database 3 to that of `{b}`.
pub(crate) fn pins() -> Pins {
    Pins::from_iter([(1, slot("a")), (2, slot("a")), (3, slot("b"))])
}

/// Starts the copier of a migration to a group with slots.
pub(crate) async fn migrate(source: &Server) -> Running {
    migrate_to(source, true).await
}

async fn migrate_to(source: &Server, target_serves_slots: bool) -> Running {
    let prepare = |copier: &mut Copier| {
        copier.use_pins(pins);
        copier.confirm_by(Arc::new(NoReplicas {
            target_serves_slots,
        }));
    };
    let (names, pace) = (Names::new("test", "1"), Pace::new(Limits::default));
    Running::prepared(source, None, (&names, pace), prepare).await
}

/// Runs commands that are separated by commas on one connection, and returns the last reply.
pub(crate) fn run(server: &Server, commands: &str) -> String {
    let (mut client, mut last) = (server.client(), String::new());
    for command in commands.split(',') {
        let reply = client.run(&command.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Value::Error(_)), "{command}: {reply:?}");
        last = reply.text();
    }
    last
}

/// Returns the names of the keys of a database, sorted.
pub(crate) fn keys(server: &Server, db: u32) -> String {
    let keys = run(server, &format!("SELECT {db},KEYS *"));
    let mut keys: Vec<&str> = keys.split_whitespace().collect();
    keys.sort_unstable();
    keys.join(" ")
}

/// Loads or replaces a library with one function of the same name, which returns `value`.
fn load(server: &Server, name: &str, value: u32) {
    let code = format!(
        "#!lua name={name}\nredis.register_function('{name}', function() return {value} end)"
    );
    assert_eq!(
        server.run(&["FUNCTION", "LOAD", "REPLACE", &code]).text(),
        name
    );
}

fn call<const N: usize>(server: &Server, names: [&str; N]) -> [Option<i64>; N] {
    names.map(|name| server.run(&["FCALL", name, "0"]).as_int())
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_group_without_slots_gets_exactly_the_libraries_of_the_source() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    for name in ["outdated", "replaced", "deleted"] {
        load(&source, name, 1);
    }
    load(&target, "outdated", 0);
    load(&target, "obsolete", 0);
    let running = migrate_to(&source, false).await;
    running.copy(&target, vec![slot("a")]).await;
    load(&source, "replaced", 2);
    load(&source, "added", 3);
    run(&source, "FUNCTION DELETE deleted");
    running.complete(vec![slot("a")]).await;
    let names = ["outdated", "replaced", "added", "deleted", "obsolete"];
    assert_eq!(
        call(&target, names),
        [Some(1), Some(2), Some(3), None, None]
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_libraries_of_a_group_with_slots_are_never_replaced_or_deleted() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    load(&source, "shared", 1);
    load(&target, "shared", 1);
    load(&target, "own", 5);
    let running = migrate(&source).await;
    running.copy(&target, vec![slot("a")]).await;
    load(&target, "shared", 2);
    assert!(!running.try_complete(vec![slot("a")]).await);
    load(&source, "shared", 2);
    running.complete(vec![slot("a")]).await;
    assert_eq!(call(&target, ["shared", "own"]), [Some(2), Some(5)]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_migration_publishes_its_slots_after_its_last_write_and_an_import_does_not() {
    let source = Server::start(&[]);
    let target = Server::start(&["--notify-keyspace-events", "EA"]);
    let mut subscriber = target.client();
    subscriber.run(&["PSUBSCRIBE", "*"]);
    let (import, running) = (start(&source).await, migrate(&source).await);
    let slots = vec![slot("b"), slot("a")];
    import.copy(&target, vec![slot("c")]).await;
    import.complete(vec![slot("c")]).await;
    running.copy(&target, slots.clone()).await;
    run(&source, "RPUSH {a}list x");
    running.complete(slots.clone()).await;
    run(&target, "PUBLISH end now");
    let messages = std::iter::repeat_with(|| subscriber.read().text());
    let messages: Vec<String> = messages.take_while(|it| !it.ends_with("end now")).collect();
    let (last, events) = messages.split_last().unwrap();
    let mut ids = [slots[0].get(), slots[1].get()];
    ids.sort_unstable();
    assert_eq!(
        *last,
        format!(
            "pmessage * codis-transfer:slots gained {},{}",
            ids[0], ids[1]
        )
    );
    assert!(
        events.iter().all(|it| it.contains("__keyevent@0__")),
        "{events:?}"
    );
    assert!(
        events.iter().any(|it| it.ends_with("restore {a}list")),
        "{events:?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sweep_publishes_even_a_slot_without_keys() {
    let server = Server::start(&[]);
    let mut subscriber = server.client();
    subscriber.run(&["SUBSCRIBE", "codis-transfer:slots"]);
    let (addr, login) = (server.addr(), Login::default());
    let (name, slots) = (Names::new("test", "1").hold(), [slot("a")].into());
    sweep((&addr, &login), &name, &slots, Act::Delete)
        .await
        .unwrap();
    let expected = format!("message codis-transfer:slots lost {}", slot("a"));
    assert_eq!(subscriber.read().text(), expected);
}
