//! Which commands can run with keys on several groups, and the requests and replies of their steps.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use codis_core::command::Command;
use codis_core::resp::Value;

use crate::data::jobs::encode;
use crate::data::jobs::streams::Streams;

/// The prefix of keys that exist only inside one transaction.
pub(crate) const TEMPORARY: &str = "codis:tmp:";

/// How a command uses its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    /// It writes one key, and fails if a source is a hash.
    Store,
    /// `COPY`, which accepts any type and keeps the expiry time.
    Copy,
    /// `XREAD`: the reply is a concatenation, so no value has to be transferred.
    Streams,
}

/// A request that can run with keys on several groups.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(super) kind: Kind,
    words: Vec<Bytes>,
    /// The indexes of the keys that are only read.
    sources: Vec<usize>,
    pub(super) destination: Option<Bytes>,
}

/// A source that is transferred to the server that runs the command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Dump {
    pub key: Bytes,
    /// `None` if the key does not exist.
    pub payload: Option<Bytes>,
    /// In Unix milliseconds; 0 for never.
    pub expires_at: i64,
}

impl Plan {
    /// Returns the plan for a request with a valid number of arguments, if it has one.
    pub(crate) fn new(command: Command, words: &[&[u8]]) -> Option<Self> {
        let mut sources: Vec<usize> = command.keys().positions(words)?.collect();
        let (first, last) = (*sources.first()?, *sources.last()?);
        let has_pattern = || (2..words.len()).any(|at| at != last && words[at].contains(&b'*'));
        let is_counted = || first == 4 && words[1].eq_ignore_ascii_case(b"COUNT");
        let (kind, destination) = match command.name() {
            "LCS" | "PFCOUNT" | "SDIFF" | "SINTER" | "SINTERCARD" | "SUNION" | "ZDIFF"
            | "ZINTER" | "ZINTERCARD" | "ZUNION" => (Kind::Read, None),
            "BITOP" | "GEOSEARCHSTORE" | "PFMERGE" | "SDIFFSTORE" | "SINTERSTORE"
            | "SUNIONSTORE" | "ZDIFFSTORE" | "ZINTERSTORE" | "ZRANGESTORE" | "ZUNIONSTORE" => {
                (Kind::Store, Some(first))
            }
            "GEORADIUS" | "GEORADIUSBYMEMBER" => (Kind::Store, Some(last)),
            "SORT" if !has_pattern() => (Kind::Store, Some(last)),
            "COPY" => (Kind::Copy, Some(last)),
            // Other options may apply to all streams together.
            "XREAD" if first == 2 || is_counted() => (Kind::Streams, None),
            _ => return None,
        };
        sources.retain(|at| destination.is_none_or(|to| words[*at] != words[to]));
        let mut all = Bytes::from(words.concat());
        let words: Vec<Bytes> = words.iter().map(|it| all.split_to(it.len())).collect();
        Some(Self {
            kind,
            destination: destination.map(|at| words[at].clone()),
            words,
            sources,
        })
    }

    /// Returns the number of its keys, with repetitions.
    pub(crate) fn keys(&self) -> usize {
        self.sources.len() + usize::from(self.destination.is_some())
    }

    /// Returns the request as the client sent it.
    pub(super) fn request(&self) -> Bytes {
        encode(&self.words)
    }

    /// Returns each source once. The destination is not among them.
    pub(super) fn sources(&self) -> BTreeSet<&Bytes> {
        self.sources.iter().map(|at| &self.words[*at]).collect()
    }

    /// Returns the commands that read `keys` at their server in one transaction.
    pub(super) fn dump_commands(&self, keys: &[Bytes]) -> Vec<Bytes> {
        let each = |name: &'static [u8]| keys.iter().map(move |key| encode(&[name, key]));
        let mut commands: Vec<Bytes> = each(b"DUMP").collect();
        if self.kind == Kind::Copy {
            // Redis 6 has no `PEXPIRETIME`.
            commands.extend(each(b"PTTL").chain([encode(&["TIME"])]));
        }
        commands
    }

    /// Returns the commands that restore `dumps` under temporary names, run the request on them,
    /// and delete them. The request is the last but one.
    pub(super) fn run_commands(&self, dumps: &[Dump], nonce: u64) -> Vec<Bytes> {
        let mut commands = Vec::new();
        let mut names = HashMap::new();
        let mut delete = vec![Bytes::from_static(b"DEL")];
        for (index, dump) in dumps.iter().enumerate() {
            let name = Bytes::from(format!("{TEMPORARY}{nonce:016x}:{index}"));
            if let Some(payload) = &dump.payload {
                // A transaction continues after an error. If `RESTORE` fails, the hash remains and
                // makes the command fail, instead of storing a result without this source.
                if self.kind == Kind::Store {
                    commands.push(encode(&[&b"HSET"[..], &name, b"", b""]));
                }
                let time = dump.expires_at.to_string();
                let (restore, time) = (&b"RESTORE"[..], time.as_bytes());
                commands.push(encode(&[
                    restore, &name, time, payload, b"REPLACE", b"ABSTTL",
                ]));
            }
            delete.push(name.clone());
            names.insert(&dump.key, name);
        }
        let mut words: Vec<&Bytes> = self.words.iter().collect();
        for at in &self.sources {
            words[*at] = names.get(words[*at]).unwrap_or(words[*at]);
        }
        commands.extend([encode(&words), encode(&delete)]);
        commands
    }

    /// Returns the parts of an `XREAD`.
    pub(super) fn streams(&self) -> Streams<'_> {
        let count = self.sources.len();
        let (options, rest) = self.words.split_at(self.words.len() - 2 * count);
        let (keys, ids) = rest.split_at(count);
        Streams { options, keys, ids }
    }
}

/// Interprets the replies to [`Plan::dump_commands`].
pub(super) fn dumps(keys: &[Bytes], replies: &[Value]) -> Option<Vec<Dump>> {
    let (payloads, times) = replies.split_at_checked(keys.len())?;
    let expires_at = |index: usize| {
        let Some(now) = times.last() else {
            return Some(0);
        };
        let number = |at: usize| now.as_array()?.get(at)?.as_str()?.parse::<i64>().ok();
        let now = number(0)?
            .checked_mul(1000)?
            .checked_add(number(1)? / 1000)?;
        let left = times.get(index)?.as_int()?;
        Some(if left < 0 {
            0
        } else {
            now.saturating_add(left)
        })
    };
    let dump = |(index, key): (usize, &Bytes)| {
        let payload = match &payloads[index] {
            Value::Bulk(Some(payload)) => Some(payload.clone()),
            other if other.is_null() => None,
            _ => return None,
        };
        Some(Dump {
            key: key.clone(),
            payload,
            expires_at: expires_at(index)?,
        })
    };
    keys.iter().enumerate().map(dump).collect()
}

#[cfg(test)]
mod tests {
    use codis_core::command::lookup;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn plan(line: &str) -> Option<Plan> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let command = lookup(words[0]).unwrap();
        Plan::new(command, &words).filter(|_| command.takes(words.len()))
    }

    #[test]
    fn only_commands_that_write_at_most_one_known_key_have_a_plan() {
        for (line, sources, destination) in [
            ("sunion b a b", "a b", ""),
            ("ZUNIONSTORE d 3 a d b WEIGHTS 1 2 3", "a b", "d"),
            ("BITOP AND d a", "a", "d"),
            ("SORT a* BY nosort GET # STORE d*", "a*", "d*"),
            ("GEORADIUS a 0 0 1 km STORE x STOREDIST d", "a", "d"),
            ("COPY a d REPLACE", "a", "d"),
            ("XREAD COUNT 1 STREAMS a b 0 0", "a b", ""),
        ] {
            let plan = plan(line).unwrap();
            assert!(plan.sources().into_iter().eq(sources.split(' ')), "{line}");
            assert_eq!(plan.destination.unwrap_or_default(), destination);
        }
        for line in [
            "RENAME a b",
            "SMOVE a b m",
            "LMPOP 2 a b LEFT",
            "EVAL_RO x 2 a b",
            "SORT a BY w_* STORE d",
            "SORT a STORE d GET {a}*",
            "XREAD OTHER 1 STREAMS a b 0 0",
        ] {
            assert!(plan(line).is_none(), "{line}");
        }
    }

    #[test]
    fn a_copy_expires_at_the_time_of_its_source() {
        let keys = [Bytes::from_static(b"a")];
        let now = Value::array([Value::bulk("7"), Value::bulk("250999")]);
        for (left, at) in [(1500, 8750), (0, 7250), (-1, 0)] {
            let replies = [Value::bulk("x"), Value::Integer(left), now.clone()];
            assert_eq!(dumps(&keys, &replies).unwrap()[0].expires_at, at);
        }
        assert_eq!(dumps(&keys, &[Value::Integer(1)]), None);
        assert_eq!(dumps(&keys, &[]), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_destination_is_never_replaced(
            line in "(SORT|XREAD|ZUNIONSTORE|BITOP|COPY)( (a|b|1|2|STORE|STREAMS|COUNT)){0,7}"
        ) {
            if let Some(plan) = plan(&line) {
                let sources = plan.sources();
                prop_assert!(plan.destination.iter().all(|key| !sources.contains(key)));
                if plan.kind == Kind::Streams {
                    let all: Vec<usize> = (0..plan.sources.len()).collect();
                    prop_assert_eq!(plan.streams().encode_for(&all), plan.request());
                }
            }
        }
    }
}
