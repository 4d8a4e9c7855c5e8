//! Clients that send 1,000 requests a second.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use codis_bed::plain::Client;
use codis_core::rng::SplitMix64;

use crate::figures::Figure;

/// Requests per second of all clients.
const RATE: u32 = 1_000;
const CLIENTS: u32 = 4;
/// The mean time between two requests of a client.
const GAP_MICROS: u64 = (1_000_000 * CLIENTS / RATE) as u64;

/// Gives the next request of a client.
pub type Command = Arc<dyn Fn(&mut SplitMix64) -> Vec<String> + Send + Sync>;

pub struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<Duration>>>,
}

/// The time of each request, in ascending order.
pub struct Latency(Vec<Duration>);

impl Load {
    pub fn start(proxy: &str, command: &Command) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let client = |number: u32| {
            let (mut client, command) = (Client::connect(proxy), command.clone());
            let (stop, mut dice) = (stop.clone(), SplitMix64::new(number.into()));
            std::thread::spawn(move || {
                let (mut times, mut due) = (Vec::new(), Instant::now());
                while !stop.load(Ordering::Relaxed) {
                    // A fixed gap of 4 ms would meet the tick of the scheduler at one phase.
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
            })
        };
        let clients = (0..CLIENTS).map(client).collect();
        Self { stop, clients }
    }

    pub fn stop(self) -> Latency {
        self.stop.store(true, Ordering::Relaxed);
        let clients = self.clients.into_iter();
        let joined = clients.flat_map(|it| it.join().expect("a client"));
        let mut times: Vec<Duration> = joined.collect();
        times.sort_unstable();
        Latency(times)
    }
}

impl Latency {
    pub fn quantile(&self, part: f64) -> Duration {
        self.0[((self.0.len() - 1) as f64 * part) as usize]
    }

    /// p50, p99 and the longest time.
    pub fn figures(&self) -> [Figure; 3] {
        let parts = [("p50", 0.5), ("p99", 0.99), ("longest", 1.0)];
        parts.map(|(name, part)| Figure::millis(name, self.quantile(part)))
    }
}
