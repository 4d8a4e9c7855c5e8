//! Tests of the links' state machine, without I/O.

use codis_core::api::Slot;
use codis_core::epoch::Epoch;
use codis_core::slot::SlotId;
use codis_core::topology::PROMOTED_CHANNEL;

use super::*;
use crate::data::shared::pubsub::message::Frame;
use crate::data::shared::pubsub::names;
use crate::route::RouteState;

const HOLD: u64 = 3_000_000;
const EVENT: &str = "__keyevent@0__:set";

/// Logs what clients would notice.
struct World {
    links: Links,
    routes: RouteState,
    now: u64,
    log: Vec<String>,
}

fn slot(id: u16, group: u32, master: &str, epoch: u64) -> Slot {
    Slot {
        id,
        backend_addr: master.to_owned(),
        backend_addr_group_id: group,
        backend_addr_epoch: Epoch(epoch),
        ..Slot::default()
    }
}

/// Every server of these tests has the same run id.
const fn greeting(is_master: bool) -> Greeting {
    let process = Some(0xa);
    Greeting { is_master, process }
}

impl World {
    /// Server `a` has slot 0 and the slot of the key `k`.
    fn new() -> Self {
        let mut world = Self {
            links: Links::new(),
            routes: RouteState::new(false),
            now: 0,
            log: Vec::new(),
        };
        world.fill(slot(0, 1, "a", 1));
        world.fill(slot(SlotId::of_key(b"k").get(), 1, "a", 1));
        world.open("a", true);
        world
    }

    /// A replica `b` is subscribed at too.
    fn with_candidate() -> Self {
        let mut world = Self::new();
        world.links.add_candidates(0, 1, &["b".to_owned()]);
        world.open("b", false);
        world
    }

    fn fill(&mut self, slot: Slot) {
        self.routes.fill(&[slot]);
        self.links
            .set_table(self.now, Arc::new(self.routes.table(0)));
    }

    fn id(&self, address: &str) -> LinkId {
        let found = self.links.all.iter().find(|it| &*it.1.address == address);
        *found.unwrap().0
    }

    fn open(&mut self, address: &str, is_master: bool) {
        let id = self.id(address);
        self.links
            .opened(self.now, id, greeting(is_master), Commands::default);
        self.pong(address);
    }

    fn receive(&mut self, address: &str, frame: Frame) {
        self.links.received(self.now, self.id(address), vec![frame]);
    }

    /// Answers all commands.
    fn pong(&mut self, address: &str) {
        let id = self.id(address);
        while self.links.all.get(&id).is_some_and(Link::owes_answer) {
            self.receive(address, Frame::Reply(None));
        }
    }

    fn refuse(&mut self, address: &str, error: &'static str) {
        self.receive(address, Frame::Reply(Some(error.into())));
    }

    fn change(&mut self, change: Change) {
        let commands = Commands::new([("verb", &b"c"[..])]);
        self.links.change(self.now, &commands, change);
    }

    fn publish(&mut self, address: &str, channel: &str, payload: &str) {
        let frame = crate::data::request::raw::encode(&["message", channel, payload]);
        self.receive(address, Frame::parse(frame));
    }

    fn pass(&mut self, micros: u64) {
        self.now += micros;
        assert!(
            self.links
                .poll_timeout(HOLD)
                .is_some_and(|at| at <= self.now)
        );
        self.links.handle_timeout(self.now, HOLD);
        assert!(self.links.poll_timeout(HOLD).is_none_or(|at| at > self.now));
    }

    fn seen(&mut self) -> String {
        while let Some(effect) = self.links.poll_effect() {
            self.log.push(match effect {
                Effect::Deliver(it) => String::from_utf8_lossy(&it.payload).into_owned(),
                Effect::Gap(..) => "gap".to_owned(),
                Effect::Done(_, None) => "done".to_owned(),
                Effect::Done(_, Some(_)) => "refused".to_owned(),
                Effect::Refused(Change::Subscribe(client)) => format!("close {client}"),
                Effect::Refused(Change::Unsubscribe(_)) => "repeat".to_owned(),
                _ => continue,
            });
        }
        std::mem::take(&mut self.log).join(" ")
    }
}

#[test]
fn a_change_waits_for_all_masters_that_respond() {
    let mut world = World::new();
    world.fill(slot(1, 2, "b", 1));
    world.change(Change::Subscribe(1));
    world.pong("a");
    assert_eq!(world.seen(), "");
    world.open("b", true);
    assert_eq!(world.seen(), "done");
    world.change(Change::Subscribe(1));
    world.refuse("a", "-NOPERM no\r\n");
    world.pong("a");
    assert_eq!(world.seen(), "");
    world.pass(SILENCE_MAX);
    assert_eq!(world.seen(), "refused");
}

#[test]
fn an_error_concerns_only_the_command_that_it_answers() {
    const BUSY: &str = "-BUSY script\r\n";
    let mut world = World::new();
    let id = world.id("a");
    world.change(Change::Subscribe(1));
    world.receive("a", Frame::Reply(None));
    world.refuse("a", "-MISCONF disk\r\n");
    assert_eq!(world.seen(), "done");
    world.change(Change::Subscribe(2));
    world.pass(SILENCE_MAX);
    assert_eq!(world.seen(), "done");
    world.refuse("a", BUSY);
    world.change(Change::Subscribe(3));
    world.change(Change::Unsubscribe([].into()));
    (0..5).for_each(|_| world.refuse("a", BUSY));
    assert_eq!(world.seen(), "close 2 refused repeat done");
    assert_eq!(world.id("a"), id, "the connection is the same");
}

#[test]
fn a_new_link_reports_a_refusal_to_the_change_that_caused_it() {
    let mut world = World::new();
    world.fill(slot(1, 2, "b", 1));
    for client in [1, 2] {
        world.change(Change::Subscribe(client));
    }
    world.pong("a");
    let opening = || Commands::new([("subscribe", &b"c"[..])]);
    world
        .links
        .opened(0, world.id("b"), greeting(true), opening);
    world.receive("b", Frame::Reply(None));
    (0..2).for_each(|_| world.refuse("b", "-NOPERM no\r\n"));
    world.pong("b");
    assert_eq!(world.seen(), "done refused");
}

#[test]
fn only_a_window_of_commands_is_in_flight() {
    let mut world = World::new();
    world.seen();
    let name = [b'c'; 1000];
    let commands = Commands::new([("subscribe", &name[..]); 4000]);
    world.links.change(0, &commands, Change::Subscribe(1));
    let sent = |world: &mut World| {
        let effects = std::iter::from_fn(|| world.links.poll_effect());
        effects.fold(0, |sum, effect| match effect {
            Effect::Send(_, raw) => sum + raw.len(),
            _ => sum,
        })
    };
    assert!((1..400_000).contains(&sent(&mut world)));
    world.pong("a");
    assert!(sent(&mut world) > 3_600_000);
}

#[test]
fn the_messages_of_a_master_that_the_proxy_has_missed_are_a_gap() {
    let mut world = World::with_candidate();
    world.publish("b", PROMOTED_CHANNEL, "1");
    world.publish("b", "c", "1");
    world.publish("b", PROMOTED_CHANNEL, "2");
    world.fill(slot(0, 1, "b", 3));
    world.pong("a");
    assert_eq!(world.seen(), "gap");
}

#[test]
fn a_promotion_must_replace_the_epoch_and_process_that_the_proxy_has_followed() {
    for (marker, seen) in [
        ("4 000000000000000a", "1"),
        ("4", "1"),
        ("", "gap 1"),
        ("5 000000000000000a", "gap 1"),
        ("4 000000000000000b", "gap 1"),
    ] {
        let mut world = World::with_candidate();
        world.fill(slot(0, 1, "a", 4));
        world.publish("b", PROMOTED_CHANNEL, marker);
        world.publish("b", "c", "1");
        world.fill(slot(0, 1, "b", 6));
        world.pong("a");
        assert_eq!(world.seen(), seen, "{marker}");
    }
}

#[test]
fn a_master_that_was_elected_again_since_its_link_ended_is_a_gap() {
    let mut world = World::with_candidate();
    world.links.lost(0, world.id("a"), Ending::Closed);
    world.fill(slot(0, 1, "a", 3));
    world.publish("b", PROMOTED_CHANNEL, "3");
    world.fill(slot(0, 1, "b", 4));
    assert_eq!(world.seen(), "gap");
}

#[test]
fn a_switchover_that_is_aborted_and_repeated_is_no_gap() {
    let mut world = World::with_candidate();
    world.publish("b", PROMOTED_CHANNEL, "1");
    world.fill(slot(0, 1, "a", 3));
    for server in ["a", "b"] {
        world.publish(server, "c", "1");
    }
    world.publish("b", PROMOTED_CHANNEL, "3");
    world.publish("b", "c", "2");
    world.fill(slot(0, 1, "b", 4));
    world.pong("a");
    assert_eq!(world.seen(), "1 2");
}

#[test]
fn a_switchover_delivers_each_message_once_and_in_order() {
    let mut world = World::with_candidate();
    world.publish("a", "c", "1");
    world.publish("b", "c", "1");
    world.publish("b", "c", "2");
    world.publish("b", PROMOTED_CHANNEL, "1");
    world.publish("b", "c", "3");
    world.fill(slot(0, 1, "b", 2));
    world.publish("b", "c", "4");
    world.publish("a", "c", "2");
    assert_eq!(world.seen(), "1 2");
    world.pong("a");
    world.publish("b", "c", "5");
    assert_eq!(world.seen(), "3 4 5");
    assert_eq!(world.links.all.len(), 1);
}

#[test]
fn an_old_master_is_not_read_beyond_the_replicated_marker() {
    let mut world = World::with_candidate();
    let marker = crate::data::request::raw::encode(&["message", PROMOTED_CHANNEL, "1"]);
    let copy = crate::data::request::raw::encode(&["message", "c", "1"]);
    for server in ["b", "a"] {
        let frames = [&marker, &copy].map(|it| Frame::parse(it.clone()));
        world.links.received(0, world.id(server), frames.into());
    }
    let id = world.id("a");
    world
        .links
        .opened(0, id, greeting(false), Commands::default);
    world.fill(slot(0, 1, "b", 2));
    assert_eq!(world.seen(), "1");
}

#[test]
fn a_master_that_is_replaced_while_silent_is_a_gap() {
    let mut world = World::with_candidate();
    world.publish("b", PROMOTED_CHANNEL, "1");
    world.fill(slot(0, 1, "b", 2));
    world.publish("b", "c", "1");
    assert_eq!(world.seen(), "");
    world.pass(DOWN_SILENCE_MAX);
    assert_eq!(world.seen(), "gap 1");
}

#[test]
fn a_failover_is_a_gap_unless_the_server_has_closed_the_link() {
    for (ending, seen) in [(Ending::Closed, "1"), (Ending::Broken, "gap 1")] {
        let mut world = World::with_candidate();
        world.links.lost(0, world.id("a"), ending);
        world.links.lost(0, world.id("a"), Ending::Broken);
        world.publish("b", PROMOTED_CHANNEL, "1");
        world.publish("b", "c", "1");
        world.fill(slot(0, 1, "b", 2));
        assert_eq!(world.seen(), seen);
    }
}

#[test]
fn a_silent_link_is_a_gap_after_the_hold() {
    let mut world = World::new();
    let id = world.id("a");
    world.change(Change::Unsubscribe([].into()));
    world.pass(SILENCE_MAX);
    assert_eq!(world.seen(), "done");
    world.pass(HOLD - SILENCE_MAX);
    assert_eq!(world.seen(), "gap");
    assert_ne!(world.id("a"), id, "it reconnects");
}

#[test]
fn a_subscription_that_a_master_begins_after_its_confirmation_is_closed() {
    let mut world = World::new();
    world.change(Change::Subscribe(7));
    world.pass(SILENCE_MAX);
    world.pong("a");
    assert_eq!(world.seen(), "done close 7");
    world.fill(slot(1, 2, "b", 1));
    world.open("b", true);
    assert_eq!(world.seen(), "gap");
}

#[test]
fn a_promotion_without_its_marker_is_a_gap() {
    let mut world = World::with_candidate();
    world.fill(slot(0, 1, "b", 2));
    world.pong("a");
    world.pass(SWITCH_MAX);
    assert_eq!(world.seen(), "gap");
    world.fill(slot(0, 1, "c", 3));
    world.open("c", true);
    assert_eq!(world.seen(), "gap");
}

#[test]
fn a_lost_link_is_a_gap_after_each_hold_and_when_it_returns() {
    let mut world = World::new();
    world.links.lost(0, world.id("a"), Ending::Closed);
    world.change(Change::Subscribe(1));
    assert_eq!(world.seen(), "done");
    for _ in 0..2 {
        world.pass(HOLD);
        world.links.lost(world.now, world.id("a"), Ending::Broken);
        assert_eq!(world.seen(), "gap");
    }
    world.open("a", true);
    assert_eq!(world.seen(), "gap");
}

#[test]
fn notifications_follow_the_owner_at_positions_of_the_streams() {
    let (mut world, id) = (World::new(), SlotId::of_key(b"k").get());
    let passing = |world: &mut World| {
        ["a", "b"].map(|server| {
            world.publish(server, EVENT, "k");
            world.seen() == "k"
        })
    };
    let held = Slot {
        locked: true,
        migrate_from: "a".to_owned(),
        migrate_from_group_id: 1,
        ..slot(id, 2, "b", 1)
    };
    world.fill(slot(1, 2, "b", 1));
    world.open("b", true);
    for (owner, expected) in [(slot(id, 1, "a", 1), "a"), (slot(id, 2, "b", 1), "b")] {
        world.fill(held.clone());
        ["a", "b"].into_iter().for_each(|it| world.pong(it));
        assert_eq!(passing(&mut world), [true, false]);
        world.publish("b", names::SLOTS, &format!("gained 7,{id}"));
        world.fill(owner);
        assert_eq!(passing(&mut world), [true, true]);
        ["a", "b"].into_iter().for_each(|it| world.pong(it));
        assert_eq!(passing(&mut world), ["a", "b"].map(|it| it == expected));
    }
    world.publish("b", EVENT, "codis:tmp:{k}");
    assert_eq!(world.seen(), "");
    // A migration that this proxy has missed.
    world.publish("b", names::SLOTS, &format!("lost {id}"));
    assert_eq!(passing(&mut world), [false, false]);
}
