//! Products with a standby zone.

use super::*;
use codis_core::api::GroupSet;
use codis_core::copies::{self, Compared, Doubt, Hint, Hold, Order, Proof, Reason, Verdict};
use codis_core::sites::{AGES_FIELD, Role, Skip};

const STANDBY: &str = "e:6379";

/// Returns a product whose standby has had all writes until so long ago.
fn with_standby(age_millis: u32) -> Product {
    let mut product = Product::healthy();
    let stats = &mut product.stats;
    stats.group.models[0].servers.push(GroupServer {
        addr: STANDBY.to_owned(),
        ..GroupServer::default()
    });
    let poll = stats.group.stats[REPLICA].clone();
    stats.group.stats.insert(STANDBY.to_owned(), poll);
    for (host, zone) in [("a", "west"), ("b", "west"), ("e", "east")] {
        stats.placement.zones.insert(host.into(), zone.into());
    }
    stats.placement.set_role("east", Role::Standby);
    for monitor in stats.sentinels.stats.values_mut() {
        let master = &mut monitor.sentinel.get_mut("demo-1").unwrap().master;
        master.insert(AGES_FIELD.into(), format!("e={age_millis}"));
    }
    product.set(STANDBY, "run_id:e db0:keys=9,expires=0 slave_repl_offset:7");
    product
}

fn find(product: &mut Product, id: &str) -> Option<Finding> {
    let findings = product.verdict().findings;
    let mut all = findings.iter().flat_map(Finding::with_consequences);
    all.find(|it| it.id.starts_with(id)).cloned()
}

#[test]
fn the_advice_promotes_a_standby_rather_than_a_replica_with_less() {
    for (info, age_millis, expected) in [
        ("slave_repl_offset:7", 60_000, STANDBY),
        ("db0:keys=1 slave_repl_offset:7", 8000, STANDBY),
        ("db0:keys=1 slave_repl_offset:7", 60_000, REPLICA),
        ("db0:keys=1 slave_repl_offset:6", 60_000, STANDBY),
        ("db0:keys=9 master_replid:other", 60_000, STANDBY),
        ("db0:keys=10 master_replid:other", 60_000, REPLICA),
    ] {
        let mut product = with_standby(age_millis);
        product.set(REPLICA, info);
        product.kill(MASTER);
        let down = find(&mut product, "master-down").unwrap();
        assert!(down.command.ends_with(expected), "{info}: {down:?}");
    }
}

#[test]
fn a_server_in_no_zone_is_named() {
    let mut product = with_standby(1000);
    assert_eq!(find(&mut product, "standby-behind"), None);
    product.stats.placement.zones.remove("b");
    let found = find(&mut product, "standby-behind").unwrap();
    assert_eq!(found.command, "codis-admin host zone b ZONE");
}

#[test]
fn a_takeover_after_a_skip_may_have_lost_whole_slots() {
    for (skip, from, names_slots) in [
        (None, STANDBY, false),
        (Some(Skip::Ended(1)), STANDBY, true),
        (Some(Skip::Open), REPLICA, false),
    ] {
        let mut product = with_standby(1000);
        product.stats.placement.set_skip(skip);
        product.losses.push(LostWrites {
            group: 1,
            from: from.to_owned(),
            size: "possibly the last writes".to_owned(),
            bytes: 0,
            at: product.now,
        });
        let lost = find(&mut product, "data-lost").unwrap();
        assert_eq!(lost.effect.contains("all keys"), names_slots, "{lost:?}");
    }
}

#[test]
fn the_last_resort_does_not_open_an_empty_master_beside_a_replica_with_keys() {
    for (has_keys, is_silent, expected) in [
        (REPLICA, false, "group promote 1 b:6379 --force"),
        (STANDBY, false, "group replicate a:6379 --force"),
        (MASTER, true, "group replicate a:6379 --force"),
        (STANDBY, true, "group remove-server 1 e:6379 --force"),
    ] {
        let mut product = with_standby(1000);
        let standby = Compared {
            addr: STANDBY.parse().unwrap(),
            order: Order::Newer(Reason::Proof(Proof::Checkpoint)),
            hold: Hold::Evidence,
        };
        let verdict = Verdict {
            copies: vec![standby],
            ..Verdict::default()
        };
        publish(&mut product, "s_down,o_down", &verdict);
        let parked = codis_core::topology::parking();
        product.set(MASTER, &format!("role:slave master_addr:{parked}"));
        product.set(has_keys, "db0:keys=1");
        if is_silent {
            product.kill(STANDBY);
        }
        product.verdict();
        product.poll_after(10);
        let found = find(&mut product, "master-follows").unwrap();
        assert!(found.last_resort.ends_with(expected), "{found:?}");
    }
}

#[test]
fn the_advice_names_a_silent_standby_and_promotes_no_empty_replica() {
    for (keys, is_offered) in [("db0:keys=1", true), ("run_id:r", false)] {
        let mut product = with_standby(1000);
        let set = GroupSet::default();
        product.stats.write_ack.sets.insert("1".into(), set);
        product.set(REPLICA, keys);
        product.kill(MASTER);
        product.kill(STANDBY);
        let down = find(&mut product, "master-down").unwrap();
        assert!(down.advice.contains(STANDBY), "{down:?}");
        assert_eq!(down.last_resort.contains(REPLICA), is_offered, "{down:?}");
    }
}

/// Lets all sentinels publish `verdict`.
fn publish(product: &mut Product, flags: &str, verdict: &Verdict) {
    for monitor in product.stats.sentinels.stats.values_mut() {
        let master = &mut monitor.sentinel.get_mut("demo-1").unwrap().master;
        master.insert("flags".into(), flags.into());
        master.insert(copies::FIELD.into(), verdict.to_string());
    }
}

#[test]
fn the_first_advice_keeps_the_copy_that_is_most_probably_the_newest() {
    let unknown = Order::Unknown(Doubt::Incomparable);
    let [proof, tails, hint] = [
        Reason::Proof(Proof::Checkpoint),
        Reason::Tails(7),
        Reason::Hint(Hint::FileTimes),
    ]
    .map(Order::Newer);
    let (open, to_replica) = ("replicate a:6379 --force", "promote 1 b:6379 --force");
    let to_standby = "promote 1 e:6379 --force";
    for (master_keys, replica, (standby, hold), expected) in [
        (1, unknown, (proof, Hold::Evidence), [to_standby, open]),
        (1, tails, (proof, Hold::Evidence), [to_standby, to_replica]),
        (1, unknown, (tails, Hold::Evidence), [to_standby, open]),
        (1, unknown, (hint, Hold::Evidence), [to_standby, open]),
        (1, hint, (tails, Hold::Evidence), [to_standby, to_replica]),
        (1, tails, (hint, Hold::Evidence), [to_replica, to_standby]),
        (1, unknown, (unknown, Hold::Doubt), [open, to_standby]),
        (0, hint, (unknown, Hold::Evidence), [to_replica, to_standby]),
        (0, unknown, (unknown, Hold::Evidence), [to_standby, open]),
        (1, tails, (unknown, Hold::None), ["", ""]),
    ] {
        let mut product = with_standby(1000);
        let compared = |addr: &str, order, hold| Compared {
            addr: addr.parse().unwrap(),
            order,
            hold,
        };
        let verdict = Verdict {
            copies: vec![
                compared(REPLICA, replica, Hold::None),
                compared(STANDBY, standby, hold),
            ],
            ..Verdict::default()
        };
        publish(&mut product, "s_down,o_down", &verdict);
        let parked = codis_core::topology::parking();
        product.set(MASTER, &format!("role:slave master_addr:{parked}"));
        product.set(
            REPLICA,
            if replica.is_newer() {
                "db0:keys=2"
            } else {
                "run_id:r"
            },
        );
        if master_keys > 0 {
            product.set(MASTER, "db0:keys=1");
        }
        product.verdict();
        product.poll_after(10);
        let found = find(&mut product, "master-follows").unwrap();
        let commands = [&found.command, &found.last_resort];
        let commands = commands.map(|it| it.trim_start_matches("codis-admin group "));
        assert_eq!(commands, expected, "{standby:?}: {found:?}");
        let shows_copies = format!("{found:?}").contains(&format!("{STANDBY} {standby} ("));
        assert_eq!(shows_copies, hold != Hold::None, "{found:?}");
    }
}

#[test]
fn a_master_that_has_opened_in_doubt_is_a_warning_for_a_while() {
    for (millis, is_shown) in [(5000, true), (3_600_000, false)] {
        let mut product = with_standby(1000);
        let verdict = Verdict {
            opened_in_doubt: Some((millis, vec![STANDBY.parse().unwrap()])),
            ..Verdict::default()
        };
        publish(&mut product, "master", &verdict);
        let found = find(&mut product, "writes-in-doubt");
        let names_files =
            |it: Finding| it.summary.contains(STANDBY) && it.advice.contains("set-aside");
        assert_eq!(found.map(names_files), is_shown.then_some(true));
    }
}
