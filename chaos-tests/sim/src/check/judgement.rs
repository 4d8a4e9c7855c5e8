//! Checks down detection. No instance may be S_DOWN sooner than down-after after its last valid
//! reply, measured on the sentinel's clock without the time in which the process was stalled. No
//! sentinel may act in TILT.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;
use codis_sentinel_proto::event::Event;
use codis_sentinel_proto::ids::CommandId;
use codis_sentinel_proto::info::Role;
use codis_sentinel_proto::settings::WriteCheck;
use codis_sentinel_proto::{PingReply, Reply, WriteProbe};

use super::Rule;
use crate::plan::Plan;

/// The part of a stall that a machine may not notice: it is called only every 100 ms, and it
/// ignores delays within the jitter of timers.
const STALL_UNSEEN: Duration = Duration::from_millis(130);

/// Events that no sentinel may emit in TILT.
const JUDGEMENTS: [&str; 5] = [
    "+sdown",
    "+odown",
    "+try-failover",
    "+elected-leader",
    "+selected-slave",
];

/// The checker of down detection.
#[derive(Debug)]
pub(crate) struct Judgement {
    down_after: Duration,
    refused_after: Duration,
    unreachable_after: Duration,
    majority: usize,
    write_check: WriteCheck,
    sentinels: Vec<Evidence>,
}

/// What one sentinel process could have observed.
#[derive(Debug, Default)]
struct Evidence {
    started: Time,
    tilt: bool,
    /// The total time that it was stalled; `stalls` counts the stalls.
    lost: Duration,
    stalls: u32,
    stalled: Option<Time>,
    pings: BTreeMap<CommandId, Addr>,
    proofs: BTreeMap<Addr, Proof>,
    /// Servers whose last INFO said that they are replicas.
    replicas: BTreeMap<Addr, bool>,
    /// Masters that it has ever reported as having lost data.
    accused: BTreeSet<Addr>,
    /// Servers whose host has left a probe unacknowledged since their last valid reply.
    unreachable: BTreeSet<Addr>,
    /// Servers that have ever refused writes.
    refused: BTreeSet<Addr>,
    /// Replicas, with the name of a monitor whose last check of their id has failed. Their replies
    /// to another monitor do not count for it.
    disowned: BTreeSet<(Addr, String)>,
}

/// The last valid reply from an address, with the sentinel's stall totals at that time.
#[derive(Clone, Copy, Debug)]
struct Proof {
    at: Time,
    lost: Duration,
    stalls: u32,
}

impl Judgement {
    /// Creates a checker for the sentinels of a plan.
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            down_after: plan.down_after,
            refused_after: match plan.has_sets() {
                true => plan.refused_after.min(Duration::from_millis(10)),
                false => plan.refused_after,
            },
            unreachable_after: plan.unreachable_after,
            majority: plan.voters() / 2 + 1,
            write_check: plan.write_check,
            sentinels: (0..plan.sentinels).map(|_| Evidence::default()).collect(),
        }
    }

    /// A process starts.
    pub(crate) fn on_start(&mut self, who: usize, local: Time) {
        self.sentinels[who] = Evidence {
            started: local,
            ..Evidence::default()
        };
    }

    /// A process stops, or its clock does.
    pub(crate) fn on_stall(&mut self, who: usize, local: Time) {
        self.sentinels[who].stalled.get_or_insert(local);
    }

    /// A stalled process resumes.
    pub(crate) fn on_resume(&mut self, who: usize, local: Time) {
        let heard = &mut self.sentinels[who];
        if let Some(since) = heard.stalled.take() {
            heard.lost += local.since(since);
            heard.stalls += 1;
        }
    }

    /// A sentinel sends a PING.
    pub(crate) fn on_ping(&mut self, who: usize, command: CommandId, addr: &Addr) {
        self.sentinels[who].pings.insert(command, addr.clone());
    }

    /// A sentinel finds that a probe of a server's host is not acknowledged.
    pub(crate) fn on_unacked(&mut self, who: usize, addr: &Addr) {
        self.sentinels[who].unreachable.insert(addr.clone());
    }

    /// A reply reaches the process.
    pub(crate) fn on_reply(
        &mut self,
        who: usize,
        local: Time,
        command: CommandId,
        from: Option<&Addr>,
        reply: &Reply,
    ) {
        let heard = &mut self.sentinels[who];
        // Only the first reply to a PING counts, because the network may duplicate replies.
        let pinged = heard.pings.remove(&command);
        match (reply, from) {
            (Reply::Ping(PingReply::Pong | PingReply::Loading | PingReply::MasterDown), _) => {
                if let Some(addr) = pinged {
                    let proof = Proof {
                        at: local,
                        lost: heard.lost,
                        stalls: heard.stalls,
                    };
                    heard.unreachable.remove(&addr);
                    heard.proofs.insert(addr, proof);
                }
            }
            (Reply::Info(Some(info)), Some(addr)) => {
                let is_replica = info.role == Role::Replica;
                heard.replicas.insert(addr.clone(), is_replica);
                if info.trouble.append_failed {
                    heard.refused.insert(addr.clone());
                }
            }
            (
                Reply::Ping(PingReply::Misconf) | Reply::WriteProbed(WriteProbe::Refused(_)),
                Some(addr),
            ) => {
                heard.refused.insert(addr.clone());
            }
            _ => {}
        }
    }

    /// Checks an event of a sentinel. `is_ordered` is true during a failover forced by an operator.
    pub(crate) fn on_event(
        &mut self,
        who: usize,
        local: Time,
        event: &Event,
        is_ordered: bool,
    ) -> Result<(), (Rule, String)> {
        match event.name {
            "+tilt" => self.sentinels[who].tilt = true,
            "-tilt" => self.sentinels[who].tilt = false,
            "+wrong-server" => self.sentinels[who]
                .disowned
                .extend(replica_of(&event.payload)),
            "-sdown" => {
                let replica = replica_of(&event.payload);
                self.sentinels[who]
                    .disowned
                    .retain(|it| Some(it) != replica.as_ref());
            }
            _ => {}
        }
        let name = event.name;
        if self.sentinels[who].tilt && JUDGEMENTS.contains(&name) && !is_ordered {
            let text = format!("s{} reports {name} {} in TILT", who + 1, event.payload);
            return Err((Rule::Tilt, text));
        }
        match name {
            "+sdown" => self.judge_s_down(who, local, &event.payload),
            "+odown" => self.judge_o_down(who, local, &event.payload),
            "+master-lost-data" | "+master-yields" => {
                let accused = addr_of(&event.payload);
                self.sentinels[who].accused.extend(accused);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn judge_s_down(&self, who: usize, local: Time, payload: &str) -> Result<(), (Rule, String)> {
        let Some(silent) = self.silent(who, local, payload) else {
            return Ok(());
        };
        let refusals_count = payload.starts_with("master ") && !self.refused_after.is_zero();
        let unreachable = &self.sentinels[who].unreachable;
        let needed = if refusals_count {
            self.refused_after
        } else if addr_of(payload).is_some_and(|it| unreachable.contains(&it)) {
            self.unreachable_after
        } else {
            self.down_after
        };
        if silent < needed {
            let who = who + 1;
            let text = format!("s{who} reports {payload} down after {silent:?}, not {needed:?}");
            return Err((Rule::EarlyDown, text));
        }
        Ok(())
    }

    /// Before down-after has passed, only refused connections that a majority sees may cause
    /// O_DOWN.
    fn judge_o_down(&self, who: usize, local: Time, payload: &str) -> Result<(), (Rule, String)> {
        let Some(silent) = self.silent(who, local, payload) else {
            return Ok(());
        };
        let says = payload
            .rsplit(' ')
            .next()
            .and_then(|it| it.split('/').next());
        let says: usize = says.and_then(|it| it.parse().ok()).unwrap_or(0);
        if silent < self.down_after && says < self.majority {
            let who = who + 1;
            let text = format!("s{who} reports O_DOWN {payload} after {silent:?}");
            return Err((Rule::EarlyDown, text));
        }
        Ok(())
    }

    /// Returns an upper bound of the time since the instance's last valid reply, or `None` if it
    /// may be down for another reason than silence.
    fn silent(&self, who: usize, local: Time, payload: &str) -> Option<Duration> {
        let heard = &self.sentinels[who];
        let addr = addr_of(payload)?;
        let is_replica = heard.replicas.get(&addr).is_some_and(|is| *is);
        let refused = self.write_check == WriteCheck::Yes && heard.refused.contains(&addr);
        let misfit = is_replica || refused || heard.accused.contains(&addr);
        let is_disowned = replica_of(payload).is_some_and(|it| heard.disowned.contains(&it));
        if is_disowned || (misfit && payload.starts_with("master ")) {
            return None;
        }
        let start = Proof {
            at: heard.started,
            lost: Duration::ZERO,
            stalls: 0,
        };
        let proof = heard.proofs.get(&addr).copied().unwrap_or(start);
        let silent = local
            .since(proof.at)
            .saturating_sub(heard.lost - proof.lost);
        Some(silent + STALL_UNSEEN * (heard.stalls - proof.stalls))
    }
}

/// The replica that an event is about, and the name of its monitor.
fn replica_of(payload: &str) -> Option<(Addr, String)> {
    let name = payload.strip_prefix("slave ")?.split(' ').nth(4)?;
    Some((addr_of(payload)?, name.to_owned()))
}

/// The address of the instance that an event is about.
pub(crate) fn addr_of(payload: &str) -> Option<Addr> {
    let mut words = payload.split(' ').skip(2);
    let host = words.next()?;
    let port = words.next()?.parse().ok()?;
    Some(Addr::new(host, port))
}
