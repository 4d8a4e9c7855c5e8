//! The numbers and strings that an RDB file consists of.

use std::io::{self, Read, Write as _};
use std::ops::Range;

use super::lzf;

/// The size of the buffer, until a string needs more.
const BUFFER_BYTES: usize = 64 * 1024;

/// The error of data that is no RDB file, or a newer one.
pub(crate) fn invalid(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

/// The prefix of a string.
enum Prefix {
    Length(u64),
    /// The string is a number, in this many bytes.
    Integer(usize),
    Compressed,
}

/// Reads an RDB file. No length in the file allocates memory before its bytes have arrived.
#[derive(Debug)]
pub(crate) struct Input<R> {
    reader: R,
    buffer: Vec<u8>,
    unread: Range<usize>,
    /// The last string that was a number or compressed.
    decoded: Vec<u8>,
    /// Where in the buffer [`Self::record`] began, and its limit.
    recorded: Option<(usize, usize)>,
    /// The length of the longest string that was skipped, before its compression.
    pub(super) longest: u64,
}

impl<R: Read> Input<R> {
    /// Reads from the current position.
    pub(super) fn new(reader: R) -> Self {
        Self::with_capacity(BUFFER_BYTES, reader)
    }

    pub(super) fn with_capacity(bytes: usize, reader: R) -> Self {
        Self {
            reader,
            longest: 0,
            buffer: vec![0; bytes.clamp(1, BUFFER_BYTES)],
            unread: 0..0,
            decoded: Vec::new(),
            recorded: None,
        }
    }

    /// The bytes that `read` consumes; `None` if they are more than `max`.
    pub(super) fn record(
        &mut self,
        max: usize,
        read: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<Option<&[u8]>> {
        self.recorded = Some((self.unread.start, max));
        read(self)?;
        let bytes = |(start, _)| &self.buffer[start..self.unread.start];
        Ok(self.recorded.take().map(bytes).filter(|it| it.len() <= max))
    }

    /// Consumes `len` bytes, and returns their place in the buffer.
    #[inline]
    fn take(&mut self, len: usize) -> io::Result<Range<usize>> {
        if self.unread.len() < len {
            self.refill(len)?;
        }
        let start = self.unread.start;
        self.unread.start += len;
        Ok(start..self.unread.start)
    }

    /// Reads until `len` bytes are unread.
    #[cold]
    fn refill(&mut self, len: usize) -> io::Result<()> {
        let Range { start, end } = self.unread;
        self.recorded.take_if(|(from, max)| start - *from > *max);
        let from = self.recorded.as_mut().map(|(from, _)| from);
        let kept = from.map_or(start, std::mem::take);
        self.buffer.copy_within(kept..end, 0);
        self.unread = start - kept..end - kept;
        while self.unread.len() < len {
            if self.unread.end == self.buffer.len() {
                self.buffer.resize(2 * self.buffer.len(), 0);
            }
            match self.reader.read(&mut self.buffer[self.unread.end..]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(arrived) => self.unread.end += arrived,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The next bytes.
    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (mut bytes, place) = ([0; N], self.take(N)?);
        bytes.copy_from_slice(&self.buffer[place]);
        Ok(bytes)
    }

    /// The next byte.
    #[inline]
    pub(crate) fn byte(&mut self) -> io::Result<u8> {
        self.array().map(|[byte]| byte)
    }

    #[inline]
    fn prefix(&mut self) -> io::Result<Prefix> {
        Ok(match self.byte()? {
            first @ 0x00..=0x3f => Prefix::Length(first.into()),
            first @ 0x40..=0x7f => {
                Prefix::Length(u16::from_be_bytes([first & 0x3f, self.byte()?]).into())
            }
            0x80 => Prefix::Length(u32::from_be_bytes(self.array()?).into()),
            0x81 => Prefix::Length(u64::from_be_bytes(self.array()?)),
            first @ 0xc0..=0xc2 => Prefix::Integer(1 << (first & 3)),
            0xc3 => Prefix::Compressed,
            first => return Err(invalid(format!("unknown length {first:#x}"))),
        })
    }

    /// A length, or another number in the encoding of lengths.
    pub(super) fn number(&mut self) -> io::Result<u64> {
        match self.prefix()? {
            Prefix::Length(number) => Ok(number),
            Prefix::Integer(_) | Prefix::Compressed => {
                Err(invalid("expected a number, found a string"))
            }
        }
    }

    /// The next string, as a client would read it.
    #[inline]
    pub(super) fn string(&mut self) -> io::Result<&[u8]> {
        let string = self.string_up_to(usize::MAX)?;
        string.ok_or_else(|| invalid("a string is too long"))
    }

    /// Like [`Self::string`], but skips a string that is longer than `max`.
    #[inline]
    pub(crate) fn string_up_to(&mut self, max: usize) -> io::Result<Option<&[u8]>> {
        match self.prefix()? {
            Prefix::Length(len) if len > max as u64 => self.skip(len).map(|()| None),
            Prefix::Length(len) => {
                let place = self.take(len as usize)?;
                Ok(Some(&self.buffer[place]))
            }
            Prefix::Integer(len) => self.integer(len).map(Some),
            Prefix::Compressed => self.compressed(max),
        }
    }

    fn integer(&mut self, len: usize) -> io::Result<&[u8]> {
        // In the upper bytes the shift keeps its sign.
        let (mut bytes, place) = ([0; 4], self.take(len)?);
        bytes[4 - len..].copy_from_slice(&self.buffer[place]);
        let number = i32::from_le_bytes(bytes) >> (32 - 8 * len);
        self.decoded.clear();
        write!(self.decoded, "{number}")?;
        Ok(&self.decoded)
    }

    fn compressed(&mut self, max: usize) -> io::Result<Option<&[u8]>> {
        let (compressed_len, len) = (self.number()?, self.number()?);
        if len.max(compressed_len) > max as u64 {
            return self.skip(compressed_len).map(|()| None);
        }
        let place = self.take(compressed_len as usize)?;
        self.decoded.clear();
        lzf::decompress(&self.buffer[place], len as usize, &mut self.decoded)
            .ok_or_else(|| invalid("a damaged compressed string"))?;
        Ok(Some(&self.decoded))
    }

    /// Skips bytes.
    pub(super) fn skip(&mut self, mut len: u64) -> io::Result<()> {
        while len > 0 {
            let part = len.min(self.unread.len().max(1) as u64);
            self.take(part as usize)?;
            len -= part;
        }
        Ok(())
    }

    /// Skips a string.
    pub(crate) fn skip_string(&mut self) -> io::Result<()> {
        let (stored, len) = match self.prefix()? {
            Prefix::Length(len) => (len, len),
            Prefix::Integer(len) => (len as u64, 0),
            Prefix::Compressed => (self.number()?, self.number()?),
        };
        self.longest = self.longest.max(len);
        self.skip(stored)
    }
}
