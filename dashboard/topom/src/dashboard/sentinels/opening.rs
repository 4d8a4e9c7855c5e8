//! When proxies may be sent slots.
//!
//! A dashboard that has just begun to lead may hold old masters. With sentinels it leaves the
//! proxies alone until a majority of them has named the masters, or for a while. A stored topology
//! that no sentinel repeats or replaces by then is settled with the record of its group.

use std::time::Duration;

use codis_core::model::ActionState;
use codis_core::time::Time;

use crate::Cluster;
use crate::dashboard::context::Context;
use crate::dashboard::input::Audit;
use crate::dashboard::records::Caller;
use crate::sentinels::adopt;

/// How long proxies are left alone while no majority of the sentinels answers.
const HEAR_MAX: Duration = Duration::from_secs(5);

/// How far that is.
#[derive(Debug)]
pub(crate) enum Opening {
    /// The sentinels' reports are awaited first.
    Listening {
        /// At most until then.
        until: Time,
    },
    /// This number of groups is still being settled.
    Settling(usize),
    /// Slots are sent.
    Open,
}

impl Opening {
    /// A term begins.
    pub(super) fn new(now: Time, has_sentinels: bool) -> Self {
        let until = if has_sentinels { now + HEAR_MAX } else { now };
        Self::Listening { until }
    }

    /// When to call [`Opening::run`] at the latest.
    pub(super) const fn poll_timeout(&self) -> Option<Time> {
        match self {
            Self::Listening { until } => Some(*until),
            Self::Settling(_) | Self::Open => None,
        }
    }

    /// Continues without the sentinels after the deadline.
    pub(super) fn run(&mut self, cx: &mut Context) {
        if !matches!(self, Self::Listening { until } if *until <= cx.now) {
            return;
        }
        if cx.records.cluster().has_sentinels() {
            tracing::warn!(
                "no majority of the sentinels answers; continuing with the masters on record"
            );
        }
        self.settle(cx);
    }

    /// A majority of the sentinels has spoken.
    pub(crate) fn handle_majority(&mut self, cx: &mut Context) {
        if matches!(self, Self::Listening { .. }) {
            cx.proxies.open();
            self.settle(cx);
        }
    }

    fn settle(&mut self, cx: &mut Context) {
        let cluster = cx.records.cluster().clone();
        let is_quiet = |id: &u32| {
            let group = cluster.group(*id);
            group.is_ok_and(|group| group.promoting.state == ActionState::Nothing)
        };
        let groups = cluster.groups().map(|group| group.id);
        let drifted = groups.filter(|id| cluster.drifted(*id)).filter(is_quiet);
        let drifted: Vec<u32> = drifted.collect();
        *self = Self::Settling(drifted.len() + 1);
        for group in drifted {
            let audit = Audit::own(format!("group/settle {group}"));
            let date = cx.date.clone();
            let decide =
                Box::new(move |cluster: &Cluster| adopt::settle_drift(cluster, group, &date));
            cx.records.ask(Caller::Drift(group), audit, decide);
        }
        self.handle_settled(cx);
    }

    /// One more is settled.
    pub(crate) fn handle_settled(&mut self, cx: &mut Context) {
        if let Self::Settling(left) = self {
            *left -= 1;
            if *left == 0 {
                *self = Self::Open;
                cx.proxies.open();
            }
        }
    }
}
