//! Runs the commands of a transaction.
//!
//! They are written as one block from `MULTI` to `EXEC`, which is one request with all their slots.
//! Without `WATCH` it can use a shared connection: no command blocks inside a transaction, and a
//! command that the server refuses aborts all of them.

mod block;
mod code;
mod watch;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::write_array;
use codis_core::slot::SlotId;
use futures_util::future::join_all;

use self::block::{Block, Piece, Prepared};
pub(crate) use self::code::Code;
pub(crate) use self::watch::Watch;
use super::keyspace::members::Scan;
use super::keyspace::visible::Listing;
use super::{Answer, Task, encode, messages, rebinding};
use crate::data::reply::{self, Failure};
use crate::data::routing::split::{Kind, Split};
use crate::data::shared::scripts::loaded_name;

/// How often the part of a split transaction is regrouped because its slots have changed owners.
const REGROUPINGS_MAX: usize = 16;

/// A command of a transaction.
#[derive(Debug)]
pub(crate) enum Step {
    /// A server runs it.
    Remote(Remote),
    /// The proxy has its reply.
    Local(Bytes),
}

/// A command that a server runs.
#[derive(Debug)]
pub(crate) struct Remote {
    pub raw: Bytes,
    pub db: u16,
    pub access: Access,
    /// Empty if any server can run it.
    pub slots: Vec<SlotId>,
    /// How to divide it by slots, in a split transaction.
    pub split: Option<Kind>,
    /// The shape of its reply, if that lists keys or servers.
    pub listing: Option<Listing>,
    pub need: Option<Need>,
}

/// What a command needs of the server process that runs it.
#[derive(Debug)]
pub(crate) enum Need {
    /// The process must have this code.
    Code(Code),
    /// The cursor must be that of the process.
    Cursor(Scan),
    /// The script that it loads must outlive the process.
    Copies,
}

/// A transaction that is about to run.
#[derive(Debug)]
pub(crate) struct Transaction {
    pub steps: Vec<Step>,
    /// Where it runs if it has no keys.
    pub home: SlotId,
    /// The client's database afterwards.
    pub last_db: u16,
    /// The pins from which the slots were computed.
    pub pins: Vec<(u16, Option<SlotId>)>,
    /// It may run as one transaction on each group.
    pub may_split: bool,
}

/// The replies of a transaction, by step.
struct Replies<'a> {
    all: Vec<Option<Bytes>>,
    splits: Vec<Option<Split>>,
    task: &'a Task,
}

impl Replies<'_> {
    fn record(&mut self, piece: &Piece, reply: Bytes) {
        let (command, pubsub) = (&piece.command, &self.task.router.local.shared.pubsub);
        if let (Some(Need::Copies), Some(name)) = (&command.need, loaded_name(&reply)) {
            self.task.router.local.shared.scripts.keep_seen(&name);
        }
        let counted = pubsub.count_receivers(&command.raw, &reply);
        let mut reply = counted.unwrap_or(reply);
        if let Some(listing) = command.listing {
            let filtered = listing.filter(self.task, command.db, reply);
            reply = filtered.unwrap_or_else(|Failure(error, _)| error);
        }
        self.all[piece.step] = match &mut self.splits[piece.step] {
            Some(split) => split.answer(piece.part, reply),
            None => Some(reply),
        };
    }

    fn encode(self) -> Bytes {
        let len: usize = self.all.iter().flatten().map(Bytes::len).sum();
        let mut out = Vec::with_capacity(len + 32);
        write_array(&mut out, self.all.len());
        for reply in self.all {
            out.extend_from_slice(&reply.unwrap_or(block::BAD_REPLY));
        }
        out.into()
    }
}

impl Transaction {
    /// Returns the reply to `EXEC`.
    pub(crate) async fn run(mut self, task: Task, watch: Option<&Watch>) -> Answer {
        for (db, pin) in &self.pins {
            task.rely_on(*db, *pin);
        }
        let is_split = self.may_split && watch.is_none();
        let (pieces, mut replies) = self.take_pieces(&task, is_split);
        check_databases(&task, &pieces, self.home).await?;
        let commands = || pieces.iter().map(|piece| &piece.command);
        let slot = commands().find_map(|it| it.slots.first().copied());
        let admitted = messages::admit(
            &task,
            slot.unwrap_or(self.home),
            commands().map(|it| &it.raw),
        );
        let _turn = admitted.await.map_err(not_executed)?;
        if is_split {
            run_split(&task.collecting(), pieces, self.home, &mut replies).await?;
        } else if watch.is_some() || !pieces.is_empty() {
            let block = Block::new(&task, pieces);
            let ran = match watch {
                Some(watch) => watch.commit(&task, &block).await,
                None => {
                    let slots = block.slots(&[], self.home);
                    rebinding(async || block.prepare(&task, &slots).await?.submit(&task).await)
                        .await
                }
            };
            let ran = ran.map_err(not_executed)?;
            let Some(elements) = block.elements(&ran) else {
                return Ok(ran.reply);
            };
            for (piece, element) in elements {
                replies.record(piece, element);
            }
        }
        task.changes.db.set(Some(self.last_db));
        Ok(replies.encode())
    }

    fn take_pieces<'a>(&mut self, task: &'a Task, is_split: bool) -> (Vec<Piece>, Replies<'a>) {
        let mut pieces = Vec::new();
        let (mut all, mut splits) = (Vec::new(), Vec::new());
        for (step, command) in std::mem::take(&mut self.steps).into_iter().enumerate() {
            let (reply, split) = match command {
                Step::Local(reply) => (Some(reply), None),
                Step::Remote(command) => (None, divide(step, command, is_split, &mut pieces)),
            };
            all.push(reply);
            splits.push(split);
        }
        (pieces, Replies { all, splits, task })
    }
}

/// Adds the pieces of one command. Returns what merges their replies, if there are several.
fn divide(step: usize, command: Remote, is_split: bool, pieces: &mut Vec<Piece>) -> Option<Split> {
    let Some(kind) = command
        .split
        .filter(|_| is_split && command.slots.len() > 1)
    else {
        let part = 0;
        pieces.push(Piece {
            step,
            part,
            command,
        });
        return None;
    };
    let mut split = Split::parse(kind, command.raw.clone());
    for (part, slot) in split.regroup(0, |slot| slot) {
        let command = Remote {
            raw: split.encode(part),
            slots: vec![slot],
            need: None,
            ..command
        };
        pieces.push(Piece {
            step,
            part,
            command,
        });
    }
    Some(split)
}

/// Checks that the servers have each selected database. A `SELECT` that fails inside a transaction
/// would leave the commands behind it in the wrong one.
async fn check_databases(task: &Task, pieces: &[Piece], home: SlotId) -> Result<(), Failure> {
    let mut checked = vec![task.db];
    for Piece { command, .. } in pieces {
        if !checked.contains(&command.db) {
            checked.push(command.db);
            let mut there = task.clone();
            there.db = command.db;
            let slot = command.slots.first().copied().unwrap_or(home);
            let pinged = there.send(slot, Access::ReadMaster, encode(&["PING"]));
            pinged
                .await
                .map_err(|Failure(cause, outcome)| Failure(reply::aborted(&cause), outcome))?;
        }
    }
    Ok(())
}

/// Runs one transaction on each group. It fails as a whole only if every one of them has failed.
async fn run_split(
    task: &Task,
    mut pieces: Vec<Piece>,
    home: SlotId,
    replies: &mut Replies<'_>,
) -> Result<(), Failure> {
    let (mut has_run, mut failure) = (pieces.is_empty(), None);
    for round in 0..=REGROUPINGS_MAX {
        let blocks = Block::by_group(task, std::mem::take(&mut pieces));
        let prepare = async |block: &Block| block.prepare(task, &block.slots(&[], home)).await;
        let prepared = join_all(blocks.iter().map(prepare)).await;
        let mut failures = prepared.iter().filter_map(|it| it.as_ref().err());
        if let Some(missing) = failures.find(|it| !has_run && code::is_missing(it)) {
            return Err(missing.clone());
        }
        let submit = async |prepared: Result<Prepared, _>| prepared?.submit(task).await;
        let answers = join_all(prepared.into_iter().map(submit)).await;
        for (block, answer) in blocks.into_iter().zip(answers) {
            let error = match answer {
                Ok(ran) => match block.elements(&ran) {
                    Some(elements) => {
                        has_run = true;
                        elements
                            .into_iter()
                            .for_each(|(piece, it)| replies.record(piece, it));
                        continue;
                    }
                    None => Failure(ran.reply, reply::Outcome::Answered),
                },
                Err(error) if is_misrouted(&error) && round < REGROUPINGS_MAX => {
                    pieces.extend(block.pieces);
                    continue;
                }
                Err(error) => error,
            };
            block
                .pieces
                .iter()
                .for_each(|piece| replies.record(piece, error.0.clone()));
            failure = Some(error);
        }
    }
    failure
        .filter(|_| !has_run)
        .map_or(Ok(()), |it| Err(not_executed(it)))
}

/// Returns true if a block was not sent because its slots or its connection have changed.
fn is_misrouted(Failure(error, _): &Failure) -> bool {
    *error == reply::cross_group() || *error == reply::REBOUND
}

/// Reports a refusal by the proxy as Redis reports a transaction that has not run.
fn not_executed(Failure(cause, outcome): Failure) -> Failure {
    let is_refused = outcome == reply::Outcome::Refused || cause == reply::PIN_CHANGED;
    Failure(
        if is_refused {
            reply::aborted(&cause)
        } else {
            cause
        },
        outcome,
    )
}
