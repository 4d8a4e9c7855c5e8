//! Holds and sweeps while the store, a proxy or the new owner fails.

use codis_core::copy::Mark;
use codis_core::lease::FenceVerdict;
use codis_core::model::{Sentinel, SlotMapping};
use codis_topom::dashboard::{Reading, ServerCall, ServerReport, Way};
use codis_topom::slots::mover::Outcome;
use codis_topom::slots::pins::{PinChange, Place};
use codis_topom::{Change, edit};

use super::*;

/// A product with leases, in which group 1 has slot 0.
struct Product {
    driver: Driver,
    stored: Records,
    /// The calls that were answered, by name.
    steps: Vec<&'static str>,
}

impl Product {
    fn new() -> Self {
        let mut stored = records();
        stored.groups.extend(crate::groups(&[(2, &["m:2"])]));
        stored.slots.push(SlotMapping {
            group_id: 1,
            ..SlotMapping::default()
        });
        stored.sentinel = Sentinel {
            servers: vec!["s:1".to_owned()],
            out_of_sync: false,
        };
        (stored.fence.leases, stored.fence.proxies) = (true, [PROXY.to_owned()].into());
        let (driver, steps) = (Driver::leading_with(stored.clone()), Vec::new());
        let mut product = Self {
            driver,
            stored,
            steps,
        };
        product.run(15_000, "");
        product.steps.clear();
        product
    }

    /// Migrates the slot as far as it gets while the calls in `hung` are not answered.
    fn migrating(hung: &str) -> Self {
        let mut product = Self::new();
        product.driver.edit(|it| edit::create_action(it, 0, 2));
        product.run(500, hung);
        product
    }

    fn run(&mut self, millis: u64, hung: &str) {
        for _ in 0..millis / 10 {
            for (id, call) in std::mem::take(&mut self.driver.calls) {
                let (step, answer) = self.answer(&call);
                if hung.contains(step) {
                    self.driver.calls.push((id, call));
                    continue;
                }
                if let Call::Commit(changes) = &call {
                    changes.iter().for_each(|it| self.store(it));
                }
                self.steps.push(step);
                self.driver.answer(id, answer);
            }
            self.driver.pass(Duration::from_millis(10));
        }
    }

    fn store(&mut self, change: &Change) {
        match change.clone() {
            Change::PutSlot(it) => self.stored.slots = vec![it],
            Change::PutSlotActions(it) => self.stored.slot_actions = it,
            Change::PutPins(it) => self.stored.pins = it,
            _ => {}
        }
    }

    fn answer(&self, call: &Call) -> (&'static str, Answer) {
        let (done, read) = (Answer::Done(Ok(())), |it| Answer::Read(Ok(Box::new(it))));
        match call {
            Call::Commit(_) => ("commit", Answer::Stored(Ok(()))),
            Call::Load => ("load", Answer::Records(Ok(self.stored.clone().into()))),
            Call::CanMove(_) => ("other", Answer::Way(Way::Copy)),
            Call::Search { .. } | Call::CheckPins { .. } => ("other", done),
            Call::Copy(_) => ("copy", Answer::Slot(Outcome::Done)),
            Call::Sweep { .. } => ("sweep", Answer::Slot(Outcome::Done)),
            Call::Fence { .. } => ("fence", Answer::Fence(Ok(FenceVerdict::Done))),
            Call::Complete(_) => {
                let mark = Mark {
                    stream: "s".to_owned(),
                    ..Mark::default()
                };
                ("complete", Answer::Slot(Outcome::Complete(mark)))
            }
            Call::Server { server, call, .. } => match (server.as_str(), call) {
                ("m:1", ServerCall::Disconnect(it)) if *it == [PROXY] => {
                    ("disconnect", read(Reading::Done))
                }
                ("m:2", ServerCall::Position) => ("other", read(promoted())),
                _ => ("other", Answer::Nothing),
            },
            Call::Proxy { call, .. } => match call {
                ProxyCall::Fill { slots, .. } if !slots.is_empty() => {
                    let step = if slots[0].locked { "hold" } else { "open" };
                    (step, of_proxy(ProxyAnswer::Done))
                }
                ProxyCall::Slots => ("other", of_proxy(ProxyAnswer::Slots(Vec::new()))),
                _ => ("other", of_proxy(ProxyAnswer::Done)),
            },
            _ => ("other", Answer::Nothing),
        }
    }

    /// Returns the answered calls that are among `names`.
    fn seen(&self, names: &str) -> String {
        let steps = self.steps.iter().copied().filter(|it| names.contains(it));
        steps.collect::<Vec<_>>().join(" ")
    }
}

fn promoted() -> Reading {
    let info = "role:master run_id:b master_replid:t master_repl_offset:9 master_replid2:s \
                second_repl_offset:5";
    let fields = info.split(' ').filter_map(|it| it.split_once(':'));
    Reading::Server(ServerReport {
        info: fields.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
        ..ServerReport::default()
    })
}

#[test]
fn a_flip_behind_a_hung_commit_is_released_and_needs_a_new_copy() {
    let mut product = Product::migrating("complete");
    product.driver.edit(|it| edit::create_group(it, 3));
    product.run(1100, "commit");
    assert_eq!(product.seen("hold complete open"), "hold complete open");
    product.steps.clear();
    product.run(1500, "");
    assert_eq!(
        product.seen("sweep copy hold complete open"),
        "sweep copy hold complete open"
    );
    assert_eq!(product.stored.slots[0].group_id, 2);
}

#[test]
fn an_expiring_leader_releases_a_slot_unless_it_has_submitted_the_flip() {
    for (hung, expected) in [("complete", "hold open"), ("commit", "hold")] {
        let mut product = Product::migrating("complete");
        let until = product.driver.now + Duration::from_secs(3);
        product.driver.handle(Input::Renewed(until));
        product.run(3100, hung);
        assert_eq!(product.driver.machine.term(), None);
        assert_eq!(product.seen("hold open"), expected);
    }
}

#[test]
fn a_flip_that_may_still_reach_the_store_ends_the_term() {
    let mut product = Product::migrating("complete");
    product.run(100, "commit");
    let flip = product.driver.call(|it| matches!(it, Call::Commit(_)));
    product.driver.answer(flip.unwrap().0, Answer::Nothing);
    product.run(2000, "");
    assert_eq!(product.seen("hold load open"), "hold load");
    assert_eq!(product.driver.machine.term(), None);
}

#[test]
fn pins_are_not_stored_after_their_hold_was_released() {
    let mut product = Product::new();
    let change = PinChange {
        databases: [5].into(),
        place: Place::Slot(0),
    };
    product
        .driver
        .ask(Request::Pins(Audit::own("a test"), change));
    product.run(200, "fence");
    product.driver.edit(|it| edit::create_group(it, 3));
    product.run(1100, "commit");
    assert!(product.seen("hold open").ends_with("hold open"));
    product.run(500, "");
    assert!(product.stored.pins.is_empty());
    let reply = product.driver.replies.pop();
    assert!(matches!(reply, Some(Reply::Done(Err(_)))), "{reply:?}");
}

#[test]
fn only_a_proxy_that_missed_the_hold_is_disconnected_before_the_sweep() {
    for (hung, expected) in [
        ("", "sweep"),
        ("open", "sweep"),
        ("hold", "disconnect sweep"),
        ("hold disconnect", ""),
    ] {
        let mut product = Product::migrating(hung);
        product.run(5000, hung);
        assert_eq!(product.seen("disconnect sweep"), expected, "{hung}");
    }
}

#[test]
fn a_promotion_is_recorded_while_the_sweep_waits() {
    let product = Product::migrating("sweep");
    let mark = product.stored.slot_actions.mark(0).unwrap();
    assert_eq!(mark.successors, ["t", "b"]);
}
