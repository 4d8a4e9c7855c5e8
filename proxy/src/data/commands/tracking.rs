//! Client-side caching: `CLIENT TRACKING`, and what it means for the other commands of a client.

mod options;

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::command::{Access, Args, Client, Command, Handling, Keyspace, Local};
use codis_core::resp::{Protocol, Value};

use self::options::{Mode, Options};
use super::call::{Action, Call, ClientState};
use crate::data::jobs::tracking::{Cache, QUEUED, Redirect};
use crate::data::jobs::{Answer, Job, Task};
use crate::data::reply::{self, Failure};

const NEEDS_RESP3: &str = "ERR the proxy supports CLIENT TRACKING only with RESP3 or REDIRECT: \
                           send HELLO 3, or name a subscriber";
const TOO_MANY_FEEDS: &str = "ERR clients track too many different sets of prefixes: use the \
                              same prefixes in all clients";
const BCAST_NEEDS_DATABASES: &str = "NOPERM BCAST reports the keys of all databases, and the user \
                                     is limited to some: track without BCAST";

type Active = Rc<RefCell<Option<(Options, Rc<Cache>)>>>;

/// The state of a client that has sent `CLIENT TRACKING ON`.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// Set by the job of that command, if it succeeds.
    active: Active,
    /// `CLIENT CACHING` applies to the next command, or to the next transaction.
    is_excepted: bool,
    /// The place of the last read. A request that waits is interpreted again, but tracked once.
    last_read: Option<u64>,
}

impl ClientState {
    /// Sends the invalidations that have waited for replies.
    #[inline]
    pub(crate) fn deliver_invalidations(&self) {
        if let Some(tracking) = &self.tracking
            && let Some((_, cache)) = &*tracking.active.borrow()
        {
            cache.deliver();
        }
    }

    fn tracking_options(&self) -> Option<Options> {
        let active = self.tracking.as_ref()?.active.borrow();
        active.as_ref().map(|(options, _)| options.clone())
    }
}

impl Tracking {
    fn get(&self) -> Option<(Mode, bool, Rc<Cache>)> {
        let active = self.active.borrow();
        let (options, cache) = active.as_ref()?;
        Some((options.mode, options.is_no_loop, cache.clone()))
    }
}

impl Call<'_> {
    /// Handles any command of a client that has tracking on.
    #[inline(never)]
    pub(super) fn tracked(&mut self, command: Command) -> Action {
        let Some((mode, is_no_loop, cache)) =
            self.client.tracking.as_deref().and_then(Tracking::get)
        else {
            self.client.tracking = None;
            return self.run(command);
        };
        let (next, queued_db) = (
            cache.next_place(),
            self.client.queue.as_ref().map(|it| it.db),
        );
        let (db, place) = queued_db.map_or((self.client.db, next), |db| (db, QUEUED));
        let (bytes, places) = (self.bytes, self.places);
        let positions = command.keys().positions(self).into_iter().flatten();
        let keys = positions.filter_map(|at| Some(&bytes[places.get(at)?.clone()]));
        match effect(command) {
            _ if !self.client.authenticated => {}
            Effect::Reads if self.begins_tracked_read(mode, next) => cache.read(db, keys, place),
            Effect::Writes if !is_no_loop => cache.write(db, keys, place),
            Effect::Flushes if self.settings().proxy_allow_flush => cache.flush_tracked(),
            _ => {}
        }
        if cache.is_arming() {
            return Action::Wait;
        }
        let is_login = matches!(
            command.handling(),
            Handling::Local(Local::Auth | Local::Hello)
        );
        let user = is_login.then(|| self.user_name());
        let action = self.run(command);
        if matches!(action, Action::Wait) || self.client.queue.is_some() {
            return action;
        }
        if queued_db.is_some() {
            cache.end_transaction(next);
        }
        match command.handling() {
            Handling::Local(Local::Client(_)) => {}
            Handling::Local(local) if self.ends_tracking(local, user) => {
                if is_login {
                    cache.flush();
                }
                self.client.tracking = None;
            }
            _ => self
                .client
                .tracking
                .iter_mut()
                .for_each(|it| it.is_excepted = false),
        }
        action
    }

    /// Returns true if a command has left the client without a way to receive invalidations. The
    /// recipient of a redirection belongs to `user`, which the client had before a login.
    fn ends_tracking(&self, local: Local, user: Option<String>) -> bool {
        let is_reset = local == Local::Reset && self.count() == 1;
        let options = self.client.tracking_options();
        is_reset
            || match options.and_then(|it| it.redirect) {
                Some(_) => user.is_some_and(|it| it != self.user_name()),
                None => self.client.protocol != Protocol::Resp3,
            }
    }

    fn begins_tracked_read(&mut self, mode: Mode, place: u64) -> bool {
        self.client.tracking.as_mut().is_some_and(|tracking| {
            let is_tracked = match mode {
                Mode::All | Mode::Broadcast => true,
                Mode::OptIn => tracking.is_excepted,
                Mode::OptOut => !tracking.is_excepted,
            };
            is_tracked && tracking.last_read.replace(place) != Some(place)
        })
    }

    /// `CLIENT TRACKING`, `CACHING`, `TRACKINGINFO` and `GETREDIR`.
    pub(super) fn tracking(&mut self, part: Client) -> Action {
        let options = self.client.tracking_options();
        let redirect = Value::Integer(options.as_ref().map_or(-1, |it| it.redirect.unwrap_or(0)));
        Action::answer(match part {
            Client::Tracking => return self.barrier(|call| call.switch_tracking(options)),
            Client::Caching => self.caching(options.map(|it| it.mode)),
            Client::TrackingInfo => self.tracking_info(options, redirect),
            _ => self.encode(&redirect),
        })
    }

    fn switch_tracking(&mut self, before: Option<Options>) -> Action {
        let is = |word: &[u8]| self.get(2).eq_ignore_ascii_case(word);
        if is(b"OFF") {
            self.client.tracking = None;
            return Action::answer(reply::OK);
        }
        if !is(b"ON") {
            return Action::answer(reply::error("ERR syntax error"));
        }
        let options = match Options::parse(self.args().skip(3), before.as_ref()) {
            Ok(options) if self.client.protocol == Protocol::Resp3 => options,
            Ok(options) if options.redirect.is_some() => options,
            Ok(_) => return Action::refuse(reply::error(NEEDS_RESP3)),
            Err(error) => return Action::answer(reply::error(&error)),
        };
        let active = self.client.tracking.get_or_insert_default().active.clone();
        let user = self.user_name();
        Action::Run(Job::new(|task| activate(task, options, user, active)))
    }

    fn caching(&mut self, mode: Option<Mode>) -> Bytes {
        let (Some(mode), word) = (mode, self.arg_text(2).to_ascii_uppercase()) else {
            return reply::error(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with \
                 OPTIN or OPTOUT mode enabled",
            );
        };
        let needed = match (word.as_str(), mode) {
            ("YES", Mode::OptIn) | ("NO", Mode::OptOut) => {
                self.client
                    .tracking
                    .iter_mut()
                    .for_each(|it| it.is_excepted = true);
                return reply::OK;
            }
            ("YES", _) => "OPTIN",
            ("NO", _) => "OPTOUT",
            _ => return reply::error("ERR syntax error"),
        };
        reply::error(&format!(
            "ERR CLIENT CACHING {word} is only valid when tracking is enabled in {needed} mode."
        ))
    }

    fn tracking_info(&self, options: Option<Options>, redirect: Value) -> Bytes {
        let is_excepted = self
            .client
            .tracking
            .as_ref()
            .is_some_and(|it| it.is_excepted);
        let mut flags = match (options.as_ref().map(|it| it.mode), is_excepted) {
            (None, _) => vec!["off"],
            (Some(Mode::All), _) => vec!["on"],
            (Some(Mode::Broadcast), _) => vec!["on", "bcast"],
            (Some(Mode::OptIn), false) => vec!["on", "optin"],
            (Some(Mode::OptIn), true) => vec!["on", "optin", "caching-yes"],
            (Some(Mode::OptOut), false) => vec!["on", "optout"],
            (Some(Mode::OptOut), true) => vec!["on", "optout", "caching-no"],
        };
        flags.extend(options.iter().filter(|it| it.is_no_loop).map(|_| "noloop"));
        let flags = Value::Set(flags.into_iter().map(Value::bulk).collect());
        let prefixes = options.into_iter().flat_map(|it| it.prefixes);
        self.encode(&Value::Map(vec![
            (Value::bulk("flags"), flags),
            (Value::bulk("redirect"), redirect),
            (
                Value::bulk("prefixes"),
                Value::array(prefixes.map(Value::bulk)),
            ),
        ]))
    }
}

async fn activate(task: Task, options: Options, user: String, active: Active) -> Answer {
    if options.mode == Mode::Broadcast && !task.session.allows(|it| it.user.has_all_databases()) {
        return Ok(reply::error(BCAST_NEEDS_DATABASES));
    }
    let redirect = match options.redirect {
        Some(id) => Some(Redirect::open(&task, id.try_into().unwrap_or(0), user).await?),
        None => None,
    };
    let cache = active.borrow().as_ref().map(|(_, cache)| cache.clone());
    let cache = cache.unwrap_or_else(|| Cache::new(&task));
    if options.mode == Mode::Broadcast && !cache.broadcast(options.prefixes[..].into()).await {
        return Err(Failure::refused(reply::error(TOO_MANY_FEEDS)));
    }
    cache.redirect(redirect);
    active.replace(Some((options, cache)));
    Ok(reply::OK)
}

/// What a command means for the cache of its client.
enum Effect {
    Reads,
    Writes,
    Flushes,
    None,
}

fn effect(command: Command) -> Effect {
    // Scripts and unknown commands count as writes for routing, but may only read.
    let may_read = matches!(command.name(), "" | "EVAL" | "EVALSHA" | "FCALL");
    match command.handling() {
        Handling::Keyspace(Keyspace::FlushDb | Keyspace::FlushAll) => Effect::Flushes,
        Handling::Local(_)
        | Handling::Transaction(_)
        | Handling::PubSub(_)
        | Handling::Blocking(_) => Effect::None,
        _ if may_read || command.access() != Access::Write => Effect::Reads,
        _ => Effect::Writes,
    }
}
