//! Faults of dashboards, proxies and whole hosts, and scenes: a fault with what often follows it.

use std::ops::Range;
use std::time::Duration;

use super::draw::{draw_kind, draw_one};
use super::runbook::forced_promotion;
use super::{Comeback, Fault, Harm, Hosts, Target, Way};
use crate::moment::Moment;
use crate::net::Host;
use crate::plan::{Blow, Plan, SITES};
use crate::rng::Rng;
use crate::weights::Kind;

/// Faults and when they strike.
pub(super) type Scene = Vec<(Moment, Fault)>;

/// `RestartSec` of the units.
const RESTART: Duration = Duration::from_secs(1);

/// Draws a scene of the plan's profile that begins at `at`.
pub(crate) fn draw_scene(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let kind = draw_kind(rng, plan);
    of_kind(rng, plan, kind, at)
}

/// Draws a scene of a kind.
pub(super) fn of_kind(rng: &mut Rng, plan: &Plan, kind: Kind, at: Moment) -> Scene {
    match kind {
        Kind::Flap => flap(rng, plan, at),
        Kind::CutReplication => {
            let group = rng.index(plan.groups.len());
            cut_replication(rng, plan, group, at)
        }
        Kind::CutSentinels => cut_sentinels(rng, plan, at),
        Kind::StrandProxy => strand_proxy(rng, plan, at),
        Kind::ForcePromotion => forced_promotion(rng, plan, at),
        Kind::Island => island(rng, plan, at),
        Kind::CutLink => cut_link(rng, plan, at),
        _ => {
            let fault = draw_one(rng, plan, kind).or_else(|| of_control(rng, plan, kind));
            let fault = fault.or_else(|| of_hosts(rng, plan, kind));
            vec![(at, fault.expect("each kind is drawn somewhere"))]
        }
    }
}

/// A fault of dashboards, their store or proxies.
fn of_control(rng: &mut Rng, plan: &Plan, kind: Kind) -> Option<Fault> {
    let (board, proxy) = (rng.index(plan.boards), rng.index(plan.proxies));
    let (is_any, calls) = (rng.chance(250), rng.within(0..60));
    let of_board = |harm, span| Fault::Board {
        board,
        is_any,
        harm,
        span,
    };
    Some(match kind {
        Kind::CrashBoard => of_board(Harm::Crash(calls), rng.millis(50..3_000)),
        Kind::StopBoard => of_board(Harm::Stop, rng.millis(500..25_000)),
        Kind::SuspendBoard => of_board(Harm::Suspend, rng.millis(500..25_000)),
        Kind::CutStore => of_board(Harm::CutStore, rng.millis(500..20_000)),
        Kind::LossyStore => Fault::LossyStore {
            span: rng.millis(1_000..8_000),
        },
        Kind::SlowStore => Fault::SlowStore {
            span: rng.millis(500..4_000),
        },
        Kind::StopProxy => Fault::StopProxy {
            proxy,
            span: rng.millis(300..12_000),
        },
        Kind::CrashProxy => Fault::CrashProxy {
            proxy,
            down: rng.millis(10..6_000),
        },
        Kind::LateProxy => Fault::LateProxy {
            proxy,
            span: rng.millis(500..5_000),
        },
        Kind::LieProxy => Fault::LieProxy {
            proxy,
            span: rng.millis(500..4_000),
        },
        Kind::LateOrder => Fault::LateOrders {
            calls,
            span: rng.millis(500..5_000),
        },
        Kind::CutProxy => {
            let boards = [boards(plan), 1 << plan.board_host(board)][rng.index(2)];
            cut(one(plan.proxy_host(proxy)), boards, rng.millis(500..9_000))
        }
        Kind::CutServer => {
            let servers = plan.node_host(0)..plan.proxy_host(0);
            let server = one(servers.start + rng.index(servers.len()));
            cut(server, boards(plan) | mask(servers), rng.millis(500..9_000))
        }
        _ => return None,
    })
}

/// A fault of whole sites, or of a server that its unit restarts.
fn of_hosts(rng: &mut Rng, plan: &Plan, kind: Kind) -> Option<Fault> {
    let (site, group) = (rng.index(SITES), rng.index(plan.groups.len()));
    let erased = (rng.chance(400) && !plan.syncs()).then_some(site);
    let down = rng.millis(500..8_000);
    Some(match kind {
        Kind::PowerOff => Fault::PowerCut {
            sites: 1 << site,
            erased,
            down,
        },
        Kind::Blackout => Fault::PowerCut {
            sites: mask(0..SITES),
            erased,
            down,
        },
        Kind::KillServer => {
            let pick = rng.index(64);
            let target = [Target::Master { group }, Target::Node { pick }][rng.index(2)];
            kill(rng, target)
        }
        Kind::SplitSites => {
            let sites = [1 << site, rng.next()][rng.index(2)];
            let span = rng.millis(1_000..14_000);
            split(rng, plan, sites, span)
        }
        _ => return None,
    })
}

fn split(rng: &mut Rng, plan: &Plan, sites: u64, span: Duration) -> Fault {
    let hosts = plan.sites.iter().enumerate();
    let hosts = hosts.filter(|(_, site)| sites >> **site & 1 == 1);
    let inside = hosts.fold(0, |all, (host, _)| all | 1 << host);
    Fault::Cut {
        a: Hosts::Mask(inside),
        b: Hosts::Mask(!inside),
        way: [Way::Both, Way::Both, Way::Out, Way::In][rng.index(4)],
        rejects: rng.chance(300),
        span,
    }
}

fn flap(rng: &mut Rng, plan: &Plan, mut at: Moment) -> Scene {
    let sites = 1 << rng.index(SITES);
    let once = |_| {
        let (from, span) = (at, rng.millis(200..2_500));
        at = at + span + rng.millis(100..1_500);
        (from, split(rng, plan, sites, span))
    };
    (0..3).map(once).collect()
}

pub(super) fn kill(rng: &mut Rng, target: Target) -> Fault {
    Fault::CrashNode {
        target,
        blow: Blow::Kill,
        down: if rng.chance(750) {
            RESTART
        } else {
            rng.millis(1_000..12_000)
        },
        comeback: Comeback {
            as_master: false,
            empty: rng.chance(200),
            lost: 0,
            loading: rng.millis(0..500),
        },
    }
}

pub(super) fn cut_replication(rng: &mut Rng, plan: &Plan, group: usize, at: Moment) -> Scene {
    let nodes = plan.nodes_of(group);
    let servers = mask(plan.node_host(nodes.start)..plan.node_host(nodes.end));
    let span = rng.millis(3_000..16_000);
    let mut scene = vec![(at, cut(Hosts::Master(group), servers, span))];
    if rng.chance(600) {
        let later = at + rng.micros(0..span.as_micros() as u64);
        scene.push((later, kill(rng, Target::Master { group })));
    }
    scene
}

fn cut_sentinels(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let (sentinels, span) = (mask(0..plan.sentinels), rng.millis(3_000..14_000));
    // A dashboard that still reaches some sentinel may learn of a failover late.
    let lost = [sentinels, sentinels, sentinels & rng.next()][rng.index(3)];
    let mut scene = vec![(at, cut(Hosts::Mask(boards(plan)), lost, span))];
    if rng.chance(700) {
        let group = rng.index(plan.groups.len());
        let nodes = plan.nodes_of(group);
        let servers = mask(plan.node_host(nodes.start)..plan.node_host(nodes.end));
        let master = cut(Hosts::Master(group), sentinels | servers, span + RESTART);
        scene.push((at + rng.millis(0..500), master));
    }
    if rng.chance(400) {
        let (proxy, down) = (rng.index(plan.proxies), RESTART);
        scene.push((at, cut(one(plan.proxy_host(proxy)), lost, span)));
        scene.push((at + rng.millis(0..3_000), Fault::CrashProxy { proxy, down }));
    }
    scene
}

fn strand_proxy(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let (proxy, span) = (rng.index(plan.proxies), rng.millis(3_000..14_000));
    let host = one(plan.proxy_host(proxy));
    let from_boards = Fault::Cut {
        a: host,
        b: Hosts::Mask(boards(plan)),
        way: Way::Both,
        rejects: rng.chance(500),
        span,
    };
    let mut scene = vec![(at, from_boards)];
    if rng.chance(500) {
        let span = rng.micros(0..span.as_micros() as u64);
        scene.push((at, cut(host, mask(0..plan.sentinels), span)));
    }
    let later = at + rng.millis(0..3_000);
    match rng.index(3) {
        0 => scene.push((later, Fault::RemoveProxy { proxy, span })),
        1 => scene.push((
            later,
            Fault::CrashProxy {
                proxy,
                down: RESTART,
            },
        )),
        _ => {}
    }
    scene
}

fn island(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let (group, proxy) = (rng.index(plan.groups.len()), rng.index(plan.proxies));
    let inside = Hosts::MasterAnd(group, plan.proxy_host(proxy));
    // A proxy that reaches the other groups has no silent link: only its leases show the fault.
    let nodes = plan.nodes_of(group);
    let own = mask(plan.node_host(nodes.start)..plan.node_host(nodes.end));
    let others = mask(plan.node_host(0)..plan.proxy_host(0)) & !own;
    let outside = [!0, !others][rng.index(2)];
    vec![(at, cut(inside, outside, rng.millis(1_000..14_000)))]
}

fn cut_link(rng: &mut Rng, plan: &Plan, at: Moment) -> Scene {
    let (group, proxy) = (rng.index(plan.groups.len()), rng.index(plan.proxies));
    let span_max = [4_000, 14_000][rng.index(2)];
    let span = rng.millis(500..span_max);
    let link = Fault::Cut {
        a: Hosts::Master(group),
        b: one(plan.proxy_host(proxy)),
        way: [Way::Both, Way::Both, Way::Out, Way::In][rng.index(4)],
        rejects: rng.chance(300),
        span,
    };
    let (who, later) = (
        rng.index(plan.sentinels),
        at + rng.micros(0..span.as_micros() as u64),
    );
    match rng.index(3) {
        0 => vec![(at, link), (later, kill(rng, Target::Master { group }))],
        1 => vec![(at, link), (later, Fault::ForceFailover { who, group })],
        _ => vec![(at, link)],
    }
}

pub(super) const fn cut(a: Hosts, b: u64, span: Duration) -> Fault {
    Fault::Cut {
        a,
        b: Hosts::Mask(b),
        way: Way::Both,
        rejects: false,
        span,
    }
}

pub(super) const fn one(host: Host) -> Hosts {
    Hosts::Mask(1 << host)
}

pub(super) const fn mask(hosts: Range<Host>) -> u64 {
    (1 << hosts.end) - (1 << hosts.start)
}

fn boards(plan: &Plan) -> u64 {
    mask(plan.board_host(0)..plan.store_host())
}
