//! `XREAD` and `XREADGROUP` with streams on several groups: one request for each group, whose
//! replies are joined.

use bytes::Bytes;
use codis_core::resp::Value;

use super::encode;

/// The words of such a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streams<'a> {
    /// The words up to `STREAMS`.
    pub options: &'a [Bytes],
    pub keys: &'a [Bytes],
    pub ids: &'a [Bytes],
}

impl Streams<'_> {
    /// Encodes the request for the streams with these numbers.
    pub(crate) fn encode_for(self, numbers: &[usize]) -> Bytes {
        let keys = numbers.iter().map(|number| &self.keys[*number]);
        let ids = numbers.iter().map(|number| &self.ids[*number]);
        let words: Vec<_> = self.options.iter().chain(keys).chain(ids).collect();
        encode(&words)
    }

    /// Joins the replies to [`Self::encode_for`] in the order of the request, and skips errors.
    pub(super) fn join(self, replies: &[(Vec<usize>, Bytes)]) -> Value {
        let (mut all, mut is_map) = (Vec::new(), false);
        for (numbers, reply) in replies {
            let streams = match Value::of_reply(reply) {
                Ok(Some(Value::Map(pairs))) => {
                    is_map = true;
                    pairs
                }
                Ok(Some(Value::Array(Some(pairs)))) => pairs.into_iter().filter_map(pair).collect(),
                _ => continue,
            };
            // A server omits the streams without entries.
            let mut numbers = numbers.iter();
            for (key, entries) in streams {
                let number = numbers.find(|it| key.as_bytes() == Some(&self.keys[**it][..]));
                all.push((number.copied(), (key, entries)));
            }
        }
        all.sort_by_key(|(number, _)| *number);
        let pairs = all.into_iter().map(|(_, pair)| pair);
        match pairs.len() {
            0 => Value::Array(None),
            _ if is_map => Value::Map(pairs.collect()),
            _ => Value::array(pairs.map(|(key, entries)| Value::array([key, entries]))),
        }
    }
}

fn pair(stream: Value) -> Option<(Value, Value)> {
    let Value::Array(Some(parts)) = stream else {
        return None;
    };
    <[Value; 2]>::try_from(parts).ok().map(Into::into)
}
