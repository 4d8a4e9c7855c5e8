//! Products with a standby zone.

use super::*;
use crate::sites::{AGES_FIELD, Role, SITES_OPTION};

const STANDBY: &str = "e:6379";

#[test]
fn a_sentinel_that_does_not_know_standby_zones_is_named() {
    let mut product = Product::healthy();
    for addr in ["a:26379", "b:26379"] {
        let monitor = product.sentinel(addr).sentinel.get_mut("demo-1").unwrap();
        monitor.master.insert(SITES_OPTION.into(), String::new());
    }
    assert_eq!(product.codes(), "");
    let placement = &mut product.stats.placement;
    placement.zones.insert("b".into(), "east".into());
    placement.set_role("east", Role::Standby);
    let findings = product.verdict().findings;
    let summaries = Vec::from_iter(findings.iter().map(|it| it.summary.as_str()));
    let old = Vec::from_iter(summaries.into_iter().filter(|it| it.contains("too old")));
    assert_eq!(old, ["Sentinel c:26379 is too old for standby zones."]);
}

#[test]
fn the_advice_promotes_a_standby_rather_than_a_replica_with_less() {
    for (keys, age_millis, expected) in [
        ("", 60_000, STANDBY),
        ("db0:keys=1", 8000, STANDBY),
        ("db0:keys=1", 60_000, REPLICA),
    ] {
        let mut product = Product::healthy();
        let stats = &mut product.stats;
        stats.group.models[0].servers.push(GroupServer {
            addr: STANDBY.to_owned(),
            ..GroupServer::default()
        });
        let poll = stats.group.stats[REPLICA].clone();
        stats.group.stats.insert(STANDBY.to_owned(), poll);
        stats.placement.zones.insert("e".into(), "east".into());
        stats.placement.set_role("east", Role::Standby);
        for monitor in stats.sentinels.stats.values_mut() {
            let master = &mut monitor.sentinel.get_mut("demo-1").unwrap().master;
            master.insert(AGES_FIELD.into(), format!("e={age_millis}"));
        }
        product.set(STANDBY, "run_id:e db0:keys=9");
        product.set(REPLICA, keys);
        product.kill(MASTER);
        let findings = product.verdict().findings;
        let mut all = findings.iter().flat_map(Finding::with_consequences);
        let down = all.find(|it| it.code == "master-down").unwrap();
        assert!(
            down.command.ends_with(expected),
            "{keys} {age_millis}: {down:?}"
        );
    }
}
