//! Reads requests with [`RequestScanner`], and applies the limits and error texts of Redis.
//!
//! The scanner follows Codis, which accepts more forms of a length and reports other errors. So
//! each header line is also checked by the rules of Redis, which take precedence. A request that
//! would exceed [`QUERY_BYTES_MAX`] is refused as soon as its lengths show that.

use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr;

use codis_core::lex;
use codis_core::resp::{self, Limits, RequestScanner};

/// The most bytes of one request. The longest meaningful request is a SET with every option, or an
/// INFO-CACHE of every master.
pub(crate) const QUERY_BYTES_MAX: usize = 1024 * 1024;

/// The maximum size of an inline request or a length line.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// The highest announced number of words.
const WORDS_MAX: i64 = i32::MAX as i64;

/// The highest announced length of a word.
const WORD_BYTES_MAX: i64 = 512 * 1024 * 1024;

/// The same two limits before AUTH.
const WORDS_MAX_UNAUTHENTICATED: i64 = 10;
const WORD_BYTES_MAX_UNAUTHENTICATED: i64 = 16 * 1024;

/// A protocol error, which closes the connection. The text follows `-ERR Protocol error: `.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// An inline request exceeds the line limit.
    #[error("too big inline request")]
    InlineTooBig,
    /// A quote is not closed, or is not followed by a space.
    #[error("unbalanced quotes in request")]
    Quotes,
    /// The line with the number of words exceeds the line limit.
    #[error("too big mbulk count string")]
    CountTooBig,
    /// The number of words is invalid or too high.
    #[error("invalid multibulk length")]
    Count,
    /// The number of words is too high before AUTH.
    #[error("unauthenticated multibulk length")]
    CountUnauthenticated,
    /// A word does not start with its length.
    #[error("expected '$', got '{}'", char::from(*.0))]
    NoLength(u8),
    /// A length line exceeds the line limit.
    #[error("too big bulk count string")]
    LengthTooBig,
    /// The length of a word is invalid or too high.
    #[error("invalid bulk length")]
    Length,
    /// The length of a word is too high before AUTH.
    #[error("unauthenticated bulk length")]
    LengthUnauthenticated,
    /// The whole request is longer than [`QUERY_BYTES_MAX`].
    #[error("request is longer than {QUERY_BYTES_MAX} bytes")]
    TooLong,
    /// A word is not followed by CRLF.
    #[error("invalid CRLF in request")]
    LineEnd,
}

impl Fault {
    /// Returns the text of the error reply. An unexpected byte is echoed unchanged.
    pub(crate) fn reply(self) -> Vec<u8> {
        let mut text = b"ERR Protocol error: ".to_vec();
        match self {
            Self::NoLength(byte) => {
                text.extend_from_slice(b"expected '$', got '");
                text.extend_from_slice(&[byte, b'\'']);
            }
            other => text.extend_from_slice(other.to_string().as_bytes()),
        }
        text
    }

    /// Returns true if the request was too long rather than malformed.
    pub(crate) const fn is_limit(self) -> bool {
        matches!(
            self,
            Self::InlineTooBig | Self::CountTooBig | Self::LengthTooBig | Self::TooLong
        )
    }
}

/// Reads requests incrementally.
#[derive(Debug)]
pub(crate) struct Reader {
    scanner: RequestScanner,
    /// The announced number of words; zero until the first line has been checked.
    count: usize,
    /// The number of words whose length has been checked, and the sum of these lengths.
    checked: usize,
    checked_bytes: usize,
    /// The offset of the next header line.
    header_at: usize,
}

impl Default for Reader {
    fn default() -> Self {
        let limits = Limits {
            array_len_max: WORDS_MAX as usize,
            bulk_bytes_max: QUERY_BYTES_MAX,
            inline_bytes_max: LINE_BYTES_MAX,
            ..Limits::default()
        };
        Self {
            scanner: RequestScanner::new(limits),
            count: 0,
            checked: 0,
            checked_bytes: 0,
            header_at: 0,
        }
    }
}

impl Reader {
    /// Removes the next request from `input`. Returns `None` if it is incomplete, and no words if
    /// it is empty.
    pub(crate) fn next(
        &mut self,
        input: &mut BytesMut,
        authenticated: bool,
    ) -> Result<Option<Vec<Bytes>>, Fault> {
        if self.count == 0 && input.starts_with(b"*") {
            let Some((count, len)) = header(input, Fault::CountTooBig, Fault::Count)? else {
                return Ok(None);
            };
            if count <= 0 {
                input.advance(len);
                return Ok(Some(Vec::new()));
            }
            if count > WORDS_MAX {
                return Err(Fault::Count);
            }
            if !authenticated && count > WORDS_MAX_UNAUTHENTICATED {
                return Err(Fault::CountUnauthenticated);
            }
            (self.count, self.header_at) = (count as usize, len);
        }
        let mut scanned = self.scanner.scan(input);
        while self.checked < self.count && self.checked <= self.scanner.args().len() {
            if !self.check_length(input, authenticated)? {
                return Ok(None);
            }
            scanned = self.scanner.scan(input);
        }
        if self.scanner.is_inline()
            && input.len() > LINE_BYTES_MAX
            && memchr(b'\n', &input[..LINE_BYTES_MAX]).is_none()
        {
            return Err(Fault::InlineTooBig);
        }
        match scanned.map_err(|error| error.fault) {
            Ok(None) => Ok(None),
            Ok(Some(len)) => self.take(input, len).map(Some),
            Err(resp::Fault::Quotes) => Err(Fault::Quotes),
            // All header lines are valid, so only the end of a word can be wrong.
            Err(_) => Err(Fault::LineEnd),
        }
    }

    /// Checks the header line of the next word. Returns false if that line is incomplete.
    fn check_length(&mut self, input: &mut BytesMut, authenticated: bool) -> Result<bool, Fault> {
        let line = &mut input[self.header_at..];
        // Redis checks the first byte only once the line is complete.
        if !line.starts_with(b"$") && memchr(b'\r', line).is_some() {
            return Err(Fault::NoLength(printable(line[0])));
        }
        let Some((length, len)) = header(line, Fault::LengthTooBig, Fault::Length)? else {
            return Ok(false);
        };
        if !(0..=WORD_BYTES_MAX).contains(&length) {
            return Err(Fault::Length);
        }
        if !authenticated && length > WORD_BYTES_MAX_UNAUTHENTICATED {
            return Err(Fault::LengthUnauthenticated);
        }
        self.checked_bytes += length as usize;
        // An empty word takes memory too.
        if self.checked_bytes + self.checked * size_of::<Bytes>() > QUERY_BYTES_MAX {
            return Err(Fault::TooLong);
        }
        self.checked += 1;
        self.header_at += len + length as usize + 2;
        Ok(true)
    }

    /// Removes a complete request of `len` bytes from `input`, and returns its words.
    fn take(&mut self, input: &mut BytesMut, len: usize) -> Result<Vec<Bytes>, Fault> {
        let words = if self.scanner.is_inline() {
            let words = lex::split(&input[..len]).ok_or(Fault::Quotes)?;
            words.into_iter().map(Bytes::from).collect()
        } else {
            // Copies, so that a short word does not keep a large buffer alive.
            let args = self.scanner.args().iter().cloned();
            args.map(|arg| Bytes::copy_from_slice(&input[arg]))
                .collect()
        };
        input.advance(len);
        *self = Self::default();
        Ok(words)
    }
}

/// Returns the number in a header line and the line's length, or `None` if the line is incomplete.
/// Redis accepts no `+` and no leading zeros.
fn header(line: &mut [u8], too_long: Fault, invalid: Fault) -> Result<Option<(i64, usize)>, Fault> {
    let Some(end) = memchr(b'\r', &line[..line.len().min(LINE_BYTES_MAX)]) else {
        return if line.len() > LINE_BYTES_MAX {
            Err(too_long)
        } else {
            Ok(None)
        };
    };
    // Redis accepts any byte after the CR; the scanner needs an LF.
    let Some(last) = line.get_mut(end + 1) else {
        return Ok(None);
    };
    *last = b'\n';
    let text = std::str::from_utf8(&line[1..end]).map_err(|_| invalid)?;
    let number = text.parse().ok().filter(|it: &i64| it.to_string() == text);
    Ok(Some((number.ok_or(invalid)?, end + 2)))
}

/// Returns a byte as an error shows it: CR or LF would end the error.
fn printable(byte: u8) -> u8 {
    match byte {
        b'\r' | b'\n' => b' ',
        byte => byte,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], authenticated: bool) -> Result<Vec<Vec<String>>, Fault> {
        let mut input = BytesMut::from(bytes);
        let mut reader = Reader::default();
        let mut requests = Vec::new();
        while let Some(words) = reader.next(&mut input, authenticated)? {
            let text = |word: &Bytes| String::from_utf8_lossy(word).into_owned();
            requests.push(words.iter().map(text).collect());
        }
        Ok(requests)
    }

    #[test]
    fn requests_of_both_kinds_are_read() {
        assert_eq!(
            read(
                b"PING \"a b\"\r\n*2\r\n$4\r\nPING\r\n$1\r\nx\r\n\r\n*0\r\n*-1\r\nx\n",
                true
            ),
            Ok(vec![
                vec!["PING".into(), "a b".into()],
                vec!["PING".into(), "x".into()],
                vec![],
                vec![],
                vec![],
                vec!["x".into()],
            ])
        );
    }

    #[test]
    fn errors_are_those_of_redis() {
        for (bytes, text) in [
            (&b"PING \"a\r\n"[..], "unbalanced quotes in request"),
            (b"*\r\n", "invalid multibulk length"),
            (b"*x\r\n", "invalid multibulk length"),
            (b"*01\r\n", "invalid multibulk length"),
            (b"*+1\r\n", "invalid multibulk length"),
            (b"*1\n$4\r\n", "invalid multibulk length"),
            (b"*3000000000\r\n", "invalid multibulk length"),
            (b"*1\r\n+PING\r\n", "expected '$', got '+'"),
            (b"*1\r\n\r\n", "expected '$', got ' '"),
            (b"*1\r\n$-1\r\n", "invalid bulk length"),
            (b"*1\r\n$04\r\n", "invalid bulk length"),
            (b"*1\r\n$600000000\r\n", "invalid bulk length"),
            (b"*1\r\n$1\r\nxyz", "invalid CRLF in request"),
        ] {
            let shown = bytes.escape_ascii();
            assert_eq!(read(bytes, true).unwrap_err().to_string(), text, "{shown}");
        }
        let long = vec![b'x'; LINE_BYTES_MAX + 1];
        assert_eq!(read(&long, true), Err(Fault::InlineTooBig));
        let unclosed = [b"'", &long[2..], b"\n"].concat();
        assert_eq!(read(&unclosed, true), Err(Fault::InlineTooBig));
        let long = [b"*".as_slice(), &[b'1'; LINE_BYTES_MAX]].concat();
        assert_eq!(read(&long, true), Err(Fault::CountTooBig));
    }

    #[test]
    fn before_auth_requests_are_short() {
        assert_eq!(read(b"*10\r\n$16384\r\n", false), Ok(vec![]));
        assert_eq!(read(b"*11\r\n", false), Err(Fault::CountUnauthenticated));
        assert_eq!(
            read(b"*1\r\n$16385\r\n", false),
            Err(Fault::LengthUnauthenticated)
        );
    }

    #[test]
    fn bytes_in_pieces_yield_the_same_requests() {
        let whole = b"*2\r\n$4\r\nPING\r\n$1\r\nx\r\nPING\r\n";
        let mut reader = Reader::default();
        let mut input = BytesMut::new();
        let mut count = 0;
        for byte in whole {
            input.extend_from_slice(&[*byte]);
            while reader.next(&mut input, true).unwrap().is_some() {
                count += 1;
            }
        }
        assert_eq!((count, input.len()), (2, 0));
    }

    #[test]
    fn a_request_is_bounded() {
        let mut input = BytesMut::from(&b"*100000\r\n"[..]);
        let mut reader = Reader::default();
        let mut fed = 0;
        let fault = loop {
            input.extend_from_slice(b"$65536\r\n");
            input.extend_from_slice(&[b'x'; 65536]);
            input.extend_from_slice(b"\r\n");
            fed += 1;
            match reader.next(&mut input, true) {
                Ok(None) => assert!(fed < 100),
                Ok(Some(_)) => panic!("it is not complete"),
                Err(fault) => break fault,
            }
        };
        assert_eq!(fault, Fault::TooLong);
        let words = reader.checked;
        assert!(
            words * 65536 <= QUERY_BYTES_MAX,
            "{words} words were accepted"
        );
    }
}
