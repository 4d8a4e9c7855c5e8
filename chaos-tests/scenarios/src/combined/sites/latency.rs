//! Measures what a standby adds to the latency of writes.
//!
//! One client writes to the groups in turn, so a busy machine slows all of them alike.

use std::time::Duration;

use codis_cluster::layout::{EAST, WEST};
use codis_core::addr::Addr;
use codis_peers::session::Session;

use super::{ROUND_TRIP, Sites, judge};
use crate::combined::Verdict;
use crate::workload::{self, key_in};

const WRITES_PER_GROUP: usize = 3000;
/// After it, the processes have finished the work of the previous write.
const PAUSE: Duration = Duration::from_millis(1);

/// Returns the latencies of the writes to each key.
fn measure(proxy: Addr, keys: &[String]) -> Result<Vec<Vec<Duration>>, String> {
    let (mut session, mut times) = (Session::new(proxy), vec![Vec::new(); keys.len()]);
    for _ in 0..WRITES_PER_GROUP {
        for (key, times) in keys.iter().zip(&mut times) {
            let timed = session.call(&["SET", key, "value"]);
            timed.answer?;
            times.push(timed.done - timed.sent);
            std::thread::sleep(PAUSE);
        }
    }
    Ok(times)
}

impl Sites {
    pub(super) async fn remove_standbys(&mut self, group: u32) -> anyhow::Result<()> {
        let layout = self.cluster.layout().clone();
        for addr in &layout.groups[group as usize - 1].servers {
            if layout.at(addr).is_some_and(|it| EAST.contains(&it.host)) {
                let line = format!("group remove-server {group} {addr}");
                self.order(&WEST, &line).await?;
            }
        }
        Ok(())
    }

    /// Removes the standby replicas of the group `bare`, and compares it with the others.
    pub(super) async fn compare_latency(&mut self, bare: u32) -> anyhow::Result<Verdict> {
        let (layout, index) = (self.cluster.layout().clone(), bare as usize - 1);
        self.remove_standbys(bare).await?;
        let ranges = workload::ranges(&layout).into_iter();
        let keys = Vec::from_iter(ranges.map(|range| key_in(range, "x", range.group)));
        let proxy = self.addr(&WEST, "codis-proxy")?;
        let task = tokio::task::spawn_blocking(move || measure(proxy, &keys));
        let mut times = task.await?.map_err(anyhow::Error::msg)?;
        let (mut without, mut with) = (times.remove(index), times.concat());
        without.sort();
        with.sort();
        for percent in [50, 99] {
            let [with, without] = [&with, &without].map(|all| all[all.len() * percent / 100]);
            self.facts.note(format!(
                "p{percent}: {with:.2?} with the standby, {without:.2?} without, ratio {:.2}",
                with.div_duration_f64(without)
            ));
        }
        if with[with.len() / 2] >= ROUND_TRIP {
            self.facts.broken.push("writes wait for the standby".into());
        }
        Ok(judge::verdict((with.len() + without.len()) as u64, 0))
    }
}
