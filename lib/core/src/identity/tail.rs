//! Orders two append-only files by their content (`docs/design/0041-a-restart-of-everything.md`).

use std::collections::BinaryHeap;

use crate::rng::SplitMix64;

/// The commands that one anchor covers.
const SPAN: usize = 3;
/// A hash is an anchor if fewer later ones are smaller.
const RANK: usize = 6;
/// These fit into the name of one directory.
const PER_NAME: usize = 14;
/// These fit into a path. A million commands have about 80.
const ANCHORS_MAX: usize = 9 * PER_NAME;

/// A sample of the last commands in a server's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    anchors: Vec<Anchor>,
}

/// A place that occurs only once in the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Anchor {
    id: u32,
    /// The number of later commands.
    depth: u32,
}

impl Tail {
    /// The start of the names of its directories.
    pub const PREFIX: &str = "tail-";

    /// Samples the checksums of commands, which are given oldest first.
    pub fn of(commands: &[u32]) -> Self {
        let mix = |hash: u64, it: &u32| SplitMix64::new(hash ^ u64::from(*it)).next_u64();
        let hashes = Vec::from_iter(commands.windows(SPAN).map(|it| it.iter().fold(0, mix)));
        let mut sorted = hashes.clone();
        sorted.sort_unstable();
        let is_unique =
            |hash| sorted.get(sorted.partition_point(|it| *it < hash) + 1) != Some(&hash);
        let (mut smallest, mut anchors) = (BinaryHeap::from([u64::MAX; RANK]), Vec::new());
        for (depth, hash) in (0..).zip(hashes.into_iter().rev()) {
            if Some(&hash) < smallest.peek() && is_unique(hash) {
                smallest.pop();
                smallest.push(hash);
                anchors.push(Anchor {
                    id: hash as u32,
                    depth,
                });
            }
        }
        anchors.truncate(ANCHORS_MAX);
        Self { anchors }
    }

    /// Returns the names of the directories that show it.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.anchors.chunks(PER_NAME).map(|anchors| {
            let words = anchors
                .iter()
                .map(|it| format!("{:08x}{:x}", it.id, it.depth));
            format!("{}{}", Self::PREFIX, Vec::from_iter(words).join("."))
        })
    }

    /// Reads those directories in a path.
    pub fn of_path(path: &str) -> Self {
        let read = |word: &str| {
            let (id, depth) = word.split_at_checked(8)?;
            let [id, depth] = [id, depth].map(|it| u32::from_str_radix(it, 16).ok());
            Some(Anchor {
                id: id?,
                depth: depth?,
            })
        };
        let names = path
            .split('/')
            .filter_map(|it| it.strip_prefix(Self::PREFIX));
        let anchors = names.flat_map(|it| it.split('.')).filter_map(read);
        Self {
            anchors: anchors.take(ANCHORS_MAX).collect(),
        }
    }

    /// Returns by how many commands these files continue the `other` ones; a negative number if
    /// those are the later ones. `None` if they share no anchor, or show that they have diverged.
    pub fn lead_over(&self, other: &Self) -> Option<i64> {
        let shared = Vec::from_iter(self.anchors.iter().filter_map(|own| {
            let theirs = other.anchors.iter().find(|it| it.id == own.id)?;
            Some((i64::from(own.depth), i64::from(theirs.depth)))
        }));
        let &(own, theirs) = shared.iter().min()?;
        let lead = own - theirs;
        let (earlier, later) = if lead < 0 {
            (self, other)
        } else {
            (other, self)
        };
        // The earlier files would have any such anchor too.
        let is_unshared = |it: &Anchor| (lead.abs()..own.max(theirs)).contains(&it.depth.into());
        let agree = shared.iter().all(|(own, theirs)| own - theirs == lead);
        // They would also have most deeper ones. Some occur twice in the longer files.
        let covered = lead.abs()..=lead.abs() + i64::from(earlier.anchors.last()?.depth);
        let expected = later
            .anchors
            .iter()
            .filter(|it| covered.contains(&it.depth.into()));
        let is_common = 4 * shared.len() >= 3 * expected.count();
        (agree && is_common && !later.anchors.iter().any(is_unshared)).then_some(lead)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(commands: &[u32]) -> Tail {
        Tail::of_path(&Vec::from_iter(Tail::of(commands).names()).join("/../"))
    }

    #[test]
    fn files_that_began_at_different_rewrites_are_ordered() {
        for seed in 0..200 {
            let mut rng = SplitMix64::new(seed);
            let all = Vec::from_iter((0..3000).map(|_| rng.below(200) as u32));
            let [first, second, lacks] = [1500, 1500, 200].map(|it| rng.below(it) as usize);
            let (later, earlier) = (shown(&all[first..]), shown(&all[second..3000 - lacks]));
            assert_eq!(later.lead_over(&earlier), Some(lacks as i64), "{seed}");
            assert_eq!(earlier.lead_over(&later), Some(-(lacks as i64)), "{seed}");
        }
    }

    #[test]
    fn equal_commands_are_counted_only_from_a_unique_place() {
        let pops = |count| Vec::from_iter((1..50).chain(std::iter::repeat_n(0, count)));
        assert_eq!(shown(&pops(900)).lead_over(&shown(&pops(870))), Some(30));
        assert_eq!(shown(&[0; 900]).lead_over(&shown(&[0; 870])), None);
    }

    #[test]
    fn files_that_have_diverged_have_no_order() {
        let [one, other] = [1000..1050, 2000..2040].map(|it| Vec::from_iter((0..500).chain(it)));
        assert_eq!(shown(&one).lead_over(&shown(&other)), None);
    }

    #[test]
    fn two_jobs_with_the_same_last_commands_have_no_order() {
        let [one, other] = [1000..2000, 3000..4000].map(|it| Vec::from_iter(it.chain(0..8)));
        assert_eq!(shown(&one).lead_over(&shown(&other)), None);
    }

    proptest! {
        #[test]
        fn any_path_is_read(path in "(/(tail-)?([0fä+]{7,18}[.]?){0,4}){0,3}") {
            let tail = Tail::of_path(&path);
            prop_assert_eq!(&Tail::of_path(&Vec::from_iter(tail.names()).join("/")), &tail);
            prop_assert!(tail.lead_over(&tail).is_none_or(|it| it == 0));
        }
    }
}
