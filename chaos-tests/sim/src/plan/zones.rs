//! Plans with an active zone, a standby zone and a witness (`docs/design/0053-standby-zones.md`).

use std::time::Duration;

use super::{Blow, Plan, Wish};
use crate::fault::{self, Comeback, Fault, Hosts, Target, Way};
use crate::moment::Moment;
use crate::net::Host;
use crate::profile::Profile;
use crate::rng::Rng;

/// By then the sentinels know the standby, and its servers have left the sets.
const SET_UP: Moment = Moment(7_000_000);
/// The time in which a takeover must succeed. Local faults may last for 22 s of it.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(35);

/// A zone with servers. Each has two physical hosts, and the witness has a fifth.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Zone {
    /// It is active at the start.
    #[default]
    East,
    /// It is the standby at the start.
    West,
}

impl Zone {
    /// Its name in the records.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::East => "east",
            Self::West => "west",
        }
    }
}

/// What happens to the zones in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Story {
    /// The operator switches there and back.
    Switch,
    /// The active zone is lost, and returns.
    Loss,
    /// Only the link between the zones fails.
    Link,
    /// A master dies while only the standby has its last writes, and returns.
    Stale,
}

/// An operator's command for the zones. It is repeated until it succeeds, expires or is replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ZoneOrder {
    /// The first one: the operator checks that the standby is set up.
    Inspect,
    /// `zone switch`.
    Switch(Zone),
    /// `zone takeover west`. It must have succeeded by `until` if it `is_due`.
    Takeover { until: Moment, is_due: bool },
}

impl Plan {
    /// The story of the run, if it has zones.
    pub(crate) fn story(&self) -> Option<Story> {
        use Story::{Link, Loss, Stale, Switch};
        let story = [Switch, Loss, Switch, Loss, Link, Stale][self.seed as usize % 6];
        (self.profile == Profile::Sites).then_some(story)
    }

    /// The zone of a process; `None` for the witness and the store.
    pub(crate) fn zone_of(&self, host: Host) -> Option<Zone> {
        let site = self.sites.get(host)?;
        [Zone::East, Zone::West].get(site / 2).copied()
    }

    /// Places the processes, and draws the faults and the operator's commands.
    pub(super) fn draw_zones(&mut self, rng: &mut Rng, story: Story) {
        let nodes = if rng.chance(250) { 3 } else { 4 };
        self.sites = vec![0, 2, 4];
        for group in &mut self.groups {
            group.nodes = nodes;
            self.sites.extend(0..nodes);
        }
        // Each zone has a proxy and a dashboard.
        self.sites.extend([1, 3, 0, 2]);
        self.wishes.push((SET_UP, Wish::Zone(ZoneOrder::Inspect)));
        let at = SET_UP + rng.millis(1..2_000);
        let last = match story {
            Story::Switch => self.draw_switches(rng, at),
            Story::Loss => self.draw_loss(rng, at),
            Story::Link => self.draw_refusal(rng, at),
            Story::Stale => self.draw_stale_replica(rng, at),
        };
        self.heal_at = last + rng.millis(2_000..6_000);
        if rng.chance(500) {
            self.draw_wishes(rng);
            self.move_around_faults(rng);
        }
        let (extra, span) = (rng.millis(0..15), self.heal_at.since(SET_UP));
        for host in self.node_host(0)..self.proxy_host(0) {
            if self.zone_of(host) == Some(Zone::West) {
                let distance = Fault::SlowHost { host, extra, span };
                self.faults.push((SET_UP, distance));
            }
        }
    }

    /// The second switch may reverse a first one that is unfinished. Returns its time.
    fn draw_switches(&mut self, rng: &mut Rng, mut at: Moment) -> Moment {
        for zone in [Zone::West, Zone::East] {
            self.draw_local_faults(rng, at);
            if rng.chance(500) {
                let (from, span) = (at + rng.millis(0..6_000), rng.millis(200..12_000));
                let cut = self.cut_link(rng, span);
                self.faults.push((from, cut));
            }
            at = at + rng.millis(0..2_000);
            self.wishes.push((at, Wish::Zone(ZoneOrder::Switch(zone))));
            let gap_max = [3_000, 12_000, 20_000][rng.index(3)];
            at = at + rng.millis(0..gap_max);
        }
        let faults = self.faults.iter().map(|(at, _)| *at);
        faults.fold(at, Moment::max)
    }

    /// The standby often lags before the loss. Returns the time of the last event.
    fn draw_loss(&mut self, rng: &mut Rng, first: Moment) -> Moment {
        self.draw_local_faults(rng, first);
        let faults = self.faults.iter().map(|(at, _)| *at);
        let at = faults.fold(first, Moment::max) + rng.millis(0..12_000);
        let is_due = rng.chance(750);
        let down = match is_due {
            true => TAKEOVER_WITHIN,
            false => self.down_after + rng.millis(0..4_000),
        };
        if rng.chance(750) {
            let from = first + rng.micros(0..at.since(first).as_micros() as u64);
            let cut = self.cut_link(rng, at.since(from) + down);
            self.faults.push((from, cut));
        }
        let loss = match rng.chance(700) {
            true => Fault::PowerCut {
                sites: 0b11,
                erased: None,
                down,
            },
            false => cut(rng, (self.hosts_in(Zone::East), !0), down),
        };
        self.faults.push((at, loss));
        let until = at + down;
        let takeover = Wish::Zone(ZoneOrder::Takeover { until, is_due });
        self.wishes.push((at + rng.millis(0..2_000), takeover));
        let back = until + rng.millis(1..8_000);
        if rng.chance(300) {
            let switch = Wish::Zone(ZoneOrder::Switch(Zone::East));
            self.wishes.push((back, switch));
        }
        back
    }

    /// Nothing else fails, so the witness reaches the masters. Returns the end of the cut.
    fn draw_refusal(&mut self, rng: &mut Rng, at: Moment) -> Moment {
        let span = self.down_after + rng.millis(2_000..20_000);
        let zones = (self.hosts_in(Zone::East), self.hosts_in(Zone::West));
        self.faults.push((at, cut(rng, zones, span)));
        let (until, is_due) = (at + span, false);
        let takeover = Wish::Zone(ZoneOrder::Takeover { until, is_due });
        self.wishes.push((at, takeover));
        until
    }

    /// The active replica of the first group loses its link, and leaves the set. The master then
    /// stays down for longer than `ha_unclean_after`. Returns the time of its return.
    fn draw_stale_replica(&mut self, rng: &mut Rng, first: Moment) -> Moment {
        let (lag, down) = (rng.millis(6_000..10_000), rng.millis(25_000..35_000));
        let [master, replica] = [0, 1].map(|node| 1 << self.node_host(node));
        self.faults.push((first, cut(rng, (master, replica), lag)));
        let at = first + lag.saturating_sub(Duration::from_millis(1));
        let comeback = Comeback {
            as_master: false,
            empty: false,
            lost: 0,
            loading: Duration::ZERO,
        };
        let crash = Fault::CrashNode {
            target: Target::Master { group: 0 },
            blow: Blow::Kill,
            down,
            comeback,
        };
        self.faults.push((at, crash));
        // Some sentinels, or all, cannot ask the standby.
        if rng.chance(400) {
            let zones = (
                self.hosts_in(Zone::West),
                [self.hosts_in(Zone::East), !0][rng.index(2)],
            );
            self.faults.push((at, cut(rng, zones, down)));
        }
        self.draw_local_faults(rng, at + down / 4);
        at + down
    }

    /// None of these destroys data, so each loss is due to a promotion.
    fn draw_local_faults(&mut self, rng: &mut Rng, at: Moment) {
        for _ in 0..rng.index(3) {
            let from = at + rng.millis(0..5_000);
            for (at, mut fault) in fault::draw_scene(rng, self, from) {
                if let Fault::CrashNode { comeback, .. } = &mut fault {
                    comeback.empty = false;
                }
                self.faults.push((at, fault));
            }
        }
    }

    /// Cuts the zones from each other, or only their servers.
    fn cut_link(&self, rng: &mut Rng, span: Duration) -> Fault {
        let servers = (1 << self.proxy_host(0)) - (1 << self.node_host(0));
        let among = [servers, !0][rng.index(2)];
        let [east, west] = [Zone::East, Zone::West].map(|it| self.hosts_in(it) & among);
        cut(rng, (east, west), span)
    }

    fn hosts_in(&self, zone: Zone) -> u64 {
        let hosts = (0..self.hosts()).filter(|host| self.zone_of(*host) == Some(zone));
        hosts.fold(0, |all, host| all | 1 << host)
    }
}

fn cut(rng: &mut Rng, (a, b): (u64, u64), span: Duration) -> Fault {
    Fault::Cut {
        a: Hosts::Mask(a),
        b: Hosts::Mask(b),
        way: Way::Both,
        rejects: rng.chance(300),
        span,
    }
}
