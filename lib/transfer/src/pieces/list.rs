//! Large lists, which are read in pieces while clients push and pop at both ends.
//!
//! The target has one run of neighbouring elements. The replication stream shows how far that run
//! is from either end of the list, and each read extends it at both sides, until it is the whole
//! list.
//!
//! ```text
//! source:  | missing[Head] |  copied  | missing[Tail] |
//! target:   | popped[Head] |  copied  | popped[Tail] |
//! ```

use std::ops::Range;

use codis_core::command::Args;

const HEAD: usize = 0;
const TAIL: usize = 1;

/// The part of a list that the target has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Run {
    copied: usize,
    missing: [usize; 2],
    /// Elements that only the target still has.
    popped: [usize; 2],
    /// Elements that were pushed or popped since the last read was planned.
    moved: usize,
}

/// What a read changes at the target, in this order.
#[derive(Debug)]
pub(crate) struct Extension<'a, T> {
    /// This many elements are removed at the head and at the tail; `None` for all.
    pub trim: Option<[usize; 2]>,
    /// These come before the first element.
    pub head: &'a [T],
    /// These come after the last one.
    pub tail: &'a [T],
}

impl Run {
    /// Whether the target has the whole list.
    pub(crate) fn is_whole(&self) -> bool {
        self.missing == [0, 0]
    }

    const fn len(&self) -> usize {
        self.missing[HEAD] + self.copied + self.missing[TAIL]
    }

    /// Follows a command that has the list as argument `at`. `None` if it may change more than the
    /// ends.
    pub(crate) fn follow<A: Args + ?Sized>(&mut self, args: &A, at: usize) -> Option<()> {
        let number = |at| str::from_utf8(args.get(at)).ok()?.parse::<isize>().ok();
        let count = || match args.count() {
            2 => Some(1),
            _ => usize::try_from(number(2)?).ok(),
        };
        let end = |at| usize::from(args.get(at).eq_ignore_ascii_case(b"RIGHT"));
        match (args.get(0).to_ascii_uppercase().as_slice(), at) {
            (b"LPUSH" | b"LPUSHX", _) => self.push(HEAD, args.count() - 2),
            (b"RPUSH" | b"RPUSHX", _) => self.push(TAIL, args.count() - 2),
            (b"LPOP", _) => self.pop(HEAD, count()?),
            (b"RPOP", _) => self.pop(TAIL, count()?),
            (b"RPOPLPUSH", 1) => self.pop(TAIL, 1),
            (b"RPOPLPUSH", _) => self.push(HEAD, 1),
            (b"LMOVE", 1) => self.pop(end(3), 1),
            (b"LMOVE", _) => self.push(end(4), 1),
            (b"LTRIM", _) => {
                let (first, last, len) = (number(2)?, number(3)?, self.len());
                let before = usize::try_from(first).unwrap_or(len.saturating_add_signed(first));
                let after = match usize::try_from(last) {
                    Ok(last) => len.saturating_sub(last + 1),
                    Err(_) => last.unsigned_abs() - 1,
                };
                self.pop(HEAD, before);
                self.pop(TAIL, after);
            }
            _ => return None,
        }
        Some(())
    }

    const fn push(&mut self, end: usize, count: usize) {
        self.missing[end] += count;
        self.moved += count;
    }

    fn pop(&mut self, end: usize, count: usize) {
        let missing = count.min(self.missing[end]);
        let copied = (count - missing).min(self.copied);
        self.missing[end] -= missing;
        self.copied -= copied;
        self.popped[end] += copied;
        self.moved += missing + copied;
    }

    /// The indexes to read next, for `count` more elements at each side. They shift until the
    /// server reads them, so the ranges are wider by twice as much as they shifted last time.
    pub(crate) fn plan(&mut self, count: usize) -> [Range<usize>; 2] {
        /// One `LTRIM` of half the list must not make the next read as large.
        const MARGIN_MAX: usize = 10_000;
        let margin = (2 * std::mem::take(&mut self.moved) + 1).min(MARGIN_MAX);
        let (start, end) = (self.missing[HEAD], self.missing[HEAD] + self.copied);
        [
            start.saturating_sub(count + margin)..start + margin,
            end.saturating_sub(margin)..end + count + margin,
        ]
    }

    /// Takes the answer to a read: the length of the list, and for both ranges their first index
    /// and their elements. `None` if the length is not the one that follows from the replication
    /// stream.
    pub(crate) fn extend<'a, T>(
        &mut self,
        len: usize,
        [(head_at, head), (tail_at, tail)]: [(usize, &'a [T]); 2],
    ) -> Option<Extension<'a, T>> {
        let trim = Some(std::mem::take(&mut self.popped)).filter(|_| self.copied > 0);
        if trim.is_none() {
            self.missing = [tail_at.min(len), len.saturating_sub(tail_at)];
        }
        if self.len() != len {
            return None;
        }
        let (start, end) = (self.missing[HEAD], self.missing[HEAD] + self.copied);
        // A range that does not touch the run is of no use.
        let head = start.checked_sub(head_at).and_then(|at| head.get(..at));
        let tail = end.checked_sub(tail_at).and_then(|at| tail.get(at..));
        let (head, tail) = (head.unwrap_or_default(), tail.unwrap_or_default());
        self.missing = [start - head.len(), (len - end).checked_sub(tail.len())?];
        self.copied += head.len() + tail.len();
        Some(Extension { trim, head, tail })
    }
}

#[cfg(test)]
mod tests {
    use codis_core::rng::SplitMix64;

    use super::*;

    /// Changes a list at random, and returns the command for it.
    fn change(list: &mut Vec<u64>, dice: &mut SplitMix64) -> String {
        let (new, len) = (dice.next_u64(), list.len());
        let few = (dice.next_u64() as usize % 4).min(len);
        let (changed, command) = match dice.next_u64() % 8 {
            0 | 1 => ([&[new], &list[..]].concat(), "LPUSH k x".to_owned()),
            2 => (list[few..].to_vec(), format!("LPOP k {few}")),
            3 => (list[..len - few].to_vec(), format!("rpop k {few}")),
            4 if len > 2 => (list[1..len - 1].to_vec(), format!("LTRIM k 1 {}", len - 2)),
            5 if len > 2 => (
                list[1..len - 1].to_vec(),
                format!("LTRIM k -{} -2", len - 1),
            ),
            6 if len > 0 => (
                [&list[1..], &list[..1]].concat(),
                "LMOVE k k LEFT right".into(),
            ),
            _ => ([&list[..], &[new, !new]].concat(), "RPUSH k x y".to_owned()),
        };
        *list = changed;
        command
    }

    #[test]
    fn the_target_has_the_list_in_the_end_whatever_happens_at_its_ends() {
        for seed in 0..500 {
            let mut dice = SplitMix64::new(seed);
            let mut source: Vec<u64> = (0..dice.next_u64() % 300).collect();
            let (mut target, mut run) = (vec![7], Run::default());
            let is_whole = (0..200).any(|_| {
                let ranges = run.plan(5);
                for _ in 0..dice.next_u64() % (1 + seed % 20) {
                    let command = change(&mut source, &mut dice);
                    let words: Vec<&str> = command.split(' ').collect();
                    for at in (0..words.len()).filter(|at| words[*at] == "k") {
                        run.follow(words.as_slice(), at).unwrap();
                    }
                }
                let len = source.len();
                let read = ranges.map(|it| (it.start, &source[it.start.min(len)..it.end.min(len)]));
                let Extension { trim, head, tail } = run.extend(len, read).unwrap();
                let kept = trim.map_or(0..0, |[head, tail]| head..target.len() - tail);
                target = [head, &target[kept], tail].concat();
                run.is_whole()
            });
            assert!(is_whole, "seed {seed}");
            assert_eq!(target, source, "seed {seed}");
        }
    }

    #[test]
    fn changes_in_the_middle_are_not_followed() {
        for command in ["LSET k 5 x", "LREM k 0 x", "LINSERT k AFTER a b", "DEL k"] {
            let words: Vec<&str> = command.split(' ').collect();
            assert_eq!(Run::default().follow(words.as_slice(), 1), None);
        }
    }
}
