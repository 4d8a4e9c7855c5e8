//! Spreads the masters over the hosts.
//!
//! A master can move only to the host of one of its replicas, so a crowded host may reach an empty
//! one only through a chain of moves. The spread is best once no such chain remains.

use std::collections::{BTreeMap, VecDeque};

use codis_core::addr::host_of;
use codis_core::api::{GroupStatus, Switchover};

use super::Hosts;

/// A group, its planned master, and the servers that could be that.
struct Choice<'a> {
    group: u32,
    present: &'a str,
    planned: &'a str,
    candidates: Vec<&'a str>,
}

impl<'a> Hosts<'a> {
    /// Returns the switchovers after which the hosts have as equal numbers of masters as possible.
    pub fn balance(&self) -> Vec<Switchover> {
        let groups = self.status.groups.iter();
        let mut choices: Vec<_> = groups.filter_map(|it| self.choice(it)).collect();
        while let Some(chain) = improvement(&choices) {
            for (index, server) in chain {
                choices[index].planned = server;
            }
        }
        let moved = choices.into_iter().filter(|it| it.planned != it.present);
        let switchover = |it: Choice<'_>| Switchover {
            group: it.group,
            from: it.present.to_owned(),
            to: it.planned.to_owned(),
        };
        moved.map(switchover).collect()
    }

    fn choice(&self, group: &'a GroupStatus) -> Option<Choice<'a>> {
        let present = group
            .servers
            .first()
            .filter(|it| self.stays(&it.addr))?
            .addr
            .as_str();
        // A newer master would leave the older servers without a copy.
        let leads_all = |new: &&str| {
            let mut servers = group.servers.iter();
            servers.all(|it| {
                self.abilities(&it.addr)
                    .defect(self.abilities(new))
                    .is_none()
            })
        };
        let others = self.candidates(group).filter(leads_all);
        let others = others.filter(|it| !self.is_harmful(present, it));
        let others = others.filter(|it| self.role(it) <= self.role(present));
        Some(Choice {
            group: group.id,
            present,
            planned: present,
            candidates: [present].into_iter().chain(others).collect(),
        })
    }
}

/// Returns a shortest chain of moves from a host to one with at least two masters fewer.
fn improvement<'a>(choices: &[Choice<'a>]) -> Option<Vec<(usize, &'a str)>> {
    let mut masters: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, choice) in choices.iter().enumerate() {
        masters
            .entry(host_of(choice.planned))
            .or_default()
            .push(index);
    }
    let of = |host: &str| masters.get(host).map_or(&[][..], Vec::as_slice);
    let mut hosts: Vec<&str> = masters.keys().copied().collect();
    hosts.sort_by_key(|host| std::cmp::Reverse(of(host).len()));
    hosts.into_iter().find_map(|start| {
        let (mut queue, mut seen) = (VecDeque::from([(start, Vec::new())]), vec![start]);
        while let Some((host, chain)) = queue.pop_front() {
            if of(host).len() + 2 <= of(start).len() {
                return Some(chain);
            }
            for index in of(host) {
                for server in &choices[*index].candidates {
                    if !seen.contains(&host_of(server)) {
                        seen.push(host_of(server));
                        let longer = [&chain[..], &[(*index, *server)]].concat();
                        queue.push_back((host_of(server), longer));
                    }
                }
            }
        }
        None
    })
}
