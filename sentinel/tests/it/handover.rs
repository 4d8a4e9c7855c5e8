//! `SENTINEL FAILOVER name COORDINATED`, with real servers and clients that write all the time.

use std::time::{Duration, Instant};

use crate::support::{Kind, Quorum, Sentinel, Server, show, wait_for};
use codis_bed::load::{Clients, Control};
use codis_bed::process::Signal;
use codis_bed::session::Session;
use codis_core::addr::Addr;
use codis_core::resp::Value;

/// The results of a writing client.
#[derive(Default)]
struct Written {
    /// The acknowledged writes, each with the server that acknowledged it.
    acknowledged: Vec<(u32, String)>,
    /// The longest time between two acknowledged writes.
    gap: Duration,
}

/// Writes consecutive numbers to the current master. An unacknowledged write is not retried.
fn write_numbers(servers: Vec<Addr>, control: &Control) -> Written {
    let (mut written, mut last) = (Written::default(), Instant::now());
    let mut sessions = servers.iter().cycle().map(|addr| {
        let session = Session::new(addr.clone());
        (addr, session.with_patience(Duration::from_secs(5)))
    });
    let (mut addr, mut session) = sessions.next().unwrap();
    for number in (0u32..).take_while(|_| control.is_running()) {
        let reply = session.call(&["SADD", "written", &number.to_string()]);
        if reply.answer == Ok(Value::Integer(1)) {
            written.gap = written.gap.max(last.elapsed());
            last = Instant::now();
            written.acknowledged.push((number, addr.to_string()));
        } else {
            // Refused or disconnected: the next server may be the master.
            (addr, session) = sessions.next().unwrap();
        }
    }
    written
}

fn assert_nothing_lost(quorum: &Quorum, written: &Written) {
    let new = quorum.sentinels[0].master();
    let server = quorum.servers.iter().find(|it| it.words() == new).unwrap();
    let held = server.call("SMEMBERS written");
    let held: std::collections::BTreeSet<u32> = held
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it.as_str().unwrap().parse().unwrap())
        .collect();
    for (number, by) in &written.acknowledged {
        assert!(
            held.contains(number),
            "{number}, acknowledged by {by}, is lost"
        );
    }
}

/// Three hand-overs under writes, requested at each sentinel in turn. Each changes the master
/// without losing an acknowledged write, and no pause runs into its timeout.
#[codis_bed::test]
fn no_acknowledged_write_is_lost() {
    let lines = "sentinel down-after-milliseconds m 5000\n";
    let quorum = Quorum::start(&[Kind::Ours; 3], 2, lines);
    let servers = quorum.servers.iter().map(|it| Addr::new(&it.host, it.port));
    let client = Clients::start([servers.collect()], write_numbers);
    let mut events = quorum.sentinels[0].client();
    events.subscribe("+switch-master +convert-to-slave +topology");
    for sentinel in &quorum.sentinels {
        std::thread::sleep(Duration::from_millis(300));
        let old = quorum.sentinels[0].master();
        assert_eq!(
            show(&sentinel.call("SENTINEL FAILOVER m COORDINATED")),
            "+OK"
        );
        for sentinel in &quorum.sentinels {
            wait_for("a sentinel has switched", || sentinel.master() != old);
        }
        let ended = || sentinel.master_field("flags") == "master";
        wait_for("the failover has ended", ended);
        let former = quorum.servers.iter().find(|it| it.words() == old).unwrap();
        wait_for("the old master follows", || former.role() == "slave");
        // The next candidate must have reported recently that it is in sync.
        wait_for("replicas are in sync", || {
            let servers = quorum.servers.iter().filter(|it| it.role() == "slave");
            servers
                .filter(|it| show(&it.call("ROLE")).contains("connected"))
                .count()
                == 2
        });
    }
    let written = client.stop().remove(0);
    assert!(written.acknowledged.len() > 100);
    assert!(written.gap < Duration::from_secs(4), "{:?}", written.gap);
    assert_nothing_lost(&quorum, &written);
    events.patience(Duration::from_millis(100));
    while let Some((channel, payload)) = events.message() {
        assert_ne!(channel, "+convert-to-slave", "{payload}");
    }
}

/// If the replica hangs, the master stays and its writes are paused only briefly.
#[codis_bed::test]
fn a_replica_that_hangs_costs_a_short_pause_and_nothing_else() {
    let lines = "sentinel down-after-milliseconds m 3000\n";
    let quorum = Quorum::start(&[Kind::Ours; 3], 1, lines);
    let mut events = quorum.sentinels[0].client();
    events.subscribe("-failover-abort-slave-timeout +sdown");
    let state = || show(&quorum.servers[0].call("INFO replication"));
    wait_for("the master has heard of its replica", || {
        !state().contains("offset=0,")
    });
    quorum.servers[1].process.signal(Signal::STOP);
    let mut writer = quorum.servers[0].client();
    assert_eq!(show(&writer.call("SET key value")), "+OK");
    assert_eq!(
        show(&quorum.sentinels[0].call("SENTINEL FAILOVER m COORDINATED")),
        "+OK"
    );
    wait_for("the master holds writes back", || {
        state().contains("waiting-for-sync")
    });
    let begin = Instant::now();
    // The write waits for the end of the pause.
    assert_eq!(show(&writer.call("SET key other")), "+OK");
    let took = begin.elapsed();
    assert!(took < Duration::from_secs(12), "{took:?}");
    let (channel, payload) = events.message().unwrap();
    assert_eq!(channel, "-failover-abort-slave-timeout");
    assert_eq!(payload, format!("master m {}", quorum.servers[0].words()));
    quorum.servers[1].process.signal(Signal::CONT);
    assert_eq!(quorum.servers[0].role(), "master");
    wait_for("the failover is over", || state().contains("no-failover"));
    for sentinel in &quorum.sentinels {
        assert_eq!(sentinel.master(), quorum.servers[0].words());
    }
}

/// The operator may name the replica. The master refuses if our user may not run FAILOVER.
#[codis_bed::test]
fn the_replica_can_be_named_and_a_refusal_is_reported() {
    // The master pauses writes for half of down-after, and then aborts the hand-over.
    let lines = "sentinel auth-user m watch\nsentinel auth-pass m secret\n\
                 sentinel down-after-milliseconds m 10000\n";
    let user = "user watch on >secret allchannels +multi +slaveof +ping +exec +subscribe +publish \
                +info +config|rewrite +client|setname +client|kill +script|kill\n";
    let master = Server::with(user);
    let quorum = Quorum::with(master, &[Kind::Ours; 3], 2, lines);
    let sentinel = &quorum.sentinels[0];
    let mut events = sentinel.client();
    events.subscribe("-failover-abort-master-refused");
    let to = quorum.servers[2].words();
    let order = format!("SENTINEL FAILOVER m COORDINATED TO {to}");
    assert_eq!(show(&sentinel.call(&order)), "+OK");
    let (_, payload) = events.message().unwrap();
    let begin = format!("master m {} #NOPERM ", quorum.servers[0].words());
    assert!(payload.starts_with(&begin), "{payload}");
    for server in &quorum.servers {
        assert_eq!(show(&server.call("ACL SETUSER watch +failover")), "+OK");
    }
    assert_eq!(show(&sentinel.call(&order)), "+OK");
    for sentinel in &quorum.sentinels {
        wait_for("a sentinel has switched", || sentinel.master() == to);
    }
    wait_for("the replica is master", || {
        quorum.servers[2].role() == "master"
    });
    wait_for("the others follow", || {
        quorum.servers[..2].iter().all(|it| it.role() == "slave")
    });
}

/// Stock sentinels vote for a hand-over and adopt its result.
#[codis_bed::test]
fn a_mixed_quorum_hands_over() {
    let lines = "sentinel down-after-milliseconds m 5000\n";
    let quorum = Quorum::start(&[Kind::Ours, Kind::Stock, Kind::Stock], 1, lines);
    let to = quorum.servers[1].words();
    let order = "SENTINEL FAILOVER m COORDINATED";
    assert_eq!(show(&quorum.sentinels[0].call(order)), "+OK");
    for sentinel in &quorum.sentinels {
        wait_for("a sentinel has switched", || sentinel.master() == to);
    }
    assert_eq!(quorum.servers[0].role(), "slave");
    for sentinel in &quorum.sentinels {
        assert!(
            !sentinel.log().contains("+sdown master"),
            "{}",
            sentinel.log()
        );
    }
}

#[codis_bed::test]
fn wrong_arguments_get_the_errors_of_valkey() {
    let server = Server::start();
    let lines = format!("sentinel monitor m {} 1\n", server.words());
    let sentinel = Sentinel::ours(&lines);
    for (words, reply) in [
        ("m foo", "-ERR Unknown failover option specified"),
        (
            "m COORDINATED foo",
            "-ERR Unknown failover option specified",
        ),
        (
            "m COORDINATED coordinated",
            "-ERR Unknown failover option specified",
        ),
        ("nope COORDINATED", "-ERR No such master with that name"),
        (
            "m TO 1",
            "-ERR wrong number of arguments for 'sentinel|failover' command",
        ),
    ] {
        assert_eq!(
            show(&sentinel.call(&format!("SENTINEL FAILOVER {words}"))),
            reply
        );
    }
    let no_replica = "-NOGOODSLAVE No suitable replica to promote";
    wait_for("the master has reported its version", || {
        !sentinel.master_field("runid").is_empty()
    });
    assert_eq!(
        show(&sentinel.call("SENTINEL FAILOVER m COORDINATED")),
        no_replica
    );
}
