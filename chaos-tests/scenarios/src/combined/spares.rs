//! Drills in which hosts stay lost, and spare servers restore each group's second copy.

use std::time::Duration;

use codis_cluster::layout::Host;

use super::fault::host;
use super::named::secs;
use super::{Script, Step, older, redundancy};

/// What `replace-hosts` does, in one line.
pub const REPLACE_HOSTS_ABOUT: &str =
    "the three data hosts are lost one after another, and spares replace their servers";
/// What `replace-zone` does, in one line.
pub const REPLACE_ZONE_ABOUT: &str = "one of three zones is lost, and spares replace its servers";

/// Each zone has a data host, and a host with a sentinel and spares.
pub(crate) const ZONES: [(&str, [Host; 2]); 3] = [
    ("zone-1", [host(1), host(4)]),
    ("zone-2", [host(2), host(5)]),
    ("zone-3", [host(3), host(6)]),
];
const REPLACE_AFTER: Duration = secs(3);
/// One for each group, so that no choice leaves a later group without a suitable spare.
const SPARES_PER_HOST: u8 = 3;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Adds the spares, and names the [`ZONES`] if asked. No command may follow.
    SetUp { has_zones: bool },
    /// Cuts the power of these hosts, and waits until the status shows two copies of every group.
    Lose(Vec<Host>),
    /// Waits until the lost servers are removed, and checks the records and the audit log.
    CheckReplaced,
    /// Restores the power. The replaced servers must keep their files, and stay out of the product.
    Return,
}

fn script(name: &'static str, about: &str, has_zones: bool, losses: Vec<Vec<Host>>) -> Script {
    let mut actions = vec![Action::SetUp { has_zones }];
    actions.extend(losses.into_iter().map(Action::Lose));
    actions.extend([Action::CheckReplaced, Action::Return]);
    let steps = actions.into_iter().map(older::Action::Spares);
    Script {
        adjust: |it| {
            it.pool_per_host = SPARES_PER_HOST;
            it.replace_after = Some(REPLACE_AFTER);
            it.disk_bytes = 64 << 20;
        },
        ..redundancy::script(name, about, &Vec::from_iter(steps.map(Step::Act)))
    }
}

/// The script of `seed`. Six consecutive seeds have all orders of the hosts.
pub fn replace_hosts(seed: u64) -> Script {
    let mut order = [host(1), host(2), host(3)];
    order.rotate_left((seed % 3) as usize);
    if seed % 6 >= 3 {
        order.swap(1, 2);
    }
    let about = format!("{} are lost in turn", order.map(Host::name).join(", "));
    let losses = order.map(|it| vec![it]).into();
    script("replace-hosts", &about, false, losses)
}

/// The script of `seed`. Three consecutive seeds lose each zone.
pub fn replace_zone(seed: u64) -> Script {
    let (zone, hosts) = ZONES[(seed % 3) as usize];
    let about = format!("{zone} is lost: {}", hosts.map(Host::name).join(", "));
    script("replace-zone", &about, true, vec![hosts.into()])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn consecutive_seeds_cover_all_orders_and_zones() {
        let kinds = |draw: fn(u64) -> Script, last| {
            let steps = (1..=last).map(|seed| format!("{:?}", draw(seed).steps));
            BTreeSet::from_iter(steps).len()
        };
        assert_eq!(kinds(replace_hosts, 6), 6);
        assert_eq!(kinds(replace_zone, 3), 3);
    }
}
