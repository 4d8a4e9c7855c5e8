//! Clean stops, and the starts from their files.

use codis_sentinel_proto::rules::seals::{self, Sealed};

use crate::Check;
use crate::state::{Id, Life, PROMOTED, Server, State, server_of};
use crate::step::{Subset, indexes};

/// What the clean stops of a server have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Files {
    /// The seal that its disk has, or that its process shows.
    seal: Option<Sealed<Id>>,
    /// Its process has started parked, or as a master.
    is_pristine: bool,
    /// The sealed run, while neither a fault nor a sync has touched its data. No rule reads this.
    kept: Id,
    /// The replication id of that run.
    stream: Id,
    /// The stop has synced the write, and no sync has replaced those files.
    is_durable: bool,
    /// The first seal, and whether those files have the write.
    first: (Sealed<Id>, bool),
}

impl Server {
    /// Returns the earlier run whose data it really has; zero if there is none.
    pub(crate) fn kept_run(self) -> Id {
        self.files.map_or(0, |it| it.kept)
    }

    /// Returns true if its data is from a later run of the server that has had the run `master`.
    pub(crate) fn has_copied_later_run(self, master: Id) -> bool {
        let sealed = self.files.filter(|it| it.kept != 0);
        let stream = sealed.map_or(self.history, |it| it.stream);
        stream > master && stream < PROMOTED && server_of(stream) == server_of(master)
    }

    pub(crate) fn is_sealed(self) -> bool {
        self.files.is_some_and(|it| it.seal.is_some())
    }

    /// Records that its data has changed. A running process still shows its seal.
    pub(crate) fn touch(&mut self) {
        let is_up = self.is_up();
        if let Some(files) = &mut self.files {
            (files.kept, files.seal) = (0, files.seal.filter(|_| is_up));
        }
    }

    /// Returns true if a crash cannot take the write from its disk.
    pub(crate) fn is_durable(self) -> bool {
        self.files.is_some_and(|it| it.is_durable)
    }

    /// Records a sync from its master.
    pub(crate) fn replace_files(&mut self) {
        self.touch();
        self.files.iter_mut().for_each(|it| it.is_durable = false);
    }

    /// Counts a stop as a fault, because it has lasted for longer than the operator would wait.
    pub(crate) fn outstay(&mut self) {
        self.files.iter_mut().for_each(|it| it.kept = 0);
    }

    /// Stops it cleanly. A parked server keeps its seal, and an emptied one gets none.
    pub(crate) fn stop(&mut self, is_parked: bool) -> Option<()> {
        let seal = Sealed::new(self.run_id, [self.history, self.history_before]);
        let life = std::mem::replace(&mut self.life, Life::Down);
        if !is_parked {
            self.files = Some(Files {
                seal: Some(seal),
                stream: self.history,
                is_pristine: false,
                is_durable: self.has_write,
                kept: if life == Life::Up { self.run_id } else { 0 },
                first: self.files.map_or((seal, self.has_write), |it| it.first),
            });
        }
        (life != Life::Emptied).then_some(())
    }

    /// Ends it, and restores the files of its first clean stop.
    pub(crate) fn revert(&mut self) -> Option<()> {
        let files = self.files.as_mut()?;
        (files.seal, files.kept, files.is_durable) = (Some(files.first.0), 0, files.first.1);
        (self.life, self.has_write) = (Life::Down, files.first.1);
        Some(())
    }

    /// Completes a start from sealed files, which have no replication id.
    pub(crate) fn load_sealed(&mut self, index: u8, parks: bool) {
        (self.history, self.history_before) = (self.run_id, 0);
        if parks {
            self.follows = Some(index);
        }
        if let Some(files) = &mut self.files {
            files.is_pristine = parks || self.follows.is_none();
            files.kept *= Id::from(files.is_pristine);
        }
    }
}

impl Check {
    /// Returns true if a server has every acknowledged write by its seal and this sentinel's set.
    pub(crate) fn is_whole(&self, state: &State, sentinel: usize, server: u8) -> bool {
        let judge = || {
            let (files, report) = (state.server(server).files?, state.report(server)?);
            let set = state.set(state.sentinels[sentinel].view.set)?;
            let loaded = files.is_pristine.then_some(report.run_id);
            let parent = state.set(state.sentinels[sentinel].parent);
            Some(seals::is_whole(set, parent, files.seal?, loaded, report))
        };
        judge().is_some_and(|it| self.allows(it))
    }

    /// Returns true if one of these sentinels has a replica that starts now parked.
    pub(crate) fn compares_members(&self, state: &State, answering: Subset) -> bool {
        indexes(answering).map(usize::from).any(|index| {
            let master = state.sentinels[index].view.master;
            state.server(master).follows == Some(master)
                || state
                    .report(master)
                    .is_none_or(|it| self.must_yield(state, index, it))
        })
    }
}
