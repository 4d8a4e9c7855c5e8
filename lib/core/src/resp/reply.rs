//! Finds the end of a reply.

use memchr::memchr;

use super::request::within;
use super::{Fault, Limits, ProtocolError, number};

/// The nesting depth for which a scanner keeps memory between replies.
const DEPTH_KEPT_MAX: usize = 64;

/// Incrementally finds one reply at the start of a buffer.
///
/// The scanner stores offsets, not bytes: between calls the buffer may grow and move, but existing
/// bytes must keep their offsets. Only the first reply with nested arrays causes an allocation.
#[derive(Debug)]
pub struct ReplyScanner {
    limits: Limits,
    /// The start of the current element; everything before it has been scanned.
    at: usize,
    /// How far the current element has been searched for CRLF, or the end of a bulk string
    /// including its CRLF. At most `at` if neither is known.
    ahead: usize,
    /// The outstanding elements of the innermost array; 0 outside an array.
    left: usize,
    /// The outstanding elements of the enclosing arrays, outermost first.
    outer: Vec<usize>,
    /// Whether the current element is inside an array.
    nested: bool,
    done: bool,
}

/// The result of scanning one element.
enum Element {
    /// It is not complete.
    Partial,
    /// A scalar that ends at this offset.
    Leaf(usize),
    /// An array header: the number of elements, and the offset of the first.
    Array(usize, usize),
}

impl ReplyScanner {
    /// Creates a scanner at the start of a reply.
    pub const fn new(limits: Limits) -> Self {
        Self {
            limits,
            at: 0,
            ahead: 0,
            left: 0,
            outer: Vec::new(),
            nested: false,
            done: false,
        }
    }

    /// Continues scanning `buf`, which starts with the reply. Returns its length once it is
    /// complete, and again on every later call.
    ///
    /// # Errors
    /// The bytes are not a valid reply. The same error is returned until [`Self::reset`].
    #[inline]
    pub fn scan(&mut self, buf: &[u8]) -> Result<Option<usize>, ProtocolError> {
        while !self.done {
            match self.element(buf)? {
                Element::Partial => return Ok(None),
                Element::Leaf(next) => {
                    self.at = next;
                    self.close();
                }
                Element::Array(0, next) => {
                    self.check_depth()?;
                    self.at = next;
                    self.close();
                }
                Element::Array(count, next) => {
                    self.check_depth()?;
                    if self.nested {
                        self.outer.push(self.left);
                    }
                    self.nested = true;
                    self.left = count;
                    self.at = next;
                }
            }
        }
        Ok(Some(self.at))
    }

    /// Forgets the start of an incomplete reply, so that its end can be found without keeping it.
    /// Returns how many bytes the caller must remove from the front of `buf`. What remains of the
    /// reply is then only good for [`Self::scan`].
    pub fn discard(&mut self, buf: &mut [u8]) -> usize {
        let mut len = self.at;
        if self.ahead > self.at && matches!(buf.get(self.at), Some(b'$' | b'=' | b'!')) {
            // The end of this string is known, so one byte can stand for all that has arrived.
            len = buf.len().min(self.ahead - 2) - 1;
            buf[len] = b'$';
        }
        self.at = 0;
        self.ahead = self.ahead.saturating_sub(len);
        len
    }

    /// Prepares the scanner for the next reply.
    #[inline]
    pub fn reset(&mut self) {
        self.at = 0;
        self.ahead = 0;
        self.left = 0;
        self.nested = false;
        self.done = false;
        if !self.outer.is_empty() {
            self.outer.clear();
            self.outer.shrink_to(DEPTH_KEPT_MAX);
        }
    }

    /// Counts the element that just ended, and every array that ended with it.
    #[inline]
    fn close(&mut self) {
        loop {
            if !self.nested {
                self.done = true;
                return;
            }
            self.left -= 1;
            if self.left > 0 {
                return;
            }
            match self.outer.pop() {
                Some(left) => self.left = left,
                None => self.nested = false,
            }
        }
    }

    /// Checks that another level of nesting is allowed.
    fn check_depth(&self) -> Result<(), ProtocolError> {
        let depth = usize::from(self.nested) + self.outer.len();
        if depth < self.limits.depth_max {
            Ok(())
        } else {
            Err(Fault::TooDeep.at(self.at))
        }
    }

    #[inline]
    fn element(&mut self, buf: &[u8]) -> Result<Element, ProtocolError> {
        let Some(&kind) = buf.get(self.at) else {
            return Ok(Element::Partial);
        };
        match kind {
            b'$' => self.bulk(buf),
            b'+' | b'-' | b'(' => self.line(buf),
            b'=' | b'!' => self.blob(buf, kind),
            b'_' | b'#' | b',' => self.scalar(buf, kind),
            b':' => Ok(match number::read(buf, self.at + 1)? {
                Some((_, next)) => Element::Leaf(next),
                None => Element::Partial,
            }),
            b'*' | b'%' | b'~' | b'>' => self.aggregate(buf, kind),
            other => Err(Fault::UnknownType(other).at(self.at)),
        }
    }

    #[inline]
    fn aggregate(&self, buf: &[u8], kind: u8) -> Result<Element, ProtocolError> {
        let Some((count, next)) = number::read(buf, self.at + 1)? else {
            return Ok(Element::Partial);
        };
        if count == -1 && kind == b'*' {
            return Ok(Element::Leaf(next));
        }
        let per_entry = if kind == b'%' { 2 } else { 1 };
        within(count, 0, self.limits.array_len_max / per_entry)
            .map(|count| Element::Array(per_entry * count, next))
            .ok_or(Fault::ArrayLength.at(self.at))
    }

    /// A verbatim string or a long error: a bulk string that is never null.
    fn blob(&mut self, buf: &[u8], kind: u8) -> Result<Element, ProtocolError> {
        let known = self.ahead > self.at;
        let at = self.at;
        if !known && matches!(number::read(buf, at + 1)?, Some((len, _)) if len < 0) {
            return Err(Fault::BulkLength.at(at));
        }
        let element = self.bulk(buf)?;
        let Element::Leaf(end) = element else {
            return Ok(element);
        };
        // A verbatim string starts with its format: three bytes and a colon.
        let text = memchr(b'\n', &buf[at..end]).map_or(end, |found| at + found + 1);
        if kind == b'=' && (end - text < 6 || buf.get(text + 3) != Some(&b':')) {
            return Err(Fault::Value.at(at));
        }
        Ok(element)
    }

    /// Scans a null, a boolean or a double, and validates its line.
    fn scalar(&mut self, buf: &[u8], kind: u8) -> Result<Element, ProtocolError> {
        let element = self.line(buf)?;
        let Element::Leaf(end) = element else {
            return Ok(element);
        };
        let text = &buf[self.at + 1..end - 2];
        let valid = match kind {
            b'_' => text.is_empty(),
            b'#' => matches!(text, b"t" | b"f"),
            _ => std::str::from_utf8(text).is_ok_and(|text| text.parse::<f64>().is_ok()),
        };
        if valid {
            Ok(element)
        } else {
            Err(Fault::Value.at(self.at))
        }
    }

    #[inline]
    fn bulk(&mut self, buf: &[u8]) -> Result<Element, ProtocolError> {
        if self.ahead <= self.at {
            let Some((len, next)) = number::read(buf, self.at + 1)? else {
                return Ok(Element::Partial);
            };
            if len == -1 {
                return Ok(Element::Leaf(next));
            }
            let len =
                within(len, 0, self.limits.bulk_bytes_max).ok_or(Fault::BulkLength.at(self.at))?;
            self.ahead = next + len + 2;
        }
        let end = self.ahead - 2;
        match buf.get(end..self.ahead) {
            None => Ok(Element::Partial),
            Some(b"\r\n") => Ok(Element::Leaf(self.ahead)),
            Some(_) => Err(Fault::LineEnd.at(end)),
        }
    }

    #[inline]
    fn line(&mut self, buf: &[u8]) -> Result<Element, ProtocolError> {
        let text = self.at + 1;
        let from = self.ahead.max(text);
        let newline = memchr(b'\n', &buf[from..]).map(|found| from + found);
        // If the LF has not arrived, the last byte may be the CR.
        let shown = newline.unwrap_or(buf.len()).saturating_sub(text + 1);
        if shown > self.limits.inline_bytes_max {
            return Err(Fault::LineTooLong.at(self.at));
        }
        let Some(newline) = newline else {
            self.ahead = buf.len();
            return Ok(Element::Partial);
        };
        if newline == text || buf[newline - 1] != b'\r' {
            return Err(Fault::LineEnd.at(newline));
        }
        Ok(Element::Leaf(newline + 1))
    }
}
