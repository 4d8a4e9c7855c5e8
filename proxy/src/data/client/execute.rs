//! Carries out the [`Action`] that the command layer returns for a request.
//!
//! A request leaves the buffer only after it is admitted. One that has to wait stays there, and is
//! interpreted again when the session is woken.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use codis_core::api::ClientInfo;
use codis_core::command::Access;
use codis_core::resp::Protocol;
use codis_core::slot::SlotId;

use super::inbox::Inbox;
use super::io::{Input, Io};
use crate::data::commands::{self, Action, Call, ClientState, Destination, Environment};
use crate::data::jobs::Job;
use crate::data::pubsub::Publish;
use crate::data::reply::{self, Outcome, Reply, ReplyChange};
use crate::data::request::raw::Raw;
use crate::data::request::{Caller, Lane, Origin, Request};
use crate::data::routing::broadcast::Recipients;
use crate::data::routing::dispatch::{Head, Rejection};
use crate::data::routing::split::command::SplitCommand;
use crate::data::routing::split::{Kind, Split};
use crate::data::routing::together::Together;
use crate::data::shared::Shared;
use crate::data::shared::users::{Account, Identity};
use crate::data::stats::census;
use crate::route::Table;

impl Io {
    /// Executes the scanned request of `len` bytes. Returns false if it has to wait.
    pub(crate) fn execute(&mut self, client: &mut ClientState, len: usize) -> bool {
        if self.job.is_some() && !self.finish_job(client) {
            return false;
        }
        if self.scanner.args().is_empty() {
            return self.execute_unnamed(client, len);
        }
        if self.shared().pause.may_last()
            && let Some(is_answered) = self.meet_pause(client)
        {
            return is_answered;
        }
        if self.width != self.router.backends.companions.width() {
            self.change_companion();
        }
        let (command, action) = commands::interpret(Call {
            bytes: &self.buf,
            places: self.scanner.args(),
            client,
            pins: &self.router.backends.table.borrow().pins,
            env: self,
        });
        let is_monitored = self.shared().recording.is_on();
        let monitored = is_monitored.then(|| self.monitored(client, &action));
        let (db, lane) = (client.db, self.lane_of(client));
        let head = |access| Head {
            len,
            access,
            db,
            lane,
        };
        let sent = match action {
            Action::Forward(access, slot) => self.forward(command, head(access), slot),
            Action::Send(access, destination) => self.send(command, head(access), destination),
            Action::Reply(reply, outcome) => {
                self.session.identify(client.name.clone(), client.protocol);
                self.answer(command, len, reply, outcome);
                Ok(())
            }
            Action::Run(job) => {
                self.start_job(command, head(Access::Write), job);
                Ok(())
            }
            Action::Wait => return false,
            Action::Close(reply) => {
                self.session.keep_interest();
                self.close(command, reply);
                Ok(())
            }
            Action::RejectHttp => {
                self.reject_http();
                Ok(())
            }
        };
        match sent {
            Ok(()) => {}
            Err(Rejection::NoRoom) => return false,
            Err(Rejection::Reply(reply, outcome)) => self.answer(command, len, reply, outcome),
        }
        if let Some(Some(request)) = monitored {
            self.shared().recording.add(*request);
        }
        true
    }

    const fn lane_of(&self, client: &ClientState) -> Lane {
        Lane {
            number: self.lane,
            companion: self.companion,
            protocol: client.protocol,
            is_no_touch: client.is_no_touch,
        }
    }

    #[cold]
    fn change_companion(&mut self) {
        let backends = &self.router.backends;
        if let Some(companion) = backends.assign_companion(&self.session, self.companion) {
            (self.companion, self.width) = (companion, backends.companions.width());
        }
    }

    #[inline(never)]
    fn start_job(&mut self, command: u16, head: Head, job: Job) {
        debug_assert!(self.session.is_answered(), "a job is a barrier");
        // A copy, since the job may run for long and must not keep the read buffer.
        let raw = self.encode_args();
        self.buf.advance(head.len);
        let caller = self.open(command, head);
        self.job = Some(job.start(self.router.clone(), caller, (head.db, head.lane), raw));
    }

    /// Applies the changes of the last job. Returns false if it is still running.
    #[cold]
    fn finish_job(&mut self, client: &mut ClientState) -> bool {
        let Some(changes) = self.job.take_if(|_| self.session.is_answered()) else {
            return false;
        };
        client.db = changes.db.get().unwrap_or(client.db);
        client.is_no_touch |= changes.stops_touching.get();
        client
            .writes
            .since
            .take_if(|_| changes.forgets_writes.get());
        true
    }

    /// Skips an empty line, or executes an inline command with quotes as a multi-bulk.
    #[cold]
    fn execute_unnamed(&mut self, client: &mut ClientState, len: usize) -> bool {
        let Some(unquoted) = self.scanner.unquoted(&self.buf[..len]) else {
            self.session.mutes_next();
            self.buf.advance(len);
            return true;
        };
        let rest = std::mem::replace(&mut self.buf, Inbox::from(BytesMut::from(&unquoted[..])));
        self.scanner.reset();
        let scanned = self.scanner.scan(&self.buf);
        let is_executed = matches!(scanned, Ok(Some(len)) if self.execute(client, len));
        self.buf = rest;
        if is_executed {
            self.buf.advance(len);
        } else {
            // It is scanned again when there is room.
            self.scanner.reset();
        }
        is_executed
    }

    /// Removes the request from the buffer and answers it.
    fn answer(&mut self, command: u16, len: usize, reply: Bytes, outcome: Outcome) {
        let local = &self.router.local;
        // The session counts the errors of the other outcomes.
        if outcome == Outcome::Answered {
            local.shared.own_counts.note_reply(&reply);
        }
        let logged = local.is_slow(0).then(|| self.encode_args());
        self.buf.advance(len);
        // Its bytes count although it keeps none: they share a buffer with waiting requests.
        let place = self.session.open(command, len);
        let took = self.session.complete(place, Reply::Shared(reply), outcome);
        if let Some(raw) = logged {
            self.session.note_time(took, local.now(), &raw, "");
        }
    }

    pub(super) fn close(&mut self, command: u16, reply: Bytes) {
        let place = self.session.open(command, 0);
        self.input = Input::Refused;
        self.session.complete_last(place, Reply::Shared(reply));
    }

    #[cold]
    fn reject_http(&mut self) {
        if self.shared().browsers.is_due() {
            tracing::warn!(
                client = self.session.peer(),
                "HTTP request (POST or Host:) on the port for Redis clients: possible attack \
                 through a browser, connection closed"
            );
        }
        self.input = Input::Refused;
        self.buf.clear();
        self.session.kill();
        self.session.wants_more();
    }

    /// Takes the next place in the session's ring.
    #[inline]
    fn open(&self, command: u16, head: Head) -> Caller {
        Caller {
            place: self.session.open(command, head.len),
            session: self.session.clone(),
        }
    }

    #[inline]
    fn request(&self, head: Head, raw: Raw, origin: Origin, slot: Option<SlotId>) -> Request {
        let local = &self.router.local;
        Request {
            raw,
            origin,
            ticket: local.next_ticket(),
            since: local.now(),
            slot,
            db: head.db,
            lane: head.lane,
            access: head.access,
            attempts: 0,
            resent_to: None,
            is_patient: true,
        }
    }

    #[inline(always)]
    fn forward(&mut self, command: u16, head: Head, slot: SlotId) -> Result<(), Rejection> {
        let conn = self.router.admit(&self.session, head, slot)?;
        let raw = self.take_raw(head.len);
        let origin = Origin::Client(self.open(command, head));
        let request = self.request(head, raw, origin, Some(slot));
        match conn {
            Some(conn) => conn.push(&self.router.backends, request),
            None => self.router.dispatch(request),
        }
        Ok(())
    }

    #[inline(never)]
    fn send(&mut self, command: u16, head: Head, to: Destination) -> Result<(), Rejection> {
        match to {
            Destination::Split(kind) => self.send_split(command, head, kind),
            Destination::Together(slots) => self.send_together(command, head, slots),
            Destination::Publish(slot) => self.publish(command, head, slot),
            Destination::AnyMaster => {
                self.forward(command, head, self.router.slot_of_any_master(head))
            }
            Destination::AllMasters(script, text) => {
                let recipients = Recipients::admit(&self.router, &self.session, head, script)?;
                let raw = self.take_raw(head.len);
                let request = self.request(head, raw, Origin::Internal(None), None);
                recipients.send(&self.router, self.open(command, head), &request, text);
                Ok(())
            }
            Destination::Server(backend, raw) => {
                let conn = self.router.admit_at(&self.session, head, backend)?;
                self.buf.advance(head.len);
                let origin = Origin::Client(self.open(command, head));
                conn.push(
                    &self.router.backends,
                    self.request(head, raw.into(), origin, None),
                );
                Ok(())
            }
        }
    }

    /// A message must not overtake the writes that it announces, so it waits for earlier requests,
    /// unless they take the same connection or are messages too.
    fn publish(&mut self, command: u16, head: Head, slot: SlotId) -> Result<(), Rejection> {
        let is_pinned = self.router.backends.table.borrow().pins.slot(head.db) == Some(slot);
        let follows_message = self.session.next_place() == self.after_publish;
        if !(is_pinned || follows_message || self.session.is_answered()) {
            return Err(Rejection::NoRoom);
        }
        self.router.admit(&self.session, head, slot)?;
        let raw = self.take_raw(head.len);
        let publish = Publish {
            router: self.router.clone(),
            caller: self.open(command, head),
            writes_sent: 0.into(),
            slot,
        };
        self.after_publish = self.session.next_place();
        let origin = Origin::Composite(Rc::new(publish), 0);
        self.router
            .dispatch(self.request(head, raw, origin, Some(slot)));
        Ok(())
    }

    fn send_split(&mut self, command: u16, head: Head, kind: Kind) -> Result<(), Rejection> {
        let first = self.args().nth(1).unwrap_or_default();
        let words = kind.words(self.scanner.args().len(), first);
        let keys = self.args().take(words.end).skip(words.start);
        let keys = keys.step_by(kind.stride());
        SplitCommand::admit(&self.router, &self.session, head, keys.map(SlotId::of_key))?;
        let raw = self.take_raw(head.len);
        let split = if self.scanner.is_verbatim() {
            Split::new(kind, raw.to_bytes(), self.scanner.args())
        } else {
            Split::parse(kind, raw.to_bytes())
        };
        let origin = SplitCommand::origin(self.router.clone(), self.open(command, head), split);
        self.router.dispatch(self.request(head, raw, origin, None));
        Ok(())
    }

    fn send_together(
        &mut self,
        command: u16,
        head: Head,
        slots: Vec<SlotId>,
    ) -> Result<(), Rejection> {
        Together::admit(&self.router, &self.session, head, &slots)?;
        // On one group, `codis-admin db check` reports such requests.
        let table = self.router.backends.table.borrow();
        let is_sharded = table.masters.iter().filter(|it| **it).nth(1).is_some();
        drop(table);
        if is_sharded && self.shared().crossing.is_due() {
            let name = String::from_utf8_lossy(self.args().next().unwrap_or_default());
            tracing::warn!(
                command = &*name,
                client = self.session.peer(),
                "request with keys in several slots: once they are on several groups, it is \
                 refused or limited in size, so {}",
                reply::CROSS_GROUP_REMEDY
            );
        }
        self.router.local.counters().crossing.add(1);
        let raw = self.take_raw(head.len);
        let origin = Together::origin(self.router.clone(), self.open(command, head), slots);
        self.router.dispatch(self.request(head, raw, origin, None));
        Ok(())
    }
}

impl Environment for Io {
    fn shared(&self) -> &Shared {
        &self.router.local.shared
    }

    fn table(&self) -> Arc<Table> {
        self.router.backends.table.borrow().clone()
    }

    fn client_id(&self) -> u64 {
        self.session.id
    }

    fn connection(&self) -> ClientInfo {
        let session = &self.session;
        let seconds_since = |time| self.router.local.now().saturating_sub(time) / 1_000_000;
        let (tot_cmds, tot_net_out) = session.totals();
        let identity = session.identity();
        let user = identity.as_ref().map(|it| it.account.user.name());
        let laddr = self.stream.local_addr().map(|it| it.to_string());
        let is_blocked = self.job.is_some() && !session.is_answered() && session.is_listening();
        ClientInfo {
            id: session.id,
            addr: session.peer(),
            laddr: laddr.unwrap_or_default(),
            age: seconds_since(self.connected_at),
            idle: seconds_since(session.read_at.get()),
            flags: if is_blocked { "b" } else { "" }.to_owned(),
            qbuf: self.buf.len(),
            qbuf_free: self.buf.capacity() - self.buf.len(),
            omem: session.unread(),
            tot_mem: self.buf.capacity() + size_of::<Self>() + session.buffered(),
            user: user.unwrap_or(codis_acl::DEFAULT).to_owned(),
            tot_net_in: self.bytes_in,
            tot_net_out,
            tot_cmds,
            ..ClientInfo::default()
        }
    }

    fn identity(&self) -> Option<Rc<Identity>> {
        self.session.identity()
    }

    fn log_in(&self, account: Option<Arc<Account>>) {
        self.session.log_in(account);
    }

    fn log_out(&self) {
        self.session.log_out();
    }

    fn is_answered(&self) -> bool {
        self.session.is_answered()
    }

    fn change_replies(&self, change: ReplyChange) {
        self.session.change_replies(change);
    }

    fn has_room_at(&self, slot: SlotId, client: &ClientState) -> bool {
        let head = Head {
            len: 0,
            access: Access::Write,
            db: client.db,
            lane: self.lane_of(client),
        };
        let admitted = self.router.admit(&self.session, head, slot);
        !matches!(admitted, Err(Rejection::NoRoom))
    }

    fn note_risk(&self, kind: census::Kind, client: &ClientState) {
        let place = Some(self.session.next_place());
        if self.counted_place.replace(place) != place {
            let library = client.library.as_ref().map_or(&[][..], |it| &it.name);
            let risks = &self.router.local.port.risks;
            risks.add(kind, self.session.client(library));
        }
    }

    fn see_script(&self, text: &[u8]) {
        self.router.backends.see_script(text);
    }

    fn spread_script(&self, name: &[u8], client: &ClientState) {
        let backends = &self.router.backends;
        backends.spread_seen_script(name, client.db, self.lane_of(client));
    }

    /// The first call dials a master with RESP3. The session is woken when that has ended.
    fn is_probing_resp3(&self) -> bool {
        let shared = self.shared();
        if !shared.accepts_resp3() || shared.knows_resp3.load(Ordering::Relaxed) {
            return false;
        }
        let lane = Lane {
            protocol: Protocol::Resp3,
            ..Lane::default()
        };
        let master = self.table().routes.iter().find_map(|route| route.master);
        master.is_some_and(|master| {
            let conn = self.router.backends.conn(master, 0, lane);
            conn.awaits_first_dial(&self.session)
        })
    }
}
