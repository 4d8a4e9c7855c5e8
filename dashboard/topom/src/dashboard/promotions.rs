//! Promotions by the dashboard alone, for a product without sentinels: carries out what each
//! [`Promotion`] decides.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::model::ActionState;
use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::{Call, Effect as Order, Figure};
use super::input::{Answer, Audit, EditError, Reply, Ticket, View};
use super::proxies::{Over, Waiter};
use super::records::Caller;
use crate::groups::inquiry::{self, Inquiry, ServerState, Silent};
use crate::groups::promote::{Effect, Failure, Input, Promotion};
use crate::{Cluster, Refusal};

/// How long a server may take to answer what it is.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// How long it may take to change its role and write its config file.
const ORDER_MAX: Duration = Duration::from_secs(3);
/// How long all pushes of a promotion may take together: the caller has an answer within a second,
/// whatever proxy hangs.
const PUSHES_MAX: Duration = Duration::from_millis(700);
/// How long a push may take at least: of proxies that answer at once.
const PUSH_MIN: Duration = Duration::from_millis(100);
/// How often a promotion that is stuck in a stored state is taken up again.
const RESUME_EVERY: Duration = Duration::from_secs(5);

/// What a promotion waits for.
#[derive(Debug)]
enum Wait {
    Nothing,
    Store,
    Push { since: Time },
    Inquiry(Inquiry),
    Orders(Orders),
}

/// Orders to follow that are out.
#[derive(Debug)]
struct Orders {
    left: usize,
    refused: Vec<String>,
    /// The one order on which all depends, with what became of it.
    promotes: bool,
    why: String,
}

#[derive(Debug)]
struct Job {
    promotion: Promotion,
    /// None when it was found on record.
    ticket: Option<Ticket>,
    audit: Audit,
    silent: Silent,
    patience: Duration,
    wait: Wait,
    /// Since when its slots are held.
    held: Option<Time>,
    /// How long that was when some proxies had not taken the lock in time.
    waited: Option<Duration>,
}

/// All promotions in progress.
#[derive(Debug, Default)]
pub(crate) struct Promotions {
    of: BTreeMap<u32, Job>,
    resume_at: Time,
    /// The longest such wait of one that was undone.
    waited_max: Duration,
}

impl Promotions {
    /// Returns true if no promotion is in progress.
    pub(super) fn are_idle(&self) -> bool {
        self.of.is_empty()
    }

    /// Makes `server` the master of `group`.
    ///
    /// # Errors
    /// A rule forbids it, or the group is being promoted.
    pub(super) fn begin(
        &mut self,
        cluster: &Cluster,
        (ticket, audit): (Ticket, Audit),
        (group, server): (u32, &str),
        silent: Silent,
    ) -> Result<(), Refusal> {
        if self.of.contains_key(&group) {
            return Err(Refusal::GroupPromoting(group));
        }
        let promotion = Promotion::start(cluster, group, server)?;
        let job = Job::new(promotion, Some(ticket), audit, silent);
        self.of.insert(group, job);
        Ok(())
    }

    /// For how long one that was undone held its slots, at most, for proxies that did not take the
    /// lock.
    pub(super) const fn waited_max(&self) -> Duration {
        self.waited_max
    }

    /// Advances the promotions. Returns false if there was nothing to do.
    pub(super) fn run(&mut self, cx: &mut Context) -> bool {
        if self.resume_at <= cx.now {
            self.resume_at = cx.now + RESUME_EVERY;
            self.resume(cx.records.cluster());
        }
        let mut has_begun = false;
        let groups: Vec<u32> = self.of.keys().copied().collect();
        for group in groups {
            has_begun |= self.advance(group, cx);
        }
        has_begun
    }

    /// When to call [`Promotions::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let again = |job: &Job| match &job.wait {
            Wait::Inquiry(inquiry) => inquiry.poll_timeout(),
            Wait::Nothing | Wait::Store | Wait::Push { .. } | Wait::Orders(_) => None,
        };
        let jobs = self.of.values().filter_map(again);
        jobs.chain([self.resume_at]).min()
    }

    /// Resumes stored promotions that are not running: after a restart, or after a failed commit.
    fn resume(&mut self, cluster: &Cluster) {
        for group in cluster.groups() {
            let is_idle = group.promoting.state == ActionState::Nothing;
            if is_idle || self.of.contains_key(&group.id) {
                continue;
            }
            if let Some(promotion) = Promotion::resume(cluster, group.id) {
                let audit = Audit::own(format!("group/promote {} resumed", group.id));
                // The records do not say whether the master was declared dead.
                let job = Job::new(promotion, None, audit, Silent::MayLive);
                self.of.insert(group.id, job);
            }
        }
    }

    fn advance(&mut self, group: u32, cx: &mut Context) -> bool {
        let mut has_begun = false;
        while let Some(job) = self.of.get_mut(&group) {
            if let Wait::Inquiry(inquiry) = &mut job.wait {
                inquiry.handle_timeout(cx.now);
                let Some(effect) = inquiry.poll_effect() else {
                    return has_begun;
                };
                job.ask(group, effect, cx);
            } else if let Some(candidate) = job.promotion.promotes_next()
                && cx.calls.is_syncing(candidate)
            {
                // If that order arrived second, the new master would follow the old one.
                return has_begun;
            } else if matches!(job.wait, Wait::Nothing)
                && let Some(effect) = job.promotion.poll_effect()
            {
                tracing::debug!(group, ?effect, "promotion");
                if let Effect::Done(outcome) = effect {
                    self.end(group, outcome, cx);
                    return true;
                }
                job.start(group, effect, cx);
            } else {
                return has_begun;
            }
            has_begun = true;
        }
        has_begun
    }

    fn end(&mut self, group: u32, outcome: Result<(), Failure>, cx: &mut Context) {
        let Some(job) = self.of.remove(&group) else {
            return;
        };
        let held = job.held.map_or(Duration::ZERO, |since| cx.now.since(since));
        if let (Err(Failure::Undone(_)), Some(waited)) = (&outcome, job.waited) {
            self.waited_max = self.waited_max.max(waited);
        }
        let (who, held_ms) = (&job.audit.who, held.as_millis() as u64);
        match &outcome {
            Ok(()) => tracing::info!(%who, group, held_ms, "promoted"),
            Err(error) => tracing::warn!(%who, group, held_ms, %error, "promotion failed"),
        }
        if let Some(ticket) = job.ticket {
            let figure = match outcome {
                Ok(()) => Figure::Promotion,
                Err(_) => Figure::PromotionFailed,
            };
            cx.calls.push(Order::Count(figure));
            let outcome = outcome.map_err(|failure| failure.to_string());
            cx.calls.reply(ticket, Reply::Done(outcome));
        }
    }

    /// A step is stored, or is not.
    pub(crate) fn handle_stored(&mut self, group: u32, outcome: Result<View, EditError>) {
        if let Some(job) = self.of.get_mut(&group) {
            job.end(match outcome {
                Ok(_) => Input::Ok,
                Err(error) => Input::Failed(error.to_string()),
            });
        }
    }

    /// The proxies that may serve hold the newest form of the group, or do not.
    pub(crate) fn handle_pushed(&mut self, now: Time, group: u32, over: &Over) {
        let Some(job) = self.of.get_mut(&group) else {
            return;
        };
        let Wait::Push { since } = job.wait else {
            return;
        };
        job.patience = job.patience.saturating_sub(now.since(since));
        let blocking = over.blocking();
        if blocking.is_empty() {
            return job.end(Input::Ok);
        }
        if let Some(held) = job.held {
            job.waited.get_or_insert(now.since(held));
        }
        job.end(Input::Partly(blocking));
    }

    /// A server has answered, or has not.
    pub(super) fn handle(&mut self, now: Time, (group, server): (u32, String), answer: Answer) {
        let Some(job) = self.of.get_mut(&group) else {
            return;
        };
        match &mut job.wait {
            Wait::Inquiry(inquiry) => {
                let answer = match answer {
                    Answer::Server(answer) => answer,
                    Answer::Stored(_)
                    | Answer::Records(_)
                    | Answer::Proxy(_)
                    | Answer::Identity(_)
                    | Answer::Slot(_)
                    | Answer::Role(_)
                    | Answer::Done(_)
                    | Answer::Way(_)
                    | Answer::Read(_)
                    | Answer::Fence(_)
                    | Answer::Nothing => {
                        ServerState::Unknown(format!("{server}: no answer in time"))
                    }
                };
                inquiry.handle_answer(now, answer);
            }
            Wait::Orders(orders) => {
                orders.left = orders.left.saturating_sub(1);
                if let Err(why) = answer.of_order() {
                    orders.refused.push(server);
                    orders.why = why;
                }
                job.end_orders();
            }
            Wait::Nothing | Wait::Store | Wait::Push { .. } => {}
        }
    }
}

impl Job {
    const fn new(
        promotion: Promotion,
        ticket: Option<Ticket>,
        audit: Audit,
        silent: Silent,
    ) -> Self {
        Self {
            promotion,
            ticket,
            audit,
            silent,
            patience: PUSHES_MAX,
            wait: Wait::Nothing,
            held: None,
            waited: None,
        }
    }

    fn end(&mut self, input: Input) {
        self.wait = Wait::Nothing;
        self.promotion.handle(input);
    }

    fn start(&mut self, group: u32, effect: Effect, cx: &mut Context) {
        let silent = self.silent;
        match effect {
            Effect::Done(_) => {}
            Effect::Store(step) => {
                self.wait = Wait::Store;
                let date = cx.date.clone();
                let decide = Box::new(move |cluster: &Cluster| step.edit(cluster, &date));
                cx.records
                    .ask(Caller::Promotion(group), self.audit.clone(), decide);
            }
            Effect::Push => {
                let view = cx.records.view();
                let (slots, revision) = (view.cluster.slot_ids(group), view.revision);
                let limit = self.patience.max(PUSH_MIN);
                self.held.get_or_insert(cx.now);
                self.wait = Wait::Push { since: cx.now };
                let who = Waiter::Promotion(group);
                cx.proxies.wait(cx.now, who, slots, revision, limit);
            }
            Effect::Ask { server } => {
                self.wait = Wait::Inquiry(Inquiry::may_write(&server, silent));
            }
            Effect::Inspect { candidate, master } => {
                self.wait = Wait::Inquiry(Inquiry::fits(&candidate, &master, silent));
            }
            Effect::CatchUp { candidate, master } => {
                let inquiry = Inquiry::has_all(cx.now, &candidate, &master, silent);
                self.wait = Wait::Inquiry(inquiry);
            }
            Effect::Promote { server } => self.order(group, vec![server], None, cx),
            Effect::Follow { servers, master } => self.order(group, servers, Some(master), cx),
        }
    }

    /// Asks a server, or continues with its answer.
    fn ask(&mut self, group: u32, effect: inquiry::Effect, cx: &mut Context) {
        let (server, call) = match effect {
            inquiry::Effect::Done(outcome) => {
                return self.end(outcome.map_or_else(Input::Failed, |()| Input::Ok));
            }
            inquiry::Effect::Knock(server) => (server.clone(), Call::Knock { server }),
            inquiry::Effect::Ask(server) => {
                let master = match &self.wait {
                    Wait::Inquiry(inquiry) => inquiry.master().to_owned(),
                    Wait::Nothing | Wait::Store | Wait::Push { .. } | Wait::Orders(_) => return,
                };
                (server.clone(), Call::Inspect { server, master })
            }
        };
        let purpose = Purpose::Promotion { group, server };
        cx.calls.call(purpose, ANSWER_MAX, call);
    }

    /// Sends the servers their new role, concurrently.
    fn order(&mut self, group: u32, to: Vec<String>, master: Option<String>, cx: &mut Context) {
        self.wait = Wait::Orders(Orders {
            left: to.len(),
            refused: Vec::new(),
            promotes: master.is_none(),
            why: String::new(),
        });
        for server in to {
            let purpose = Purpose::Promotion {
                group,
                server: server.clone(),
            };
            let call = Call::Follow {
                audit: self.audit.clone(),
                server,
                master: master.clone(),
            };
            cx.calls.call(purpose, ORDER_MAX, call);
        }
        self.end_orders();
    }

    /// Continues once no command is in flight.
    fn end_orders(&mut self) {
        let Wait::Orders(orders) = &mut self.wait else {
            return;
        };
        if orders.left > 0 {
            return;
        }
        let refused = std::mem::take(&mut orders.refused);
        let input = match (refused.is_empty(), orders.promotes) {
            (true, _) => Input::Ok,
            (false, true) => Input::Failed(std::mem::take(&mut orders.why)),
            (false, false) => Input::Partly(refused),
        };
        self.end(input);
    }
}
