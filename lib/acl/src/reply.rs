//! The replies of `ACL GENPASS`, `ACL GETUSER` and `ACL LOG`.

use codis_core::resp::Value;

use crate::log::{Entry, Moment};
use crate::{Digest, Log, Selector, Table, User};

/// The default count of `ACL LOG`.
const LOG_SHOWN: usize = 10;

/// The default and the maximum number of bits of `ACL GENPASS`.
const GENPASS_BITS: usize = 256;
const GENPASS_BITS_MAX: usize = 4096;

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// Parses an integer. A negative one becomes 0.
fn count(word: &[u8]) -> Option<usize> {
    let number: i64 = std::str::from_utf8(word).ok()?.parse().ok()?;
    Some(usize::try_from(number).unwrap_or(0))
}

/// Returns the reply of `ACL GENPASS [bits]`. `fill` writes random bytes, and returns false if it
/// cannot.
pub fn genpass(bits: Option<&[u8]>, fill: impl FnOnce(&mut [u8]) -> bool) -> Value {
    let Some(bits) = bits.map_or(Some(GENPASS_BITS), count) else {
        return Value::error(NOT_AN_INTEGER);
    };
    if !(1..=GENPASS_BITS_MAX).contains(&bits) {
        return Value::error(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to {GENPASS_BITS_MAX}"
        ));
    }
    let mut bytes = vec![0; bits.div_ceil(8)];
    if !fill(&mut bytes) {
        return Value::error("ERR cannot read random numbers");
    }
    let digits = hex::encode(bytes);
    bulk(&digits[..bits.div_ceil(4)])
}

pub(crate) fn bulk(text: impl Into<String>) -> Value {
    Value::bulk(text.into().into_bytes())
}

impl<T: Table> User<T> {
    /// Returns the reply of `ACL GETUSER`.
    pub fn describe(&self) -> Value {
        let flags = self.flags().into_iter().map(bulk).collect();
        let digest = |digest: &Digest| bulk(digest.to_string());
        let passwords = Value::array(self.passwords().iter().map(digest));
        let mut pairs = vec![
            (bulk("flags"), Value::Set(flags)),
            (bulk("passwords"), passwords),
        ];
        pairs.extend(permissions::<T>(self.root()));
        let selectors = self.selectors().iter();
        let selectors = selectors.map(|selector| Value::Map(permissions::<T>(selector)));
        pairs.push((bulk("selectors"), Value::array(selectors)));
        Value::Map(pairs)
    }
}

fn permissions<T: Table>(selector: &Selector) -> Vec<(Value, Value)> {
    let mut pairs = vec![
        (bulk("commands"), bulk(selector.commands())),
        (bulk("keys"), bulk(selector.keys())),
        (bulk("channels"), bulk(selector.channels())),
    ];
    // Without a database rule the reply has exactly the fields of Redis.
    if T::HAS_DATABASES && !selector.databases.is_all() {
        let rule = selector.databases.to_string();
        pairs.push((bulk("databases"), bulk(rule.trim_end())));
    }
    pairs
}

impl Log {
    /// Runs `ACL LOG [count | RESET]` and returns its reply.
    pub fn command(&mut self, word: Option<&[u8]>, now: Moment) -> Value {
        if word.is_some_and(|word| word.eq_ignore_ascii_case(b"reset")) {
            self.clear();
            return Value::ok();
        }
        match word.map_or(Some(LOG_SHOWN), count) {
            Some(count) => self.reply(count, now),
            None => Value::error(NOT_AN_INTEGER),
        }
    }

    /// Returns the reply of `ACL LOG count`.
    pub fn reply(&self, count: usize, now: Moment) -> Value {
        Value::array(self.iter().take(count).map(|entry| show(entry, now)))
    }
}

fn show(entry: &Entry, now: Moment) -> Value {
    let number = |number: u64| Value::Integer(i64::try_from(number).unwrap_or(i64::MAX));
    let age = now.time.since(entry.updated.time).as_millis() as f64 / 1000.0;
    let fields = [
        ("count", number(entry.count)),
        ("reason", bulk(entry.reason)),
        ("context", bulk(entry.context.as_str())),
        ("object", bulk(entry.object.as_str())),
        ("username", bulk(entry.username.as_str())),
        ("age-seconds", Value::Double(age.to_string().into())),
        ("client-info", bulk(entry.client.as_str())),
        ("entry-id", number(entry.id)),
        ("timestamp-created", Value::Integer(entry.created.unix_ms)),
        (
            "timestamp-last-updated",
            Value::Integer(entry.updated.unix_ms),
        ),
    ];
    Value::Map(fields.map(|(name, value)| (bulk(name), value)).into())
}
