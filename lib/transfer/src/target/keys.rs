//! Writes whole keys: directly, or in one step each under a [`Replacement`].
//!
//! A staged key gets a TTL after its first piece. If it vanishes, a later piece creates it without
//! one. So a staged key that has a TTL has all its pieces.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use codis_core::resp::Value;

use super::Argument::{self, Word};
use super::{Target, Write};
use crate::ages::Age;
use crate::error::Error;
use crate::ledger::Key;
use crate::link::broken;
use crate::replacement::Replacement;

/// How long a staged key outlives a copy that is killed.
const STAGED_MS: &[u8] = b"60000";
/// A key with a shorter TTL may expire before it is renamed.
const EXPIRING_MS: u64 = 1000;

/// The staged keys at one target.
#[derive(Debug)]
pub(crate) struct Staging {
    shared: Arc<Replacement>,
    /// The keys whose temporary names have received their TTL.
    open: BTreeSet<Key>,
    /// The keys that have all their pieces, with their databases and TTLs.
    finished: Vec<(u32, Vec<u8>, Option<u64>)>,
}

impl Target {
    /// Replaces each key in one step from now on.
    pub(crate) fn stage(&mut self, shared: Arc<Replacement>) {
        self.staging = Some(Staging {
            shared,
            open: BTreeSet::new(),
            finished: Vec::new(),
        });
    }

    /// Returns the replacement that applies here.
    pub(crate) fn replacement(&self) -> Option<&Replacement> {
        self.staging.as_ref().map(|it| &*it.shared)
    }

    /// Returns true if no existing key may be overwritten.
    pub(crate) fn keeps_existing(&self) -> bool {
        self.replacement().is_some_and(|it| it.keeps_existing)
    }

    /// Queues a string.
    pub(crate) fn set(&mut self, db: u32, key: &[u8], value: Argument<'_>, ttl_ms: Option<u64>) {
        let ttl = ttl_ms.map(|it| it.to_string());
        let mut command = vec![Word(b"SET"), Word(key), value];
        command.extend(ttl.iter().flat_map(|it| [Word(b"PX"), Word(it.as_bytes())]));
        command.extend(self.keeps_existing().then_some(Word(b"NX")));
        self.push_arguments(db, &command);
    }

    /// Queues a dump.
    pub(crate) fn restore(
        &mut self,
        db: u32,
        key: &[u8],
        dump: Argument<'_>,
        ttl_ms: Option<u64>,
        age: Option<Age>,
    ) {
        let ttl = ttl_ms.unwrap_or(0).to_string();
        let age = age.filter(|_| self.features.has_redis_6_2());
        let age = age.map(|(measure, value)| (measure.word(), value.to_string()));
        let mut command = Vec::with_capacity(7);
        command.extend([Word(b"RESTORE"), Word(key), Word(ttl.as_bytes()), dump]);
        command.extend((!self.keeps_existing()).then_some(Word(b"REPLACE")));
        command.extend(
            age.iter()
                .flat_map(|it| [Word(it.0), Word(it.1.as_bytes())]),
        );
        self.push_arguments(db, &command);
    }

    /// Returns the name under which the pieces of a key are written.
    pub(crate) fn name_for_pieces<'a>(&self, key: &'a [u8]) -> Cow<'a, [u8]> {
        self.replacement()
            .map_or(key.into(), |it| it.name_of(key).into())
    }

    /// Prepares the first piece of a key.
    pub(crate) fn begin_pieces(&mut self, db: u32, key: &[u8]) {
        let name = self.name_for_pieces(key);
        if let Some(staging) = &mut self.staging {
            staging.open.remove(&(db, key.into()));
            staging.finished.retain(|it| (it.0, &it.1[..]) != (db, key));
            staging.shared.staged().insert((db, name.to_vec()));
        }
        self.push(db, &[&b"DEL"[..], &name]);
    }

    /// Deletes the staged pieces of a key, so that they are never renamed.
    pub(super) fn unstage(&mut self, db: u32, key: &[u8]) {
        if self.staging.is_some() {
            self.begin_pieces(db, key);
        }
    }

    /// Records that a piece has created the key.
    pub(crate) fn note_piece(&mut self, db: u32, key: &[u8]) {
        let name = self.name_for_pieces(key);
        if self
            .staging
            .as_mut()
            .is_some_and(|it| it.open.insert((db, key.into())))
        {
            self.push(db, &[&b"PEXPIRE"[..], &name, STAGED_MS]);
        }
    }

    /// Completes a key after its last piece.
    pub(crate) fn end_pieces(&mut self, db: u32, key: &[u8], ttl_ms: Option<u64>) {
        self.note_piece(db, key);
        if let Some(staging) = &mut self.staging {
            staging.finished.push((db, key.to_vec(), ttl_ms));
        } else if let Some(ttl) = ttl_ms {
            self.push(db, &[&b"PEXPIRE"[..], key, ttl.to_string().as_bytes()]);
        }
    }

    /// Renames the staged keys that are complete.
    pub(super) async fn rename_finished(&mut self) {
        if self
            .staging
            .as_ref()
            .is_some_and(|it| !it.finished.is_empty())
        {
            self.renew_staged().await;
        }
    }

    /// Checks all staged keys, renews their TTLs, and renames those that are complete.
    pub(super) async fn renew_staged(&mut self) {
        if self.staging.as_ref().is_none_or(|it| it.open.is_empty()) {
            return;
        }
        self.settle().await;
        let Some(mut staging) = self.staging.take_if(|_| self.failure.is_none()) else {
            return;
        };
        let mut vanished = Vec::new();
        let mut outcome = self.renew(&mut staging, &mut vanished).await;
        if outcome.is_ok() {
            outcome = self.rename_staged(&mut staging, &mut vanished).await;
        }
        self.staging = Some(staging);
        if let Some((_, key)) = vanished.first().filter(|_| !self.is_cache()) {
            let why = format!("the staged copy of {} has vanished", key.escape_ascii());
            outcome = Err(broken(self.addr(), &why));
        }
        self.note(outcome);
        for key in vanished {
            self.note_fragment(key, Write::Extend);
        }
    }

    async fn renew(&mut self, staging: &mut Staging, vanished: &mut Vec<Key>) -> Result<(), Error> {
        for (db, key) in &staging.open {
            let name = staging.shared.name_of(key);
            self.db = *db;
            self.link.push(&["SELECT", &db.to_string()]);
            self.link.push(&[&b"PTTL"[..], &name]);
            self.link.push(&[&b"PEXPIRE"[..], &name, STAGED_MS]);
        }
        self.link.flush().await?;
        for (db, key) in &staging.open {
            self.link.expect(1).await?;
            if self.link.reply().await?.as_int() < Some(0) {
                staging
                    .finished
                    .retain(|it| (it.0, &it.1[..]) != (*db, key));
                vanished.push((*db, key.clone()));
            }
            self.link.expect(1).await?;
        }
        Ok(())
    }

    async fn rename_staged(
        &mut self,
        staging: &mut Staging,
        vanished: &mut Vec<Key>,
    ) -> Result<(), Error> {
        let shared = &staging.shared;
        let rename = if shared.keeps_existing {
            "RENAMENX"
        } else {
            "RENAME"
        };
        for (db, key, ttl_ms) in &staging.finished {
            let name = shared.name_of(key);
            self.db = *db;
            self.link.push(&["SELECT", &db.to_string()]);
            self.link.push(&["MULTI"]);
            match ttl_ms {
                Some(ttl) => self
                    .link
                    .push(&[&b"PEXPIRE"[..], &name, ttl.to_string().as_bytes()]),
                None => self.link.push(&[&b"PERSIST"[..], &name]),
            }
            self.link.push(&[rename.as_bytes(), &name, key]);
            self.link.push(&[&b"DEL"[..], &name]);
            self.link.push(&["EXEC"]);
        }
        self.link.flush().await?;
        for (db, key, ttl_ms) in staging.finished.drain(..) {
            let staged = (db, shared.name_of(&key));
            self.link.expect(5).await?;
            match self.link.reply().await?.as_array().and_then(|it| it.get(1)) {
                Some(Value::Integer(0)) => drop(shared.kept.fetch_add(1, Ordering::Relaxed)),
                Some(Value::Error(_)) if ttl_ms.is_some_and(|it| it < EXPIRING_MS) => {}
                Some(Value::Error(_)) | None => vanished.push((db, key[..].into())),
                Some(_) => {}
            }
            staging.open.remove(&(db, key.into()));
            shared.staged().remove(&staged);
        }
        Ok(())
    }

    /// Returns true if replies say more than whether the commands have succeeded.
    pub(super) fn needs_each_reply(&self) -> bool {
        self.keeps_existing() || self.is_cache()
    }

    /// Reads and checks replies. An error reply is an error, unless it is for a key that is kept.
    pub(super) async fn read_replies(&mut self, replies: usize) -> Result<(), Error> {
        if !self.needs_each_reply() {
            self.awaited -= replies;
            return self.transactions.expect(&mut self.link, replies).await;
        }
        for _ in 0..replies {
            self.awaited -= 1;
            let reply = match self.link.receive().await? {
                Value::Error(text) if text.starts_with(b"BUSYKEY") => Value::Null,
                reply => reply,
            };
            self.check_reply(&reply)
                .map_err(|it| self.link.refused("", &it))?;
            if let Some(replacement) = self.replacement().filter(|_| reply.is_null()) {
                replacement.kept.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    }
}
