//! A product with one group on the hosts `m` and `r`, the spare `s:1`, and three sentinels.

use codis_core::api::SentinelMonitored;
use codis_core::identity::Binding;
use codis_core::model::{GroupServer, Sentinel, SlotMapping};
use codis_core::placement::Placement;
use codis_core::records::{Drain, Pause};
use codis_core::topology::parking;

use super::*;
use crate::sentinels::watchlist::{Fields, IN_SYNC_SET};
use crate::{Change, Records, edit};

const AFTER: Duration = Duration::from_secs(600);

struct Product {
    cluster: Cluster,
    polls: Polls,
}

fn fields(text: &str) -> Fields {
    let pairs = text.split(' ').filter_map(|it| it.split_once('='));
    pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
}

/// Returns a process whose id is the name of its host.
fn server(addr: &str, follows: Option<&str>) -> Server {
    Server {
        run_id: addr.replace(":1", ""),
        follows: follows.map(str::to_owned),
        is_linked: follows == Some("m:1"),
        has_keys: follows.is_some(),
        ..Server::default()
    }
}

impl Product {
    /// The replica `r:1` has been silent for `seconds`.
    fn without_replica(seconds: u64) -> Self {
        let mut records = Records::default();
        let member = |addr: &str| GroupServer {
            addr: addr.to_owned(),
            ..GroupServer::default()
        };
        records.groups.push(Group {
            id: 1,
            servers: ["m:1", "r:1"].map(member).into(),
            ..Group::default()
        });
        records.slots.push(SlotMapping {
            group_id: 1,
            ..SlotMapping::default()
        });
        records.sentinel = Sentinel {
            servers: ["x:2", "y:2", "z:2"].map(str::to_owned).into(),
            ..Sentinel::default()
        };
        records.placement.spares.insert("s:1".to_owned());
        let silence = format!("flags=s_down last-ok-ping-reply={seconds}000");
        let monitor = SentinelMonitored {
            master: fields("ip=m port=1 runid=m config-epoch=1 in-sync-set=1/m/h"),
            slaves: vec![fields(&format!("ip=r port=1 {silence}"))],
        };
        let (cluster, polls) = (Cluster::load(records), Polls::default());
        let mut product = Self { cluster, polls };
        product.polls.monitors.insert(1, vec![monitor; 3]);
        product.run("m:1", None);
        product.run("s:1", None);
        product.stop("r:1");
        product
    }

    /// The spare has joined the group, and follows the master. It is no member yet.
    fn replacing() -> Self {
        let mut product = Self::without_replica(600);
        assert_eq!(product.advance(), "Begin s:1");
        assert_eq!(product.advance(), "Attach s:1");
        product.run("s:1", Some("m:1"));
        assert_eq!(product.advance(), "");
        product
    }

    /// The spare has replaced the replica.
    fn replaced() -> Self {
        let mut product = Self::replacing();
        product.show_set("1/m/h/s@s:1", 2);
        assert_eq!(product.advance(), "Retire r:1");
        product
    }

    fn run(&mut self, addr: &str, follows: Option<&str>) {
        self.show(addr, server(addr, follows));
    }

    fn show(&mut self, addr: &str, server: Server) {
        let poll = Poll::Up(server.into());
        self.polls.servers.insert(addr.to_owned(), poll);
    }

    fn stop(&mut self, addr: &str) {
        let (silent_for, error) = (AFTER, Some("refused".to_owned()));
        let poll = Poll::Down { silent_for, error };
        self.polls.servers.insert(addr.to_owned(), poll);
    }

    fn monitors(&mut self) -> &mut Vec<SentinelMonitored> {
        self.polls.monitors.get_mut(&1).unwrap()
    }

    fn show_set(&mut self, set: &str, epoch: u64) {
        for monitor in self.monitors() {
            let text = format!("{IN_SYNC_SET}={set} config-epoch={epoch}");
            monitor.master.extend(fields(&text));
        }
    }

    fn survey(&self) -> Survey<'_> {
        let (after, parallel) = (AFTER, 1);
        Survey {
            policy: Policy { after, parallel },
            cluster: &self.cluster,
            polls: &self.polls,
        }
    }

    fn store(&mut self, changes: Vec<Change>) {
        changes.iter().for_each(|it| self.cluster.apply(it));
        let tidied = edit::tidy_placement(&self.cluster);
        tidied.iter().for_each(|it| self.cluster.apply(it));
    }

    /// Stores the steps that are due, and returns them.
    fn advance(&mut self) -> String {
        let mut names = Vec::new();
        for action in self.survey().actions() {
            let now = (self.polls.now, "");
            self.store(action.edit(&self.cluster, &self.cluster, now).unwrap());
            let mut kind = format!("{:?}", action.kind);
            kind.truncate(kind.find([' ', '(']).unwrap_or(kind.len()));
            names.push(format!("{kind} {}", action.server));
        }
        names.join(", ")
    }

    fn servers(&self) -> Vec<&str> {
        addrs(self.cluster.group(1).unwrap()).collect()
    }

    #[track_caller]
    fn assert_blocked(mut self, obstacle: &str) {
        assert_eq!(self.advance(), "");
        let shown = &self.survey().replacements()[0].obstacle;
        assert!(shown.contains(obstacle), "{shown}");
    }
}

#[test]
fn the_lost_server_leaves_only_when_the_spare_is_a_member() {
    let mut early = Product::without_replica(590);
    assert_eq!(early.advance(), "");
    assert_eq!(early.survey().replacements()[0].starts_in, 10);
    assert_eq!(Product::replacing().servers(), ["m:1", "r:1", "s:1"]);
    let mut product = Product::replaced();
    assert_eq!(product.servers(), ["m:1", "s:1"]);
    assert_eq!(product.advance(), "");
}

#[test]
fn a_spare_that_has_not_saved_its_data_replaces_nothing_yet() {
    let mut product = Product::replacing();
    product.show_set("1/m/h/s@s:1", 2);
    product.polls.syncs.insert("s:1".to_owned());
    assert_eq!(product.advance(), "");
}

#[test]
fn a_replica_that_cannot_sync_gets_one_spare() {
    let mut product = Product::without_replica(0);
    product.store(edit::add_spare(&product.cluster, "t:1").unwrap());
    product.run("t:1", None);
    let fail = |product: &mut Product, addr: &str, time| {
        let is_linked = false;
        product.show(
            addr,
            Server {
                is_linked,
                ..server(addr, Some("m:1"))
            },
        );
        product.polls.failing.insert(addr.to_owned(), time);
        product.advance()
    };
    assert_eq!(fail(&mut product, "r:1", AFTER / 2), "");
    assert_eq!(fail(&mut product, "r:1", AFTER), "Begin s:1");
    assert_eq!(product.advance(), "Attach s:1");
    assert_eq!(fail(&mut product, "s:1", AFTER * 2), "");
    product.assert_blocked("cannot sync either");
}

#[test]
fn a_member_that_cannot_save_gets_a_spare_and_stays() {
    let mut product = Product::without_replica(0);
    product.run("r:1", Some("m:1"));
    product.show_set("1/m/h/r@r:1", 1);
    product.polls.failing.insert("r:1".to_owned(), AFTER);
    assert_eq!(product.advance(), "Begin s:1");
    assert_eq!(product.advance(), "Attach s:1");
    product.run("s:1", Some("m:1"));
    product.show_set("1/m/h/r@r:1/s@s:1", 2);
    product.assert_blocked("remove that");
}

#[test]
fn nothing_begins_without_a_confirmed_master() {
    let changes: [fn(&mut Product); 5] = [
        |it| it.stop("m:1"),
        |it| it.monitors().truncate(1),
        |it| it.show_set("1/earlier/h", 1),
        |it| it.monitors()[0].master.extend(fields("config-epoch=2")),
        |it| it.polls.unconfirmed.extend([1]),
    ];
    for change in changes {
        let mut product = Product::without_replica(600);
        change(&mut product);
        product.assert_blocked("the master of the group");
    }
}

#[test]
fn a_replica_that_most_sentinels_hear_or_count_on_is_not_lost() {
    let mut heard = Product::without_replica(600);
    for monitor in &mut heard.monitors()[1..] {
        monitor.slaves[0].remove("flags");
    }
    heard.assert_blocked("do not see it as down");
    let mut member = Product::without_replica(600);
    member.show_set("1/m/h/r@r:1", 1);
    member.assert_blocked("in-sync set");
}

#[test]
fn a_drained_host_and_a_paused_group_are_not_lost() {
    let mut drained = Product::without_replica(600);
    let drain = Some(Drain::default());
    drained.store(edit::drain_host(&drained.cluster, "r".to_owned(), drain));
    assert_eq!(drained.advance(), "");
    let mut paused = Product::without_replica(600);
    let pause = Pause {
        until: 60,
        ..Pause::default()
    };
    paused.store(edit::pause_failover(&paused.cluster, 1, Some(pause)).unwrap());
    paused.assert_blocked("paused");
}

#[test]
fn a_spare_with_keys_or_too_little_memory_is_not_used() {
    let mut used = Product::without_replica(600);
    let mut spare = server("s:1", None);
    spare.has_keys = true;
    used.show("s:1", spare);
    used.assert_blocked("it has keys");

    let mut small = Product::without_replica(600);
    let (mut master, mut spare) = (server("m:1", None), server("s:1", None));
    (master.capacity.used, spare.host_memory) = (8 << 30, 4 << 30);
    small.show("m:1", master);
    small.show("s:1", spare);
    small.assert_blocked("it has memory for");
}

#[test]
fn the_spare_is_on_another_host_and_if_possible_in_another_zone() {
    let mut product = Product::without_replica(600);
    for addr in ["m:2", "a:1", "t:1"] {
        product.store(edit::add_spare(&product.cluster, addr).unwrap());
        product.run(addr, None);
    }
    for (host, zone) in [("m", "east"), ("a", "east"), ("s", "east"), ("t", "west")] {
        product.store(edit::set_zone(&product.cluster, host, Some(zone)).unwrap());
    }
    assert_eq!(product.survey().actions()[0].server, "t:1");
    ["a:1", "s:1", "t:1"]
        .into_iter()
        .for_each(|it| product.stop(it));
    assert_eq!(product.advance(), "");
}

#[test]
fn a_spare_returns_to_the_pool_if_the_lost_server_is_in_sync_first() {
    let mut product = Product::replacing();
    product.run("r:1", Some("m:1"));
    product.show_set("1/m/h/r@r:1", 2);
    assert_eq!(product.advance(), "Withdraw s:1");
    assert_eq!(product.advance(), "Detach s:1");
    product.run("s:1", Some(&parking().to_string()));
    assert_eq!(product.advance(), "");
    product.polls.now += 5;
    assert_eq!(product.advance(), "Reuse s:1");
    assert!(product.cluster.placement().spares.contains("s:1"));
}

#[test]
fn a_removed_server_is_parked_and_never_emptied_without_an_operator() {
    let mut product = Product::replaced();
    product.run("r:1", Some("m:1"));
    assert_eq!(product.advance(), "Detach r:1");
    product.run("r:1", Some(&parking().to_string()));
    product.polls.now += 1_000_000;
    assert_eq!(product.advance(), "");

    let retired = product.cluster.placement().retired["r:1"].clone();
    assert_eq!(product.survey().check_emptying("r:1", &retired).ok(), None);
    product
        .monitors()
        .iter_mut()
        .for_each(|it| it.slaves.clear());
    assert_eq!(product.survey().check_emptying("r:1", &retired), Ok(()));
    product.stop("m:1");
    assert!(product.survey().check_emptying("r:1", &retired).is_err());
}

#[test]
fn a_removed_master_is_parked_once_no_sentinel_can_use_it() {
    let (mut product, mut master) = (Product::replaced(), server("r:1", None));
    master.has_keys = true;
    product.show("r:1", master);
    assert_eq!(product.advance(), "");
    product
        .monitors()
        .iter_mut()
        .for_each(|it| it.slaves.clear());
    assert_eq!(product.advance(), "Detach r:1");
}

#[test]
fn a_removed_server_that_another_product_uses_is_left_alone() {
    let (mut product, mut master) = (Product::replaced(), server("r:1", None));
    master.has_keys = true;
    master.binding = Binding::parse("codis-group:other:1:0000000000000001");
    product.show("r:1", master);
    product
        .monitors()
        .iter_mut()
        .for_each(|it| it.slaves.clear());
    assert_eq!(product.advance(), "");
}

#[test]
fn a_removed_server_stops_following_another_removed_one() {
    let mut product = Product::replaced();
    let add = |it: &mut Placement| it.retired.extend([("q:1".to_owned(), Retired::default())]);
    product.store(edit::change_placement(&product.cluster, add));
    product.run("r:1", Some("q:1"));
    assert_eq!(product.advance(), "Detach r:1");
}

#[test]
fn a_removed_server_that_has_become_a_member_is_reinstated() {
    let mut product = Product::replaced();
    product.show_set("1/m/h/s@s:1/r@r:1", 3);
    assert_eq!(product.advance(), "Reinstate r:1");
    assert_eq!(product.servers(), ["m:1", "s:1", "r:1"]);
    assert!(product.cluster.placement().retired.is_empty());
}

#[test]
fn a_step_is_refused_once_its_records_have_changed() {
    let mut product = Product::without_replica(600);
    let (seen, actions) = (product.cluster.clone(), product.survey().actions());
    product.store(edit::remove_spare(&product.cluster, "s:1").unwrap());
    assert!(actions[0].edit(&product.cluster, &seen, (0, "")).is_err());
}
