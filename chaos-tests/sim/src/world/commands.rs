//! How servers execute the commands of [`super::apps`].
//!
//! Each job is a key, so queues are replicated and migrated like all data. Scripts and the order of
//! a scan belong to one process.

use std::time::Duration;

use super::{Sabotage, World, log};
use crate::check::Rule;
use crate::keyspace::Key;
use crate::moment::Moment;
use crate::proxy::{Kind, Leg, Op, Push};

/// The size of the set that clients scan.
pub(super) const ELEMENTS: u64 = 8;
/// The values of a job's key.
pub(super) const QUEUED: u64 = 1;
const TAKEN: u64 = 2;
/// No request is in flight for longer, unless it is retransmitted.
const FLIGHT_MAX: Duration = Duration::from_millis(100);

impl World {
    /// Executes a command of a proxy, and returns its value. Changes `op` to what it has written.
    pub(super) fn run_command(
        &mut self,
        (proxy, node): (usize, usize),
        op: &mut Op,
        leg: Leg,
    ) -> Result<Option<u64>, ()> {
        let server = &self.nodes[node].node;
        let (key, value) = (op.key, server.keys.get(op.key));
        let has = |script| self.apps.scripts.contains(&(node, server.started, script));
        match (op.kind, leg) {
            (Kind::Pop | Kind::Claim, Leg::Inspect) => return Ok(self.first_job(node, key)),
            (Kind::EvalSha(script), Leg::Inspect) => return Ok(has(script).then_some(1)),
            (Kind::Scan(cursor), _) => {
                let first = server.run_id.bytes().map(u64::from).sum::<u64>();
                return Ok(Some((first + cursor) % ELEMENTS));
            }
            (Kind::Own | Kind::Get | Kind::Pipeline, _) => return Ok(value),
            _ if !self.is_writable(node) => return Err(()),
            (Kind::Publish, _) => {
                self.broadcast(node, Push::Message(op.id));
                return Ok(None);
            }
            (Kind::Pop | Kind::Claim, _) => return Ok(self.take_job((proxy, node), op)),
            (Kind::Push, _) => op.key.2 = op.id,
            (Kind::Eval(script), _) => {
                self.apps.scripts.insert((node, server.started, script));
            }
            (Kind::EvalSha(script), _) if !has(script) => {
                let text = format!("n{} runs {op:?} without its script", node + 1);
                self.fail(Rule::HalfTransaction, text);
            }
            (Kind::EvalSha(_), _) => self.stats.checked_calls += 1,
            (Kind::Set, _) => {}
        }
        // A write that arrives late must not lower a value, which is also its version.
        let value = op.write.max(self.nodes[node].node.keys.get(op.key));
        log!(self, "n{} runs {op:?}", node + 1);
        self.change(node, op.key, value);
        self.broadcast(node, Push::Invalidate(key));
        Ok(value)
    }

    fn first_job(&self, node: usize, queue: Key) -> Option<u64> {
        let keys = &self.nodes[node].node.keys;
        let is_queued = |key: &Key| key.1 == queue.1 && keys.get(*key) == Some(QUEUED);
        keys.keys_of(queue.0).find(is_queued).map(|key| key.2)
    }

    fn take_job(&mut self, (proxy, node): (usize, usize), op: &mut Op) -> Option<u64> {
        let job = self.first_job(node, op.key)?;
        (op.key.2, op.write) = (job, Some(TAKEN));
        log!(self, "n{} runs {op:?}", node + 1);
        self.change(node, op.key, op.write);
        if let Some(first) = self.apps.taken.insert(op.id, job) {
            self.fail(Rule::LostJob, format!("{op:?} has taken job {first} too"));
        }
        let is_lost = self.net.off[self.plan.proxy_host(proxy)];
        if is_lost && Moment(job) > self.proxies[proxy].ended + FLIGHT_MAX {
            let text = format!("{op:?} takes a job that was pushed after proxy {proxy} was lost");
            self.fail(Rule::LostJob, text);
        }
        Some(job)
    }

    /// Returns true if a pop of a broken proxy waits at its server.
    pub(super) fn waits_at_server(&self, node: usize, op: Op) -> bool {
        self.sabotage == Sabotage::PopsAtServer
            && op.kind == Kind::Pop
            && self.first_job(node, op.key).is_none()
    }

    /// Retries the pops that wait at servers.
    pub(super) fn unblock_pops(&mut self) {
        for (node, job) in std::mem::take(&mut self.apps.blocked) {
            self.run_job(node, job);
        }
    }
}
