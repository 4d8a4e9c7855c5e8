//! The simulated shell of a sentinel: feeds its machine, executes its effects, and crashes where a
//! fault requires it.

use codis_core::addr::Addr;
use codis_core::identity::Announcement;
use codis_sentinel_proto::event::Event;
use codis_sentinel_proto::ids::{CommandId, LinkId, RequestId};
use codis_sentinel_proto::info::Trouble;
use codis_sentinel_proto::{
    CannotTell, Channel, Command, Effect, Input, Opinion, OrderProbe, OrderRefusal, PingReply,
    Reply, WriteProbe,
};

use super::{Happening, Message, Request, Sabotage, World, log};
use crate::check::Rule;
use crate::net::{ConnId, Dir, Packet};

/// More effects than this for one input count as an endless loop.
const EFFECTS_MAX: usize = 10_000;

impl World {
    /// Something reaches a sentinel's process.
    pub(super) fn tell(&mut self, who: usize, message: Message) {
        let process = &mut self.sentinels[who];
        if process.brain.is_none() {
            return;
        }
        if process.stalled {
            process.inbox.push_back(message);
            return;
        }
        self.process(who, message);
    }

    /// The process handles a message.
    pub(super) fn process(&mut self, who: usize, message: Message) {
        match message {
            Message::Opened(id) => {
                let local_ip = self.sentinels[who].addr.host().to_owned();
                if let Some((link, channel)) = self.socket(who, id)
                    && let Some(socket) = self.sentinels[who].links.get_mut(&(link, channel))
                {
                    socket.open = true;
                    self.feed(
                        who,
                        Input::Connected {
                            link,
                            channel,
                            local_ip,
                        },
                    );
                }
            }
            Message::Lost(id, reason) => {
                if let Some((link, channel)) = self.socket(who, id) {
                    self.sentinels[who].links.remove(&(link, channel));
                    self.feed(
                        who,
                        Input::Disconnected {
                            link,
                            channel,
                            reason,
                        },
                    );
                }
            }
            Message::Reply(id, command, mut reply) => {
                if let Some((link, _)) = self.socket(who, id) {
                    self.falsify(&mut reply);
                    self.safety.on_reply(who, command, &reply, self.now);
                    self.judge_reply(who, id, command, &reply);
                    if self.sabotage == Sabotage::Deaf && matches!(reply, Reply::Ping(_)) {
                        return;
                    }
                    self.exaggerate(&mut reply);
                    self.feed(
                        who,
                        Input::Reply {
                            link,
                            command,
                            reply,
                        },
                    );
                }
            }
            Message::PubSub(id, hello) => {
                if let Some((link, _)) = self.socket(who, id) {
                    self.feed(who, Input::PubSubActivity { link });
                    if let Some(hello) = hello
                        && self.sentinels[who].brain.is_some()
                    {
                        self.feed(who, Input::Hello(hello));
                    }
                }
            }
            Message::Checkpoint(id, announced) => self.feed_checkpoint(who, id, announced),
            Message::Acks(id, acks) => self.feed_acks(who, id, acks),
            Message::Command(id, command, body) => self.serve_peer(who, id, command, body),
            Message::Request(id, command, it) => self.serve_request(who, id, command, &it),
            Message::Response(id, command, it) => self.feed_response(who, id, command, it),
            Message::Persisted(id, ok) => self.feed(who, Input::Persisted { id, ok }),
            Message::Letter(envelope) => self.serve_letter(who, envelope),
            Message::Wake => self.wake(who),
        }
    }

    fn feed_checkpoint(&mut self, who: usize, id: ConnId, announced: Announcement) {
        if let Some((link, _)) = self.socket(who, id) {
            self.feed(who, Input::Checkpoint { link, announced });
        }
    }

    fn feed_acks(&mut self, who: usize, id: ConnId, acks: codis_sentinel_proto::TcpAcks) {
        if let Some((link, channel)) = self.socket(who, id) {
            self.feed(
                who,
                Input::HostProbed {
                    link,
                    channel,
                    acks,
                },
            );
        }
    }

    /// Hides that a server refuses writes, as a deliberate defect.
    fn falsify(&self, reply: &mut Reply) {
        if self.sabotage != Sabotage::HideRefusals {
            return;
        }
        match reply {
            Reply::Ping(ping @ PingReply::Misconf) => *ping = PingReply::Pong,
            Reply::WriteProbed(probe) => *probe = WriteProbe::NotNow,
            Reply::Info(Some(info)) => std::sync::Arc::make_mut(info).trouble = Trouble::default(),
            _ => {}
        }
    }

    /// Turns every peer's opinion into "down", as a deliberate defect.
    const fn exaggerate(&self, reply: &mut Reply) {
        if let (Sabotage::Hearsay, Reply::MasterDown(Some(opinion))) = (self.sabotage, reply) {
            opinion.down = true;
        }
    }

    fn judge_reply(&mut self, who: usize, id: ConnId, command: CommandId, reply: &Reply) {
        let local = self.sentinels[who].clock.local(self.now);
        let server = self.conns.get(&id).map(|conn| self.addr_of(conn.server));
        let from = server.cloned();
        self.note_pong(who, id, reply);
        self.judgement
            .on_reply(who, local, command, from.as_ref(), reply);
    }

    /// Handles an event that a sentinel emits.
    pub(super) fn heard_event(&mut self, who: usize, event: &Event) {
        let confirmed = &self.sentinels[who].disk.confirmed;
        self.safety.on_event(self.now, who, event, confirmed);
        self.election_event(event);
        self.accused(who, event);
        self.note_report(event);
        if self.plan.stock[who] {
            self.switched(who, event);
            if matches!(event.name, "+sdown" | "+odown") {
                // Its clock starts at the first PING that goes unanswered, or at its creation.
                return;
            }
        }
        let local = self.sentinels[who].clock.local(self.now);
        let is_ordered = self.safety.is_forced(who);
        let judged = self.judgement.on_event(who, local, event, is_ordered);
        if let Err((rule, text)) = judged {
            self.fail(rule, text);
        }
    }

    /// Returns the link and channel of a connection, if the process still has it.
    pub(super) fn socket(&self, who: usize, id: ConnId) -> Option<(LinkId, Channel)> {
        let conn = self.conns.get(&id);
        let links = &self.sentinels[who].links;
        let key = match conn {
            Some(conn) => (conn.link, conn.channel),
            None => *links.iter().find(|(_, socket)| socket.conn == id)?.0,
        };
        (links.get(&key)?.conn == id).then_some(key)
    }

    /// A peer's command, as a sentinel answers it.
    fn serve_peer(&mut self, who: usize, id: ConnId, command: CommandId, body: Command) {
        let reply = match body {
            Command::Ping => Reply::Ping(PingReply::Pong),
            Command::Info => Reply::Info(None),
            Command::OrderProbe { .. } => {
                Reply::OrderProbed(OrderProbe::Refused(OrderRefusal::Unknown))
            }
            Command::ScriptKill => Reply::ScriptKilled,
            Command::WriteProbe => Reply::WriteProbed(WriteProbe::CannotTell(CannotTell::Other)),
            Command::Reconfigure { .. }
            | Command::ReconfigureSingly { .. }
            | Command::HandOver { .. }
            | Command::AbortHandOver
            | Command::PauseWrites { .. }
            | Command::ResetStats
            | Command::ResumeWrites => Reply::Reconfigured(Err("ERR unknown command".into())),
            Command::Publish(hello) => {
                self.transmit(
                    id,
                    Dir::Down,
                    Packet::Reply(command, Reply::Published(true)),
                );
                return self.feed(who, Input::Hello(hello));
            }
            Command::IsMasterDown {
                master,
                epoch,
                candidate,
            } => {
                if self.sabotage == Sabotage::DropQuestions {
                    let process = &mut self.sentinels[who];
                    process.next_request += 1;
                    let at = self.now;
                    let request = Request {
                        conn: id,
                        command,
                        master,
                        candidate,
                        at,
                    };
                    process
                        .requests
                        .insert(RequestId(process.next_request), request);
                    return;
                }
                return self.ask(who, id, command, master, epoch, candidate);
            }
        };
        self.transmit(id, Dir::Down, Packet::Reply(command, reply));
    }

    fn ask(
        &mut self,
        who: usize,
        conn: ConnId,
        command: CommandId,
        master: Addr,
        epoch: codis_core::epoch::Epoch,
        candidate: Option<codis_sentinel_proto::ids::SentinelId>,
    ) {
        let process = &mut self.sentinels[who];
        process.next_request += 1;
        let request = RequestId(process.next_request);
        let waiting = Request {
            conn,
            command,
            master: master.clone(),
            candidate: candidate.clone(),
            at: self.now,
        };
        process.requests.insert(request, waiting);
        self.feed(
            who,
            Input::Asked {
                request,
                master,
                epoch,
                candidate,
            },
        );
    }

    /// One input for the machine, and all that follows from it.
    pub(super) fn feed(&mut self, who: usize, input: Input) {
        log!(self, "s{} <- {}", who + 1, crate::show::input(&input));
        let process = &mut self.sentinels[who];
        let local = process.clock.local(self.now);
        let Some(brain) = &mut process.brain else {
            return;
        };
        brain.handle_input(local, input);
        self.after_step(who);
    }

    fn wake(&mut self, who: usize) {
        let process = &mut self.sentinels[who];
        let local = process.clock.local(self.now);
        let Some(brain) = &mut process.brain else {
            return;
        };
        if brain.poll_timeout().is_none_or(|due| due > local) {
            return self.after_step(who);
        }
        log!(self, "s{} handles its timeout", who + 1);
        brain.handle_timeout(local);
        if let Some(due) = brain.poll_timeout().filter(|due| *due <= local) {
            let text = format!(
                "s{}: poll_timeout {due:?} after handle_timeout {local:?}",
                who + 1
            );
            self.fail(Rule::Contract, text);
        }
        self.after_step(who);
    }

    /// Executes the effects, checks the machine, and schedules its next timeout.
    pub(super) fn after_step(&mut self, who: usize) {
        for count in 0.. {
            let process = &mut self.sentinels[who];
            let Some(brain) = &mut process.brain else {
                return;
            };
            let held = process.held.take();
            let Some(effect) = held.or_else(|| brain.poll_effect()) else {
                break;
            };
            if count > EFFECTS_MAX {
                return self.fail(Rule::Contract, format!("s{} never stops", who + 1));
            }
            if self.delays(who, &effect) {
                self.sentinels[who].held = Some(effect);
                return;
            }
            if self.stops_before(who, &effect) {
                self.sentinels[who].held = Some(effect);
                return;
            }
            let dies = self.crash_due(who, &effect);
            if dies != Some(false) {
                self.obey(who, effect);
            }
            if dies.is_some() {
                return self.crash_as_planned(who);
            }
            if self.sentinels[who].stalled {
                // The remaining effects wait until the process resumes.
                return;
            }
        }
        let process = &self.sentinels[who];
        let Some(brain) = &process.brain else {
            return;
        };
        self.safety.after_step(self.now, who, brain);
        let wanted = brain
            .poll_timeout()
            .map(|due| process.clock.global(due).max(self.now));
        let Some(wanted) = wanted else { return };
        if process.wake.is_none_or(|at| wanted < at) {
            let late = self.shell_rng.micros(0..300);
            self.sentinels[who].wake = Some(wanted);
            self.queue
                .push(wanted + late, Happening::Wake { who, wanted });
        }
    }

    fn obey(&mut self, who: usize, effect: Effect) {
        log!(self, "s{} -> {}", who + 1, crate::show::effect(&effect));
        self.safety.on_effect(self.now, who, &effect);
        self.follow_masters(&effect);
        self.follow_sets(&effect);
        match effect {
            Effect::Connect {
                link,
                channel,
                addr,
                auth: _,
            } => {
                if self.sentinels[who].links.contains_key(&(link, channel)) {
                    let text = format!("s{} opens {link:?} {channel:?} twice", who + 1);
                    return self.fail(Rule::Contract, text);
                }
                self.open(who, link, channel, &addr);
            }
            Effect::Request { link, id, request } => self.send_fence(who, link, id, request),
            Effect::Disconnect { link, channel } => {
                if let Some(socket) = self.sentinels[who].links.remove(&(link, channel)) {
                    self.client_closes(socket.conn);
                }
            }
            Effect::ProbeHost { link, channel } => {
                if let Some(socket) = self.sentinels[who].links.get(&(link, channel)) {
                    self.queue.push(self.now, Happening::ProbeHost(socket.conn));
                }
            }
            Effect::Send { link, id, command } => self.send(who, link, id, command),
            Effect::Persist { id, snapshot } => {
                if id <= self.sentinels[who].last_persist {
                    let text = format!("s{}: {id:?} does not increase", who + 1);
                    return self.fail(Rule::Contract, text);
                }
                self.sentinels[who].last_persist = id;
                if self.plan.stock[who] {
                    return self.write_on_the_loop(who, id, *snapshot);
                }
                if self.sabotage == Sabotage::LyingDisk {
                    let lie = Happening::Lie {
                        who,
                        life: self.sentinels[who].life,
                        id,
                    };
                    self.queue.push(self.now, lie);
                }
                if self.sentinels[who].disk.order(id, *snapshot) {
                    self.start_write(who);
                }
            }
            Effect::Answer { request, opinion } => self.answer(who, request, opinion),
            Effect::Event(event) => self.heard_event(who, &event),
            Effect::Topology(topology) => {
                self.publish_topology(who, &topology);
                self.published(who, &topology);
            }
            // The simulation has no host names to resolve.
            Effect::Failover { .. } | Effect::ReconfigScript(_) | Effect::Resolve { .. } => {}
        }
    }

    fn send(&mut self, who: usize, link: LinkId, id: CommandId, command: Command) {
        let process = &mut self.sentinels[who];
        let socket = process
            .links
            .get(&(link, command.channel()))
            .filter(|socket| socket.open);
        let Some(socket) = socket.copied() else {
            let text = format!(
                "s{} sends {command:?} on {link:?}, which is not open",
                who + 1
            );
            return self.fail(Rule::Contract, text);
        };
        if !process.sent.insert(id) {
            return self.fail(Rule::Contract, format!("s{} uses {id:?} twice", who + 1));
        }
        let target = self.conns.get(&socket.conn).map(|conn| conn.server);
        if let (Command::Reconfigure { follow }, Some(host)) = (&command, target) {
            let addr = self.addr_of(host).clone();
            self.safety.on_order(self.now, who, &addr, follow.as_ref());
            if self.sabotage == Sabotage::DropOrders {
                return;
            }
        }
        if let (Command::IsMasterDown { master, .. }, Some(host)) = (&command, target) {
            self.safety.on_question(who, host, id, master);
        }
        if let (Command::Ping, Some(host)) = (&command, target) {
            let addr = self.addr_of(host).clone();
            self.judgement.on_ping(who, id, &addr);
            if self.sabotage == Sabotage::DropPings && self.is_promoted(host) {
                return;
            }
        }
        if matches!(command, Command::Reconfigure { follow: None })
            && let Some(brain) = &self.sentinels[who].brain
            && let Some(marker) = brain.ours().and_then(|it| it.marker_behind(link))
        {
            self.links.markers.insert((socket.conn, id), marker);
        }
        self.transmit(socket.conn, Dir::Up, Packet::Command(id, command));
    }

    fn answer(&mut self, who: usize, request: RequestId, opinion: Option<Opinion>) {
        let Some(asked) = self.sentinels[who].requests.remove(&request) else {
            let text = format!("s{} answers {request:?}, which is not open", who + 1);
            return self.fail(Rule::Contract, text);
        };
        let mut opinion = opinion;
        if let (Sabotage::YesMan, Some(said), Some(asker)) =
            (self.sabotage, &mut opinion, &asked.candidate)
        {
            said.leader = Some(asker.clone());
        }
        if let (Sabotage::Mute, Some(said)) = (self.sabotage, &mut opinion) {
            said.leader = None;
        }
        if let Some(said) = &opinion {
            let confirmed = &self.sentinels[who].disk.confirmed;
            self.safety
                .on_answer(self.now, who, &asked.master, said, confirmed);
        }
        let reply = Reply::MasterDown(opinion);
        self.transmit(asked.conn, Dir::Down, Packet::Reply(asked.command, reply));
    }
}
