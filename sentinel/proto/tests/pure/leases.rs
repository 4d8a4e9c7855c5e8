//! Leases: a proxy stops writing before a new master is promoted, and is not locked out of a master
//! that stays.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::lease::{Claim, FenceVerdict, Leases, Verdict, WritePermit};
use codis_core::time::Time;
use codis_sentinel_proto::Input;
use codis_sentinel_proto::ids::RequestId;

use crate::world::{NAME, World, ms, sentinel_id, server};

const LEASE: Duration = Duration::from_millis(500);
const GROUP: u32 = 1;

/// A proxy that writes whenever it has a lease.
struct Proxy {
    name: String,
    leases: Leases,
    target: (Epoch, Addr),
    /// The sentinels that it can reach.
    reaches: Vec<usize>,
    /// True while its process is paused.
    stopped: bool,
    renew_at: Time,
    last_write: Time,
}

impl Proxy {
    fn new(name: &str, sentinels: usize) -> Self {
        let mut leases = Leases::default();
        let names: Vec<String> = (0..sentinels).map(|n| n.to_string()).collect();
        leases.follow(&names);
        leases.apply(GROUP, Epoch::ZERO);
        Self {
            name: name.to_owned(),
            leases,
            target: (Epoch::ZERO, server(1)),
            reaches: (0..sentinels).collect(),
            stopped: false,
            renew_at: Time::ZERO,
            last_write: Time::ZERO,
        }
    }

    fn may_write(&self, now: Time) -> bool {
        match self.leases.write_permit(GROUP) {
            WritePermit::NotRequired => false,
            WritePermit::Until(until) => !self.stopped && now < until,
        }
    }

    fn act(&mut self, world: &mut World) {
        if self.stopped {
            return;
        }
        let now = world.now;
        for n in self.reaches.clone() {
            let topology = world.sentinels[n].machine.topology(now, NAME);
            let topology = topology.filter(|_| world.sentinels[n].running);
            let Some(topology) = topology else { continue };
            if topology.epoch > self.target.0 {
                self.target = (topology.epoch, topology.master.clone());
                self.leases.apply(GROUP, topology.epoch);
                self.renew_at = now;
            }
            self.leases.record_vote(GROUP, topology.fence_epoch);
        }
        let to_stop: Vec<_> = self.leases.to_stop().collect();
        for (group, epoch) in to_stop {
            self.leases.stop(now, group, epoch);
            self.renew_at = now;
        }
        for n in self.reaches.clone() {
            let sentinel = n.to_string();
            let is_due = now >= self.renew_at || self.leases.needs_lease_from(now, &sentinel);
            if !is_due || !world.sentinels[n].running {
                continue;
            }
            for (group, claim) in self.leases.claims(now, &sentinel) {
                let answer = world.lease(n, &self.name, claim);
                let claim = (group, claim);
                self.leases.answered(&sentinel, now, claim, answer);
            }
        }
        if now >= self.renew_at {
            self.renew_at = now + LEASE / 3;
        }
        if self.may_write(now) {
            self.last_write = now;
        }
    }
}

fn world(seed: u64) -> World {
    let mut world = World::with(3, 3, seed, |settings| settings.lease = LEASE);
    world.settle();
    world
}

/// Runs the world and the proxies together, and checks that all writes go to the latest promoted
/// master.
fn run(world: &mut World, proxies: &mut [Proxy], span: Duration) {
    let end = world.now + span;
    while world.now < end {
        world.run(ms(1));
        for proxy in &mut *proxies {
            proxy.act(world);
        }
        let promoted = world.servers.iter().filter(|(addr, it)| {
            let follows_nobody = it.alive && it.master.is_none();
            follows_nobody && **addr != server(1)
        });
        for (addr, _) in promoted {
            for proxy in &*proxies {
                let writes = proxy.may_write(world.now);
                let elsewhere = proxy.target.1 != *addr;
                let log = || world.log();
                assert!(!(writes && elsewhere), "{addr} is master too\n{}", log());
            }
        }
    }
}

#[test]
fn a_proxy_that_is_cut_off_with_the_master_stops_before_the_next_one_opens() {
    for seed in 0..30 {
        let mut world = world(seed);
        let mut proxies = [Proxy::new("near", 3), Proxy::new("far", 3)];
        run(&mut world, &mut proxies, ms(1000));
        assert!(proxies.iter().all(|it| it.may_write(world.now)));
        proxies[0].reaches.clear();
        for n in 0..3 {
            world.cut.insert((crate::world::sentinel(n), server(1)));
        }
        let began = world.now;
        run(&mut world, &mut proxies, ms(3000));
        assert!(!world.all_say(&server(1)), "{}", world.log());
        let last = proxies[0].last_write.since(began);
        assert!(last <= LEASE, "it wrote {last:?} after it was cut off");
        assert!(proxies[1].may_write(world.now), "{}", world.log());
    }
}

#[test]
fn proxies_that_answer_delay_no_election_and_dead_ones_until_their_lease_ends() {
    for (seed, stopped) in (0..20).map(|seed| (seed, seed % 2 == 1)) {
        let mut world = world(seed);
        let mut proxies = [Proxy::new("a", 3), Proxy::new("b", 3)];
        run(&mut world, &mut proxies, ms(1000));
        world.kill(1);
        run(&mut world, &mut proxies, ms(900));
        proxies[0].stopped = stopped;
        run(&mut world, &mut proxies, ms(1500));
        let (o_down, _) = world.first("+odown").unwrap();
        let elected = world.first("+elected-leader").unwrap().0.since(o_down);
        let most = if stopped { LEASE + ms(150) } else { ms(100) };
        assert!(elected < most, "{elected:?}\n{}", world.log());
        assert_eq!(world.count("+try-failover"), 1, "{}", world.log());
        assert!(proxies[1].may_write(world.now), "{}", world.log());
    }
}

/// A candidate collects votes but promotes no replica. The master is confirmed at a new epoch.
#[test]
fn an_election_without_a_result_ends_with_the_present_master() {
    for seed in 0..30 {
        let mut world = world(seed);
        let mut proxies = [Proxy::new("a", 3)];
        run(&mut world, &mut proxies, ms(1000));
        for n in 0..2 {
            let vote = Input::Asked {
                request: RequestId(1_000_000 + n as u64),
                master: server(1),
                epoch: Epoch(7),
                candidate: Some(sentinel_id(2)),
            };
            world.inject(n, vote);
        }
        run(&mut world, &mut proxies, ms(30));
        assert!(!proxies[0].may_write(world.now));
        assert_eq!(world.votes.len(), 2, "{}", world.log());
        run(&mut world, &mut proxies, ms(5000));
        assert!(proxies[0].may_write(world.now), "{}", world.log());
        assert!(proxies[0].target.0 > Epoch(7) && world.all_say(&server(1)));
        assert!(world.count("+master-confirmed") >= 1);
        let is_loud = world.count("+try-failover") + world.count("-failover-abort") > 0;
        assert!(!is_loud, "{}", world.log());
    }
}

/// A restarted sentinel withholds its votes until any lease of its previous run has expired.
#[test]
fn a_restarted_sentinel_waits_for_leases_that_it_does_not_know() {
    let mut world = world(1);
    let granted = world.lease(0, "a", Claim::Applied(Epoch::ZERO));
    assert_eq!((granted.verdict, granted.lasts), (Verdict::Granted, LEASE));
    world.crash(0);
    world.restart(0, 2);
    let vote = Input::Asked {
        request: RequestId(1_000_000),
        master: server(1),
        epoch: Epoch(7),
        candidate: Some(sentinel_id(2)),
    };
    world.inject(0, vote);
    world.run(LEASE);
    assert!(world.votes.is_empty());
    world.run(ms(50));
    assert_eq!(world.votes.len(), 1);
}

#[test]
fn leases_are_granted_for_the_present_epoch_alone() {
    let mut world = world(1);
    let mut asked = |holder: &str, epoch| {
        let answer = world.lease(0, holder, Claim::Applied(Epoch(epoch)));
        answer.verdict
    };
    assert_eq!(asked("a", 0), Verdict::Granted);
    assert_eq!(asked("a", 1), Verdict::Refused);
    let mut off = World::new(3, 2, 1);
    let answer = off.lease(0, "a", Claim::Applied(Epoch::ZERO));
    assert_eq!(answer.verdict, Verdict::Off);
}

/// Rebuilt sentinels have a lower epoch than the proxies, which must not be locked out permanently.
#[test]
fn proxies_with_a_higher_epoch_get_their_leases_after_a_while() {
    let mut world = world(1);
    let mut proxies = [Proxy::new("a", 3)];
    proxies[0].leases.apply(GROUP, Epoch(9));
    proxies[0].target.0 = Epoch(9);
    run(&mut world, &mut proxies, ms(2000));
    assert_eq!(world.count("+master-confirmed"), 0, "{}", world.log());
    run(&mut world, &mut proxies, ms(6000));
    assert!(proxies[0].may_write(world.now), "{}", world.log());
    assert!(proxies[0].target.0 > Epoch(9));
}

/// A delayed release must not cancel a lease that the proxy has since requested again.
#[test]
fn a_request_that_was_overtaken_changes_nothing() {
    let mut world = world(1);
    let applied = Claim::Applied(Epoch::ZERO);
    assert_eq!(
        world.lease_late(0, ("a", 9), applied).verdict,
        Verdict::Granted
    );
    world.lease_late(0, ("a", 8), Claim::Fenced(Epoch(5)));
    let vote = Input::Asked {
        request: RequestId(1_000_000),
        master: server(1),
        epoch: Epoch(7),
        candidate: Some(sentinel_id(2)),
    };
    world.inject(0, vote);
    world.run(ms(100));
    assert!(world.votes.is_empty(), "the lease lasts");
    world.lease_late(0, ("a", 10), Claim::Fenced(Epoch(7)));
    world.run(ms(10));
    assert_eq!(world.votes.len(), 1);
}

#[test]
fn a_lost_connection_of_a_proxy_is_a_reason_to_look_and_no_vote() {
    let mut world = world(1);
    let pings = |world: &World| world.sent[&(0, server(1), "PING")];
    let before = pings(&world);
    for n in 0..2000 {
        let answer = world.lease(0, &format!("{}", n % 7), Claim::Lost(Epoch::ZERO));
        assert_eq!(answer.verdict, Verdict::Refused, "it asks for no lease");
        world.run(ms(5));
    }
    let looks = pings(&world) - before;
    assert!(looks > 1900, "{looks} where 100 were due");
    assert_eq!(world.count("+sdown") + world.count("+try-failover"), 0);
    let before = pings(&world);
    for _ in 0..100 {
        world.lease(0, "a", Claim::Lost(Epoch(1)));
        world.run(ms(5));
    }
    assert!(pings(&world) < before + 10, "another master was meant");
}

fn claim_at(world: &mut World, holder: &str, revision: &str) -> Verdict {
    let claim = Claim::Table(Epoch::ZERO, revision.parse().unwrap(), 3);
    world.lease(0, holder, claim).verdict
}

#[test]
fn a_fence_waits_for_the_leases_of_older_tables_and_survives_a_restart() {
    let mut world = world(1);
    world.run(ms(1000));
    for holder in ["quick", "silent"] {
        assert_eq!(claim_at(&mut world, holder, "1.1"), Verdict::Granted);
    }
    assert_eq!(world.fence(0, Epoch(1), "1.2"), FenceVerdict::Epoch);
    assert_eq!(world.fence(0, Epoch::ZERO, "1.2"), FenceVerdict::Pending);
    world.run(ms(400));
    assert_eq!(claim_at(&mut world, "quick", "1.2"), Verdict::Granted);
    assert_eq!(claim_at(&mut world, "silent", "1.1"), Verdict::Stale);
    assert_eq!(world.fence(0, Epoch::ZERO, "1.2"), FenceVerdict::Pending);
    world.run(ms(130));
    assert_eq!(world.fence(0, Epoch::ZERO, "1.2"), FenceVerdict::Done);
    world.crash(0);
    world.restart(0, 2);
    assert_eq!(claim_at(&mut world, "silent", "1.1"), Verdict::Stale);
    assert_eq!(world.fence(0, Epoch::ZERO, "1.2"), FenceVerdict::Pending);
    world.sentinels[0].disk_works = false;
    world.fence(0, Epoch::ZERO, "1.3");
    world.run(ms(600));
    assert_eq!(world.fence(0, Epoch::ZERO, "1.3"), FenceVerdict::Disk);
}

#[test]
fn a_sentinel_that_lost_its_state_waits_for_its_floor() {
    let mut world = world(1);
    world.crash(0);
    world.sentinels[0].durable.rejoining = true;
    world.restart(0, 2);
    world.until(ms(30_000), "it rejoins", |it| it.count("+rejoined") > 0);
    world.run(ms(100));
    assert_eq!(claim_at(&mut world, "proxy", "1.1"), Verdict::Refused);
    world.fence(0, Epoch::ZERO, "1.1");
    world.run(ms(100));
    assert_eq!(claim_at(&mut world, "proxy", "1.1"), Verdict::Granted);
}

#[test]
fn an_election_that_full_disks_prevent_leaves_the_master_its_leases() {
    for seed in 0..10 {
        let mut world = world(seed);
        let mut proxies = [Proxy::new("proxy", 3)];
        run(&mut world, &mut proxies, ms(1000));
        world.sentinels[1].disk_works = false;
        world.sentinels[2].disk_works = false;
        world.kill(1);
        while world.count("+try-failover") == 0 {
            run(&mut world, &mut proxies, ms(100));
        }
        world.revive(1);
        run(&mut world, &mut proxies, ms(15_000));
        for _ in 0..50 {
            run(&mut world, &mut proxies, ms(100));
            assert!(proxies[0].may_write(world.now), "{}", world.log());
        }
    }
}

#[test]
fn a_fence_ends_an_abandoned_election_without_any_proxy() {
    let mut world = World::with(3, 2, 1, |settings| settings.lease = ms(500));
    world.settle();
    world.crash(2);
    for n in 0..2 {
        let asked = codis_sentinel_proto::Input::Asked {
            request: codis_sentinel_proto::ids::RequestId(u64::MAX),
            master: server(1),
            epoch: Epoch(1),
            candidate: Some(crate::world::sentinel_id(2)),
        };
        world.inject(n, asked);
    }
    let mut verdicts = Vec::new();
    for _ in 0..20 {
        world.run(ms(1000));
        verdicts.push(world.fence(0, world.config_epoch(0), "1.2"));
    }
    let ends = [verdicts[0], verdicts[19]];
    assert_eq!(ends, [FenceVerdict::Epoch, FenceVerdict::Done]);
}
