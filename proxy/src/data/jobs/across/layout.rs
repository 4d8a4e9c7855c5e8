//! Decides where a command runs, which keys are transferred, and which are watched.

/// The role of each group in one attempt. Groups are indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    /// The group that runs the command.
    pub runner: usize,
    /// The group whose sources are not watched. They are read while all others are watched.
    pub unwatched: usize,
    is_store: bool,
}

impl Layout {
    /// `sizes` has the bytes of the sources of each group, at least two. `contended` is where the
    /// previous attempt saw a change. A read avoids the `unwritable` groups. Fails with the number
    /// of bytes to transfer if that exceeds `limit`.
    pub(crate) fn choose(
        sizes: &[u64],
        destination: Option<usize>,
        contended: Option<usize>,
        unwritable: &[usize],
        limit: u64,
    ) -> Result<Self, u64> {
        let largest = (0..sizes.len()).max_by_key(|it| (!unwritable.contains(it), sizes[*it]));
        let runner = destination.or(largest).unwrap_or_default();
        let layout = |unwatched| Self {
            runner,
            unwatched,
            is_store: destination.is_some(),
        };
        let other = usize::from(runner == 0);
        let usual = layout(destination.map_or(runner, |_| other));
        let fitting = contended.map(layout).filter(|it| it.bytes(sizes) <= limit);
        let layout = fitting.unwrap_or(usual);
        match layout.bytes(sizes) {
            bytes if bytes > limit => Err(bytes),
            _ => Ok(layout),
        }
    }

    /// Returns true if the sources of a group are dumped and restored. A store cannot be undone, so
    /// it uses the sources of its own group in place only if they are watched.
    pub(crate) const fn transfers(self, group: usize) -> bool {
        group != self.runner || (self.is_store && group == self.unwatched)
    }

    /// Returns true if the command itself reads the unwatched sources.
    pub(crate) const fn reads_in_place(self) -> bool {
        !self.transfers(self.unwatched)
    }

    fn bytes(self, sizes: &[u64]) -> u64 {
        let transferred = (0..sizes.len()).filter(|group| self.transfers(*group));
        transferred.fold(0, |sum, group| sum.saturating_add(sizes[group]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(destination: Option<usize>, contended: Option<usize>, limit: u64) -> String {
        match Layout::choose(&[10, 500, 20], destination, contended, &[], limit) {
            Ok(it) => {
                let moved: Vec<usize> = (0..3).filter(|group| it.transfers(*group)).collect();
                format!("{moved:?} to {}, unwatched {}", it.runner, it.unwatched)
            }
            Err(bytes) => format!("{bytes} bytes"),
        }
    }

    #[test]
    fn a_read_runs_where_most_bytes_are() {
        assert_eq!(choose(None, None, 30), "[0, 2] to 1, unwatched 1");
        assert_eq!(choose(None, Some(2), 30), "[0, 2] to 1, unwatched 2");
        assert_eq!(choose(None, None, 29), "30 bytes");
    }

    #[test]
    fn a_store_dumps_contended_sources_of_its_own_group_if_they_fit() {
        assert_eq!(choose(Some(0), None, 520), "[1, 2] to 0, unwatched 1");
        assert_eq!(choose(Some(0), None, 519), "520 bytes");
        assert_eq!(choose(Some(1), Some(1), 530), "[0, 1, 2] to 1, unwatched 1");
        assert_eq!(choose(Some(1), Some(1), 529), "[0, 2] to 1, unwatched 0");
    }
}
