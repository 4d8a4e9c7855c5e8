//! Describes a run in sentences.

use crate::Bound;
use crate::orders::Order;
use crate::state::{FIRST_EPOCH, SENTINELS, State, server_of};
use crate::step::{Disk, LeaderStep, SentinelStep, ServerStep, Step, WriteStep, indexes};

const SERVER_NAMES: [&str; 3] = ["M", "R", "S"];
const SENTINEL_NAMES: [&str; 3] = ["A", "B", "C"];

fn server(index: u8) -> &'static str {
    SERVER_NAMES[usize::from(index)]
}

fn list<'a>(names: impl Iterator<Item = &'a str>, none: &str) -> String {
    match names.collect::<Vec<_>>().as_slice() {
        [] => none.to_owned(),
        [one] => (*one).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

fn sentinels(indexes: impl Iterator<Item = u8>) -> String {
    list(
        indexes.map(|it| SENTINEL_NAMES[usize::from(it)]),
        "no sentinel",
    )
}

/// Describes a master, and the set that was decided at the epoch `set`.
fn configuration(state: &State, master: u8, set: u8) -> String {
    let set = state.set(set).map_or("no set".to_owned(), |set| {
        let members = set.members().map(|it| SERVER_NAMES[server_of(it)]);
        format!("{} in the set", list(members, "no replica"))
    });
    format!("master {}, {set}", server(master))
}

/// Describes the first of `states`, and each of the steps between them.
pub(crate) fn describe(bound: Bound, states: &[State], steps: &[Step]) -> Vec<String> {
    let servers = list((0..bound.servers).map(server), "");
    let start = states.first().map(|state| {
        let first = configuration(state, 0, FIRST_EPOCH);
        format!("Servers {servers}. Sentinels A, B and C grant leases for epoch 1: {first}.")
    });
    let pairs = steps.iter().zip(states.windows(2));
    let steps = pairs.map(|(step, it)| sentence(*step, &it[0], &it[1]) + &leases(&it[0], &it[1]));
    start.into_iter().chain(steps).collect()
}

fn sentence(step: Step, before: &State, after: &State) -> String {
    match step {
        Step::Write(WriteStep::Execute(epoch)) => {
            let master = after.decision(epoch).map_or("", |it| server(it.master));
            format!("A proxy at epoch {epoch} sends a write, and {master} runs it.")
        }
        Step::Write(WriteStep::Acknowledge(epoch)) => {
            format!("The proxy acknowledges the write under epoch {epoch}.")
        }
        Step::Server(index, step) => {
            format!(
                "{} {}.",
                server(index),
                of_server(index, step, before, after)
            )
        }
        Step::Sentinel(index, step) => {
            format!(
                "{} {}.",
                SENTINEL_NAMES[index],
                of_sentinel(index, step, after)
            )
        }
        Step::PowerCut => "All hosts lose their power.".to_owned(),
        Step::Close(closing) => {
            let servers = list(indexes(closing.servers).map(server), "");
            format!("Only after its reports, that leader closes the connections of {servers}.")
        }
        Step::Leader(index, step) => {
            let text = of_leader(index, step, after);
            format!("{} {text}.", SENTINEL_NAMES[index])
        }
    }
}

/// Describes the leases that a step has begun or ended.
fn leases(before: &State, after: &State) -> String {
    let mut text = String::new();
    for (index, (epoch, _)) in SENTINELS.flat_map(|it| after.decided().map(move |one| (it, one))) {
        let [had, has] = [before, after].map(|it| it.sentinels[index].has_leased(epoch));
        let name = SENTINEL_NAMES[index];
        if has && !had {
            text += &format!(" {name} grants leases for epoch {epoch}.");
        } else if had && !has {
            text += &format!(" {name}'s leases for epoch {epoch} have ended.");
        }
    }
    text
}

fn of_server(index: u8, step: ServerStep, before: &State, after: &State) -> String {
    let (before, after) = (before.server(index), after.server(index));
    let master = after.follows.map(server);
    match step {
        ServerStep::Sync => {
            let effect = match (before.has_write, after.has_write) {
                (false, true) => ", and receives the write",
                (true, false) => ", which erases the write",
                _ => "",
            };
            format!("syncs from {}{effect}", master.unwrap_or_default())
        }
        ServerStep::Obey(order, epoch) => {
            let effect = match order {
                Order::Follow(master) => format!("follows {}", server(master)),
                Order::Promote | Order::Force => "is promoted".to_owned(),
                Order::Open => "is opened".to_owned(),
            };
            format!("{effect} by an order of epoch {epoch}")
        }
        ServerStep::Relax(epoch) => format!("is relaxed by an order of epoch {epoch}"),
        ServerStep::Crash(Disk::Complete) => "crashes".to_owned(),
        ServerStep::Crash(Disk::WithoutWrite) => "crashes, and its disk lacks the write".to_owned(),
        ServerStep::Crash(Disk::Lost) => "crashes, and loses its disk".to_owned(),
        ServerStep::Start(answering) => {
            let role = match after.follows {
                None => "as master".to_owned(),
                Some(master) if master == index => "parked".to_owned(),
                Some(master) => format!("as a replica of {}", server(master)),
            };
            format!(
                "reaches {}, and starts {role}",
                sentinels(indexes(answering))
            )
        }
        ServerStep::Stop => "stops cleanly".to_owned(),
        ServerStep::Revert => "ends, and gets the disk of its first stop".to_owned(),
        ServerStep::Park => "starts parked".to_owned(),
        ServerStep::BreakSync => "drops its data for a full sync, which breaks off".to_owned(),
        ServerStep::CopyForeign => "copies a server of another group".to_owned(),
    }
}

fn of_sentinel(index: usize, step: SentinelStep, after: &State) -> String {
    let own = &after.sentinels[index];
    let (epoch, master) = (own.view.epoch, server(own.view.master));
    match step {
        SentinelStep::Hear(view) => {
            let known = configuration(after, view.master, view.set);
            format!("adopts a hello of epoch {}: {known}", view.epoch)
        }
        SentinelStep::Store => "writes its state to disk".to_owned(),
        SentinelStep::Stand(epoch) => format!("starts an election at epoch {epoch}"),
        SentinelStep::Vote(candidate) => {
            format!(
                "votes for {} at epoch {}",
                SENTINEL_NAMES[candidate], own.voted
            )
        }
        SentinelStep::Restart => {
            format!(
                "restarts. Its disk has epoch {epoch}, and a vote at epoch {}",
                own.voted
            )
        }
        SentinelStep::RestartFromOldDisk => {
            "restarts from a copy of its disk of epoch 1".to_owned()
        }
        SentinelStep::LoseState => "loses its disk, or is replaced by a new sentinel".to_owned(),
        SentinelStep::Monitor(record) => {
            format!("receives MONITOR {master} from a dashboard whose record has epoch {record}")
        }
        SentinelStep::RaiseFloor(_) => {
            let floor = own.floor;
            format!("receives the epoch floor {floor}, and has master {master} at epoch {epoch}")
        }
        SentinelStep::Rejoin(heard) => {
            let known = configuration(after, own.view.master, own.view.set);
            let senders = sentinels(indexes(heard));
            format!("has hellos from {senders}, and rejoins at epoch {epoch}: {known}")
        }
    }
}

fn of_leader(index: usize, step: LeaderStep, after: &State) -> String {
    let own = &after.sentinels[index];
    let epoch = own.voted;
    match step {
        LeaderStep::Win => format!("is the leader of epoch {epoch}"),
        LeaderStep::Open => format!("orders {} to open", server(own.view.master)),
        LeaderStep::GiveUp => format!("abandons its attempt at epoch {epoch}"),
        LeaderStep::Confirm(_) | LeaderStep::Publish(_) => {
            let known = configuration(after, own.view.master, own.view.set);
            format!("publishes epoch {epoch}: {known}")
        }
        LeaderStep::Choose(to) => format!("chooses {} for the promotion", server(to)),
        LeaderStep::Force(to) => format!("is forced by an operator to choose {}", server(to)),
    }
}
