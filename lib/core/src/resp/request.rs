//! Finds the end of a request and the positions of its arguments.

use std::ops::Range;

use memchr::{memchr, memchr2};

use super::{Fault, Limits, ProtocolError, encode_command, inline, number};

/// The argument capacity that a scanner keeps between requests. One huge request must not enlarge a
/// session permanently.
const ARGS_KEPT_MAX: usize = 1024;

/// Incrementally finds one request at the start of a buffer.
///
/// The scanner stores offsets, not bytes: between calls the buffer may grow and move, but existing
/// bytes must keep their offsets.
#[derive(Debug)]
pub struct RequestScanner {
    limits: Limits,
    state: State,
    /// Everything before this offset has been scanned.
    at: usize,
    args: Vec<Range<usize>>,
    /// A length has a form that servers reject.
    odd: bool,
    /// The request is inline and has quotes, so its words must be unescaped.
    quoted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The first byte is not there yet.
    Start,
    /// The header of a multi-bulk request is not complete.
    Count,
    /// At the header of an argument; `left` arguments remain, including this one.
    Header { left: usize },
    /// Inside an argument that ends at `end`, without its CRLF.
    Body { left: usize, end: usize },
    /// An inline request without its line end.
    Inline,
    /// Complete.
    Done { inline: bool },
}

impl RequestScanner {
    /// Creates a scanner at the start of a request.
    pub const fn new(limits: Limits) -> Self {
        Self {
            limits,
            state: State::Start,
            at: 0,
            args: Vec::new(),
            odd: false,
            quoted: false,
        }
    }

    /// Continues scanning `buf`, which starts with the request. Returns its length once it is
    /// complete, and again on every later call.
    ///
    /// # Errors
    /// The bytes are not a valid request. The same error is returned until [`Self::reset`].
    pub fn scan(&mut self, buf: &[u8]) -> Result<Option<usize>, ProtocolError> {
        loop {
            match self.state {
                State::Start => match buf.first() {
                    None => return Ok(None),
                    Some(b'*') => self.state = State::Count,
                    Some(_) => self.state = State::Inline,
                },
                State::Count => {
                    let Some((count, next)) = number::read(buf, 1)? else {
                        return Ok(None);
                    };
                    let left = within(count, 1, self.limits.array_len_max)
                        .ok_or(Fault::ArrayLength.at(0))?;
                    self.odd |= !number::is_plain(buf, 1, next);
                    self.at = next;
                    self.state = State::Header { left };
                }
                State::Header { left: 0 } => self.state = State::Done { inline: false },
                State::Header { left } => match self.argument_header(buf)? {
                    Some(len) => {
                        let end = self.at + len;
                        self.state = State::Body { left, end };
                    }
                    None => return Ok(None),
                },
                State::Body { left, end } => {
                    if !self.argument_body(buf, end)? {
                        return Ok(None);
                    }
                    self.state = State::Header { left: left - 1 };
                }
                State::Inline => {
                    if !self.inline(buf)? {
                        return Ok(None);
                    }
                    self.state = State::Done { inline: true };
                }
                State::Done { .. } => return Ok(Some(self.at)),
            }
        }
    }

    /// Returns the ranges of the arguments in the buffer, name first. The list is complete once
    /// [`Self::scan`] has returned a length. It is empty for a blank inline request, and for one
    /// with quotes: see [`Self::unquoted`].
    pub fn args(&self) -> &[Range<usize>] {
        &self.args
    }

    /// Returns true if the complete request can be forwarded unchanged. An inline request cannot,
    /// because a server might not separate it from the next one. Nor can a request with a length
    /// like `+1` or `03`: Codis accepts that, but a server closes the connection.
    pub const fn is_verbatim(&self) -> bool {
        !self.odd && matches!(self.state, State::Done { inline: false })
    }

    /// Whether the request is an inline one; known when it is complete.
    pub const fn is_inline(&self) -> bool {
        matches!(self.state, State::Done { inline: true } | State::Inline)
    }

    /// Re-encodes a complete inline request with quotes as a multi-bulk. Returns `None` for others.
    pub fn unquoted(&self, request: &[u8]) -> Option<Vec<u8>> {
        let words = self.quoted.then(|| inline::unquote(request))??;
        let mut out = Vec::with_capacity(request.len() + 16 * (words.len() + 1));
        encode_command(&mut out, &words);
        Some(out)
    }

    /// Prepares the scanner for the next request.
    pub fn reset(&mut self) {
        self.state = State::Start;
        self.at = 0;
        self.odd = false;
        self.quoted = false;
        self.args.clear();
        self.args.shrink_to(ARGS_KEPT_MAX);
    }

    /// Reads the length in the argument header at the current offset, and advances past it.
    #[inline]
    fn argument_header(&mut self, buf: &[u8]) -> Result<Option<usize>, ProtocolError> {
        match buf.get(self.at) {
            Some(b'$') => {}
            Some(&other) => return Err(Fault::NotBulk(other).at(self.at)),
            None => return Ok(None),
        }
        let Some((announced, next)) = number::read(buf, self.at + 1)? else {
            return Ok(None);
        };
        let len = within(announced, 0, self.limits.bulk_bytes_max)
            .ok_or(Fault::BulkLength.at(self.at))?;
        self.odd |= !number::is_plain(buf, self.at + 1, next);
        self.at = next;
        Ok(Some(len))
    }

    /// Returns true if the argument that ends at `end` is complete, and then advances past its
    /// CRLF.
    #[inline]
    fn argument_body(&mut self, buf: &[u8], end: usize) -> Result<bool, ProtocolError> {
        let Some(tail) = buf.get(end..end + 2) else {
            return Ok(false);
        };
        if tail != b"\r\n" {
            return Err(Fault::LineEnd.at(end));
        }
        self.args.push(self.at..end);
        self.at = end + 2;
        Ok(true)
    }

    /// Returns true if the line is complete. The search resumes at `at`.
    fn inline(&mut self, buf: &[u8]) -> Result<bool, ProtocolError> {
        let fresh = &buf[self.at..];
        let newline = memchr(b'\n', fresh).map(|found| self.at + found);
        // If the LF has not arrived, the last byte may be the CR.
        let shown = newline.unwrap_or(buf.len()).saturating_sub(1);
        if shown > self.limits.inline_bytes_max {
            return Err(Fault::InlineTooLong.at(self.limits.inline_bytes_max));
        }
        let Some(newline) = newline else {
            self.at = buf.len();
            return Ok(false);
        };
        // People and health checks send a bare LF, which Redis accepts too.
        let line = &buf[..newline];
        if memchr2(b'"', b'\'', line).is_some() {
            inline::unquote(line).ok_or(Fault::Quotes.at(0))?;
            self.quoted = true;
        } else {
            inline::each_word(line, |word| self.args.push(word));
        }
        self.at = newline + 1;
        Ok(true)
    }
}

/// `number` as a length, when it lies in `min..=max`.
#[inline]
pub(super) fn within(number: i64, min: usize, max: usize) -> Option<usize> {
    usize::try_from(number)
        .ok()
        .filter(|len| (min..=max).contains(len))
}
