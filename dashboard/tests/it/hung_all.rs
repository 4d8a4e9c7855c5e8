//! One proxy, one server and one sentinel hang. Calls that do not concern them still work, and
//! return before a request to one of them would time out.

mod calls;
mod command;
mod world;

use std::time::{Duration, Instant};

use codis_core::api::Stats;
use codis_core::model::ActionState;

use calls::Calls;
use codis_bed::product::{Hang, until};
use codis_bed::relay::Mode;
use world::{HELD, HungPeers};

/// A call that waited for a proxy, or for an order to a server or a sentinel, would take at least
/// this long.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the ages of the hung peers' reports in milliseconds, if all other reports are fresh. On
/// a busy machine a healthy peer may miss one poll.
fn ages(world: &HungPeers, stats: &Stats) -> Option<Vec<u64>> {
    let servers = stats
        .group
        .stats
        .iter()
        .map(|(addr, s)| (addr, s.age_ms, s.last.is_some()));
    let proxies = stats
        .proxy
        .stats
        .iter()
        .map(|(token, s)| (token, s.age_ms, s.last.is_some()));
    let sentinels = stats
        .sentinels
        .stats
        .iter()
        .map(|(addr, s)| (addr, s.age_ms, s.last.is_some()));
    let mut ages = Vec::new();
    for (name, age, has_last) in servers.chain(proxies).chain(sentinels) {
        let hangs = world.hung().contains(&name.as_str());
        assert_eq!(has_last, age.is_some(), "{name} is shown as it was");
        if age.is_some() != hangs {
            return None;
        }
        ages.extend(age);
    }
    Some(ages)
}

/// Those that hang are marked wherever figures are shown, and get older.
async fn are_stale_and_age(world: &HungPeers) {
    let mut before = Vec::new();
    until("all that hang are marked, and they alone", async || {
        let marked = ages(world, &world.board.stats().await);
        before = marked.unwrap_or_default();
        !before.is_empty()
    })
    .await;
    until("they get older", async || {
        let overview = world.board.get("/topom").await;
        let overview: Stats = serde_json::from_value(overview["stats"].clone()).unwrap();
        let now = ages(world, &overview).unwrap_or_default();
        now.len() == before.len()
            && now
                .iter()
                .zip(&before)
                .all(|(now, before)| *now > before + 1000)
    })
    .await;
    for kind in ["server", "proxy"] {
        let name = format!("codis_dashboard_peers_stale{{kind=\"{kind}\"}}");
        until("one of each kind is counted", async || {
            codis_bed::product::figure(&world.board.addr, &name).await == Some(1.0)
        })
        .await;
    }
}

/// Slots between two groups that are well wait for the proxy, whose clients may reach it.
async fn slots_wait(world: &HungPeers) {
    world
        .board
        .put("slots/action/create-range/X/330/333/5")
        .await;
    let slots = async || world.board.stats().await.slots[330..=333].to_vec();
    until("it is told what the slots wait for", async || {
        let section = world.board.stats().await.slot_action;
        let names_it = |error: &str| error.contains(&world.bad_token) && error.contains("remove");
        section.slots.iter().any(|slot| names_it(&slot.error))
    })
    .await;
    assert!(
        slots().await.iter().all(|slot| slot.group_id == 4),
        "it might serve"
    );
    for slot in 330..=333 {
        world
            .board
            .put(&format!("slots/action/cancel/X/{slot}"))
            .await;
    }
    until("nothing is under way", async || {
        slots()
            .await
            .iter()
            .all(|slot| slot.action.state == ActionState::Nothing)
    })
    .await;
}

/// Without sentinels a promotion needs all proxies that may serve.
async fn promotion_is_refused(world: &HungPeers) {
    let before = world.board.order(2).await;
    let begun = Instant::now();
    let path = format!("group/promote/X/2/{}", before[1]);
    let answer = world.board.try_put(&path, "").await;
    let took = begun.elapsed();
    let after = world.board.order(2).await;
    assert!(took < PEER_TIMEOUT, "{took:?}");
    assert_eq!(answer.status, 800);
    let cause = answer.cause();
    let named = format!("proxy-[{}] resync slots failed: ", world.bad_token);
    assert!(cause.starts_with(&named), "{cause}");
    assert_eq!(after, before, "its clients may write to the old master");
    let group = world.board.group(2).await;
    assert_eq!(group.promoting.state, ActionState::Nothing);
    until("the slots are given free", async || {
        let held = world.held_by_good().await;
        HELD.iter().all(|id| !held[usize::from(*id)].locked)
    })
    .await;
}

/// The clients of a proxy that is out of reach may reach it, so changes of their slots wait for it.
#[codis_bed::test(flavor = "multi_thread")]
async fn nothing_waits_for_peers_whose_packets_are_dropped() {
    let world = HungPeers::new().await;
    let term = world.term().await;
    world.hang(Hang::Behind(Mode::Dark)).await;
    // Before and after the proxy counts as unreachable.
    promotion_is_refused(&world).await;
    let mut calls = Calls::new(&world);
    calls.all_may_fail_for_the_proxy().await;
    promotion_is_refused(&world).await;
    slots_wait(&world).await;
    are_stale_and_age(&world).await;
    assert_eq!(world.term().await, term, "the lead was kept");
    world.go_on().await;
    world.all_in_step().await;
}

/// A stopped proxy holds its clients' requests when it resumes, so nothing waits for it.
#[codis_bed::test(flavor = "multi_thread")]
async fn nothing_waits_for_peers_that_are_stopped() {
    let mut world = HungPeers::new().await;
    world.add_sentinels().await;
    let term = world.term().await;
    world.hang(Hang::Stopped).await;
    let mut calls = Calls::new(&world);
    calls.all_may_fail_for_the_proxy().await;
    world.board.until_no_proxy_is_waited_for(0).await;
    calls.all_succeed().await;
    calls.promotion_through_sentinels().await;
    are_stale_and_age(&world).await;
    assert_eq!(world.term().await, term, "the lead was kept");
    calls.last().await;
    calls.assert_that_no_route_is_missing();
    world.process_ends().await;
}
