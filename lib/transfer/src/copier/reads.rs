//! Sends reads to the source, and applies their replies and the replication stream in order.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use codis_core::command::Args as _;

use super::Copier;
use super::machine::Held;
use crate::copy::{Copied, Copy};
use crate::error::Error;
use crate::format;
use crate::ledger::Verdict;
use crate::link::{ANSWER_MAX, broken, timed_out};
use crate::portable::{self, Fit};
use crate::read::{Aspect, PendingRead, Read};
use crate::replication::Entry;
use crate::target::{Target, Write};

/// How often the latency of the master is measured.
const PROBE: Duration = Duration::from_millis(20);

impl Copier {
    /// Sends the reads that are due, and processes one reply. Returns false if there is nothing to
    /// read.
    pub(super) async fn step(&mut self, held: Held<'_>) -> Result<bool, Error> {
        self.mark_fragments();
        let may_scan = self.pace.may_scan();
        while let Some(read) = self.machine.poll_read(held, may_scan) {
            let pending = PendingRead::push(&mut self.source, &mut self.selected, read);
            self.pending.push_back(pending);
        }
        let is_paced = self.pending.front().is_some_and(|it| it.read.is_of_scan());
        let Some(copied) = self.receive().await? else {
            return Ok(false);
        };
        if held.is_none() && is_paced {
            self.throttle(copied).await?;
        }
        Ok(true)
    }

    /// Processes the replies to all reads in flight.
    pub(super) async fn finish_reads(&mut self) -> Result<(), Error> {
        while self.receive().await?.is_some() {}
        Ok(())
    }

    /// Processes the reply to the oldest read in flight.
    async fn receive(&mut self) -> Result<Option<Copied>, Error> {
        let Some(mut pending) = self.pending.pop_front() else {
            return Ok(None);
        };
        self.machine.handle_returned(&pending.read);
        self.source.flush().await?;
        if let Read::Scan { db, .. } = pending.read {
            let filter = self.replacement.as_ref().map(|it| &it.filter);
            let is_wanted =
                |key: &[u8]| self.machine.is_wanted(db, key) && filter.is_none_or(|it| it(db, key));
            let page = pending.page(&mut self.source, is_wanted).await?;
            self.progress.list(db, page.keys.len());
            self.machine.handle_page(db, page);
            self.execute_effects();
            // A scan that finds no key reads no value, so the stream would pile up at the source.
            if self.pending.is_empty()
                && let Some(stream) = &mut self.stream
            {
                stream.try_fill()?;
                self.follow(None, |_| ()).await?;
            }
            return Ok(Some(Copied::default()));
        }
        let answer = pending.answer(&mut self.source).await?;
        self.add_ages(&mut pending.read).await?;
        let mut written = HashSet::new();
        if let Some(offsets) = answer.offsets {
            self.follow(Some(offsets.start), |_| ()).await?;
            let note = |entry: &Entry| written.extend(entry.arguments());
            self.follow(Some(offsets.end), note).await?;
        }
        if let (Read::Keys(keys, aspect), Some(manifest)) = (&pending.read, &self.manifest) {
            manifest.add(keys.db, keys.present(*aspect, &answer.values))?;
        }
        if let Read::Keys(_, Aspect::Dump) = pending.read {
            let dumps = answer.values.iter().filter_map(|it| it.as_bytes());
            for version in dumps.filter_map(format::version).collect::<BTreeSet<_>>() {
                self.test_format(version).await;
            }
        }
        let is_of_scan = pending.read.is_of_scan();
        let copied = self
            .converter(written)
            .take(pending.read, answer.values)
            .map_err(|why| broken(self.source.addr(), &why))?;
        if is_of_scan {
            self.progress.count(copied);
        } else {
            self.progress.count_written(copied);
        }
        for target in &mut self.targets {
            target.send(false).await;
        }
        Ok(Some(copied))
    }

    /// Tests which targets accept dumps of a version.
    pub(super) async fn test_format(&mut self, version: u16) {
        for target in &mut self.targets {
            target.test_format(version).await;
        }
    }

    /// Pauses after a batch, as the limits and the latency of the master require.
    pub(super) async fn throttle(&mut self, copied: Copied) -> Result<(), Error> {
        if !self.is_private && self.probed.elapsed() >= PROBE {
            self.probed = Instant::now();
            self.master.ping().await?;
            self.pace.answered(self.probed.elapsed());
        }
        self.pace.rest(copied).await;
        Ok(())
    }

    /// Returns the converter of values into commands for the targets.
    pub(super) fn converter(&mut self, written: HashSet<Bytes>) -> Copy<'_> {
        self.mark_fragments();
        Copy {
            clock: self.clock(),
            ledger: &mut self.machine.ledger,
            targets: &mut self.targets,
            todo: &mut self.machine.todo,
            features: self.features,
            accepted: &self.accepted,
            manifest: self.manifest.as_deref(),
            written,
        }
    }

    /// Applies the replication stream: what has arrived, or everything up to an offset.
    pub(super) async fn follow(
        &mut self,
        to: Option<u64>,
        mut each: impl FnMut(&Entry),
    ) -> Result<(), Error> {
        let clock = self.clock();
        while let Some(stream) = &mut self.stream
            && to.is_none_or(|to| stream.position().offset < to)
        {
            let Some(entry) = stream.take()? else {
                if to.is_none() {
                    return Ok(());
                }
                tokio::time::timeout(ANSWER_MAX, stream.fill())
                    .await
                    .map_err(|_| timed_out(self.source.addr()))??;
                continue;
            };
            each(&entry);
            if let Some((target, caveat)) = self.machine.ledger.caveat_of(&entry)
                && !self.accepted.allows(&caveat)
            {
                self.targets[target].stop_for(caveat);
            }
            match self.machine.ledger.take(clock, &entry) {
                Verdict::Drop => {}
                Verdict::Forward { target, db } => self.forward(target, db, &entry).await,
                Verdict::Pop {
                    target,
                    db,
                    command,
                } => {
                    let pop = |it: &mut Target| it.push(db, &[command.as_bytes(), entry.get(1)]);
                    self.targets[target].guarded((db, entry.get(1)), Write::Change, pop);
                    self.targets[target].send(false).await;
                }
            }
        }
        Ok(())
    }

    /// Sends a command to a target. If the target does not support it, its keys are read instead.
    async fn forward(&mut self, number: usize, db: u32, entry: &Entry) {
        self.machine.ledger.streams.note_command(db, entry);
        let basis = self.basis(db, entry);
        let target = &mut self.targets[number];
        let mut queue =
            |target: &mut Target| match portable::fit(entry, self.features, target.features) {
                Fit::Whole => target.forward(db, &entry.bytes),
                Fit::Without(omitted) => {
                    let kept = (0..entry.count()).filter(|at| !omitted.contains(at));
                    target.push(db, &kept.map(|at| entry.get(at)).collect::<Vec<_>>());
                }
                Fit::Never => self.machine.ledger.reject(entry),
            };
        match basis {
            Some((key, write)) => target.guarded((db, key), write, queue),
            None => queue(target),
        }
        target.send(false).await;
    }
}
