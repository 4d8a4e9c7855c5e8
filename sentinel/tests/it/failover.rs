//! Failover by a quorum of our own sentinels.

use std::time::{Duration, Instant};

use codis_bed::process::Signal;
use codis_core::topology::Topology;

use crate::support::{Client, Kind, Quorum, Sentinel, Server, show, wait_for};

/// Three sentinels promote the replica of a killed master, publish the topology before the failover
/// ends, and convert the old master when it returns. The pure tests bound the time.
#[codis_bed::test]
fn a_killed_master_is_replaced_and_returns_as_a_replica() {
    let mut quorum = Quorum::start(&[Kind::Ours; 3], 2, "");
    let mut watchers: Vec<_> = quorum.sentinels.iter().map(|s| s.client()).collect();
    for watcher in &mut watchers {
        watcher.subscribe("+sdown +odown +switch-master +topology +failover-end");
    }
    let begin = Instant::now();
    quorum.servers[0].process.kill();
    let (new, took) = quorum.wait_for_switch(0);
    println!("all sentinels switched {took:?} after the kill (down-after 1 s)");
    assert!(
        took >= Duration::from_millis(800),
        "not before down-after: {took:?}"
    );

    for watcher in &mut watchers {
        watch_switch(watcher, &quorum.servers[new].words(), begin);
    }
    let epochs: Vec<_> = quorum
        .sentinels
        .iter()
        .map(|s| s.master_field("config-epoch"))
        .collect();
    assert!(
        epochs
            .iter()
            .all(|epoch| *epoch == epochs[0] && epoch != "0"),
        "{epochs:?}"
    );
    let elected = |sentinel: &&Sentinel| sentinel.log().contains("+elected-leader ");
    wait_for("the leader has ended the failover", || {
        let leaders: Vec<_> = quorum.sentinels.iter().filter(elected).collect();
        !leaders.is_empty() && leaders.iter().all(|it| it.log().contains("+failover-end "))
    });

    let back = Instant::now();
    quorum.servers[0].restart();
    wait_for("the old master follows the new one", || {
        let role = show(&quorum.servers[0].call("ROLE"));
        role.contains("slave") && role.contains("connected")
    });
    println!(
        "the old master was a replica in sync {:?} after its start",
        back.elapsed()
    );
    let roles: Vec<String> = quorum.servers.iter().map(|s| s.role()).collect();
    assert_eq!(
        roles.iter().filter(|r| *r == "master").count(),
        1,
        "{roles:?}"
    );
}

/// Reads messages until both the switch to `to` and the matching topology have arrived, which must
/// happen before the failover ends.
fn watch_switch(watcher: &mut Client, to: &str, begin: Instant) {
    let (mut pushed, mut switched) = (false, false);
    while !(pushed && switched) {
        let (channel, payload) = watcher.message().unwrap();
        println!("{:?} {channel} {:.90}", begin.elapsed(), payload);
        match channel.as_str() {
            "+topology" => {
                let record: Topology = serde_json::from_str(&payload).unwrap();
                let master = record.master.to_string().replace(':', " ");
                assert_eq!(
                    record.epoch.0 > 0,
                    master == to,
                    "the epoch moves with the master"
                );
                pushed |= master == to;
            }
            "+switch-master" => {
                assert!(payload.ends_with(to), "{payload}");
                switched = true;
            }
            other => assert_ne!(other, "+failover-end", "the topology comes first"),
        }
    }
}

/// A frozen master does not refuse connections, but is still replaced, and is demoted when it
/// resumes.
#[codis_bed::test]
fn a_frozen_master_is_replaced() {
    let quorum = Quorum::start(&[Kind::Ours; 3], 1, "");
    let begin = Instant::now();
    quorum.servers[0].process.signal(Signal::STOP);
    let (_, _) = quorum.wait_for_switch(0);
    let took = begin.elapsed();
    println!("all sentinels switched {took:?} after the freeze (down-after 1 s)");
    quorum.servers[0].process.signal(Signal::CONT);
    wait_for("the thawed master follows", || {
        quorum.servers[0].role() == "slave"
    });
}

/// `SENTINEL FAILOVER` promotes the named replica, and refuses an unsuitable one with a reason.
#[codis_bed::test]
fn a_failover_can_be_ordered_to_a_chosen_replica() {
    // No server counts as down because it waits for the processor.
    let lines = "sentinel down-after-milliseconds m 30000\n";
    let quorum = Quorum::start(&[Kind::Ours; 3], 2, lines);
    let sentinel = &quorum.sentinels[0];
    let refused = show(&sentinel.call("SENTINEL FAILOVER m TO 127.0.0.1 1"));
    assert!(
        refused.starts_with("-NOGOODSLAVE 127.0.0.1:1 cannot be promoted"),
        "{refused}"
    );
    let chosen = quorum.servers[2].words();
    let order = format!("SENTINEL FAILOVER m TO {chosen}");
    assert_eq!(show(&sentinel.call(&order)), "+OK");
    for sentinel in &quorum.sentinels {
        wait_for("a sentinel has switched", || sentinel.master() == chosen);
    }
    wait_for("the chosen one is master", || {
        quorum.servers[2].role() == "master"
    });
    wait_for("the others follow the chosen one", || {
        [0, 1].iter().all(|&at| {
            let role = show(&quorum.servers[at].call("ROLE"));
            role.contains(&quorum.servers[2].port.to_string()) && role.contains("connected")
        })
    });
}

/// Servers with a password and a renamed command are monitored, promoted and reconfigured.
#[codis_bed::test]
fn passwords_and_renamed_commands_are_used() {
    let server = "requirepass secret\nmasterauth secret\nrename-command CONFIG my-config\n";
    let lines = "sentinel auth-pass m secret\nsentinel rename-command m CONFIG my-config\n";
    let mut quorum = Quorum::with(Server::with(server), &[Kind::Ours; 3], 2, lines);
    quorum.servers[0].process.kill();
    let (new, _) = quorum.wait_for_switch(0);
    let other = 3 - new;
    wait_for("the other replica follows", || {
        let role = show(&quorum.servers[other].call("ROLE"));
        role.contains(&quorum.servers[new].port.to_string()) && role.contains("connected")
    });
    quorum.servers[0].restart();
    wait_for("the old master follows", || {
        quorum.servers[0].role() == "slave"
    });
}
