//! One dashboard by hand: what it orders, and what it makes of the answers.

mod health;
mod jobs;
mod leading;
mod moves;
mod pins;
mod succession;
mod trust;

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::model::{Group, GroupServer, Proxy};
use codis_core::time::Time;
use codis_topom::Edit;
use codis_topom::dashboard::{
    Answer, Audit, Call, Effect, Input, ProxyAnswer, ProxyCall, ProxyFigures, Reply, Request,
    Settings,
};
use codis_topom::leader::LockOutcome;
use codis_topom::slots::mover::Limits;
use codis_topom::{Cluster, Dashboard, Records};

/// How long a proxy must leave a call without an answer to count as stopped.
const SILENT_MAX: Duration = Duration::from_secs(3);
const PROXY: &str = "p1";

/// A leading dashboard, its clock, and its unanswered calls.
struct Driver {
    machine: Dashboard,
    now: Time,
    calls: Vec<(u64, Call)>,
    cancelled: Vec<u64>,
    replies: Vec<Reply>,
    others: Vec<Effect>,
}

impl Driver {
    /// One that has just begun to lead, with a group and a proxy.
    fn leading() -> Self {
        Self::leading_with(records())
    }

    fn leading_with(records: Records) -> Self {
        Self::leading_as(records, |machine| machine)
    }

    fn leading_as(records: Records, configure: fn(Dashboard) -> Dashboard) -> Self {
        let settings = Settings {
            product: "demo".to_owned(),
            slots: 4,
            forward_method: 0,
            limits: Limits {
                slots: 2,
                slots_of_pair: 2,
            },
            migrate_max: Duration::from_secs(5),
            sync_parallel: 1,
            proxy_silent_max: SILENT_MAX,
            commit_max: 32,
            lease: std::time::Duration::from_millis(500),
        };
        let mut driver = Self {
            machine: configure(Dashboard::new(Time::ZERO, settings)),
            now: Time::ZERO,
            calls: Vec::new(),
            cancelled: Vec::new(),
            replies: Vec::new(),
            others: Vec::new(),
        };
        let (until, term) = (Time::from_millis(60_000), None);
        driver.handle(Input::Tick);
        driver.handle(Input::Locked(LockOutcome::Taken { until, term }));
        driver.handle(Input::Fenced(true));
        driver.handle(Input::Loaded(Some(Box::new(records))));
        assert!(driver.machine.term().is_some());
        driver
    }

    /// Hands something over, and takes what is ordered.
    fn handle(&mut self, input: Input) {
        self.machine.handle(self.now, input);
        self.take();
    }

    fn take(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            match effect {
                Effect::Call { id, call, .. } => self.calls.push((id, call)),
                Effect::Cancel { id } => self.cancelled.push(id),
                Effect::Reply { reply, .. } => self.replies.push(reply),
                other => self.others.push(other),
            }
        }
    }

    /// Lets time pass, and wakes the machine as often as it wants.
    fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(at) = self.machine.poll_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.handle(Input::Tick);
        }
        self.now = end;
        self.handle(Input::Tick);
    }

    /// Takes the first open call that `is_it`.
    fn call(&mut self, is_it: impl Fn(&Call) -> bool) -> Option<(u64, Call)> {
        let place = self.calls.iter().position(|(_, call)| is_it(call))?;
        Some(self.calls.remove(place))
    }

    fn answer(&mut self, id: u64, answer: Answer) {
        self.handle(Input::Answered { id, answer });
    }

    fn ask(&mut self, request: Request) {
        let ticket = 1;
        self.handle(Input::Asked { ticket, request });
    }

    fn edit(&mut self, decide: impl FnOnce(&Cluster) -> Edit + Send + 'static) {
        let audit = Audit::own("a test");
        self.ask(Request::Edit(audit, Box::new(decide)));
    }
}

fn records() -> Records {
    let server = |addr: &str| GroupServer {
        addr: addr.to_owned(),
        ..GroupServer::default()
    };
    Records {
        groups: vec![Group {
            id: 1,
            servers: vec![server("m:1"), server("r:1")],
            ..Group::default()
        }],
        proxies: vec![Proxy {
            id: 1,
            token: PROXY.to_owned(),
            admin_addr: "p:1".to_owned(),
            ..Proxy::default()
        }],
        ..Records::default()
    }
}

fn of_proxy(answer: ProxyAnswer) -> Answer {
    Answer::Proxy(Ok(answer))
}

fn is_stats(call: &Call) -> bool {
    matches!(
        call,
        Call::Proxy {
            call: ProxyCall::Stats,
            ..
        }
    )
}
