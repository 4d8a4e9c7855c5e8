//! The event loop: one task that owns the machine and executes its effects.
//!
//! The loop waits only for its next event. Connections, disk, scripts and clients are tasks that
//! communicate with it over bounded queues. If several are ready, links come first, because down
//! detection depends on them, and clients last.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_core::time::Time;
use codis_runtime::signals::{self, SIGHUP, Signals};
use codis_sentinel_proto::hello::Hello;
use codis_sentinel_proto::ids::LinkId;
use codis_sentinel_proto::{Input, Machine, Reply};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::checkpoints::Checkpoints;
use crate::conf::Globals;
use crate::conf::rewrite::Written;
use crate::history::History;
use crate::infos::Infos;
use crate::links::connect::Source;
use crate::links::tls_log::{self, TlsLog};
use crate::links::{self, Links};
use crate::log::{Level, Log};
use crate::port::commands::acl::change;
use crate::port::commands::{self, Context, Outcome, Standing};
use crate::port::{Answer, Call, Request, Shared};
use crate::process::Process;
use crate::pubsub::{Hub, SessionId};
use crate::scripts::{self, Scripts};
use crate::simulate::Simulated;
use crate::state::{Persisted, Writer};
use crate::supervisor::Supervisor;
use codis_runtime::resolver::{self, Resolver};
use codis_runtime::tls::Tls;
use codis_sentinel_proto::epochs;

mod deferred;
mod effects;
mod metrics;
pub(crate) mod probes;
mod shutdown;
mod waits;

use deferred::DeferredFailover;
use waits::Waits;

/// The most events of one source that are handled in a row, before other sources are polled.
const EVENTS_IN_A_ROW: usize = 64;

/// Why the loop ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// A signal or a client requested it.
    Orderly,
    /// A simulated failure.
    Simulated,
}

/// The components of the loop.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Parts {
    /// The origin of the machine's clock.
    pub origin: Instant,
    pub machine: Machine,
    /// The settings that apply to no particular master.
    pub globals: Globals,
    /// The other contents of the file.
    pub written: Written,
    /// Signals to the process.
    pub signals: Signals,
    /// The local address of links.
    pub source: Option<Source>,
    /// The encryption of links.
    pub tls: Arc<Tls>,
    /// Writes the state.
    pub writer: Writer,
    /// The last failovers.
    pub history: History,
    pub checkpoints: Checkpoints,
    /// The results of state writes.
    pub persisted: mpsc::Receiver<Persisted>,
    /// Resolves host names.
    pub resolver: Resolver,
    /// The resolver's answers.
    pub names: mpsc::Receiver<resolver::Answer>,
    /// The state that sessions share.
    pub shared: Arc<Shared>,
    /// Calls from sessions.
    pub calls: mpsc::Receiver<Call>,
    /// Facts about the process.
    pub process: Process,
    /// The supervisor to notify of the shutdown.
    pub supervisor: Option<Supervisor>,
    pub log: Log,
}

/// The state of the event loop.
#[derive(Debug)]
pub(crate) struct Node {
    origin: Instant,
    machine: Machine,
    globals: Globals,
    written: Written,
    source: Option<Source>,
    tls: Arc<Tls>,
    tls_log: TlsLog,
    writer: Writer,
    history: History,
    checkpoints: Checkpoints,
    resolver: Resolver,
    shared: Arc<Shared>,
    process: Process,
    log: Log,
    links: Links,
    requested: BTreeMap<LinkId, probes::Requested>,
    infos: Infos,
    hub: Hub,
    standing: BTreeMap<SessionId, Standing>,
    scripts: Scripts,
    waits: Waits,
    deferred: Vec<DeferredFailover>,
    simulated: Simulated,
    tilt_since: Option<Time>,
    tilts: u64,
    /// Events published, by name.
    events: BTreeMap<&'static str, u64>,
    /// Writes of the state that failed.
    persist_failures: u64,
    /// Why the last write of the state failed.
    disk_error: Option<String>,
    end: Option<End>,
}

/// The sources of events.
#[derive(Debug)]
struct Inlets {
    signals: Signals,
    links: mpsc::Receiver<links::Report>,
    persisted: mpsc::Receiver<Persisted>,
    names: mpsc::Receiver<resolver::Answer>,
    scripts: mpsc::Receiver<scripts::Report>,
    calls: mpsc::Receiver<Call>,
    probes: mpsc::Receiver<tokio::sync::oneshot::Sender<probes::Targets>>,
}

/// Runs until shutdown.
pub(crate) async fn run(parts: Parts) -> End {
    let (links, link_reports) = Links::new();
    let (scripts, script_reports) = Scripts::new();
    let (prober, probes) = mpsc::channel(1);
    tokio::spawn(probes::run(prober));
    let mut inlets = Inlets {
        probes,
        signals: parts.signals,
        links: link_reports,
        persisted: parts.persisted,
        names: parts.names,
        scripts: script_reports,
        calls: parts.calls,
    };
    let mut node = Node {
        origin: parts.origin,
        machine: parts.machine,
        globals: parts.globals,
        written: parts.written,
        source: parts.source,
        tls_log: TlsLog::new(parts.log.clone()),
        tls: parts.tls,
        writer: parts.writer,
        history: parts.history,
        checkpoints: parts.checkpoints,
        resolver: parts.resolver,
        shared: parts.shared,
        process: parts.process,
        log: parts.log,
        links,
        requested: BTreeMap::new(),
        infos: Infos::default(),
        hub: Hub::default(),
        standing: BTreeMap::new(),
        scripts,
        waits: Waits::default(),
        deferred: Vec::new(),
        simulated: Simulated::default(),
        tilt_since: None,
        tilts: 0,
        events: BTreeMap::new(),
        persist_failures: 0,
        disk_error: None,
        end: None,
    };
    let end = node.serve(&mut inlets).await;
    if end == End::Orderly {
        if let Some(Err(error)) = parts.supervisor.map(Supervisor::stopping) {
            let text = format!("Cannot notify the supervisor of the shutdown: {error}");
            node.log.warning(&text);
        }
        node.finish(&mut inlets.persisted).await;
        node.history.close().await;
    }
    end
}

impl Node {
    async fn serve(&mut self, inlets: &mut Inlets) -> End {
        // A new timer would wake the runtime with a system call. A later deadline does not.
        let mut timer = std::pin::pin!(tokio::time::sleep_until(self.next_wake()));
        loop {
            let wall = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
            self.machine.set_wall_clock(self.now(), wall);
            self.execute_effects();
            self.take_deferred();
            self.checkpoints.save(&self.machine).await;
            for event in self.scripts.advance() {
                self.emit_event(&event);
            }
            if let Some(end) = self.end {
                return end;
            }
            timer.as_mut().reset(self.next_wake());
            tokio::select! {
                biased;
                signal = inlets.signals.next() => match signal {
                    SIGHUP => self.handle_sighup(),
                    other => self.stop(signals::name(other)),
                },
                Some(report) = inlets.links.recv() => {
                    self.link_reported(report);
                    for _ in 1..EVENTS_IN_A_ROW {
                        // An effect may close the connection of the next report.
                        self.execute_effects();
                        let Ok(report) = inlets.links.try_recv() else { break };
                        self.link_reported(report);
                    }
                }
                Some(done) = inlets.persisted.recv() => self.persisted(done),
                Some(answer) = inlets.names.recv() => self.resolved(answer),
                Some(report) = inlets.scripts.recv() => {
                    for event in self.scripts.handle(report) {
                        self.emit_event(&event);
                    }
                }
                () = &mut timer => {}
                Some(answer) = inlets.probes.recv() => drop(answer.send(self.probe_targets())),
                Some(call) = inlets.calls.recv() => {
                    self.called(call);
                    for _ in 1..EVENTS_IN_A_ROW {
                        let Ok(call) = inlets.calls.try_recv() else { break };
                        self.called(call);
                    }
                }
            }
            self.round_timers();
        }
    }

    /// Returns the current time on the machine's clock.
    fn now(&self) -> Time {
        Time::from_origin(self.origin.elapsed())
    }

    /// Returns the next deadline.
    fn next_wake(&self) -> Instant {
        const FAR: std::time::Duration = std::time::Duration::from_secs(3600);
        let at = |time: Time| self.origin.checked_add(time.since_origin());
        let machine = self.machine.poll_timeout().and_then(at);
        let deferred = self.deferred_until().and_then(at);
        let wakes = machine
            .into_iter()
            .chain(deferred)
            .chain(self.scripts.next_due());
        wakes.min().unwrap_or_else(|| Instant::now() + FAR)
    }

    fn round_timers(&mut self) {
        let now = self.now();
        if self.machine.poll_timeout().is_some_and(|due| due <= now) {
            self.machine.handle_timeout(now);
        }
    }

    /// Handles SIGHUP: reopens the log and reloads the certificates.
    fn handle_sighup(&self) {
        self.log.reopen();
        if !self.tls.is_used() {
            return;
        }
        tls_log::reloaded(&self.log, self.tls.reload().as_ref().copied());
    }

    fn stop(&mut self, cause: &str) {
        self.log
            .warning(&format!("Received {cause}, scheduling shutdown..."));
        self.end = Some(End::Orderly);
    }

    fn link_reported(&mut self, report: links::Report) {
        if let Some(text) = self.links.refused_subscription(&report) {
            self.log.warning(&text);
        }
        if let Some((link, id, response)) = report.response() {
            return self.machine.handle_response(self.now(), link, id, response);
        }
        let Some(input) = self.links.input(report) else {
            return;
        };
        let now = self.now();
        if let Input::Reply {
            link,
            reply: Reply::Info(Some(info)),
            ..
        } = &input
        {
            self.keep_info(*link, now, &Arc::clone(info));
        }
        match input {
            Input::Hello(hello) => self.handle_hello(now, hello),
            input => self.machine.handle_input(now, input),
        }
    }

    /// Passes a hello to the machine, unless its epochs are implausible.
    fn handle_hello(&mut self, now: Time, hello: Hello) {
        if !self.accepts_hosts_of(&hello) {
            return;
        }
        let seen = self.machine.current_epoch();
        let told = [hello.current_epoch, hello.config_epoch];
        if told.iter().all(|epoch| epochs::is_plausible(*epoch, seen)) {
            self.machine.handle_input(now, Input::Hello(hello));
        } else {
            let text = format!("Ignored a hello with an impossible epoch: {hello}");
            self.log.write(Level::Verbose, &text);
        }
    }

    /// Returns false if a hello has a name that the state file could not hold.
    fn accepts_hosts_of(&self, hello: &Hello) -> bool {
        let members = hello.set.iter().flat_map(|set| &set.members);
        let mut hosts = members
            .map(|it| it.addr.host())
            .chain([hello.master.host()]);
        let names = self.globals.resolve_hostnames;
        hosts.all(|it| crate::conf::hosts::is_usable(it, names) || self.machine.has_on_record(it))
    }

    fn keep_info(&mut self, link: LinkId, now: Time, info: &Arc<codis_sentinel_proto::info::Info>) {
        if let Some(addr) = self.links.addr_of(link) {
            self.infos.keep(&self.machine.shown(addr), now, info);
        }
    }

    fn persisted(&mut self, done: Persisted) {
        let Persisted { id, result } = done;
        if result.is_err() {
            self.persist_failures += 1;
        }
        let ok = result.is_ok();
        let error = result.err().map(|error| error.to_string());
        // Logged once per cause, not per attempt.
        if let Some(error) = &error
            && self.disk_error.as_ref() != Some(error)
        {
            let text = format!(
                "WARNING: Sentinel was not able to save the new configuration on disk!!!: {error}"
            );
            self.log.warning(&text);
        }
        self.disk_error = error;
        self.waits.persisted(id, ok);
        self.machine
            .handle_input(self.now(), Input::Persisted { id, ok });
    }

    /// Handles a resolver's answer.
    fn resolved(&mut self, answer: resolver::Answer) {
        self.resolver.answered(&answer);
        let resolver::Answer { host, answers, .. } = answer;
        let input = Input::Resolved {
            host: host.clone(),
            answers,
        };
        self.machine.handle_input(self.now(), input);
        self.take_requests(&host);
    }

    /// Executes or refuses the requests that waited for a host name.
    fn take_requests(&mut self, host: &str) {
        let known = self.machine.knows_host(host);
        for request in self.waits.resolved(host) {
            if known {
                self.requested(request);
            } else {
                let error = codis_core::resp::Value::error(commands::NO_SUCH_HOST);
                waits::respond(request.answer, error.into());
            }
        }
    }

    fn called(&mut self, call: Call) {
        match call {
            // A cancelled scrape needs no answer.
            Call::Metrics(answer) => drop(answer.send(self.metrics())),
            Call::Gone(session) => {
                self.hub.forget(session);
                self.standing.remove(&session);
            }
            Call::Request(request) => self.requested(request),
            Call::Users {
                session,
                users,
                answer,
            } => {
                let closing = change::replace(&self.shared, &self.hub, session, users);
                let reply = codis_core::resp::Value::ok().into();
                waits::respond(answer, Answer { closing, ..reply });
            }
        }
    }

    fn requested(&mut self, request: Request) {
        self.execute_request(request, false);
    }

    /// Executes a request. `is_retry` is true if it was deferred until the servers sent fresh INFO.
    fn execute_request(&mut self, request: Request, is_retry: bool) {
        let now = self.now();
        let mut context = Context {
            now,
            machine: &mut self.machine,
            globals: &mut self.globals,
            server: &mut self.written.server,
            hub: &mut self.hub,
            standing: &mut self.standing,
            scripts: &mut self.scripts,
            infos: &self.infos,
            history: &self.history,
            simulated: &mut self.simulated,
            shared: &self.shared,
            process: &self.process,
            tilt_since: self.tilt_since,
            tilts: self.tilts,
            is_retry,
        };
        let outcome = commands::run(&mut context, &request);
        self.conclude(now, outcome, request);
        // One client's effects are executed before the next client's request.
        self.execute_effects();
    }

    fn conclude(&mut self, now: Time, outcome: Outcome, request: Request) {
        let Request { answer, .. } = request;
        match outcome {
            Outcome::Answer(value) => waits::respond(answer, value),
            Outcome::Durable(value) => {
                self.refresh_renames();
                let id = self.machine.last_persist();
                self.waits.until_persisted(id, value, answer);
            }
            Outcome::Asked {
                master,
                epoch,
                candidate,
            } => {
                let request = self.waits.until_answered(answer);
                let input = Input::Asked {
                    request,
                    master,
                    epoch,
                    candidate,
                };
                self.machine.handle_input(now, input);
            }
            Outcome::Hello(hello) => {
                waits::respond(answer, codis_core::resp::Value::Integer(1).into());
                if let Some(hello) = hello {
                    self.handle_hello(now, hello);
                }
            }
            Outcome::Resolve { host } => {
                let request = Request { answer, ..request };
                self.waits.until_resolved(&host, request);
                if !self.resolver.resolve(&host) {
                    self.take_requests(&host);
                }
            }
            Outcome::RefreshInfo { master, to } => {
                self.defer(now, Request { answer, ..request }, master, to);
            }
            Outcome::Shutdown => self.stop("SHUTDOWN"),
        }
    }
}
