//! An order to a server of a group with an in-sync set, in the steps of the real shell: it marks a
//! connection, asks the sentinels, reads the reports of the servers, and sends on that connection.

use std::time::Duration;

use codis_core::paths::monitor_name;
use codis_core::time::Time;
use codis_topom::dashboard::{self, Call, Input};
use codis_topom::sentinels::watchlist::Fields;
use codis_topom::servers::orders::{self, Clearance, Order, Reply, Report};

use super::Process;
use super::routes::{Kind, Route};
use crate::net::ConnId;
use crate::plan::PRODUCT;
use crate::wire::{Answer, Body, SentinelCommand, Server, ServerAnswer, ServerCall};

/// How long a server or a sentinel may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The pause after an objection.
const RETRY: Duration = Duration::from_millis(200);

/// An order that has not been sent yet.
#[derive(Debug)]
pub(super) struct Pending {
    server: Server,
    group: u32,
    master: Option<String>,
    call: ServerCall,
    until: Time,
    marked: Option<ConnId>,
    step: Step,
}

/// What a pending order waits for.
#[derive(Debug, Default)]
enum Step {
    #[default]
    Retry,
    Mark,
    Promises {
        replies: Vec<Reply>,
        open: usize,
    },
    Server(Clearance),
    Master(Clearance, Fields),
}

impl Process {
    /// Starts a call if it is an order that needs the fence.
    pub(super) fn begin_order(&mut self, id: u64, until: Time, call: &Call) -> Option<()> {
        let (server, master, is_emptied) = match call {
            Call::Follow { server, master, .. } => (server, master.clone(), false),
            Call::Server { server, call, .. } => match call {
                dashboard::ServerCall::Demote(master, _) => (server, Some(master.clone()), false),
                dashboard::ServerCall::Empty => (server, None, true),
                _ => return None,
            },
            _ => return None,
        };
        let call = match &master {
            Some(master) => ServerCall::Replicate(master.parse().ok()?),
            None if is_emptied => ServerCall::Empty,
            None => ServerCall::Follow(None),
        };
        self.begin_fenced(id, until, server, master, call)
    }

    /// Starts an order, which is repeated after an objection until `until`.
    pub(super) fn begin_fenced(
        &mut self,
        id: u64,
        until: Time,
        server: &str,
        master: Option<String>,
        call: ServerCall,
    ) -> Option<()> {
        let order = Pending {
            group: orders::guarded_group(&self.machine.view()?.cluster, server)?,
            server: Server::of(server)?,
            call,
            master,
            until,
            marked: None,
            step: Step::Mark,
        };
        self.ask_server(id, order.server, ServerCall::Mark);
        self.orders.insert(id, order);
        Some(())
    }

    /// Continues an order, and returns its result if it is given up.
    pub(super) fn continue_order(&mut self, now: Time, id: u64, answer: Answer) -> Option<Input> {
        let mut order = self.orders.remove(&id)?;
        if self.advance_order(id, &mut order, answer).is_none() {
            if let Some(conn) = order.marked.take() {
                self.ask_server(id, order.server, ServerCall::Close(conn));
            }
            self.routes.cancel(id);
            if now >= order.until {
                let answer = dashboard::Answer::Done(Err("the order is not cleared".to_owned()));
                return Some(Input::Answered { id, answer });
            }
            self.routes.ask(Route::Order { id }, RETRY, Body::Pause);
        }
        self.orders.insert(id, order);
        None
    }

    /// Takes the next step. Returns `None` if the order must start again.
    fn advance_order(&mut self, id: u64, order: &mut Pending, answer: Answer) -> Option<()> {
        let step = std::mem::take(&mut order.step);
        let cluster = self.machine.view()?.cluster.clone();
        let addr = order.server.addr();
        let kind = match order.call {
            ServerCall::Relax => Order::Relax,
            _ => Order::of(&cluster, &addr.to_string(), order.master.as_deref())?,
        };
        order.step = match (step, answer) {
            (Step::Retry, _) => {
                self.ask_server(id, order.server, ServerCall::Mark);
                Step::Mark
            }
            (Step::Mark, Answer::Server(ServerAnswer::Marked(conn))) => {
                order.marked = Some(conn);
                let question = SentinelCommand::Promise(monitor_name(PRODUCT, order.group));
                for sentinel in &cluster.sentinel().servers {
                    let body = Body::Sentinel(sentinel.clone(), question.clone());
                    self.routes.ask(Route::Order { id }, ANSWER_MAX, body);
                }
                let (replies, open) = (Vec::new(), cluster.sentinel().servers.len());
                Step::Promises { replies, open }
            }
            (Step::Promises { mut replies, open }, answer) => {
                replies.extend(reply(answer, order.server));
                if let Some(clearance) = orders::clear(&cluster, order.group, &replies) {
                    self.routes.cancel(id);
                    self.ask_server(id, order.server, ServerCall::Report);
                    Step::Server(clearance)
                } else {
                    let open = Some(open - 1).filter(|it| *it > 0)?;
                    Step::Promises { replies, open }
                }
            }
            (Step::Server(clearance), Answer::Server(ServerAnswer::Described(own, _))) => {
                if !clearance.needs_master(kind) {
                    clearance.check(kind, report(&own), None).ok()?;
                    return self.send_order(id, order);
                }
                let master = Server::of(cluster.master(order.group))?;
                self.ask_server(id, master, ServerCall::Report);
                Step::Master(clearance, own)
            }
            (Step::Master(clearance, own), Answer::Server(ServerAnswer::Described(master, _))) => {
                let master = Some(report(&master));
                clearance.check(kind, report(&own), master).ok()?;
                return self.send_order(id, order);
            }
            _ => return None,
        };
        Some(())
    }

    fn send_order(&mut self, id: u64, order: &Pending) -> Option<()> {
        let call = ServerCall::Fenced(order.marked?, Box::new(order.call.clone()));
        let (to, kind) = (order.server, Kind::Order);
        let route = Route::Dashboard { id, kind };
        self.routes
            .ask(route, ANSWER_MAX, Body::Server { to, call });
        Some(())
    }

    fn ask_server(&mut self, id: u64, to: Server, call: ServerCall) {
        let body = Body::Server { to, call };
        self.routes.ask(Route::Order { id }, ANSWER_MAX, body);
    }
}

fn reply(answer: Answer, server: Server) -> Option<Reply> {
    match answer {
        Answer::Promised {
            promise,
            epoch,
            master,
            set,
        } => Some(Reply::new(promise, epoch, set, master == server.addr())),
        Answer::Refused => Some(Reply::UNMONITORED),
        _ => None,
    }
}

fn report(fields: &Fields) -> Report<'_> {
    Report::read(|name| fields.get(name).map(String::as_str))
}
