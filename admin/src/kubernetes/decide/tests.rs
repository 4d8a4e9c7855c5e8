use codis_core::api::{Finding, GroupStatus, HostStatus, SentinelStatus, ServerStatus};
use codis_topom::judge::NEWER_VERSION_CODE;

use super::super::api::Id;
use super::*;

const NOW: Timestamp = Timestamp::constant(1000, 0);

/// Each word is a pod: `old` or `new`, then `!` if it is unready, `!!` if it has been for long, `x`
/// if its container is not running, and `-` if it is stopping.
fn set(component: &str, words: &str) -> Set {
    let pod = |(ordinal, word): (usize, &str)| Pod {
        id: Id {
            name: format!("p{ordinal}"),
            ..Id::default()
        },
        ordinal,
        host: format!("p{ordinal}"),
        is_outdated: word.starts_with("old"),
        unready_since: match word.matches('!').count() {
            0 => None,
            1 => Some(NOW - STUCK_AFTER / 2),
            _ => Some(NOW - STUCK_AFTER),
        },
        is_running: !word.contains('x'),
        is_stopping: word.contains('-'),
        ..Pod::default()
    };
    let pods: Vec<_> = words.split(' ').enumerate().map(pod).collect();
    Set {
        component: component.to_owned(),
        replicas: pods.len(),
        is_observed: true,
        pods,
        ..Set::default()
    }
}

fn healthy() -> Status {
    let host = |ordinal| HostStatus {
        host: format!("p{ordinal}"),
        ..HostStatus::default()
    };
    let mut sentinel = SentinelStatus::default();
    "up".clone_into(&mut sentinel.health.state);
    Status {
        hosts: (0..3).map(host).collect(),
        sentinels: vec![sentinel; 3],
        quorum: 2,
        ..Status::default()
    }
}

fn decided(set: &Set, product: Product<'_>) -> String {
    match next(set, product, NOW) {
        Next::Done => "done".to_owned(),
        Next::Wait(reason) => reason,
        Next::Evict(pod) => format!("evict {}", pod.id.name),
        Next::Delete(pod) => format!("delete {}", pod.id.name),
    }
}

#[test]
fn one_pod_is_replaced_at_a_time_and_unready_ones_first() {
    for (pods, expected) in [
        ("old old old", "evict p2"),
        ("old old old-", "p2 is stopping"),
        ("old old new!", "p2 is not ready"),
        ("old old new!!x", "p2 is not ready"),
        ("old old new", "evict p1"),
        ("old! old old", "evict p0"),
        ("old!x old new!!x", "p2 is not ready"),
        ("old! old! old", "p0 is not ready"),
        ("old!! old!! old", "delete p1"),
        ("new!! old!!x old!!x", "delete p1"),
        ("new new new!", "p2 is not ready"),
        ("new new new", "done"),
    ] {
        assert_eq!(
            decided(&set("etcd", pods), Ok(&healthy())),
            expected,
            "{pods}"
        );
    }
}

#[test]
fn in_no_state_does_a_ready_pod_stop_while_another_is_unready_or_missing() {
    let states = ["", "!", "!!", "!x", "!!x", "-"];
    let words = ["old", "new"]
        .map(|age| states.map(|it| format!("{age}{it}")))
        .concat();
    let count = words.len();
    for index in 0..count.pow(3) * 2 {
        let pods = [1, count, count * count].map(|it| words[index / it % count].as_str());
        let mut set = set("server-1", &pods.join(" "));
        set.replicas += index / count.pow(3);
        match next(&set, Ok(&healthy()), NOW) {
            Next::Evict(pod) | Next::Delete(pod) => {
                assert!(
                    pod.is_outdated && (set.is_whole() || !pod.is_ready()),
                    "{set:?}"
                );
            }
            Next::Done => assert!(set.is_whole() && pods.iter().all(|it| *it == "new")),
            Next::Wait(_) => {}
        }
        if let Next::Evict(pod) | Next::Delete(pod) = next(&set, Err("silence"), NOW) {
            assert!(!pod.is_running, "{set:?}");
        }
    }
}

#[test]
fn a_master_goes_last_even_to_a_newer_replica() {
    let master = ServerStatus {
        addr: "p1:6379".to_owned(),
        ..ServerStatus::default()
    };
    let mut status = healthy();
    status.groups.push(GroupStatus {
        servers: vec![master],
        ..GroupStatus::default()
    });
    assert_eq!(
        decided(&set("server-1", "old old"), Ok(&status)),
        "evict p0"
    );
    status.hosts[1].if_lost = ["reworded", "one replica"].map(str::to_owned).into();
    status.hosts[1].if_lost_codes = [NEWER_VERSION_CODE, "too-few-replicas"]
        .map(str::to_owned)
        .into();
    assert!(decided(&set("server-1", "new old"), Ok(&status)).contains("one replica"));
    status.hosts[1].if_lost.pop();
    assert_eq!(
        decided(&set("server-1", "new old"), Ok(&status)),
        "evict p1"
    );
}

#[test]
fn ready_pods_are_no_permission() {
    let servers = set("server-1", "old old");
    let refusal =
        |status: &Status| decided(&servers, Ok(status)).replace("p1 must not stop yet: ", "");
    let mut status = healthy();
    status.sentinels[1..]
        .iter_mut()
        .for_each(|it| it.health.state.clear());
    assert_eq!(
        refusal(&status),
        "1 sentinels answer, and its group needs 2"
    );
    status.hosts[1].if_lost = vec!["a harm".to_owned()];
    assert_eq!(
        decided(&set("sentinel", "old old"), Ok(&status)),
        "evict p0"
    );
    assert_eq!(refusal(&status), "a harm");
    status.findings.push(Finding {
        code: "records-outdated".to_owned(),
        ..Finding::default()
    });
    assert!(refusal(&status).starts_with("the records are outdated"));
    assert!(refusal(&Status::default()).contains("no dashboard"));
}

#[test]
fn a_group_whose_servers_run_without_answering_is_repaired() {
    for (pods, states, expected) in [
        ("old!! old!!", ["down", "down"], "delete p1"),
        ("old!! new!", ["down", "up"], "delete p0"),
        ("old!! new!!", ["down", "down"], "p1 is not ready"),
        (
            "old! old!",
            ["down", "down"],
            "p1 must not stop yet: a harm",
        ),
        ("old old", ["down", "down"], "p1 must not stop yet: a harm"),
        (
            "old!! old!!",
            ["up", "unknown"],
            "p1 must not stop yet: a harm; delete it if it cannot recover with its old template",
        ),
    ] {
        let mut status = healthy();
        let mut group = GroupStatus::default();
        for (host, state) in status.hosts.iter_mut().zip(states) {
            host.if_lost = vec!["a harm".to_owned()];
            let mut server = ServerStatus {
                addr: format!("{}:6379", host.host),
                ..ServerStatus::default()
            };
            state.clone_into(&mut server.health.state);
            group.servers.push(server);
        }
        status.groups.push(group);
        let next = decided(&set("server-1", pods), Ok(&status));
        assert_eq!(next, expected, "{pods}");
    }
}

#[test]
fn a_replica_that_does_not_take_over_is_left_to_the_operator() {
    for (pods, state, is_advised) in [
        ("new!! old", "down", true),
        ("new!! old!!", "down", true),
        ("new! old", "down", false),
        ("new!! old", "up", false),
        ("new!! new", "down", false),
        ("old new!!", "down", false),
    ] {
        let server = |(addr, state): (&str, &str)| {
            let mut server = ServerStatus::default();
            (server.addr, server.health.state) = (addr.to_owned(), state.to_owned());
            server
        };
        let mut status = healthy();
        status.groups.push(GroupStatus {
            servers: [("p0:6379", state), ("p1:6379", "up")].map(server).into(),
            ..GroupStatus::default()
        });
        let reason = decided(&set("server-1", pods), Ok(&status));
        let end = ["is not ready", "kubectl delete pod p1"][usize::from(is_advised)];
        assert!(reason.ends_with(end), "{pods}: {reason}");
    }
}

#[test]
fn ready_servers_wait_for_the_sentinels() {
    for (sentinels, servers, stops) in [
        ("old old old", "old old", false),
        ("new new new!", "old old", false),
        ("new new new!", "old old!", true),
        ("new new new", "old old", true),
    ] {
        let sets = [set("sentinel", sentinels), set("server-1", servers)];
        let next = round(&sets.each_ref(), Ok(&healthy()), NOW).remove(1);
        assert_eq!(matches!(next, Next::Evict(_)), stops, "{sets:?}");
    }
}

#[test]
fn dashboards_and_single_pods_need_no_judge() {
    let dashboards = set("dashboard", "old old");
    assert_eq!(decided(&dashboards, Err("silence")), "evict p1");
    assert_eq!(decided(&dashboards, Ok(&Status::default())), "evict p1");
    assert_eq!(decided(&set("proxy", "old"), Err("silence")), "evict p0");
}
