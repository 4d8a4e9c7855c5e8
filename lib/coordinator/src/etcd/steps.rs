//! Builds one transaction per change: its conditions, its writes, and the reads that explain a
//! failed condition.
//!
//! etcd has keys and no directories. A directory is a path with keys below it, so a transaction
//! that writes a key also checks that nothing exists below it and that no ancestor is a key.

use std::collections::BTreeSet;

use etcd_client::{
    Compare, CompareOp, GetOptions, PutOptions, Txn, TxnOp, TxnOpResponse, TxnResponse,
};

use crate::error::{DIRECTORY, DIRECTORY_NOT_EMPTY, PARENT_IS_RECORD, changed, kind};
use crate::path::ancestors;
use crate::{Error, Expected, Guard, Write};

/// Conditional changes of records, applied atomically.
pub(crate) struct Step<'a> {
    pub operation: &'static str,
    pub writes: &'a [Write<'a>],
    pub guards: &'a [Guard<'a>],
    /// The lease to attach to the written records; 0 for none.
    pub lease: i64,
}

/// The result of a read in the `else` branch: whether any key was found, and the first value.
type Found<'a> = (bool, Option<&'a [u8]>);

impl Step<'_> {
    /// Builds the transaction. Its `else` branch reads what [`Step::outcome`] needs.
    pub(super) fn transaction(&self) -> Txn {
        Txn::new()
            .when(self.conditions())
            .and_then(self.changes())
            .or_else(self.questions())
    }

    fn conditions(&self) -> Vec<Compare> {
        let absent = |key: &str| Compare::version(key, CompareOp::Equal, 0);
        let holds = |key: &str, value: &[u8]| Compare::value(key, CompareOp::Equal, value);
        let mut all = Vec::new();
        for write in self.writes {
            all.push(absent(&below(write.path)).with_prefix());
            match write.expected {
                Expected::Anything => {}
                Expected::Missing => all.push(absent(write.path)),
                Expected::Value(value) => all.push(holds(write.path, value)),
            }
        }
        all.extend(self.directories().into_iter().map(absent));
        all.extend(
            self.guards
                .iter()
                .map(|guard| holds(guard.path, guard.value)),
        );
        all
    }

    fn changes(&self) -> Vec<TxnOp> {
        let options = PutOptions::new().with_lease(self.lease);
        self.writes
            .iter()
            .map(|write| match write.value {
                Some(value) => TxnOp::put(write.path, value, Some(options.clone())),
                None => TxnOp::delete(write.path, None),
            })
            .collect()
    }

    /// Returns the reads of the `else` branch, in order: for each write the first key below it and
    /// the record, then the directories, then the guards.
    fn questions(&self) -> Vec<TxnOp> {
        let mut all = Vec::new();
        for write in self.writes {
            all.extend([first_below(write.path), TxnOp::get(write.path, None)]);
        }
        let exists = || Some(GetOptions::new().with_count_only());
        let directories = self.directories().into_iter();
        all.extend(directories.map(|key| TxnOp::get(key, exists())));
        all.extend(self.guards.iter().map(|guard| TxnOp::get(guard.path, None)));
        all
    }

    /// The paths that must not be records, because records are put below them.
    fn directories(&self) -> BTreeSet<&str> {
        let puts = self.writes.iter().filter(|write| write.value.is_some());
        puts.flat_map(|write| ancestors(write.path)).collect()
    }

    /// Converts a failed transaction into an error that names the failed condition.
    pub(super) fn outcome(&self, response: &TxnResponse) -> Result<(), Error> {
        if response.succeeded() {
            return Ok(());
        }
        let answers = response.op_responses();
        let mut found = answers.iter().map(|answer| match answer {
            TxnOpResponse::Get(got) => (got.count() > 0, got.kvs().first().map(|kv| kv.value())),
            _ => (false, None),
        });
        for write in self.writes {
            let directory = found.next().unwrap_or_default();
            self.judge(write, directory, found.next().unwrap_or_default())?;
        }
        let directories = self.directories();
        let records: BTreeSet<&str> = directories
            .into_iter()
            .zip(found.by_ref())
            .filter_map(|(path, (there, _))| there.then_some(path))
            .collect();
        for write in self.writes.iter().filter(|write| write.value.is_some()) {
            if ancestors(write.path).any(|above| records.contains(above)) {
                return Err(kind(self.operation, write.path, PARENT_IS_RECORD));
            }
        }
        for (guard, (_, value)) in self.guards.iter().zip(found) {
            if value != Some(guard.value) {
                return Err(changed(guard.path));
            }
        }
        // The conditions and the reads are atomic, so some condition did fail.
        Err(changed(self.first_path()))
    }

    /// Checks the precondition of `write` against the keys at and below its path.
    fn judge(
        &self,
        write: &Write<'_>,
        (is_directory, _): Found<'_>,
        (is_record, value): Found<'_>,
    ) -> Result<(), Error> {
        let path = write.path;
        match (write.expected, write.value) {
            (Expected::Missing, _) if is_directory || is_record => Err(Error::Exists {
                path: path.to_owned(),
            }),
            (_, None) if is_directory => Err(kind(self.operation, path, DIRECTORY_NOT_EMPTY)),
            (_, Some(_)) if is_directory => Err(kind(self.operation, path, DIRECTORY)),
            (Expected::Value(wanted), _) if value != Some(wanted) => Err(changed(path)),
            _ => Ok(()),
        }
    }

    /// Returns the path to name in an error about the whole transaction.
    pub(crate) fn first_path(&self) -> &str {
        let write = self.writes.first().map(|write| write.path);
        let guard = self.guards.first().map(|guard| guard.path);
        write.or(guard).unwrap_or("/")
    }
}

/// The prefix of everything below `path`.
pub(crate) fn below(path: &str) -> String {
    format!("{path}/")
}

/// Reads the first key below `path`.
pub(crate) fn first_below(path: &str) -> TxnOp {
    let options = GetOptions::new()
        .with_prefix()
        .with_keys_only()
        .with_limit(1);
    TxnOp::get(below(path), Some(options))
}
