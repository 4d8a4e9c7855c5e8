use super::*;
use crate::model::GroupServer;

#[test]
fn marks_are_no_hosts() {
    let mut placement = Placement::default();
    for host in ["[::1]", "zone", "zones"] {
        placement.zones.insert(host.to_owned(), "east".to_owned());
    }
    let plain = placement.clone();
    placement.set_role("east", Role::Standby);
    placement.set_role("west", Role::Preferred);
    placement.set_removed("a:26379", true);
    placement.set_skip(Some(Skip::Ended(7)));
    assert_eq!(placement.zones_of([]), plain.zones_of([]));
    assert!(placement.standby_zones().eq(["east"]));
    assert!(placement.removed_sentinels().eq(["a:26379"]));
    assert_eq!(placement.shown().removed_sentinels().count(), 0);
    assert_eq!(placement.skip(), Some(Skip::Ended(7)));

    placement.set_role("east", Role::Active);
    placement.set_role("west", Role::Active);
    placement.set_removed("a:26379", false);
    placement.set_skip(None);
    assert_eq!(placement, plain);
}

#[test]
fn a_process_has_the_role_of_its_zone_or_data_centre() {
    let server = GroupServer {
        addr: "b:1".to_owned(),
        datacenter: "east".to_owned(),
        ..GroupServer::default()
    };
    let groups = [Group {
        servers: vec![server],
        ..Group::default()
    }];
    let mut placement = Placement::default();
    placement.zones.insert("a".to_owned(), "east".to_owned());
    placement.set_role("east", Role::Standby);
    let roles = ["a:9", "b:9", "c:9"].map(|addr| placement.role_at(addr, &groups));
    assert_eq!(roles, [Role::Standby, Role::Standby, Role::Active]);
}

#[test]
fn a_list_of_sites_is_refused_or_reads_back() {
    const PARTS: [&str; 9] = ["a:1", "[::1]:2", "=", "=", ",", "east", " ", ":", "é"];
    let mut accepted = 0;
    for mut digits in 0..PARTS.len().pow(5) {
        let mut text = String::new();
        while digits > 0 {
            text += PARTS[digits % PARTS.len()];
            digits /= PARTS.len();
        }
        if let Ok(list) = text.parse::<SiteList>() {
            accepted += usize::from(!list.is_empty());
            assert_eq!(list.to_string().parse(), Ok(list), "{text}");
        }
    }
    assert!(accepted > 0);
    assert!("a:1".parse::<SiteList>().is_err());
}

#[test]
fn an_age_needs_a_majority() {
    let monitors = ["r=900,s=5", "rr=1,r=7000", ""]
        .map(|ages| MasterFields::from([(AGES_FIELD.to_owned(), ages.to_owned())]));
    assert_eq!(age("r", &monitors, 3), Some(Duration::from_secs(7)));
    assert_eq!(age("r", &monitors, 5), None);
    assert_eq!(age("s", &monitors, 3), None);
    assert_eq!(age("s", &monitors, 1).map(whole_seconds), Some(1));
}
