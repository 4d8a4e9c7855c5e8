//! `MONITOR`, and the sub-commands of `CLIENT` that concern the clients of all proxies.

use std::rc::Rc;

use bytes::Bytes;
use codis_core::api::ClientFilter;
use codis_core::command::{Args, Client};

use super::call::{Action, Call};
use crate::data::jobs::{Job, others};
use crate::data::reply::{self, Outcome};
use crate::data::shared::inquiries::{Signal, SignalEffect};
use crate::data::shared::pause::{PAUSE_MAX, PauseOrder};

const SYNTAX: &str = "ERR syntax error";
const PAUSE_NEEDS_ALL: &str = "NOPERM a pause affects all users, so it needs access to all keys, \
                               channels and databases";
const NEEDS_ALL: &str = "NOPERM MONITOR shows the requests of all users, so it needs read access \
                         to all keys, channels and databases";

impl Call<'_> {
    /// `CLIENT LIST [TYPE type | ID id ...]`.
    pub(super) fn list_clients(&mut self) -> Action {
        match list_filter(self) {
            Ok(filter) => self.barrier(|call| {
                let filter = call.restricted(filter);
                Action::Run(Job::new(|task| others::list(task, filter)))
            }),
            Err(error) => Action::answer(error),
        }
    }

    /// `CLIENT LIST` in a transaction, which cannot wait for other threads: only its own line.
    pub(super) fn list_own_client(&self) -> Bytes {
        let own = self.description();
        let listed = |filter: ClientFilter| match filter.matches(&own) {
            true => self.verbatim(&format!("{own}\n")),
            false => self.verbatim(""),
        };
        list_filter(self).map_or_else(|error| error, listed)
    }

    /// `CLIENT KILL`, `UNBLOCK`, `PAUSE` and `UNPAUSE`.
    pub(super) fn interrupt_clients(&mut self, part: Client) -> Action {
        if !self.settings().proxy_allow_client_kill {
            return needs_setting("CLIENT", "proxy_allow_client_kill");
        }
        let job = match part {
            Client::Kill => return self.kill_clients(),
            Client::Unblock => unblocking(self).map(|(to, effect)| {
                let owner = self.is_limited().then(|| self.user_name());
                Job::new(move |task| others::unblock(task, Signal { to, owner, effect }))
            }),
            _ if self.is_limited() => Err(reply::error(PAUSE_NEEDS_ALL)),
            _ => pause_order(self).map(|order| Job::new(move |task| others::pause(task, order))),
        };
        job.map_or_else(Action::answer, |job| self.barrier(|_| Action::Run(job)))
    }

    /// `CLIENT KILL address`, or `CLIENT KILL filter value ...`.
    fn kill_clients(&mut self) -> Action {
        let own = self.description();
        let (filter, skips_own) = match kill_filter(self).and_then(|it| self.check_user(it)) {
            Ok((filter, skips_own)) => (self.restricted(filter), skips_own),
            Err(error) => return Action::answer(error),
        };
        let kill = others::Kill {
            kills_own: !skips_own && filter.matches(&own),
            replies_ok: self.count() == 3,
            filter: ClientFilter {
                except: Some(own.id),
                ..filter
            },
        };
        self.barrier(|_| Action::Run(Job::new(|task| kill.run(task))))
    }

    /// Refuses a user that does not exist, unless that would reveal the names of users.
    fn check_user(&self, parsed: (ClientFilter, bool)) -> Result<(ClientFilter, bool), Bytes> {
        let exists = |name: &str| match self.client.has_users {
            true => self.env.shared().users.rules().account(name).is_some(),
            false => name == codis_acl::DEFAULT,
        };
        match &parsed.0.user {
            Some(name) if !exists(name) && !self.is_limited() => {
                Err(reply::error(&format!("ERR No such user '{name}'")))
            }
            Some(_) | None => Ok(parsed),
        }
    }

    pub(super) fn monitor(&mut self) -> Action {
        if !self.settings().proxy_allow_monitor {
            return needs_setting("MONITOR", "proxy_allow_monitor");
        }
        if self.count() != 1 {
            return Action::answer(reply::wrong_arguments("monitor"));
        }
        if self.is_limited() {
            return Action::answer(reply::error(NEEDS_ALL));
        }
        self.barrier(|call| {
            if call.client.is_monitoring() {
                return Action::answer(reply::OK);
            }
            let state = Rc::downgrade(call.client.monitor.insert(Rc::default()));
            Action::Run(Job::new(|task| others::monitor(task, state)))
        })
    }

    fn is_limited(&self) -> bool {
        let identity = self.env.identity();
        self.client.has_users && !identity.is_some_and(|it| it.account.may_run_on_everything(self))
    }

    /// Confines a limited user to its own connections.
    fn restricted(&self, filter: ClientFilter) -> ClientFilter {
        ClientFilter {
            owner: self.is_limited().then(|| self.user_name()),
            is_for_client: true,
            ..filter
        }
    }
}

fn needs_setting(command: &str, setting: &str) -> Action {
    let text = format!("ERR handle request, command '{command}' is not allowed: set {setting}");
    Action::Reply(reply::error(&text), Outcome::Refused)
}

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

fn number(word: &[u8]) -> Option<i64> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

fn client_type(word: &[u8]) -> Result<String, Bytes> {
    let kind = text(word).to_ascii_lowercase();
    if ["normal", "master", "replica", "slave", "pubsub"].contains(&kind.as_str()) {
        return Ok(kind);
    }
    let error = format!("ERR Unknown client type '{}'", text(word));
    Err(reply::error(&error))
}

fn list_filter<A: Args + ?Sized>(args: &A) -> Result<ClientFilter, Bytes> {
    let mut filter = ClientFilter::default();
    match (args.count(), &args.get(2).to_ascii_uppercase()[..]) {
        (2, _) => {}
        (4, b"TYPE") => filter.kind = Some(client_type(args.get(3))?),
        (4.., b"ID") => {
            for index in (3..args.count()).take(ClientFilter::IDS_MAX + 1) {
                let id = number(args.get(index));
                let id = id.ok_or_else(|| reply::error("ERR Invalid client ID"))?;
                filter.ids.push(id.try_into().unwrap_or(0));
            }
        }
        _ => return Err(reply::error(SYNTAX)),
    }
    checked(filter)
}

fn checked(filter: ClientFilter) -> Result<ClientFilter, Bytes> {
    let refusal = |why| reply::error(&format!("ERR {why}"));
    filter.check().map_err(refusal).map(|()| filter)
}

/// Parses `CLIENT UNBLOCK id [TIMEOUT|ERROR]`.
fn unblocking<A: Args + ?Sized>(args: &A) -> Result<(u64, SignalEffect), Bytes> {
    let fails = match (args.count(), &args.get(3).to_ascii_uppercase()[..]) {
        (3, _) | (4, b"TIMEOUT") => Ok(false),
        (4, b"ERROR") => Ok(true),
        (4, _) => Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        _ => Err(SYNTAX),
    };
    let id = number(args.get(2)).ok_or("ERR value is not an integer or out of range");
    let (fails, id) = (fails.map_err(reply::error)?, id.map_err(reply::error)?);
    Ok((id.try_into().unwrap_or(0), SignalEffect::Unblock { fails }))
}

/// Parses `CLIENT PAUSE milliseconds [WRITE|ALL]`, or `CLIENT UNPAUSE`.
fn pause_order<A: Args + ?Sized>(args: &A) -> Result<PauseOrder, Bytes> {
    let order = match (args.count(), &args.get(3).to_ascii_uppercase()[..]) {
        (2, _) => return Ok(PauseOrder::Resume),
        (3, _) | (4, b"ALL") => PauseOrder::All,
        (4, b"WRITE") => PauseOrder::Writes,
        (4, _) => return Err(reply::error("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(reply::error(SYNTAX)),
    };
    Err(reply::error(match number(args.get(2)).map(u64::try_from) {
        Some(Ok(millis)) if u128::from(millis) <= PAUSE_MAX.as_millis() => {
            return Ok(order(millis));
        }
        Some(Ok(_)) => "ERR a pause may last 24 hours: use a shorter timeout",
        Some(Err(_)) => "ERR timeout is negative",
        None => "ERR timeout is not an integer or out of range",
    }))
}

/// Returns the filter, and whether the caller is exempt from it.
fn kill_filter<A: Args + ?Sized>(args: &A) -> Result<(ClientFilter, bool), Bytes> {
    let (mut filter, mut skips_own) = (ClientFilter::default(), true);
    if args.count() == 3 {
        filter.addr = Some(text(args.get(2)));
        return Ok((checked(filter)?, false));
    }
    if !args.count().is_multiple_of(2) {
        return Err(reply::error(SYNTAX));
    }
    for index in (2..args.count()).step_by(2) {
        let value = args.get(index + 1);
        let positive = |name: &str| {
            let number = number(value).and_then(|it| u64::try_from(it).ok());
            let error = || reply::error(&format!("ERR {name} should be greater than 0"));
            number.filter(|it| *it > 0).ok_or_else(error)
        };
        match &args.get(index).to_ascii_uppercase()[..] {
            b"ID" => filter.ids = vec![positive("client-id")?],
            b"MAXAGE" => filter.age_min = positive("maxage")?,
            b"TYPE" => filter.kind = Some(client_type(value)?),
            b"ADDR" => filter.addr = Some(text(value)),
            b"LADDR" => filter.laddr = Some(text(value)),
            b"USER" => filter.user = Some(text(value)),
            b"NAME" => filter.name = Some(text(value)),
            b"SKIPME" if value.eq_ignore_ascii_case(b"yes") => skips_own = true,
            b"SKIPME" if value.eq_ignore_ascii_case(b"no") => skips_own = false,
            _ => return Err(reply::error(SYNTAX)),
        }
    }
    Ok((checked(filter)?, skips_own))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_pause_is_never_longer_or_wider_than_asked(
            millis in "-?[0-9]{1,20}|x|",
            mode in prop::collection::vec("(?i)(write|all|x)", 0..3),
        ) {
            let mode = Vec::from_iter(mode.iter().map(String::as_str));
            let args = [&["CLIENT", "PAUSE", &millis], &mode[..]].concat();
            let is_write = mode.first().is_some_and(|it| it.eq_ignore_ascii_case("write"));
            if let Ok(order) = pause_order(&args[..]) {
                let kind = if is_write { PauseOrder::Writes } else { PauseOrder::All };
                prop_assert_eq!(order, kind(millis.parse::<i64>().unwrap().unsigned_abs()));
                prop_assert!(mode.len() <= 1);
            }
        }

        /// A word that is dropped would select more clients than the caller has named.
        #[test]
        fn a_kill_without_a_condition_has_only_skipme(
            words in prop::collection::vec(
                "(?i)(id|type|addr|user|maxage|skipme|no|-?[01]|x|)",
                2..6,
            ),
        ) {
            let words = Vec::from_iter(words.iter().map(String::as_str));
            let args = [&["CLIENT", "KILL"], &words[..]].concat();
            if kill_filter(&args[..]).is_ok_and(|it| it.0 == ClientFilter::default()) {
                prop_assert!(words.iter().step_by(2).all(|it| it.to_uppercase() == "SKIPME"));
            }
        }
    }
}
