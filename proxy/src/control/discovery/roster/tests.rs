use std::net::Ipv4Addr;

use super::*;
use Standing::{Leaving, Returning, Settled, Unready};

const HOSTS: [&str; 3] = ["a", "b", "c"];
const ALL_WELL: [Option<Standing>; 3] = [Some(Settled); 3];

fn announcement(host: &str, standing: Standing) -> Announcement {
    let ports = Ports {
        plain: Some(Addr::new(host, 19000)),
        tls: (host != "c").then(|| Addr::new(host, 19443)),
        sentinel: Some(Addr::new(host, 19379)),
    };
    Announcement {
        product: String::new(),
        standing,
        ports,
    }
}

/// The roster of one of three proxies.
struct Observer {
    index: usize,
    roster: Roster,
    now: Time,
    view: View,
}

impl Observer {
    fn new(index: usize) -> Self {
        let mut roster = Roster::default();
        let peers = HOSTS.iter().filter(|host| **host != HOSTS[index]);
        roster.set_peers(&peers.map(ToString::to_string).collect());
        Self {
            index,
            roster,
            now: Time::from_millis(0),
            view: View::default(),
        }
    }

    /// Lets time pass, and returns each set of hosts that was named meanwhile. `None` is lost.
    fn run(&mut self, millis: u64, standings: [Option<Standing>; 3]) -> Vec<String> {
        let mut seen = Vec::new();
        for _ in 0..millis / 250 {
            self.now += Duration::from_millis(250);
            for (host, standing) in HOSTS.into_iter().zip(standings) {
                let answer = standing.map(|it| announcement(host, it));
                self.roster.handle_answer(self.now, host, answer);
            }
            let own = announcement(HOSTS[self.index], standings[self.index].unwrap());
            self.view = self.roster.view(self.now, &own).unwrap();
            seen.push(self.view.named(Transport::Plain).map(Addr::host).collect());
        }
        seen.dedup();
        seen
    }

    fn masters(&self) -> Vec<String> {
        let clients = (0..300).map(|n| Ipv4Addr::from_bits(0x0a00_0001 + n));
        let master = |ip: Ipv4Addr| self.view.master(ClientKey::of(ip.into()), Transport::Plain);
        let hosts = clients.map(|ip| master(ip).unwrap().host().to_owned());
        hosts.collect()
    }
}

fn settled() -> Observer {
    let mut observer = Observer::new(0);
    assert_eq!(observer.run(250, ALL_WELL), ["abc"]);
    observer
}

#[test]
fn clients_spread_evenly_and_only_those_of_a_lost_proxy_move() {
    let (mut first, mut second) = (settled(), Observer::new(1));
    second.run(250, ALL_WELL);
    let before = first.masters();
    assert_eq!(before, second.masters());
    for host in HOSTS {
        let count = before.iter().filter(|it| *it == host).count();
        assert!((75..=125).contains(&count), "{host} has {count}");
    }
    assert_eq!(first.run(250, [Some(Settled), Some(Settled), None]), ["ab"]);
    for (before, after) in before.iter().zip(first.masters()) {
        assert_eq!(*before == after, before != "c");
    }
}

#[test]
fn the_hash_is_that_of_other_versions() {
    assert_eq!(hash(""), 0xe3b0_c442_98fc_1c14);
    assert_eq!(mix(0x9e37_79b9_7f4a_7c15), 0xe220_a839_7b1d_cdaf);
    let key = |ip: &str| ClientKey::of(ip.parse().unwrap()).0;
    assert_eq!(key("::ffff:10.0.0.1"), hash("10.0.0.1"));
}

#[test]
fn a_proxy_that_returns_gets_clients_only_when_it_is_settled_and_reachable() {
    let with_c = |c| [Some(Settled), Some(Settled), c];
    let mut observer = settled();
    assert_eq!(observer.run(250, with_c(Some(Leaving))), ["ab"]);
    assert_eq!(observer.run(10_000, with_c(Some(Returning))), ["ab"]);
    assert_eq!(observer.run(2000, ALL_WELL), ["ab", "abc"]);
    // Its network fails again and again.
    for _ in 0..5 {
        assert_eq!(observer.run(250, with_c(None)), ["ab"]);
        assert_eq!(observer.run(9000, ALL_WELL), ["ab"]);
    }
    assert_eq!(observer.run(3000, ALL_WELL), ["ab", "abc"]);
    assert_eq!(observer.run(2000, with_c(Some(Unready))), ["abc", "ab"]);
}

#[test]
fn a_fault_of_all_proxies_moves_no_client() {
    let (mut observer, mut standings) = (settled(), ALL_WELL);
    for next in [Unready, Returning, Settled] {
        for index in 0..3 {
            standings[index] = Some(next);
            assert_eq!(observer.run(1000, standings), ["abc"]);
        }
        assert_eq!(observer.run(7000, standings), ["abc"]);
    }
}

#[test]
fn the_last_living_proxy_is_named_although_it_is_drained() {
    let mut observer = settled();
    assert_eq!(observer.run(250, [Some(Leaving), None, None]), ["a"]);
    assert_eq!(
        observer.run(250, [Some(Leaving), Some(Returning), None]),
        ["b"]
    );
}

#[test]
fn a_stalled_proxy_agrees_with_those_that_have_lost_it() {
    let mut observer = settled();
    observer.now += STALL;
    let standings = [Some(Returning), Some(Settled), Some(Settled)];
    assert_eq!(observer.run(10_000, standings), ["bc"]);
}

#[test]
fn a_proxy_without_the_needed_port_is_neither_named_nor_listed() {
    let mut observer = settled();
    observer.run(250, [Some(Settled), None, Some(Settled)]);
    let view = observer.view;
    assert!(view.named(Transport::Tls).eq([&Addr::new("a", 19443)]));
    let listed = Vec::from_iter(view.sentinels(Transport::Tls));
    assert_eq!(listed, [(&Addr::new("b", 19379), true)]);
}

#[test]
fn a_starting_proxy_answers_only_when_it_knows_its_peers() {
    let (own, at) = (announcement("a", Returning), Time::from_millis);
    let mut roster = Observer::new(0).roster;
    roster.handle_answer(at(0), "b", Some(announcement("b", Settled)));
    assert_eq!(roster.view(at(0), &own), None);
    roster.handle_answer(at(1), "c", None);
    let view = roster.view(at(1), &own).unwrap();
    assert!(view.named(Transport::Plain).map(Addr::host).eq(["b"]));

    let mut alone = Roster::default();
    assert_eq!(alone.view(at(0), &own), None);
    assert!(alone.view(at(0) + PEERS_WAIT, &own).is_some());
}
