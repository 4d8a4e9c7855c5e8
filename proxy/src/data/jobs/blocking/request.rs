//! The arguments of a blocking command, and the requests that are derived from them.

#[cfg(test)]
mod tests;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::{self, Access, Blocking, Command};
use codis_core::guard::Effect;
use codis_core::resp::Value;

use crate::data::jobs::encode;
use crate::data::jobs::streams::Streams;
use crate::data::reply;

/// A longer timeout counts as none.
const TIMEOUT_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);
/// The options of a stream read with which only a write can make it ready, and their lengths.
const PASSIVE_OPTIONS: [(&str, usize); 4] =
    [("GROUP", 3), ("COUNT", 2), ("BLOCK", 2), ("NOACK", 1)];

/// The memory of a key besides its name: in its line, among the listeners, and in an attempt.
pub(super) const KEY_BYTES: usize = 1344;

/// A key that never exists.
const ABSENT: Bytes = Bytes::from_static(b"codis:tmp:absent");
/// An id after which no consumer has pending entries.
const LAST_ID: Bytes = Bytes::from_static(b"18446744073709551615-0");

/// The syntax of a blocking command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Pop(Blocking),
    /// `XREAD` or `XREADGROUP`, with the index of the option `BLOCK`.
    Streams {
        option: usize,
    },
}

/// A blocking command.
#[derive(Debug)]
pub(crate) struct Blocked {
    form: Form,
    args: Vec<Bytes>,
    /// The arguments that are keys. Empty if the request is malformed, which a server reports.
    keys: Range<usize>,
    pub(super) access: Access,
    /// `None` means no timeout.
    pub(super) timeout: Option<Duration>,
}

impl Blocked {
    /// Parses a request with a valid number of arguments. The error is the reply.
    pub(crate) fn parse(form: Form, command: Command, args: Vec<Bytes>) -> Result<Self, Bytes> {
        let positions: Vec<usize> = command
            .keys()
            .positions(&args[..])
            .into_iter()
            .flatten()
            .collect();
        let first = positions.first().copied().unwrap_or(0);
        let arg = |index: usize| std::str::from_utf8(args.get(index)?).ok();
        let timeout = match form {
            _ if positions.is_empty() => Duration::ZERO,
            Form::Streams { option } => milliseconds(arg(option + 1))?,
            Form::Pop(Blocking::BlmPop | Blocking::BzmPop) => seconds(arg(1))?,
            Form::Pop(_) => seconds(arg(args.len() - 1))?,
        };
        Ok(Self {
            form,
            keys: first..first + positions.len(),
            args,
            access: match command.access() {
                Access::Write => Access::Write,
                Access::Read | Access::ReadMaster => Access::ReadMaster,
            },
            timeout: Some(timeout).filter(|it| !it.is_zero() && *it <= TIMEOUT_MAX),
        })
    }

    /// Returns all keys, including a destination.
    pub(super) fn keys(&self) -> &[Bytes] {
        &self.args[self.keys.clone()]
    }

    /// Returns the estimated memory of the wait. Each attempt copies the arguments twice.
    pub(super) fn memory(&self) -> usize {
        let bytes = self.args.iter().map(|it| 3 * it.len() + size_of::<Bytes>());
        bytes.sum::<usize>() + self.keys.len() * KEY_BYTES
    }

    /// Returns the keys that it waits for.
    pub(super) fn sources(&self) -> &[Bytes] {
        &self.keys()[..if self.is_move() { 1 } else { self.keys.len() }]
    }

    /// Returns true if it moves an element, so that one server needs both keys.
    pub(super) const fn is_move(&self) -> bool {
        matches!(
            self.form,
            Form::Pop(Blocking::BlMove | Blocking::BrPopLPush)
        )
    }

    pub(super) const fn reads_streams(&self) -> bool {
        matches!(self.form, Form::Streams { .. })
    }

    /// Returns true for `XREADGROUP`.
    pub(super) fn reads_group(&self) -> bool {
        self.reads_streams() && self.access == Access::Write
    }

    /// Returns what an attempt does at the server.
    pub(super) fn effect(&self) -> Effect {
        let is_noack = |word: &Bytes| word.eq_ignore_ascii_case(b"NOACK");
        match self.form {
            _ if self.access != Access::Write => Effect::Read,
            Form::Streams { .. } if self.option_names().any(is_noack) => Effect::Pop,
            Form::Streams { .. } => Effect::Claim,
            Form::Pop(_) if self.is_move() => Effect::Claim,
            Form::Pop(_) => Effect::Pop,
        }
    }

    /// Returns the reply to `TYPE` for a key that it can take from.
    pub(super) const fn source_type(&self) -> &'static str {
        use Blocking::{BzPopMax, BzPopMin, BzmPop};
        match self.form {
            Form::Pop(BzPopMax | BzPopMin | BzmPop) => "+zset\r\n",
            Form::Pop(_) => "+list\r\n",
            Form::Streams { .. } => "+stream\r\n",
        }
    }

    /// Returns true if the form that does not block also takes a list of keys.
    const fn tries_all_keys(&self) -> bool {
        self.is_move() || matches!(self.form, Form::Pop(Blocking::BlmPop | Blocking::BzmPop))
    }

    /// Returns true if it may become ready without a write: it has `CLAIM`, or an unknown option.
    pub(super) fn needs_polling(&self) -> bool {
        self.option_names().any(|word| option_len(word).is_none())
    }

    /// Iterates over the names of a stream read's options, up to the first unknown one.
    fn option_names(&self) -> impl Iterator<Item = &Bytes> {
        let options = self.args.get(1..self.keys.start.saturating_sub(1));
        let mut rest = options.filter(|_| self.reads_streams()).unwrap_or_default();
        std::iter::from_fn(move || {
            let name = rest.first()?;
            let next = option_len(name).and_then(|len| rest.get(len..));
            rest = next.unwrap_or_default();
            Some(name)
        })
    }

    /// Returns a short name for the clients that compete with this one for an element of a key;
    /// `None` if an element serves all of them.
    pub(super) fn rivals(&self) -> Option<Bytes> {
        let reads_new = || self.args[self.keys.end..].iter().all(|id| id == ">");
        match self.form {
            Form::Pop(_) => Some(self.source_type().into()),
            Form::Streams { .. } if self.reads_group() && reads_new() => {
                let options = &self.args[..self.keys.start];
                let group = options.get(codis_core::command::group_option(&self.args[..])? + 1)?;
                let is_claim = |word: &Bytes| word.eq_ignore_ascii_case(b"CLAIM");
                let claim = options.iter().rposition(is_claim);
                // An entry that one client may claim need not be idle enough for another.
                let mut hasher = DefaultHasher::new();
                (group, claim.and_then(|at| options.get(at + 1))).hash(&mut hasher);
                Some(format!("g{:x}", hasher.finish()).into())
            }
            Form::Streams { .. } => None,
        }
    }

    /// Returns the numbers of the streams that `XREAD` reads from `$`.
    pub(super) fn tails(&self) -> Vec<usize> {
        let is_xread = self.reads_streams() && self.access != Access::Write;
        let is_tail = |key: &usize| is_xread && self.args[self.keys.end + key] == "$";
        (0..self.keys.len()).filter(is_tail).collect()
    }

    /// Replaces the id from which a stream is read.
    pub(super) fn set_id(&mut self, key: usize, id: Bytes) {
        self.args[self.keys.end + key] = id;
    }

    pub(super) fn encode(&self) -> Bytes {
        encode(&self.args)
    }

    /// Returns true if the requests that are derived from it might block outside of a transaction:
    /// it is malformed, or repeats `BLOCK`.
    pub(super) fn needs_transaction(&self) -> bool {
        self.keys.is_empty()
            || (self.reads_streams() && command::block_option(&self.options()[..]).is_some())
    }

    /// Returns the words before the keys, without `BLOCK` and its value.
    pub(super) fn options(&self) -> Vec<Bytes> {
        let block = match self.form {
            Form::Streams { option } => option..option + 2,
            Form::Pop(_) => 0..0,
        };
        let kept = (0..self.keys.start).filter(|index| !block.contains(index));
        kept.map(|index| self.args[index].clone()).collect()
    }

    /// Returns its streams, to be read with other options.
    pub(super) fn streams<'a>(&'a self, options: &'a [Bytes]) -> Streams<'a> {
        Streams {
            options,
            keys: self.keys(),
            ids: &self.args[self.keys.end..],
        }
    }

    /// Encodes the command that pops from the source with this number, without blocking.
    pub(super) fn encode_pop(&self, source: usize) -> Bytes {
        self.encode_pop_from(&self.keys()[source..=source + usize::from(self.is_move())])
    }

    /// Encodes the same pop from a key that does not exist. It changes nothing, but the server
    /// checks its arguments, and whether it accepts such a command now.
    pub(super) fn encode_trial(&self) -> Bytes {
        self.encode_pop_from(&[ABSENT; 2][..=usize::from(self.is_move())])
    }

    /// The name of the command lacks the `B`.
    fn encode_pop_from(&self, keys: &[Bytes]) -> Bytes {
        let (mut args, mut rest) = (vec![self.args[0].slice(1..)], &self.args[self.keys.end..]);
        if matches!(self.form, Form::Pop(Blocking::BlmPop | Blocking::BzmPop)) {
            args.push("1".into());
        } else {
            rest = &rest[..rest.len().saturating_sub(1)];
        }
        args.extend(keys.iter().chain(rest).cloned());
        encode(&args)
    }

    /// Returns ids with which `XREADGROUP` takes no entry, but checks and creates its consumer.
    pub(super) fn trial_ids(&self) -> Vec<Bytes> {
        vec![LAST_ID; self.keys.len()]
    }

    /// Converts a reply to [`Self::encode_pop`] that is not null. Returns `None` for no element.
    pub(super) fn popped(&self, key: usize, reply: Bytes) -> Option<Bytes> {
        if self.tries_all_keys() || reply.starts_with(b"-") {
            return Some(reply);
        }
        let (header, values) = match self.form {
            Form::Pop(Blocking::BlPop | Blocking::BrPop) => (b"*2\r\n", &reply[..]),
            _ => (b"*3\r\n", reply.strip_prefix(b"*2\r\n")?),
        };
        let key = reply::bulk(&self.keys()[key]);
        Some([header, &key[..], values].concat().into())
    }

    /// Returns the request that puts back what `reply` has removed; its second word is the key.
    /// `None` if the server still has the elements: in a destination, or as pending entries.
    pub(super) fn undo(&self, reply: &Bytes) -> Option<Vec<Bytes>> {
        let Form::Pop(kind) = self.form else {
            return None;
        };
        let reply = Value::of_reply(reply).ok()??;
        let (key, popped) = reply.as_array()?.split_first()?;
        let key = text(key)?;
        let is_left = || self.args[self.keys.end].eq_ignore_ascii_case(b"LEFT");
        let (name, mut values) = match kind {
            Blocking::BlMove | Blocking::BrPopLPush => return None,
            Blocking::BlPop => ("LPUSH", leaves(popped)),
            Blocking::BrPop => ("RPUSH", leaves(popped)),
            Blocking::BlmPop => (if is_left() { "LPUSH" } else { "RPUSH" }, leaves(popped)),
            Blocking::BzPopMin | Blocking::BzPopMax | Blocking::BzmPop => ("ZADD", leaves(popped)),
        };
        // This restores the order of a list, and puts each score before its member.
        values.reverse();
        let mut args = vec![Bytes::from(name), key];
        args.extend((name == "ZADD").then_some(Bytes::from("NX")));
        args.extend(values);
        Some(args)
    }
}

fn option_len(name: &Bytes) -> Option<usize> {
    let is_it = |it: &&(&str, usize)| name.eq_ignore_ascii_case(it.0.as_bytes());
    PASSIVE_OPTIONS.iter().find(is_it).map(|(_, len)| *len)
}

fn text(value: &Value) -> Option<Bytes> {
    match value {
        Value::Bulk(Some(text)) | Value::Double(text) => Some(text.clone()),
        _ => None,
    }
}

/// Returns the strings of nested arrays, in order.
fn leaves(values: &[Value]) -> Vec<Bytes> {
    let of = |value: &Value| {
        value
            .as_array()
            .map_or_else(|| Vec::from_iter(text(value)), leaves)
    };
    values.iter().flat_map(of).collect()
}

fn seconds(text: Option<&str>) -> Result<Duration, Bytes> {
    // A server has more precision, so a number that is rounded to 0 here does not mean "forever".
    let is_zero = |text: &str| {
        text.split(['e', 'E'])
            .take(1)
            .all(|it| !it.contains(|c| c > '0'))
    };
    let number = text.and_then(|text| text.parse().ok().filter(|it| *it != 0.0 || is_zero(text)));
    match number
        .filter(|it: &f64| it.is_finite())
        .map(|it| (it * 1000.0).ceil())
    {
        None => Err(reply::error("ERR timeout is not a float or out of range")),
        Some(ms) if ms < 0.0 => Err(reply::error("ERR timeout is negative")),
        Some(ms) => Ok(Duration::from_millis(ms as u64)),
    }
}

fn milliseconds(text: Option<&str>) -> Result<Duration, Bytes> {
    match text
        .and_then(|text| text.parse::<i64>().ok())
        .map(u64::try_from)
    {
        None => Err(reply::error(
            "ERR timeout is not an integer or out of range",
        )),
        Some(Err(_)) => Err(reply::error("ERR timeout is negative")),
        Some(Ok(ms)) => Ok(Duration::from_millis(ms)),
    }
}
