//! The start of a server, as [`codis_server::admit`] decides it.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Roster;
use codis_server::admit::{
    Facts, Probed, SetKnowledge, admit, is_set_unknown, is_unconfirmed, replica_at_risk,
    starts_parked,
};
use codis_server::decide::{Before, Decision, Group, Role};

use crate::state::{Life, Recovery, Server, State};
use crate::step::{Subset, indexes};
use crate::{Assumption, Check, Safeguard};

/// A sentinel's answer; `None` if it monitors nothing.
type Answer = Option<Listing>;
/// The master to follow; `None` for the master role. A parked master follows itself.
type Follows = Option<u8>;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Listing {
    master: u8,
    epoch: u8,
    member_has_acks: Option<bool>,
    knows_set: bool,
}

/// All that a starting server knows.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Query {
    server: u8,
    servers: u8,
    followed: Follows,
    has_data: bool,
    /// Its disk says that its group has a set.
    is_noted: bool,
    answers: [Option<Answer>; 3],
    /// For each server that answers, whether it has keys.
    others: [Option<bool>; 3],
    /// The replicas that connect to its port.
    followers: [bool; 3],
}

thread_local! {
    /// Millions of states have the same few queries.
    static DECIDED: RefCell<HashMap<Query, Option<Follows>>> = RefCell::default();
}

impl Check {
    /// Starts a server that has waited for a long time, if it may start.
    pub(crate) fn start(&self, state: &mut State, index: u8, answering: Subset) -> Option<()> {
        let before = state.server(index);
        let mut answers = [None; 3];
        for sentinel in indexes(answering).map(usize::from) {
            answers[sentinel] = Some(self.answer(state, sentinel));
        }
        let is_noted = self.has_fence && before.life == Life::Down;
        let is_known = answers.iter().flatten().any(Option::is_some);
        let is_reached =
            !self.has_fence || (!is_noted && !is_known && self.assumes(Assumption::KnownGroup));
        // A promoted member does not connect. So `KnownGroup` also excludes a start beside one,
        // which a late order could still turn back into a replica until the promotion is published.
        let is_follower = |it: Server| {
            it.is_up() && (it.follows == Some(index) || (self.has_fence && it.is_master()))
        };
        let query = Query {
            server: index,
            servers: self.bound.servers,
            followed: before.follows,
            has_data: before.life == Life::Down,
            is_noted: is_noted && self.has(Safeguard::MasterParks),
            answers,
            others: state.servers.map(|it| it.is_up().then_some(it.has_write)),
            followers: state.servers.map(|it| is_follower(it) && is_reached),
        };
        let follows =
            DECIDED.with_borrow_mut(|it| *it.entry(query).or_insert_with(|| query.ask()))?;
        let parks =
            before.is_sealed() && follows.is_some() && self.compares_members(state, answering);
        let server = &mut state.servers[usize::from(index)];
        (server.life, server.follows) = (Life::Up, follows);
        server.run_id += 1;
        state.fsyncs[usize::from(index)].start();
        if server.is_sealed() {
            server.load_sealed(index, parks);
        } else if follows.is_none_or(|it| it == index) {
            (server.history, server.history_before) = (server.run_id, server.history);
        }
        state.has_unnoted_start |= follows.is_none() && !is_noted;
        Some(())
    }

    fn answer(&self, state: &State, index: usize) -> Answer {
        let sentinel = &state.sentinels[index];
        let has_holder = self.has(Safeguard::ServerWaits) && self.has_holder(state, index);
        (sentinel.recovery != Recovery::Blank).then(|| Listing {
            master: sentinel.view.master,
            epoch: sentinel.view.epoch,
            member_has_acks: (sentinel.view.set != 0).then_some(has_holder),
            knows_set: sentinel.view.set != 0 && !sentinel.voter().is_abstaining,
        })
    }
}

impl Query {
    /// Returns the role in which the server starts; `None` if it keeps waiting.
    fn ask(self) -> Option<Follows> {
        let addr = |server: u8| Addr::new("server", u16::from(server) + 1);
        let group = |it: Listing| Group {
            name: "group".to_owned(),
            master: addr(it.master),
            epoch: Some(Epoch(it.epoch.into())),
            replicas: (0..self.servers)
                .filter(|n| *n != it.master)
                .map(addr)
                .collect(),
            failing_over: false,
            voters: Some(self.answers.len()),
            has_seen_master: true,
            member_has_acks: it.member_has_acks,
            roster: Roster::default(),
            master_ip: None,
        };
        let answers = self.answers.into_iter().flatten();
        let answers: Vec<_> = answers.map(|it| Vec::from_iter(it.map(group))).collect();
        let probed = |has_keys: bool| Probed {
            keys: has_keys.into(),
            loading: false,
            uptime: Duration::MAX,
        };
        let others = (0..).zip(self.others);
        let others = others.filter_map(|(server, keys)| Some((addr(server), probed(keys?))));
        let facts = Facts {
            sentinels: self.answers.len(),
            answers: &answers,
            own: &BTreeSet::from([addr(self.server)]),
            before: &Before {
                role: self
                    .followed
                    .map_or(Role::Master, |it| Role::ReplicaOf(addr(it))),
                is_saved: self.has_data,
                master_of: self.followed.is_none().then(|| "group".to_owned()),
            },
            has_data: self.has_data,
            servers: &others.collect(),
            waited: Duration::MAX,
            wait: Duration::ZERO,
        };
        let followers = (0..).zip(self.followers).filter(|it| it.1);
        let followers = Vec::from_iter(followers.map(|it| addr(it.0)));
        let is_at_risk = replica_at_risk(&followers, facts.servers).is_some();
        let knowledge = |it: Listing| SetKnowledge {
            name: "group".to_owned(),
            is_known: it.knows_set,
        };
        let sets = Vec::from_iter(self.answers.into_iter().flatten().flatten().map(knowledge));
        match admit(&facts) {
            Decision::AskAgain(_) => None,
            decision if is_unconfirmed(&facts, &decision) && is_at_risk => None,
            decision if is_set_unknown(&facts, &decision, &sets) && is_at_risk => None,
            Decision::Start {
                role: Role::Master, ..
            } => Some(starts_parked(&facts, self.is_noted, true).then_some(self.server)),
            Decision::Start { role, .. } => {
                Some((0..self.servers).find(|it| role == Role::ReplicaOf(addr(*it))))
            }
        }
    }
}
