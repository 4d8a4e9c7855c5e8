//! The jobs of a dashboard, with scripted peers and a manual clock.

mod promotions;
mod sentinels;
mod servers;

use codis_core::mastership::Mastership;
use codis_core::model::Sentinel;
use codis_topom::dashboard::{Query, Reading, SentinelCall, ServerCall, ServerReport, Task};
use codis_topom::edit::{self, Lent};

use super::*;

/// The result of a scripted call; `None` leaves the call open.
type Script = Option<Result<Reading, &'static str>>;

/// A product without proxies, and the log of its calls.
struct Product {
    driver: Driver,
    /// The time in milliseconds, and the call as text.
    log: Vec<(u64, String)>,
    /// The calls that a script has left open.
    open: Vec<(u64, Call)>,
}

impl Product {
    fn new(sentinels: &[&str], change: impl FnOnce(&mut Records)) -> Self {
        let mut records = records();
        records.proxies.clear();
        records.sentinel = Sentinel {
            servers: sentinels.iter().map(|it| (*it).to_owned()).collect(),
            out_of_sync: false,
        };
        change(&mut records);
        let mut driver = Driver::leading_with(records);
        driver.handle(Input::Renewed(Time::from_millis(3_600_000)));
        let (log, open) = (Vec::new(), Vec::new());
        Self { driver, log, open }
    }

    /// Runs for `millis`. Commits succeed, replicas are linked, and `script` answers the rest.
    fn run(&mut self, millis: u64, script: impl Fn(&Call) -> Script) {
        for _ in 0..millis / 10 {
            while let Some((id, call)) = self.driver.call(|_| true) {
                let text = match &call {
                    Call::Server { server, call, .. } => format!("{server} {call:?}"),
                    Call::Sentinel { sentinel, call, .. } => format!("{sentinel} {call:?}"),
                    Call::Commit(_) => "Commit".to_owned(),
                    Call::Follow { server, .. } => format!("{server} Follow"),
                    other => format!("{other:?}"),
                };
                self.log.push((self.driver.now.as_millis(), text));
                let answer = match &call {
                    Call::Commit(_) => Some(Answer::Stored(Ok(()))),
                    Call::Knock { server } | Call::Inspect { server, .. } => {
                        Some(Answer::Server(promotions::linked(server)))
                    }
                    _ => script(&call).map(|it| Answer::Read(it.map(Box::new).map_err(Into::into))),
                };
                match answer {
                    Some(answer) => self.driver.answer(id, answer),
                    None => self.open.push((id, call)),
                }
            }
            self.driver.pass(Duration::from_millis(10));
        }
    }

    fn start(&mut self, task: Task) {
        self.driver.ask(Request::Run(Audit::own("a test"), task));
    }

    fn outcome(&mut self) -> Result<(), String> {
        match self.driver.replies.pop() {
            Some(Reply::Done(outcome)) => outcome,
            _ => panic!("the task has not ended: {:?}", self.log),
        }
    }

    /// Returns the times of the calls whose text contains `part`.
    fn times(&self, part: &str) -> Vec<u64> {
        let calls = self.log.iter().filter(|(_, text)| text.contains(part));
        calls.map(|(at, _)| *at).collect()
    }

    /// Returns the calls that contain one of `parts`, in order.
    fn calls(&self, parts: &[&str]) -> Vec<&str> {
        let calls = self.log.iter().map(|(_, text)| text.as_str());
        let is_wanted = |text: &&str| parts.iter().any(|part| text.contains(part));
        calls.filter(is_wanted).collect()
    }

    fn cluster(&self) -> &Cluster {
        &self.driver.machine.view().unwrap().cluster
    }

    fn lent(&self, what: Lent) -> Vec<(String, u32)> {
        edit::lent(self.cluster(), 1, what).into_iter().collect()
    }
}

/// Returns the result of an election of the replica `r:1`.
fn elected() -> Mastership {
    Mastership {
        group: 1,
        epoch: Epoch(3),
        master: "r:1".to_owned(),
        run_id: String::new(),
        source: "a test".to_owned(),
    }
}

fn fields(pairs: &[(&str, &str)]) -> codis_topom::sentinels::watchlist::Fields {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

fn server(info: &[(&str, &str)]) -> Reading {
    Reading::Server(ServerReport {
        info: fields(info),
        ..ServerReport::default()
    })
}

fn of_server(call: &Call) -> Option<(&str, &ServerCall)> {
    match call {
        Call::Server { server, call, .. } => Some((server, call)),
        _ => None,
    }
}

fn of_sentinel(call: &Call) -> Option<(&str, &SentinelCall)> {
    match call {
        Call::Sentinel { sentinel, call, .. } => Some((sentinel, call)),
        _ => None,
    }
}
