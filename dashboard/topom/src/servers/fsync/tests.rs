use codis_core::model::{Group, GroupServer, Sentinel, SlotMapping};
use codis_core::records::Fence;

use super::*;
use crate::servers::settings as server_settings;
use crate::{Change, Records};

const ALL: [Option<&str>; 3] = [Some("b"), Some("c,b"), Some("b")];
const REPLICA: Server<'_> = Server {
    run_id: "b",
    shown: Shown {
        is_supplied: true,
        syncs_at_once: true,
        is_pending: false,
        was_synced: false,
    },
    is_master: false,
    is_linked: true,
};

fn cluster(has_sets: bool) -> Cluster {
    let server = |addr: &str| GroupServer {
        addr: addr.to_owned(),
        ..GroupServer::default()
    };
    let mut cluster = Cluster::load(Records::default());
    cluster.apply(&Change::PutGroup(Group {
        id: 1,
        servers: vec![server("a:1"), server("b:1")],
        ..Group::default()
    }));
    cluster.apply(&Change::PutSentinel(Sentinel {
        servers: ["s:1", "s:2", "s:3"].map(String::from).into(),
        ..Sentinel::default()
    }));
    cluster.apply(&Change::PutSlot(SlotMapping {
        group_id: 1,
        ..SlotMapping::default()
    }));
    cluster.apply(&Change::PutFence(Fence {
        leases: true,
        sync: has_sets,
        ..Fence::default()
    }));
    cluster
}

fn goal_of(server: Server<'_>, restorable: [Option<&str>; 3]) -> Goal {
    goal(&cluster(true), WriteAck::Sync, ("b:1", server), &restorable)
}

#[test]
fn a_replica_is_relaxed_only_once_every_sentinel_can_restore_it() {
    let [yes, no] = [Some("b"), Some("c")];
    assert_eq!(goal_of(REPLICA, ALL), Goal::Relaxed);
    assert_eq!(goal_of(REPLICA, [yes, yes, None]), Goal::Unchanged);
    assert_eq!(goal_of(REPLICA, [yes, no, None]), Goal::Restored);
    assert_eq!(goal_of(REPLICA, [yes, yes, Some("")]), Goal::Restored);
}

#[test]
fn a_master_and_an_old_version_sync_each_write() {
    let (mut master, mut old) = (REPLICA, REPLICA);
    (master.is_master, old.shown.syncs_at_once) = (true, false);
    assert_eq!(goal_of(master, ALL), Goal::Restored);
    assert_eq!(goal_of(old, ALL), Goal::Restored);
    let on_record = goal(&cluster(true), WriteAck::Sync, ("a:1", REPLICA), &ALL);
    assert_eq!(on_record, Goal::Restored);
}

#[test]
fn all_servers_sync_as_soon_as_the_mode_is_to_go_back() {
    for (has_sets, mode) in [(true, WriteAck::Replicas(0)), (false, WriteAck::Sync)] {
        let goal = goal(&cluster(has_sets), mode, ("b:1", REPLICA), &ALL);
        assert_eq!(goal, Goal::Restored);
    }
}

#[test]
fn values_of_the_operator_stay_in_force() {
    let mut of_file = REPLICA;
    of_file.shown.is_supplied = false;
    assert_eq!(goal_of(of_file, ALL), Goal::Unchanged);
    for (value, expected) in [(ALWAYS, Goal::Restored), ("no", Goal::Unchanged)] {
        let mut cluster = cluster(true);
        let changes = server_settings::store(&cluster, None, SETTING, Some(value)).unwrap();
        changes.iter().for_each(|it| cluster.apply(it));
        let goal = goal(&cluster, WriteAck::Sync, ("b:1", REPLICA), &ALL);
        assert_eq!(goal, expected, "{value}");
    }
}
