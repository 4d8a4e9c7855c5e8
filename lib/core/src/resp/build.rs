//! Builds the value of a complete reply.

use bytes::Bytes;

use super::{ProtocolError, Value, number};

/// The length of a verbatim string's format prefix, including its colon.
const FORMAT_BYTES: usize = 4;

/// An aggregate whose elements are being read.
struct Open {
    elements: Vec<Value>,
    /// The total number of elements; two per pair of a map.
    len: usize,
    kind: u8,
}

/// Builds the value of one reply. The scanner has already validated it, so every count is backed by
/// data; the cases that the scanner rules out return `None`. `own` converts a part of the reply
/// into an owned string.
pub(super) fn build(
    reply: &[u8],
    own: &impl Fn(&[u8]) -> Bytes,
) -> Result<Option<Value>, ProtocolError> {
    let mut stack: Vec<Open> = Vec::new();
    let mut at = 0;
    loop {
        let Some((next, leaf)) = leaf(reply, at, own)? else {
            return Ok(None);
        };
        at = next;
        let mut value = match leaf {
            Leaf::Value(value) => value,
            Leaf::Open(kind, 0) => aggregate(kind, Vec::new()),
            Leaf::Open(kind, len) => {
                let elements = Vec::with_capacity(len);
                stack.push(Open {
                    elements,
                    len,
                    kind,
                });
                continue;
            }
        };
        loop {
            let Some(top) = stack.last_mut() else {
                return Ok(Some(value));
            };
            top.elements.push(value);
            if top.elements.len() < top.len {
                break;
            }
            let elements = std::mem::take(&mut top.elements);
            value = aggregate(top.kind, elements);
            stack.pop();
        }
    }
}

/// Builds the aggregate with the type byte `kind`.
fn aggregate(kind: u8, elements: Vec<Value>) -> Value {
    match kind {
        b'%' => {
            let mut pairs = Vec::with_capacity(elements.len() / 2);
            let mut elements = elements.into_iter();
            while let (Some(key), Some(value)) = (elements.next(), elements.next()) {
                pairs.push((key, value));
            }
            Value::Map(pairs)
        }
        b'~' => Value::Set(elements),
        b'>' => Value::Push(elements),
        _ => Value::Array(Some(elements)),
    }
}

enum Leaf {
    Value(Value),
    /// The header of an aggregate: its type byte and its number of elements.
    Open(u8, usize),
}

fn leaf(
    reply: &[u8],
    at: usize,
    own: &impl Fn(&[u8]) -> Bytes,
) -> Result<Option<(usize, Leaf)>, ProtocolError> {
    let Some(&kind) = reply.get(at) else {
        return Ok(None);
    };
    if matches!(kind, b'+' | b'-' | b',' | b'(' | b'#' | b'_') {
        let rest = &reply[at + 1..];
        let Some(newline) = memchr::memchr(b'\n', rest) else {
            return Ok(None);
        };
        let text = own(&rest[..newline.saturating_sub(1)]);
        let value = line(kind, text);
        return Ok(Some((at + 1 + newline + 1, Leaf::Value(value))));
    }
    let Some((count, next)) = number::read(reply, at + 1)? else {
        return Ok(None);
    };
    let len = usize::try_from(count).ok();
    Ok(match (kind, len) {
        (b':', _) => Some((next, Leaf::Value(Value::Integer(count)))),
        (b'$', None) => Some((next, Leaf::Value(Value::Bulk(None)))),
        (b'$' | b'=' | b'!', Some(len)) => reply.get(next..next + len).map(|bytes| {
            let value = blob(kind, bytes, own);
            (next + len + 2, Leaf::Value(value))
        }),
        (_, None) => Some((next, Leaf::Value(Value::Array(None)))),
        (b'%', Some(pairs)) => Some((next, Leaf::Open(kind, 2 * pairs))),
        (_, Some(len)) => Some((next, Leaf::Open(kind, len))),
    })
}

/// Builds a value that ends with its line.
fn line(kind: u8, text: Bytes) -> Value {
    match kind {
        b'-' => Value::Error(text),
        b',' => Value::Double(text),
        b'(' => Value::BigNumber(text),
        b'#' => Value::Boolean(text == "t"),
        b'_' => Value::Null,
        _ => Value::Simple(text),
    }
}

/// Builds a length-prefixed value.
fn blob(kind: u8, bytes: &[u8], own: &impl Fn(&[u8]) -> Bytes) -> Value {
    match kind {
        b'!' => Value::Error(own(bytes)),
        b'=' => match bytes.split_at_checked(FORMAT_BYTES) {
            Some(([a, b, c, _], text)) => Value::Verbatim {
                format: [*a, *b, *c],
                text: own(text),
            },
            _ => Value::bulk(own(bytes)),
        },
        _ => Value::bulk(own(bytes)),
    }
}
