//! Clients whose keys show whether a restore is of one instant, and of which.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use codis_bed::plain::{Client, Server, Text as _};

use super::now_ms;

const BANKS: u32 = 8;

/// When each key of a sequence was first sent, and when it was acknowledged.
type Times = Vec<(i64, i64)>;

/// Two sequences of keys across all groups, and transfers within each bank.
pub(super) struct Workload {
    is_stopped: Arc<AtomicBool>,
    writers: Vec<JoinHandle<(Times, Vec<String>)>>,
}

/// What the clients have seen.
pub(crate) struct Written {
    sequences: Vec<Times>,
    pub errors: Vec<String>,
}

impl Workload {
    pub(super) fn start(proxies: &[String]) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let writer = |id: usize| {
            let (is_stopped, proxies) = (is_stopped.clone(), proxies.to_vec());
            std::thread::spawn(move || write(id, &proxies, &is_stopped))
        };
        Self {
            writers: (0..2).map(writer).collect(),
            is_stopped,
        }
    }

    pub(super) fn stop(mut self) -> Written {
        self.is_stopped.store(true, Ordering::Relaxed);
        let (sequences, errors): (_, Vec<_>) =
            self.writers.drain(..).map(|it| it.join().unwrap()).unzip();
        Written {
            sequences,
            errors: errors.concat(),
        }
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

/// Each key goes through the next proxy, after the previous one was acknowledged.
fn write(id: usize, proxies: &[String], is_stopped: &AtomicBool) -> (Times, Vec<String>) {
    let (mut times, mut errors) = (Vec::new(), Vec::new());
    let (mut clients, mut turn) = (Vec::from_iter(proxies.iter().map(|_| None)), 0);
    let mut sent = now_ms();
    while !is_stopped.load(Ordering::Relaxed) {
        turn = (turn + 1) % proxies.len();
        let connect = || {
            Client::new(
                std::net::TcpStream::connect(&proxies[turn])?,
                Some(Duration::from_secs(30)),
            )
        };
        let mut step = || {
            let mut client = clients[turn].take().map_or_else(connect, Ok)?;
            let (n, bank) = (times.len(), times.len() as u32 % BANKS);
            let (from, to) = (format!("{{{bank}}}from"), format!("{{{bank}}}to"));
            let commands = [
                &["MULTI"][..],
                &["DECR", &from],
                &["INCR", &to],
                &["EXEC"],
                &["SET", &format!("s{id}:{n}"), "v"],
            ];
            commands.iter().try_for_each(|it| client.write(it))?;
            for _ in commands {
                if let Some(error) = client.receive()?.as_error() {
                    return Err(std::io::Error::other(error));
                }
            }
            clients[turn] = Some(client);
            Ok(())
        };
        match step() {
            Ok(()) => times.push((std::mem::replace(&mut sent, now_ms()), now_ms())),
            Err(error) => errors.push(error.to_string()),
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    // The last one may have been applied.
    times.push((sent, i64::MAX));
    (times, errors)
}

impl Written {
    /// Checks the keys of a restore. It must have all that was acknowledged before the window, and
    /// nothing that was sent after it.
    pub(crate) fn check(&self, server: &Server, (from, to): (i64, i64), is_one_instant: bool) {
        let mut client = server.client();
        for bank in 0..BANKS {
            let mut balance = |name| {
                client
                    .text(&["GET", &format!("{{{bank}}}{name}")])
                    .parse()
                    .unwrap_or(0_i64)
            };
            assert_eq!(
                balance("from") + balance("to"),
                0,
                "half a transaction in bank {bank}"
            );
        }
        for (id, times) in self.sequences.iter().enumerate() {
            let keys = client.run(&["KEYS", &format!("s{id}:*")]);
            let numbers = keys
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it.text()[3..].parse().unwrap());
            let found: BTreeSet<usize> = numbers.collect();
            for (n, (sent, acknowledged)) in times.iter().enumerate() {
                assert!(
                    *acknowledged >= from || found.contains(&n),
                    "s{id}:{n} of {acknowledged} is missing at {from}"
                );
                assert!(
                    *sent <= to || !found.contains(&n),
                    "s{id}:{n} of {sent} is there at {to}"
                );
            }
            let has_no_hole = found.last().is_none_or(|last| last + 1 == found.len());
            assert!(
                has_no_hole || !is_one_instant,
                "a later write of s{id} without an earlier one"
            );
        }
    }
}
