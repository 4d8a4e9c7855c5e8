//! A change of pins step by step, and the order of slots for SCAN.

use codis_core::api::Slot;
use codis_core::lease::FenceVerdict;
use codis_core::model::{Sentinel, SlotMapping};
use codis_core::records::Fence;
use codis_topom::proxies::form;
use codis_topom::slots::pins::{PinChange, Place};
use codis_topom::{Change, edit};

use super::*;

/// A product whose peers answer at once, except for one step that fails.
struct Product {
    driver: Driver,
    /// What a store has.
    stored: Records,
    fails: &'static str,
    /// A step whose calls stay in flight.
    stalls: &'static str,
    steps: Vec<&'static str>,
}

impl Product {
    /// Group 1 has all slots. With `is_fenced` there is a sentinel, and the fence covers the proxy.
    fn new(is_fenced: bool) -> Self {
        let mut stored = records();
        stored.slots = (0..4).map(|id| mapping(id, 1)).collect();
        if is_fenced {
            stored.sentinel = Sentinel {
                servers: vec!["s:1".to_owned()],
                out_of_sync: false,
            };
            stored.fence = Fence {
                leases: true,
                proxies: [PROXY.to_owned()].into(),
                ..Fence::default()
            };
        }
        let mut product = Self {
            driver: Driver::leading_with(stored.clone()),
            stored,
            fails: "",
            stalls: "",
            steps: Vec::new(),
        };
        product.run(15_000);
        product.steps.clear();
        product
    }

    fn begin_pin(&mut self) {
        let change = PinChange {
            databases: [5].into(),
            place: Place::Slot(2),
        };
        self.driver.ask(Request::Pins(Audit::own("a test"), change));
    }

    /// Pins database 5 while the step `fails` fails, and returns the response.
    fn pin(&mut self, fails: &'static str) -> Result<(), String> {
        self.fails = fails;
        self.begin_pin();
        self.run(4000);
        self.steps.dedup();
        match self.driver.replies.pop() {
            Some(Reply::Done(outcome)) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 50 {
            for (id, call) in std::mem::take(&mut self.driver.calls) {
                let (step, answer) = self.answer(call.clone());
                if step == Some(self.stalls) {
                    self.driver.calls.extend([(id, call)]);
                    continue;
                }
                self.steps.extend(step.filter(|it| *it != "poll"));
                let fails = step.is_some_and(|step| self.fails.contains(step));
                self.driver
                    .answer(id, if fails { Answer::Nothing } else { answer });
            }
            self.driver.pass(Duration::from_millis(50));
        }
    }

    fn answer(&mut self, call: Call) -> (Option<&'static str>, Answer) {
        match call {
            Call::CheckPins { is_held, .. } => {
                let step = if is_held { "verify" } else { "check" };
                (Some(step), Answer::Done(Ok(())))
            }
            Call::Fence { .. } => (Some("fence"), Answer::Fence(Ok(FenceVerdict::Done))),
            Call::Commit(changes) => {
                let mut step = None;
                for change in changes.iter() {
                    match change {
                        Change::PutArrivals(it) => self.stored.arrivals = it.clone(),
                        Change::PutSlot(it) => self.stored.slots.push(it.clone()),
                        Change::PutGroup(it) => self.stored.groups.push(it.clone()),
                        Change::DeleteGroup(id) => self.stored.groups.retain(|it| it.id != *id),
                        Change::PutPins(_) => step = Some("store"),
                        _ => {}
                    }
                }
                (step, Answer::Stored(Ok(())))
            }
            Call::Load => (None, Answer::Records(Ok(Box::new(self.stored.clone())))),
            Call::Proxy { call, .. } => match call {
                ProxyCall::Fill { slots, .. } => {
                    let step = |it: &std::sync::Arc<Slot>| if it.locked { "hold" } else { "open" };
                    (slots.first().map(step), of_proxy(ProxyAnswer::Done))
                }
                ProxyCall::Stats => {
                    let figures = ProxyFigures {
                        is_fenced: self.stored.fence.leases,
                        ..ProxyFigures::default()
                    };
                    (Some("poll"), of_proxy(ProxyAnswer::Stats(figures)))
                }
                ProxyCall::Slots => (None, of_proxy(ProxyAnswer::Slots(Vec::new()))),
                _ => (None, of_proxy(ProxyAnswer::Done)),
            },
            _ => (None, Answer::Nothing),
        }
    }

    fn forms(&self) -> Vec<Slot> {
        form::all(&self.driver.machine.view().unwrap().cluster, 0, None)
    }

    /// Makes an edit, and returns the slots as this dashboard and its successor would send them.
    fn edit(&mut self, decide: impl FnOnce(&Cluster) -> Edit + Send + 'static) -> Vec<(u32, u16)> {
        self.driver.edit(decide);
        self.run(100);
        let order = |slots: Vec<Slot>| -> Vec<_> {
            let slots = slots.iter().take(4);
            slots.map(|it| (it.arrival, it.group_index)).collect()
        };
        let loaded = form::all(&Cluster::load(self.stored.clone()), 0, None);
        assert_eq!(order(loaded), order(self.forms()));
        order(self.forms())
    }
}

fn mapping(id: u16, group_id: u32) -> SlotMapping {
    SlotMapping {
        id,
        group_id,
        ..SlotMapping::default()
    }
}

#[test]
fn pins_are_stored_after_the_hold_the_fence_and_a_second_check() {
    let mut product = Product::new(true);
    assert_eq!(product.pin(""), Ok(()));
    let expected = ["check", "hold", "fence", "verify", "store", "open"];
    assert_eq!(product.steps, expected);
    assert_eq!(product.forms()[2].pinned, [5]);
    let layout = product.driver.machine.view().unwrap().layout.to_string();
    assert!(layout.ends_with(" 5@2"), "{layout}");
}

#[test]
fn a_step_that_fails_ends_the_hold_and_changes_nothing() {
    for (is_fenced, fails, expected) in [
        (true, "check", &["check"][..]),
        (true, "fence", &["check", "hold", "fence", "open"]),
        (
            true,
            "verify",
            &["check", "hold", "fence", "verify", "open"],
        ),
        (false, "hold", &["check", "hold", "open"]),
    ] {
        let mut product = Product::new(is_fenced);
        let error = product.pin(fails).unwrap_err();
        assert!(error.starts_with("no pin was changed"), "{error}");
        assert_eq!(product.steps, expected);
        let is_plain = |slot: &Slot| !slot.locked && slot.pinned.is_empty();
        assert!(product.forms().iter().all(is_plain), "{fails}");
        assert_eq!(product.pin(""), Ok(()), "after {fails}");
    }
}

#[test]
fn the_fence_replaces_the_confirmation_of_a_proxy_that_it_covers() {
    let mut product = Product::new(true);
    assert_eq!(product.pin("hold open"), Ok(()));
    product.steps.retain(|step| *step != "hold");
    assert_eq!(product.steps, ["check", "fence", "verify", "store", "open"]);
}

#[test]
fn the_response_waits_until_a_slow_proxy_has_the_pins() {
    let mut product = Product::new(true);
    product.stalls = "open";
    product.begin_pin();
    product.run(2800);
    assert!(product.steps.contains(&"store") && product.driver.replies.is_empty());
    product.stalls = "";
    product.run(100);
    assert!(matches!(product.driver.replies[..], [Reply::Done(Ok(()))]));
}

#[test]
fn slots_stay_held_while_the_outcome_of_the_commit_is_unknown() {
    let mut product = Product::new(false);
    let error = product.pin("store").unwrap_err();
    assert!(error.contains("all requests wait"), "{error}");
    assert_eq!(product.steps, ["check", "hold", "verify", "store"]);
    assert!(
        product
            .forms()
            .iter()
            .all(|it| it.is_locked_for(5) && !it.is_locked_for(0))
    );
    product.fails = "";
    product.run(1000);
    let slot = &product.forms()[2];
    assert_eq!((slot.locked, &slot.pinned[..]), (false, &[5][..]));
}

#[test]
fn arrivals_rise_with_each_change_of_owner_and_indexes_never_change() {
    let mut product = Product::new(false);
    for id in [2, 1000, 255] {
        product.edit(move |c| edit::create_group(c, id.into()));
        product.edit(move |c| edit::add_server(c, id, &format!("s:{id}"), "", ""));
    }
    let mut assign = |slots: &[(u16, u32)]| {
        let slots: Vec<_> = slots.iter().map(|it| mapping(it.0, it.1)).collect();
        product.edit(move |c| edit::assign_slots(c, &slots))
    };
    assert_eq!(assign(&[(0, 1)]), [(1, 1); 4]);
    assert_eq!(
        assign(&[(1, 2), (2, 1000)]),
        [(1, 1), (2, 2), (2, 255), (1, 1)]
    );
    let expected = [(1, 1), (3, 254), (2, 255), (1, 1)];
    assert_eq!(assign(&[(1, 255)]), expected);
    product.edit(|c| edit::remove_server(c, 2, "s:2"));
    assert_eq!(product.edit(|c| edit::remove_group(c, 2)), expected);
}

#[test]
fn a_hold_waits_longer_only_for_a_proxy_that_takes_clients_and_has_just_answered() {
    let waited = |prepare: fn(&mut Product)| {
        let mut product = Product::new(true);
        prepare(&mut product);
        product.stalls = "hold";
        product.begin_pin();
        let began = product.driver.now;
        while !product.steps.contains(&"fence") {
            product.run(50);
        }
        // Steps take 50 ms each.
        product.driver.now.since(began).as_millis() / 500 * 500
    };
    assert_eq!(waited(|_| ()), 2000);
    let silent = |product: &mut Product| {
        product.fails = "poll";
        product.run(3000);
    };
    assert_eq!(waited(silent), 500);
    let standby = |product: &mut Product| {
        let mut record = codis_core::placement::Placement::default();
        record.zones.insert("p".into(), "east".into());
        record.set_role("east", codis_core::sites::Role::Standby);
        product.edit(|_| Ok(vec![Change::PutPlacement(record)]));
    };
    assert_eq!(waited(standby), 500);
    let drained = |product: &mut Product| {
        let mut record = codis_core::records::Maintenance::default();
        record.drained.insert("p".into(), Default::default());
        product.edit(|_| Ok(vec![Change::PutMaintenance(record)]));
    };
    assert_eq!(waited(drained), 500);
}
