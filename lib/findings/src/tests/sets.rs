//! Partitions and missing protection in a group with an in-sync set.

use super::*;
use codis_core::in_sync::InSyncSet;
use codis_core::model::ActionState;
use codis_core::orders::Refusal;

impl Product {
    /// Returns a product whose set has no member.
    fn with_set() -> Self {
        let mut product = Self::healthy();
        let set = InSyncSet {
            min: 0,
            master: "aa".to_owned(),
            history: "bb".to_owned(),
            members: Vec::new(),
        };
        product
            .stats
            .write_ack
            .sets
            .insert("1".to_owned(), GroupSet::default());
        for host in ["a", "b", "c"] {
            let monitor = product.monitor(host);
            monitor.extend(fields(
                "runid:aa role-reported:master last-ok-ping-reply:90 unfenced:",
            ));
            monitor.insert("in-sync-set".to_owned(), set.to_string());
        }
        product
    }

    fn monitor(&mut self, host: &str) -> &mut BTreeMap<String, String> {
        let polled = self.stats.sentinels.stats.get_mut(&format!("{host}:26379"));
        &mut polled.unwrap().sentinel.get_mut("demo-1").unwrap().master
    }

    /// The processes with this prefix are lost to the dashboard, and the master to sentinel `b`.
    fn partitioned(prefix: &str) -> Self {
        let mut product = Self::with_set();
        product.kill(prefix);
        product.monitor("b").extend(fields("flags:s_down"));
        product
    }

    fn advises_force(&mut self) -> bool {
        format!("{:?}", self.verdict()).contains("b:6379 --force")
    }
}

#[test]
fn a_master_that_a_majority_may_reach_is_neither_down_nor_to_be_replaced() {
    for prefix in [MASTER, "a:"] {
        let mut product = Product::partitioned(prefix);
        let findings = product.verdict().findings;
        assert_eq!(findings.len(), 1, "{findings:#?}");
        assert!(findings[0].summary.contains("a part of the network"));
        assert!(!product.advises_force());
        product.stats.group.stats.get_mut(MASTER).unwrap().age_ms = Some(1000);
        assert!(!product.advises_force(), "the partition has just begun");
        product.kill("c:");
        assert!(!product.advises_force(), "one more sentinel is cut off");
    }
}

#[test]
fn a_dead_restarted_parked_or_unwritable_master_may_be_replaced() {
    for state in [
        "flags:s_down",
        "runid:cc",
        "role-reported:slave",
        "last-ok-ping-reply:7000",
    ] {
        let mut product = Product::partitioned("a:");
        product.monitor("c").extend(fields(state));
        assert!(product.advises_force(), "{state}");
    }
}

#[test]
fn no_advice_opens_a_parked_master() {
    let mut product = Product::with_set();
    product.set(
        MASTER,
        &format!("role:slave master_addr:{}", codis_core::topology::parking()),
    );
    let finding = product.verdict().findings.remove(0);
    assert_eq!((&*finding.code, &*finding.command), ("master-follows", ""));
}

#[test]
fn a_parked_master_that_loads_its_files_shows_its_progress() {
    let mut product = Product::with_set();
    let parking = codis_core::topology::parking();
    let info = format!("role:slave master_addr:{parking} loading:1 loading_loaded_perc:41.07");
    product.set(MASTER, &info);
    let finding = product.verdict().findings.remove(0);
    assert!(finding.summary.ends_with("loading its data: 41 % so far."));
    assert_eq!(finding.advice, "Wait until it has finished.");
}

#[test]
fn a_parked_master_names_the_silent_member_that_it_waits_for() {
    let mut product = Product::with_set();
    let set = product.stats.write_ack.sets.get_mut("1").unwrap();
    set.members.push(REPLICA.to_owned());
    product.set(
        MASTER,
        &format!("role:slave master_addr:{}", codis_core::topology::parking()),
    );
    product.monitor("a").extend(fields("flags:s_down"));
    product.kill(REPLICA);
    let findings = product.verdict().findings;
    assert_eq!(findings.len(), 1, "{findings:#?}");
    assert!(findings[0].advice.starts_with("Start b:6379: no member"));
}

#[test]
fn the_removal_of_a_member_is_offered_only_if_the_master_may_wait_for_it() {
    let advice = |error: &str, has_other_replica: bool| {
        let mut product = Product::with_set();
        let set = product.stats.write_ack.sets.get_mut("1").unwrap();
        set.members.push(REPLICA.to_owned());
        if has_other_replica {
            add_third_server(&mut product);
        }
        for host in ["a", "b", "c"] {
            product.monitor(host).extend(fields("flags:s_down"));
        }
        product.kill(MASTER);
        product.kill(REPLICA);
        product.stats.group.stats.get_mut(MASTER).unwrap().error = Some(RemoteError::new(error));
        let finding = product.verdict().findings.remove(0);
        (finding.advice, finding.last_resort)
    };
    for has_other_replica in [false, true] {
        let (_, command) = advice("Connection refused (os error 111)", has_other_replica);
        assert_eq!(command, "codis-admin group remove-server 1 b:6379 --force");
    }
    let unreachable = "No route to host (os error 113)";
    let (text, command) = advice(unreachable, false);
    assert!(text.starts_with("Start the master and b:6379"), "{text}");
    assert_eq!(command, "");
    let (text, command) = advice(unreachable, true);
    assert!(text.starts_with("Start the master and b:6379"), "{text}");
    assert_eq!(command, "codis-admin group promote 1 c:6379 --force");
}

/// Adds a replica that is not in the in-sync set.
fn add_third_server(product: &mut Product) {
    let mut third = product.stats.group.models[0].servers[1].clone();
    third.addr = "c:6379".to_owned();
    let polled = product.stats.group.stats[REPLICA].clone();
    (product.stats.group.stats).insert(third.addr.clone(), polled);
    product.stats.group.models[0].servers.push(third);
}

#[test]
fn a_parked_master_is_not_called_the_single_copy() {
    let mut product = Product::healthy();
    let parked = format!("role:slave master_addr:{}", codis_core::topology::parking());
    product.set(MASTER, &format!("{parked} slave0:"));
    product.set(REPLICA, "master_link_status:down");
    let findings = format!("{:?}", product.verdict().findings);
    assert!(!findings.contains("single-copy"), "{findings}");
}

#[test]
fn a_replica_behind_another_one_strays_because_it_cannot_join() {
    let mut product = Product::with_set();
    add_third_server(&mut product);
    for server in [MASTER, REPLICA, "c:6379"] {
        product.set(server, "master_replid:bb");
    }
    product.verdict();
    product.poll_after(SETTLE_SECONDS);
    assert!(!product.codes().contains("replica-strays"));
    product.set("c:6379", "master_addr:b:6379");
    assert!(product.codes().contains("replica-strays"));
}

#[test]
fn a_failed_sync_action_is_no_finding_once_its_server_is_a_member() {
    let mut product = Product::with_set();
    product.stats.group.models[0].servers[1].action.state = ActionState::SyncedFailed;
    product.verdict();
    product.poll_after(SETTLE_SECONDS);
    assert_eq!(product.codes(), "warning sync-failed");
    let set = product.stats.write_ack.sets.get_mut("1").unwrap();
    set.members.push(REPLICA.to_owned());
    assert_eq!(product.codes(), "");
}

#[test]
fn a_master_without_members_that_one_sentinel_reaches_is_not_to_be_replaced() {
    let mut product = Product::partitioned(MASTER);
    product.monitor("c").extend(fields("flags:s_down"));
    assert!(!product.advises_force());
    product.monitor("a").extend(fields("flags:s_down"));
    assert!(product.advises_force());
}

#[test]
fn a_denied_command_of_the_order_fence_is_a_warning_that_names_the_right() {
    let (mut at_sentinel, mut at_dashboard) = (Product::with_set(), Product::with_set());
    let denial = fields("unfenced:c:26379 fence-denied:c:26379");
    at_sentinel.monitor("a").extend(denial);
    let denial = [("c:26379".to_owned(), Refusal::Denied)];
    at_dashboard.facts.unfenced = denial.into();
    for mut product in [at_sentinel, at_dashboard] {
        let findings = product.verdict().findings;
        assert_eq!(
            (findings.len(), findings[0].severity),
            (1, Severity::Warning)
        );
        assert!(findings[0].summary.starts_with("c:26379 refuses"));
        assert!(findings[0].advice.contains("+sentinel|promise"));
    }
}

#[test]
fn each_gap_in_the_order_fence_is_named_once_and_is_no_warning() {
    let mut product = Product::with_set();
    assert_eq!(product.codes(), "");
    for host in ["a", "b"] {
        product
            .monitor(host)
            .extend(fields("unfenced:c:26379,b:6379"));
    }
    let lacking = [MASTER, "c:26379", "gone:1"].map(|it| (it.to_owned(), Refusal::Missing));
    product.facts.unfenced = lacking.into();
    let findings = product.verdict().findings;
    assert_eq!((findings.len(), findings[0].severity), (1, Severity::Info));
    assert_eq!(
        Vec::from_iter(findings[0].with_consequences().map(|it| &*it.summary)),
        [
            "b:6379 refuses the sentinels' commands of the order fence.",
            "c:26379 refuses the sentinels' commands of the order fence.",
            "a:6379 refuses the dashboard's commands of the order fence.",
            "c:26379 refuses the dashboard's commands of the order fence.",
        ]
    );
    for host in ["a", "b", "c"] {
        product.monitor(host).remove("in-sync-set");
    }
    assert_eq!(product.codes(), "");
}
