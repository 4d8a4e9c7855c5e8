//! Decides which commands of an append-only file belong to torn transactions
//! (`docs/design/0061-torn-files-and-full-disks.md`).
//!
//! A server that finds an incomplete command at the end of its file removes only that command. If
//! it was part of a transaction, the `MULTI` stays open, and the next run appends behind it. That
//! place is a *seam*. A later load drops the writes behind it, or applies half of the transaction.
//!
//! Each run writes a `SELECT` before its first write: before the `MULTI` up to Redis 7.0, and
//! after it in later versions. So a seam is directly before a `SELECT` or a `MULTI`.

use std::ops::Range;

use super::commands::Command;

/// A torn transaction in the middle of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seam {
    /// The bytes to remove. They have no acknowledged write.
    pub(super) torn: Range<u64>,
    /// False if some commands behind those bytes may belong to the transaction too.
    pub(super) is_certain: bool,
    /// The end of its `MULTI`.
    body: u64,
}

/// A `MULTI` without its `EXEC` so far.
#[derive(Debug)]
struct Open {
    multi: Range<u64>,
    /// The end of the command before it.
    after: u64,
    /// The offset of its first `SELECT`.
    first_select: Option<u64>,
    selects: u64,
    has_commands: bool,
    /// It begins with a `SELECT` that only a new run can have written, in it or behind it.
    begins_run: bool,
    has_write_after_select: bool,
    /// It has left the database that the file had selected.
    switches: bool,
    /// The offset of a `SELECT` that only a new run can have written.
    restart: Option<u64>,
}

impl Open {
    const fn seam(&self, at: u64, is_certain: bool) -> Seam {
        Seam {
            torn: self.multi.start..at,
            is_certain,
            body: self.multi.end,
        }
    }
}

/// The transactions of one file.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    database: Option<u64>,
    /// The end of the last command.
    end: u64,
    open: Option<Open>,
    /// A transaction that the last command, a second `MULTI` at this offset, has shown to be torn.
    interrupted: Option<(Open, u64)>,
    seams: Vec<Seam>,
    /// How many of the seams have an `EXEC` behind them.
    closed: usize,
}

impl Transactions {
    /// Records the next command.
    pub(super) fn handle(&mut self, place: Range<u64>, command: Command) {
        self.locate_seam(Some(command));
        let after = std::mem::replace(&mut self.end, place.end);
        match command {
            Command::Multi => {
                self.interrupted = self.open.take().map(|it| (it, place.start));
                self.open = Some(Open {
                    multi: place,
                    after,
                    first_select: None,
                    selects: 0,
                    has_commands: false,
                    begins_run: false,
                    has_write_after_select: false,
                    switches: false,
                    restart: None,
                });
            }
            Command::Exec => (self.open, self.closed) = (None, self.seams.len()),
            Command::Select(database) => self.select(place.start, database),
            Command::Write => {
                if let Some(open) = &mut self.open {
                    open.has_commands = true;
                    open.has_write_after_select |= open.selects > 0;
                }
            }
        }
    }

    /// Returns the seams, and the offset of a transaction that is torn at the end of the file.
    /// `repaired_at` is the size of the last file at the last start, if that has repaired it.
    /// `is_cut` is true if the file ends within a command, or at the end of a sector.
    pub(super) fn finish(
        mut self,
        repaired_at: Option<u64>,
        is_cut: bool,
    ) -> (Vec<Seam>, Option<u64>) {
        self.locate_seam(None);
        let Some(open) = self.open else {
            return (self.seams, None);
        };
        // A plain server may have run since that start. Unlike a power cut, it leaves no cut file.
        let is_last_start = |at| !open.begins_run || (open.after..=open.multi.start).contains(&at);
        let is_one_run = self.seams.is_empty()
            && repaired_at.is_some_and(is_last_start)
            && (is_cut || !open.switches);
        let may_be_seam = open.has_write_after_select && !is_one_run;
        match (open.restart, open.first_select) {
            (Some(at), _) => self.seams.push(open.seam(at, true)),
            (None, Some(at)) if may_be_seam => self.seams.push(open.seam(at, false)),
            (None, _) => return (self.seams, Some(open.multi.start)),
        }
        (self.seams, None)
    }

    fn select(&mut self, at: u64, database: u64) {
        let before = self.database.replace(database);
        let is_repeated = before == Some(database);
        if is_repeated {
            // A later run has loaded these halves, and its writes may depend on them.
            for seam in &mut self.seams[..self.closed] {
                seam.is_certain &= seam.torn.end == seam.body;
                seam.torn.end = seam.body;
            }
        }
        if let Some(open) = &mut self.open {
            if is_repeated && open.has_commands {
                open.restart.get_or_insert(at);
            }
            open.begins_run |= is_repeated && !open.has_commands;
            open.switches |= before.is_some() && !is_repeated;
            open.first_select.get_or_insert(at);
            (open.selects, open.has_commands) = (open.selects + 1, true);
        }
    }

    /// Finds the seam before a second `MULTI`, by the command that follows that.
    fn locate_seam(&mut self, next: Option<Command>) {
        let Some((open, second)) = self.interrupted.take() else {
            return;
        };
        let repeats = matches!(next, Some(Command::Select(it)) if Some(it) == self.database);
        self.seams.push(match (open.restart, open.first_select) {
            (Some(at), _) => open.seam(at, true),
            (None, Some(at)) if !repeats => {
                open.seam(at, open.selects == 1 && next == Some(Command::Write))
            }
            (None, _) => open.seam(second, true),
        });
    }
}
