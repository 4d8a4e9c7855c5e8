//! What is sent to a server, and what is withheld.

use super::*;

fn values(text: &str) -> Values {
    let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
    pairs.map(|(a, b)| (a.to_owned(), b.to_owned())).collect()
}

fn server(noted: &str, has: &str, used: u64) -> Server {
    Server {
        backlog_free: 0,
        clients: 0,
        note: Some(write_note("", &values(noted))),
        values: values(has),
        used,
    }
}

/// Returns the names that are sent, and those that are withheld with a `!`.
fn sent(wanted: &str, server: &Server, master: Option<&Server>, order: Order<'_>) -> String {
    let wanted = values(wanted);
    let changes = changes(&wanted, server, master, order).into_iter();
    let names = changes.map(|it| it.0.to_owned() + if it.2.is_some() { "!" } else { "" });
    Vec::from_iter(names).join(" ")
}

const fn order(name: &str, is_forced: bool) -> Order<'_> {
    Order { name, is_forced }
}

#[test]
fn a_value_that_was_set_by_hand_stays_until_an_operator_sets_it_again() {
    let server = server("hz=20", "hz=30 slowlog-max-len=128", 0);
    let wanted = "hz=20 slowlog-max-len=5 latency-tracking=no";
    assert_eq!(
        sent(wanted, &server, None, Order::default()),
        "slowlog-max-len"
    );
    assert_eq!(sent("hz=20", &server, None, order("hz", false)), "hz");
    assert_eq!(sent("hz=21", &server, None, Order::default()), "hz");
    assert_eq!(note(&values(wanted), &server), None);
    assert_eq!(note(&Values::new(), &server).unwrap(), "codis-left:hz=20");
}

#[test]
fn no_server_gets_a_limit_below_the_use_of_its_master_unless_forced() {
    let replica = server("", "maxmemory=0", 0);
    let (master, limited) = (server("", "maxmemory=0", 9), server("", "maxmemory=5", 9));
    let sent = |master, order| sent("maxmemory=5", &replica, master, order);
    assert_eq!(sent(Some(&master), order(MAXMEMORY, false)), "maxmemory!");
    assert_eq!(sent(Some(&master), order("hz", true)), "maxmemory!");
    assert_eq!(sent(None, Order::default()), "maxmemory!");
    assert_eq!(sent(Some(&master), order(MAXMEMORY, true)), "maxmemory");
    assert_eq!(sent(Some(&limited), Order::default()), "maxmemory");
}

#[test]
fn eviction_is_not_switched_on_far_above_the_limit() {
    let master = |used| server("", "maxmemory=100 maxmemory-policy=noeviction", used);
    assert!(hazard(POLICY, "allkeys-lru", Some(&master(101))).is_none());
    assert!(hazard(POLICY, "allkeys-lru", Some(&master(200))).is_some());
}

#[test]
fn more_settings_than_a_note_holds_are_refused() {
    let mut cluster = Cluster::default();
    let refusal = codis_core::server_settings::ALLOWED.iter().find_map(|it| {
        let changes = store(&cluster, None, it.name, Some("1000"));
        changes.map(|all| cluster.apply(&all[0])).err()
    });
    assert_eq!(refusal, Some(Refusal::TooManySettings));
    assert!(cluster.server_settings().all.len() >= 20);
}
