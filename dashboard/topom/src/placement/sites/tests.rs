//! One group with the master `m` and the replica `r` in the west, `e` and `f` in the east, and
//! three sentinels.

use std::collections::BTreeMap;

use codis_core::api::{SentinelMonitored, Takeover};
use codis_core::epoch::Epoch;
use codis_core::model::{GroupServer, Sentinel, SlotMapping};
use codis_core::sites::{AGES_FIELD, REMOVED_OPTION};

use super::*;
use crate::placement::spares::{Poll, Server};
use crate::records::aliases::Aliases;
use crate::sentinels::watchlist::{Fields, Order};
use crate::{Records, edit};

const NOW: i64 = 1000;

struct Product {
    cluster: Cluster,
    polls: Polls,
}

fn fields(text: &str) -> Fields {
    let pairs = text.split(' ').filter_map(|it| it.split_once('='));
    pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
}

impl Product {
    fn new() -> Self {
        let (mut records, mut polls) = (Records::default(), Polls::default());
        let mut group = Group {
            id: 1,
            ..Group::default()
        };
        for (host, zone) in [("m", "west"), ("r", "west"), ("e", "east"), ("f", "east")] {
            let addr = format!("{host}:1");
            let server = Server {
                run_id: host.to_owned(),
                is_linked: host != "m",
                has_keys: true,
                ..Server::default()
            };
            polls.servers.insert(addr.clone(), Poll::Up(server.into()));
            records.placement.zones.insert(host.into(), zone.into());
            group.servers.push(GroupServer {
                addr,
                ..GroupServer::default()
            });
        }
        records.groups.push(group);
        records.slots.push(SlotMapping {
            group_id: 1,
            ..SlotMapping::default()
        });
        records.sentinel = Sentinel {
            servers: ["x:2", "y:2", "z:2"].map(str::to_owned).into(),
            ..Sentinel::default()
        };
        records.fence.sync = true;
        let monitor = SentinelMonitored {
            master: fields("flags=master product-sites= removed-sentinels= in-sync-min=0"),
            slaves: vec![fields("ip=r port=1 flags=slave")],
        };
        polls.monitors.insert(1, vec![monitor; 3]);
        polls.now = NOW;
        let cluster = Cluster::load(records);
        Self { cluster, polls }
    }

    fn with_standby() -> Self {
        let mut product = Self::new();
        product.store(product.survey().assign("east", Role::Standby));
        product
    }

    /// Two sentinels are left, and they know how old `e` and `f` are.
    fn without_west() -> Self {
        let mut product = Self::with_standby();
        product.monitors().pop();
        product.show("flags=master,s_down");
        product.show(&format!("{AGES_FIELD}=e=9000,f=4100"));
        for monitor in product.monitors() {
            monitor.slaves = vec![fields("ip=r port=1 flags=slave,s_down")];
        }
        product
    }

    fn survey(&self) -> Survey<'_> {
        Survey::new(&self.cluster, &self.polls)
    }

    fn monitors(&mut self) -> &mut Vec<SentinelMonitored> {
        self.polls.monitors.get_mut(&1).unwrap()
    }

    fn show(&mut self, text: &str) {
        for monitor in self.monitors() {
            monitor.master.extend(fields(text));
        }
    }

    fn change(&mut self, addr: &str, change: impl FnOnce(&mut Server)) {
        let Some(Poll::Up(server)) = self.polls.servers.get_mut(addr) else {
            panic!("{addr} is down");
        };
        change(server);
    }

    fn apply(&mut self, changes: Vec<Change>) {
        changes.iter().for_each(|it| self.cluster.apply(it));
    }

    fn store(&mut self, roles: Result<Roles, String>) {
        let roles = roles.unwrap();
        assert_eq!(roles.harms(), [""; 0]);
        self.apply(roles.store(&self.cluster).unwrap());
    }

    fn sites(&self) -> String {
        let group = self.cluster.group(1).unwrap();
        let shown = &self.polls.monitors[&1][0].master;
        monitors::site_list(&self.cluster, group, &Aliases::default(), shown).to_string()
    }

    fn takeover(&self) -> Takeover {
        self.survey().takeover("east").unwrap().1
    }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(decided: Result<T, String>, part: &str) {
    let why = decided.unwrap_err();
    assert!(why.contains(part), "{why}");
}

#[test]
fn a_standby_needs_hosts_current_sentinels_and_an_active_zone() {
    let mut product = Product::new();
    assert_refused(product.survey().assign("East", Role::Standby), "no host");
    product.monitors()[2].master.remove(SITES_OPTION);
    assert_refused(product.survey().assign("east", Role::Standby), "too old");
    product.monitors().pop();
    let roles = product.survey().assign("east", Role::Standby).unwrap();
    assert!(roles.harms()[0].starts_with("only 2 of 3 sentinels answer"));

    let product = Product::with_standby();
    assert_eq!(product.sites(), "e:1=east,f:1=east");
    let second = product.survey().assign("west", Role::Standby);
    assert_refused(second, "no server outside");
}

#[test]
fn a_switch_lets_the_new_zone_join_before_the_old_one_becomes_distant() {
    let mut product = Product::with_standby();
    product.store(product.survey().switch("east"));
    assert_eq!(product.sites(), "m:1=,r:1=");
    product.store(product.survey().switch("east"));
    let mut group = product.cluster.group(1).unwrap().clone();
    group.servers.swap(0, 2);
    product.apply(vec![Change::PutGroup(group)]);
    assert_eq!(product.sites(), "m:1=west,r:1=west");
}

#[test]
fn a_member_in_a_second_former_zone_stays_until_its_master_has_moved() {
    let mut product = Product::with_standby();
    product.apply(edit::set_zone(&product.cluster, "r", Some("north")).unwrap());
    product.store(product.survey().switch("east"));
    assert_eq!(product.sites(), "m:1=,r:1=north");
    product.show("in-sync-set=1/m/h/r@r:1");
    assert_eq!(product.sites(), "m:1=,r:1=");
}

#[test]
fn no_slot_migrates_to_a_group_that_the_standby_zone_lacks() {
    let mut product = Product::with_standby();
    product.apply(edit::create_group(&product.cluster, 2).unwrap());
    let mut group = product.cluster.group(2).unwrap().clone();
    group.servers.push(GroupServer {
        addr: "m:2".to_owned(),
        ..GroupServer::default()
    });
    product.apply(vec![Change::PutGroup(group)]);
    assert_eq!(lacks_standby(&product.cluster, "m:1"), None);
    assert!(lacks_standby(&product.cluster, "m:2").is_some());
    product.apply(begin_skip(&product.cluster));
    assert_eq!(lacks_standby(&product.cluster, "m:2"), None);
}

#[test]
fn a_takeover_avoids_priority_0_and_needs_the_quorum() {
    let mut product = Product::without_west();
    product.show("quorum=3");
    product.monitors()[0].slaves = vec![fields("runid=f slave-priority=0")];
    let plan = product.takeover();
    assert_eq!(plan.groups[0].to, "e:1");
    assert!(plan.obstacles[0].contains("an election needs 3"));
}

#[test]
fn a_second_switch_reverses_the_first() {
    let mut product = Product::with_standby();
    let before = product.cluster.clone();
    let outdated = product.survey().switch("east").unwrap();
    product.store(product.survey().switch("east"));
    assert!(outdated.store(&product.cluster).is_err());
    product.store(product.survey().switch("west"));
    assert_eq!(product.cluster, before);
}

#[test]
fn a_switch_names_what_would_keep_it_from_ending_well() {
    assert_refused(Product::new().survey().switch("east"), "no standby zone");
    let mut product = Product::with_standby();
    product.show("in-sync-min=2");
    product.change("e:1", |it| it.is_linked = false);
    product.change("f:1", |it| it.is_linked = false);
    let harms = product.survey().switch("east").unwrap().harms.join("; ");
    assert!(harms.contains("replicates") && harms.contains("ha_min_sync"));
    product.polls.servers.remove("m:1");
    let harms = product.survey().switch("east").unwrap().harms;
    assert!(harms[0].starts_with("the master of group 1 does not answer"));
    product.apply(edit::set_zone(&product.cluster, "r", None).unwrap());
    assert_refused(product.survey().switch("east"), "r:1 is in no zone");
}

#[test]
fn a_takeover_promotes_the_latest_replica_and_dates_the_loss() {
    let plan = Product::without_west().takeover();
    assert_eq!(plan.obstacles, [""; 0]);
    let row = &plan.groups[0];
    assert_eq!((&*row.to, row.missing_since), ("f:1", Some(NOW - 5)));
}

#[test]
fn a_takeover_is_refused_while_the_master_may_serve() {
    let mut product = Product::without_west();
    product.monitors()[1].master.extend(fields("flags=master"));
    assert_refused(product.survey().takeover("east"), "still reaches");
    product.monitors().pop();
    assert_refused(product.survey().takeover("east"), "only 1 of 3");
}

#[test]
fn a_takeover_names_a_group_without_a_whole_copy_or_with_a_better_one() {
    let mut product = Product::without_west();
    product.show(&format!("{AGES_FIELD}="));
    assert_eq!(product.takeover().groups[0].missing_since, None);
    product.change("e:1", |it| it.has_keys = false);
    assert_eq!(product.takeover().groups[0].to, "f:1");
    product.change("f:1", |it| it.is_loading = true);
    assert_eq!(product.takeover().obstacles, ["e:1 of group 1 is empty"]);
    product.polls.servers.remove("e:1");
    let obstacles = product.takeover().obstacles;
    assert_eq!(obstacles, ["f:1 of group 1 is in a full sync"]);
    for lost in ["flags=disconnected", "last-ok-ping-reply=2000"] {
        product.monitors()[0].slaves = vec![fields(&format!("ip=r port=1 {lost}"))];
        assert_eq!(product.takeover().obstacles.len(), 1, "{lost}");
    }
    product.monitors()[0].slaves = vec![fields("ip=r port=1 flags=slave")];
    assert!(product.takeover().obstacles[1].starts_with("r:1 of group 1 still runs"));
}

#[test]
fn a_takeover_reports_skipped_migrations_until_the_standby_has_caught_up() {
    for (ended, may_lack_slots) in [(NOW - 6, false), (NOW - 5, true)] {
        let mut product = Product::without_west();
        product.apply(begin_skip(&product.cluster));
        assert!(product.takeover().groups[0].may_lack_slots);
        product.apply(end_skip(&product.cluster, ended));
        assert_eq!(product.takeover().groups[0].may_lack_slots, may_lack_slots);
    }
}

#[test]
fn a_sentinel_that_was_removed_by_force_counts_again_once_it_is_added() {
    let mut product = Product::new();
    assert_eq!(epoch_floor(&product.cluster), None);
    product.apply(edit::remove_sentinel(&product.cluster, "x:2").unwrap());
    product.apply(edit::abandon_sentinel(&product.cluster, "x:2").unwrap());
    assert_eq!(epoch_floor(&product.cluster), Some(Epoch(100_000_000)));
    product.apply(edit::add_sentinel(&product.cluster, "x:2").unwrap());
    assert_eq!(epoch_floor(&product.cluster), None);
}

#[test]
fn a_takeover_names_a_master_that_removed_sentinels_could_outrank() {
    let mut product = Product::without_west();
    let mut group = product.cluster.group(1).unwrap().clone();
    (group.id, group.servers[0].addr) = (2, "e:2".to_owned());
    group.servers.truncate(1);
    product.apply(vec![Change::PutGroup(group)]);
    assert_eq!(product.takeover().obstacles, [""; 0]);
    product.apply(edit::remove_sentinel(&product.cluster, "x:2").unwrap());
    product.apply(edit::abandon_sentinel(&product.cluster, "x:2").unwrap());
    let obstacles = product.takeover().obstacles;
    assert!(obstacles[0].contains("group 2 is in zone east already"));
}

#[test]
fn a_sentinel_gets_only_the_options_that_it_shows_with_other_values() {
    let product = Product::with_standby();
    let orders = |shown: &str| {
        let seen = BTreeMap::from([("p-1".to_owned(), fields(shown))]);
        orders(("p", &product.cluster), &Aliases::default(), "x:2", &seen)
    };
    assert_eq!(orders("flags=master"), []);
    let order = Order::Set {
        name: "p-1".to_owned(),
        options: vec![(REMOVED_OPTION, "x:2".to_owned())],
    };
    let shown = "product-sites=e:1=east,f:1=east removed-sentinels=";
    assert_eq!(orders(shown), [order]);
}

#[test]
fn reads_stay_at_the_site_of_the_master() {
    let mut product = Product::new();
    let mut group = product.cluster.group(1).unwrap().clone();
    for server in &mut group.servers {
        server.replica_group = true;
    }
    product.apply(vec![Change::PutGroup(group)]);
    let mut forms = crate::proxies::form_cache::Forms::of_first(1, 0);
    let mut readable = |revision, product: &Product| {
        let cluster = std::sync::Arc::new(product.cluster.clone());
        let slots = forms.of(revision, &cluster, &crate::proxies::form::Viewer::default());
        slots[0].replica_groups.concat()
    };
    assert_eq!(readable(1, &product), ["m:1", "r:1", "e:1", "f:1"]);
    product.store(product.survey().assign("east", Role::Standby));
    assert_eq!(readable(2, &product), ["m:1", "r:1"]);
}
