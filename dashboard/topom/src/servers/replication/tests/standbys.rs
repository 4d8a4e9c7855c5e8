//! The snapshots of a group that has a standby.

use super::*;

const DISKLESS: &str = "repl-diskless-sync";

impl World {
    /// Puts the replica into a standby zone.
    fn with_standby(mut self) -> Self {
        for config in &mut self.configs {
            config.insert(DISKLESS.to_owned(), "yes".to_owned());
        }
        self.machine.sites = [(ADDRS[1].to_owned(), "east".to_owned())].into();
        self
    }

    fn diskless(&self) -> [&str; 2] {
        [0, 1].map(|it| self.configs[it][DISKLESS].as_str())
    }
}

/// Polls servers of one group, which have these fields in their `INFO`.
fn poll(machine: &mut Replication, second: u64, servers: &[(&str, &str)]) {
    let now = Time::from_millis(second * 1000);
    for (addr, info) in servers {
        let fields = BTreeMap::from_iter(info.split(' ').flat_map(|it| it.split_once(':')));
        machine.handle_reading(now, addr, Reading::of(|it| fields.get(it).copied()));
    }
    let group = Group {
        id: 1,
        servers: servers.iter().map(|it| it.0.to_owned()).collect(),
        ..Group::default()
    };
    machine.advance(now, vec![group]);
}

#[test]
fn snapshots_use_a_file_until_the_standby_goes_also_under_another_leader() {
    let mut world = World::new(9000).with_standby();
    assert_eq!(world.run(2).diskless(), ["no"; 2]);
    assert_eq!(world.change_leader().run(2).diskless(), ["yes"; 2]);
    assert!(!world.configs[0][NOTE_SETTING].contains(DISKLESS));
}

#[test]
fn the_choice_of_an_operator_stays() {
    let mut world = World::new(9000).with_standby();
    world.stored.insert(DISKLESS.to_owned(), "yes".to_owned());
    assert_eq!(world.run(20).diskless(), ["yes"; 2]);

    // The value of the server's file outlasts a stored one, and the standby.
    world.stored.clear();
    world.configs[1].insert(DISKLESS.to_owned(), "no".to_owned());
    world.change_leader().run(2).machine.sites = [(ADDRS[1].into(), "east".into())].into();
    world.run(2).stored.insert(DISKLESS.into(), "no".into());
    world.run(20).stored.clear();
    assert_eq!(world.change_leader().run(2).diskless(), ["yes", "no"]);
}

#[test]
fn a_file_needs_an_append_only_file_room_and_a_name_of_its_own() {
    let world = World::new(9000).with_standby();
    let needs_file = |info: &str, changed: (&str, &str), free_mib: Option<u64>, other: &str| {
        let (mut machine, mut config) = (Replication::default(), reporting(&world.configs[0]));
        let info = format!("run_id:1 used_memory:{} {info}", 100 * MIB);
        poll(&mut machine, 1, &[(ADDRS[0], &info), (other, "run_id:2")]);
        machine.sites = [(other.to_owned(), "east".to_owned())].into();
        machine.handle_config(machine.now, other, config.clone());
        config.report = config.memory().map(|memory| Report {
            memory,
            disk: free_mib.map(|it| it * MIB),
            disk_size: None,
            sickness: None,
            is_ambiguous: false,
        });
        config.values.insert(changed.0.into(), changed.1.into());
        machine.handle_config(machine.now, ADDRS[0], config);
        machine.needs_file(&machine.groups[0], ADDRS[0])
    };
    let (same, apart, beside) = (("hz", "10"), ADDRS[1], "10.0.0.1:6380");
    assert!(needs_file("", same, None, apart));
    assert!(!needs_file("", ("appendonly", "no"), None, apart));
    assert!(!needs_file("", (NOTE_SETTING, ""), None, apart));
    assert!(!needs_file("rdb_last_bgsave_status:err", same, None, apart));
    assert!(!needs_file(
        "role:slave slave_priority:0",
        same,
        None,
        apart
    ));
    assert!(needs_file("", same, Some(200), apart) && !needs_file("", same, Some(199), apart));
    assert!(needs_file("", (DISKLESS, "no"), Some(100), apart));
    assert!(!needs_file("", same, None, beside));
    assert!(needs_file("", ("dir", "/own"), Some(400), beside));
    assert!(!needs_file("", ("dir", "/own"), Some(399), beside));
}

#[test]
fn failing_syncs_still_slow_down_and_none_is_diskless() {
    let mut world = World::new(3700).with_standby();
    world.rate = 10;
    world.restart_replica();
    for _ in 0..900 {
        let mode = world.diskless()[0].to_owned();
        let has_forked = world.run(1).doing == Doing::Receive(0);
        assert!(!has_forked || mode == "no", "at {} s", world.second);
    }
    assert!((4..=8).contains(&world.full_syncs), "{}", world.full_syncs);
    assert_eq!(world.number(0, DELAY), 241);
}

#[test]
fn a_diskless_transfer_to_the_standby_yields_to_an_active_replica() {
    let master = "run_id:m rdb_bgsave_in_progress:1 slave0:ip=a,port=1,state=wait_bgsave";
    let streamed = "run_id:s role:slave master_sync_in_progress:1 master_sync_read_bytes:9";
    let from_file = &*format!("{streamed} master_sync_total_bytes:99");
    let (waiting, linked) = (
        "run_id:a role:slave",
        "run_id:a role:slave master_link_status:up",
    );
    let machine = |mode: &str, active, standby| {
        let mut machine = Replication::default();
        machine.sites.insert("s:1".to_owned(), "east".to_owned());
        poll(
            &mut machine,
            1,
            &[("m:1", master), ("a:1", active), ("s:1", standby)],
        );
        let config = reporting(&[(DISKLESS.to_owned(), mode.to_owned())].into());
        machine.handle_config(machine.now, "m:1", config);
        machine
    };
    for (mode, active, standby) in [
        ("yes", waiting, streamed),
        ("no", linked, streamed),
        ("no", waiting, from_file),
    ] {
        assert!(!machine(mode, active, standby).is_obstructed("m:1"));
    }
    let mut machine = machine("no", waiting, streamed);
    assert!(machine.is_obstructed("m:1"));
    let clients = "id=3 cmd=replconf user=a\nid=4 cmd=psync user=a\nid=5 cmd=sync user=a\n";
    assert!(syncing_clients(clients).eq(["4", "5"]));
    assert_eq!(machine.progress()["a:1"].seconds_left, None);
    machine.handle_preempted(machine.now, "m:1");
    assert!(!machine.is_obstructed("m:1"));
}

#[test]
fn the_time_left_follows_the_speed_of_the_link() {
    let mut machine = Replication::default();
    for second in 1..=10 {
        let replica = format!(
            "run_id:s role:slave master_sync_in_progress:1 master_sync_total_bytes:80000 \
             master_sync_read_bytes:{second}000"
        );
        poll(
            &mut machine,
            second,
            &[("m:1", "run_id:m"), ("s:1", &replica)],
        );
    }
    assert_eq!(machine.progress()["s:1"].seconds_left, Some(70));
}
