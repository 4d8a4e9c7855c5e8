//! Commands that read keys on several groups and write at most one key.
//!
//! One server runs the real command, in a transaction that restores the keys of the other groups
//! under temporary names and deletes them again. So replies and errors are those of one server.
//!
//! The sources are those of one instant: one group is read while the others are watched, and an
//! empty `EXEC` then proves that those did not change. The destination is always watched, so an
//! older result cannot overwrite a newer one. After a conflict the job retries, and leaves the
//! group that changed unwatched. So busy sources on a single group cause no second conflict.

mod groups;
mod layout;
mod plan;

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::{Access, CrossSlot};
use codis_core::guard::{Effect, Reads};
use codis_core::resp::Value;
use futures_util::future::try_join_all;

use self::groups::{Group, Watch};
use self::layout::Layout;
use self::plan::{Dump, Kind};
pub(crate) use self::plan::{Plan, TEMPORARY};
use super::{Answer, Order, Task, To, encode};
use crate::data::backend::{retry, rights};
use crate::data::reply::{self, CROSS_GROUP_REMEDY, Failure};
use crate::data::shared::lines::{Place, Turn};
use crate::data::stats::metrics::Refusal;
use crate::route::BackendId;

/// The keys of one request. A server compares each key of a `WATCH` with all earlier ones.
pub(crate) const KEYS_MAX: usize = 4096;
const ATTEMPTS_MAX: u32 = 40;
/// Attempts that follow each other without a pause.
const ATTEMPTS_PROMPT: u32 = 3;
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(64);

/// Why an attempt has no reply.
#[derive(Debug)]
enum Stop {
    /// Nothing was stored. A watched key has changed at this master, or else a route has.
    Retry(Option<BackendId>),
    /// This master cannot store the temporary keys of a read, for example because it is full.
    Unwritable(BackendId, Failure),
    Fail(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        if failure.0 == reply::cross_group() {
            return Self::Retry(None);
        }
        Self::Fail(failure)
    }
}

impl Stop {
    /// A server has answered a step with this error, and has not executed it.
    fn refused_by_server(error: Bytes) -> Self {
        let cause = error.strip_prefix(reply::ABORTED.as_bytes());
        let cause = cause.map(|cause| Bytes::from([b"-", cause].concat()));
        let error = cause.unwrap_or(error);
        if retry::is_not_executed(&error) {
            return Self::Retry(None);
        }
        if retry::is_unsupported(&error) && !rights::is_denial(&error) {
            return Self::cross_slot("a server lacks a command that is needed to combine them");
        }
        Self::Fail(Failure(error, reply::Outcome::Answered))
    }

    fn cross_slot(reason: &str) -> Self {
        Self::Fail(Failure::refused(cross_slot(reason)))
    }

    fn too_large(bytes: u64, limit: u64) -> Self {
        Self::cross_slot(&format!(
            "{bytes} bytes would be transferred between groups, and \
             proxy_cross_group_max_bytes is {limit}"
        ))
    }

    fn bad_reply() -> Self {
        let text = "ERR handle response, bad EXEC resp";
        Self::Fail(Failure::failed(reply::error(text)))
    }
}

fn cross_slot(reason: &str) -> Bytes {
    reply::error(&format!("{CrossSlot}: {reason}; {CROSS_GROUP_REMEDY}"))
}

/// Returns the error for a request with more than [`KEYS_MAX`] keys.
pub(crate) fn too_many_keys(count: usize) -> Bytes {
    cross_slot(&format!(
        "{count} keys are on several groups, and the limit is {KEYS_MAX}"
    ))
}

/// Runs a request, wherever its keys are.
pub(crate) async fn run(task: Task, plan: Plan) -> Answer {
    task.router.local.counters().cross_group.add(1);
    let _turn = match &plan.destination {
        Some(key) => Some(wait_for_turn(&task, key).await),
        None => None,
    };
    let (random, mut contended) = (RandomState::new(), None);
    let (mut unwritable, mut refusal) = (Vec::new(), None);
    for number in 0..ATTEMPTS_MAX {
        let nonce = random.hash_one(number);
        if let Some(late) = number.checked_sub(ATTEMPTS_PROMPT) {
            // Clients that conflict with each other must not retry at the same time.
            let longest = PAUSE_MAX.as_millis().min(2 << late) as u64;
            tokio::time::sleep(Duration::from_millis(nonce % longest)).await;
        }
        let groups = Group::all(&task, &plan).await?;
        let attempt = Attempt {
            task: &task,
            plan: &plan,
            contended: groups.iter().position(|it| Some(it.master) == contended),
            unwritable: &unwritable,
            groups: &groups,
            nonce,
        };
        let result = match &groups[..] {
            [group] => attempt.forward(group).await,
            _ if plan.kind == Kind::Streams => attempt.streams(number < ATTEMPTS_PROMPT).await,
            _ => attempt.combine().await,
        };
        match result {
            Ok(reply) => return Ok(reply),
            Err(Stop::Unwritable(master, failure)) if !unwritable.contains(&master) => {
                unwritable.push(master);
                refusal = Some(failure);
            }
            // If another group cannot run it either, the first reason counts.
            Err(Stop::Fail(failure) | Stop::Unwritable(_, failure)) => {
                return Err(refusal.unwrap_or(failure));
            }
            Err(Stop::Retry(master)) => contended = master.or(contended),
        }
        task.router.local.counters().cross_group_retries.add(1);
    }
    Err(Failure::failed(reply::error(&format!(
        "TRYAGAIN the keys are on several groups and changed during each of {ATTEMPTS_MAX} \
         attempts; the request was not executed: retry, {CROSS_GROUP_REMEDY}"
    ))))
}

/// Lets the stores of one proxy to one key run in turn, since they would only conflict. The wait
/// is limited, because an earlier store may be waiting for a group that this one does not need.
async fn wait_for_turn(task: &Task, destination: &Bytes) -> Place {
    let (lines, rivals) = (&task.router.local.shared.lines, Bytes::from("stores"));
    let place = lines.join(task.db, std::slice::from_ref(destination), Some(rivals));
    let turn = async {
        while place.turns() != [Turn::First] {
            place.signal.notified().await;
        }
    };
    let _ = tokio::time::timeout(task.hold(), turn).await;
    place
}

struct Attempt<'a> {
    task: &'a Task,
    plan: &'a Plan,
    groups: &'a [Group],
    /// The group at which a key changed during an earlier attempt.
    contended: Option<usize>,
    unwritable: &'a [BackendId],
    /// Makes the temporary names differ from those of any client's keys.
    nonce: u64,
}

impl Attempt<'_> {
    async fn forward(&self, group: &Group) -> Result<Bytes, Stop> {
        let access = match self.plan.destination {
            Some(_) => Access::Write,
            None => Access::ReadMaster,
        };
        let answer = self.task.send(group.to(), access, self.plan.request());
        Ok(answer.await?)
    }

    /// Runs `XREAD`. Streams are often all busy, and a reader that continues from its ids misses
    /// nothing, so later attempts do not insist on one instant.
    async fn streams(&self, is_watched: bool) -> Result<Bytes, Stop> {
        let mut watches = Vec::new();
        if is_watched {
            watches = Watch::begin(self.task, self.groups, self.contended.unwrap_or(0)).await?;
        }
        let (streams, task) = (self.plan.streams(), self.task.collecting());
        let read = |group: &Group| {
            let is_here = |it: &usize| group.sources.binary_search(&streams.keys[*it]).is_ok();
            let numbers: Vec<usize> = (0..streams.keys.len()).filter(is_here).collect();
            let (to, raw) = (To::master(&group.slots), streams.encode_for(&numbers));
            (numbers, task.send(to, Access::ReadMaster, raw))
        };
        let mut replies = Vec::new();
        for (numbers, answer) in self.groups.iter().map(read).collect::<Vec<_>>() {
            replies.push((numbers, answer.await?));
        }
        Watch::verify(self.task, watches).await?;
        replies.sort_by_key(|(numbers, _)| numbers.first().copied());
        match replies.iter().find(|(_, reply)| reply.starts_with(b"-")) {
            Some((_, error)) => Ok(error.clone()),
            None => Ok(streams.join(&replies).to_bytes_as(self.task.lane.protocol)),
        }
    }

    async fn combine(&self) -> Result<Bytes, Stop> {
        let (task, groups) = (self.task, self.groups);
        let limit = task.router.local.settings.proxy_cross_group_max_bytes;
        let limit = limit.as_usize() as u64;
        // The estimate takes constant time, but may miss a large element.
        let estimates = try_join_all(groups.iter().map(|it| it.measure(task, b"5"))).await?;
        let destination = groups.iter().position(|it| it.destination.is_some());
        let is_unwritable = |index: &usize| self.unwritable.contains(&groups[*index].master);
        let unwritable: Vec<usize> = (0..groups.len()).filter(is_unwritable).collect();
        let layout = Layout::choose(&estimates, destination, self.contended, &unwritable, limit)
            .map_err(|bytes| Stop::too_large(bytes, limit))?;
        let transferred = (0..groups.len()).filter(|index| layout.transfers(*index));
        let transferred: Vec<&Group> = transferred.map(|index| &groups[index]).collect();
        let sizes = try_join_all(transferred.iter().map(|it| it.measure(task, b"0")));

        let watches = Watch::begin(task, groups, layout.unwatched).await?;
        let bytes = sizes.await?.iter().sum();
        if bytes > limit {
            let _ = Watch::verify(task, watches).await;
            return Err(Stop::too_large(bytes, limit));
        }
        let dumps = self.dump(&transferred, &groups[layout.unwatched]).await?;
        let runner = &groups[layout.runner];
        if layout.reads_in_place() {
            let reply = self.execute(runner, None, &dumps).await;
            return Watch::verify(task, watches).await.and(reply);
        }
        let (mut own, others): (Vec<_>, _) = watches
            .into_iter()
            .partition(|it| it.group.master == runner.master);
        if let Err(stop) = Watch::verify(task, others).await {
            let _ = Watch::verify(task, own).await;
            return Err(stop);
        }
        self.execute(runner, own.pop(), &dumps).await
    }

    async fn dump(&self, groups: &[&Group], unwatched: &Group) -> Result<Vec<Dump>, Stop> {
        let read = async |group: &Group| {
            let commands = self.plan.dump_commands(&group.sources);
            let needs_instant = group.master == unwatched.master || self.plan.kind == Kind::Copy;
            if needs_instant && commands.len() > 1 && !group.sources.is_empty() {
                return group.read_atomically(self.task, &commands).await;
            }
            let dump = |key: &[u8]| encode(&[&b"DUMP"[..], key]);
            group.read_each(self.task, dump).await
        };
        let replies = try_join_all(groups.iter().map(|group| read(group))).await?;
        let mut dumps = Vec::new();
        for (group, replies) in groups.iter().zip(replies) {
            dumps.extend(plan::dumps(&group.sources, &replies).ok_or_else(Stop::bad_reply)?);
        }
        Ok(dumps)
    }

    /// Runs the command at `runner`. Temporary keys make it a write, even for a read.
    async fn execute(
        &self,
        runner: &Group,
        watch: Option<Watch<'_>>,
        dumps: &[Dump],
    ) -> Result<Bytes, Stop> {
        let (mut task, is_read) = (self.task.clone(), self.plan.destination.is_none());
        task.place.take_if(|_| is_read);
        let commands = self.plan.run_commands(dumps, self.nonce);
        // No source has to be restored.
        if let ([request, _], None, true) = (&commands[..], &watch, is_read) {
            let to = To::master(&runner.slots);
            return Ok(task.send(to, Access::ReadMaster, request.clone()).await?);
        }
        let mut order = Order::transaction(runner.to(), Access::Write, &commands);
        if is_read && task.backends().permit(runner.master).reads == Reads::Unleased {
            // The temporary keys are gone again, so the result counts without a confirmation.
            order.effect = Effect::Pop;
        }
        let answer = match watch {
            None => task.submit(order).await,
            Some(Watch { mut connection, .. }) => {
                let ticket = task.admit(&runner.slots, order.effect).await?;
                if ticket.master() != runner.master {
                    return Err(Stop::Retry(None));
                }
                let answer = task.submit_on(&mut connection, ticket, order).await;
                if answer.is_ok() {
                    connection.release();
                }
                answer
            }
        };
        let reply = match answer {
            Err(Failure(error, _)) if is_read && is_unconfirmed(&error) => Err(Stop::Retry(None)),
            answer => answer.map_err(Stop::from),
        }?;
        if matches!(&reply[..], b"*-1\r\n" | b"_\r\n") {
            return Err(Stop::Retry(Some(runner.master)));
        }
        let results = results(&reply).map_err(|stop| match stop {
            Stop::Fail(failure) if is_read && Refusal::of(&failure.0).is_some() => {
                Stop::Unwritable(runner.master, failure)
            }
            other => other,
        })?;
        let [restores @ .., reply, _] = &results[..] else {
            return Err(Stop::bad_reply());
        };
        if let Some(error) = restores.iter().find_map(Value::as_error) {
            return Err(Stop::cross_slot(&format!(
                "a server cannot restore a value from another group ({error}), so their versions \
                 may differ"
            )));
        }
        Ok(reply.to_bytes_as(task.lane.protocol))
    }
}

/// Returns the elements of a reply to `EXEC`.
fn results(reply: &Bytes) -> Result<Vec<Value>, Stop> {
    match Value::of_reply(reply) {
        Ok(Some(Value::Array(Some(results)))) => Ok(results),
        Ok(Some(Value::Error(_))) => Err(Stop::refused_by_server(reply.clone())),
        _ => Err(Stop::bad_reply()),
    }
}

/// Returns true for the error of a request whose reply was lost or not confirmed.
fn is_unconfirmed(error: &[u8]) -> bool {
    let starts = [reply::outcome_unknown(""), reply::unconfirmed("")];
    starts
        .iter()
        .any(|it| error.starts_with(it.trim_ascii_end()))
}
