//! Clients that send 1,000 requests a second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use codis_bed::load::Clients;
use codis_bed::plain::Client;
use codis_core::rng::SplitMix64;

use crate::figures::Figure;

/// Requests per second of all clients.
const RATE: u32 = 1_000;
const CLIENTS: u32 = 4;
/// The mean time between two requests of a client.
const GAP_MICROS: u64 = (1_000_000 * CLIENTS / RATE) as u64;

/// Returns the next request of a client.
pub(crate) type Command = Arc<dyn Fn(&mut SplitMix64) -> Vec<String> + Send + Sync>;

pub(crate) struct Load(Clients<Vec<Duration>>);

/// The time of each request, in ascending order.
pub(crate) struct Latency(Vec<Duration>);

impl Load {
    pub(crate) fn start(proxy: &str, command: &Command) -> Self {
        let command = command.clone();
        let clients = (0..CLIENTS).map(|number| (Client::connect(proxy), u64::from(number)));
        Self(Clients::start(
            clients,
            move |(mut client, seed), control| {
                let mut dice = SplitMix64::new(seed);
                let (mut times, mut due) = (Vec::new(), Instant::now());
                while control.is_running() {
                    // A fixed gap of 4 ms would always meet the scheduler's tick at the same phase.
                    due += Duration::from_micros(dice.next_u64() % (2 * GAP_MICROS));
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    let command = command(&mut dice);
                    let command: Vec<&str> = command.iter().map(String::as_str).collect();
                    let begun = Instant::now();
                    let reply = client.text(&command);
                    times.push(begun.elapsed());
                    assert!(
                        !reply.starts_with('-') && reply != "(nil)",
                        "{command:?}: {reply}"
                    );
                }
                times
            },
        ))
    }

    pub(crate) fn stop(self) -> Latency {
        let mut times = self.0.stop().concat();
        times.sort_unstable();
        Latency(times)
    }
}

impl Latency {
    pub(crate) fn quantile(&self, part: f64) -> Duration {
        self.0[((self.0.len() - 1) as f64 * part) as usize]
    }

    /// p50, p99 and the longest time.
    pub(crate) fn figures(&self) -> [Figure; 3] {
        let parts = [("p50", 0.5), ("p99", 0.99), ("longest", 1.0)];
        parts.map(|(name, part)| Figure::millis(name, self.quantile(part)))
    }
}
