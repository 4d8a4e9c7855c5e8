//! Compares the turns with a plain queue, which sends all requests in the order of their arrival.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{Charge, Client, MS, Turns, World, client};

const LONGEST: u64 = 20 * MS;
/// The bytes that a fast link carries in a millisecond.
const FAST: u64 = 1_000_000;
/// By then, the link knows what each kind of request costs.
const WARM: u64 = 400 * MS;

fn kinds() -> [Client; 5] {
    [
        client("GET k", 2, 9),
        client("EVALSHA a 1 k", 100, 4),
        client("EVALSHA b 1 k", 2 * MS, 4),
        client("EVALSHA c 1 k", LONGEST, 4),
        client("GETRANGE large 0 -1", 50, 500_000),
    ]
}

/// The result of one run.
struct Served {
    clients: Vec<Client>,
    /// The longest execution and transfer of what was in flight at once.
    window: u64,
}

fn in_flight(world: &World) -> u64 {
    let arriving = world
        .arriving
        .iter()
        .map(|(_, charge, sent)| (charge, sent));
    let returning = world
        .returning
        .iter()
        .map(|(_, charge, sent)| (charge, sent));
    let requests = arriving
        .chain(returning)
        .filter(|(charge, _)| matches!(charge, Charge::Request { .. }));
    let clients = requests.map(|(_, sent)| &world.clients[sent.client]);
    clients
        .map(|client| client.micros + client.reply as u64 * MS / world.bytes_per_ms)
        .sum()
}

/// Runs `clients` with turns and in a plain queue, after some requests of each kind.
///
/// On a slow link, the plain queue keeps the window. Without it, the server would run later
/// requests during the transfer of earlier replies, which is no effect of their order.
fn compared(clients: &[Client], bytes_per_ms: u64, millis: u64) -> [Served; 2] {
    [false, true].map(|is_plain| {
        // Only a busy link times its requests.
        let teachers = kinds().map(|kind| Client {
            pipeline: 4,
            until: WARM / 2,
            ..kind
        });
        let mut world = World::new(clients.iter().cloned().chain(teachers));
        (world.is_plain, world.bytes_per_ms) = (is_plain, bytes_per_ms);
        world.lacks_window = is_plain && bytes_per_ms == FAST;
        let (mut world, mut window) = (world.run(WARM / MS), 0);
        let is_done = |client: &Client, now| client.open == 0 && now > client.until;
        while world.now < millis * MS && !world.clients.iter().all(|it| is_done(it, world.now)) {
            world.step();
            if !is_plain {
                window = window.max(in_flight(&world));
            }
        }
        world.clients.truncate(clients.len());
        Served {
            clients: world.clients,
            window,
        }
    })
}

#[test]
fn a_crowd_of_light_clients_delays_no_heavy_request_or_pipeline() {
    let [_, light, _, slow, large] = kinds().map(|kind| Client { from: WARM, ..kind });
    let pipeline = Client {
        pipeline: 100,
        ..light.clone()
    };
    for crowd in [400, 1200] {
        for heavy in [&slow, &large, &pipeline] {
            let mut clients = vec![light.clone(); crowd];
            clients.push(heavy.clone());
            let [turns, plain] = compared(&clients, FAST, 1000);
            let [turns, plain] = [turns, plain].map(|run| run.clients[crowd].longest_since(0));
            assert!(turns <= 2 * plain + 10 * MS, "{crowd}: {turns} {plain}");
        }
    }
}

#[test]
fn a_pipeline_does_not_pay_for_what_its_script_costs_others() {
    let [_, _, script, ..] = kinds().map(|kind| Client { from: WARM, ..kind });
    for (crowd, micros, pipeline) in [(50, 100, 100), (50, 5, 1000), (400, 5, 1000)] {
        let mut clients = vec![script.clone(); crowd];
        clients.push(Client {
            micros,
            pipeline,
            ..script.clone()
        });
        let [turns, plain] = compared(&clients, FAST, 4000);
        let [turns, plain] = [turns, plain].map(|run| run.clients[crowd].longest_since(0));
        assert!(turns <= 2 * plain + 50 * MS, "{crowd}: {turns} {plain}");
    }
}

#[test]
fn a_neighbour_overtakes_any_number_of_batches() {
    let [light, _, script, slow, _] = kinds().map(|kind| Client { from: WARM, ..kind });
    let batches = [(&script, 500), (&slow, 50), (&slow, 50), (&script, 500)];
    let batches = batches.map(|(kind, pipeline)| Client {
        pipeline,
        ..kind.clone()
    });
    let clients = Vec::from_iter([light].into_iter().chain(batches));
    let [turns, _] = compared(&clients, FAST, 3000);
    let longest = turns.clients[0].longest_since(WARM + 200 * MS);
    assert!(longest <= 4 * LONGEST, "{longest}");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48,
        rng_seed: RngSeed::Fixed(47),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Each burst is a kind, a number of clients, the length of their pipelines, and its time.
    #[test]
    fn no_request_waits_twice_as_long_as_in_a_plain_queue_plus_a_window_and_the_longest_one(
        bursts in prop::collection::vec((0..5_usize, 1..200_usize, 1..50_usize, 0..300_u64), 1..12),
        bytes_per_ms in prop::sample::select(vec![FAST / 8, FAST]),
    ) {
        let mut clients = Vec::new();
        for (kind, count, pipeline, at) in bursts {
            // A burst has at most 150 ms of work.
            let requests = [5000, 1500, 75, 7, 35][kind];
            let (from, pipeline) = (WARM + at * MS, pipeline.min(requests));
            let one = Client { from, until: from + 1, pipeline, ..kinds()[kind].clone() };
            clients.extend(vec![one; count.min(requests / pipeline)]);
        }
        let [turns, plain] = compared(&clients, bytes_per_ms, 2600);
        let slack = turns.window + LONGEST;
        for (turns, plain) in turns.clients.iter().zip(&plain.clients) {
            let [turns, plain] = [turns, plain].map(|client| client.longest_since(0));
            prop_assert!(turns <= 2 * plain + slack, "{turns} {plain} {slack}");
        }
    }

    /// The same for the order alone, with sessions that keep sending. Each step sends some entries,
    /// and then adds a pipeline: its session, its length, and the exponent of its weights.
    #[test]
    fn less_work_overtakes_an_entry_than_was_ahead_of_it(
        steps in prop::collection::vec((0..30, 0..60_u64, 1..20, 11..26), 1..300),
    ) {
        const SLACK: u64 = 10_000_000 + (1 << 25);
        let (mut turns, mut waiting, mut sent) = (Turns::default(), 0, 0);
        for (sends, session, length, exponent) in steps.into_iter().chain([(6000, 0, 0, 0)]) {
            for _ in 0..sends {
                let Some(&(weight, limit)) = turns.peek(|(weight, _)| *weight) else {
                    break;
                };
                prop_assert!(sent <= limit);
                turns.pop(weight);
                (waiting, sent) = (waiting - weight, sent + weight);
            }
            turns.end_turn();
            for _ in 0..length {
                turns.push(session, (1_u64 << exponent, sent + 2 * waiting + SLACK));
                waiting += 1 << exponent;
            }
        }
        prop_assert!(turns.is_empty());
    }
}
