//! The numbers and strings that an RDB file consists of.

use std::io::{self, BufRead, Write as _};

use super::lzf;

/// The error of data that is no RDB file, or a newer one.
pub fn invalid(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

/// What stands before a string.
enum Prefix {
    Length(u64),
    /// The string is a number, in so many bytes.
    Integer(usize),
    Compressed,
}

/// Reads an RDB file. No length in the file allocates memory before its bytes have arrived.
#[derive(Debug)]
pub struct Input<R> {
    reader: R,
    compressed: Vec<u8>,
    /// The bytes that were read since [`Self::record`], and their limit.
    recorded: Option<(Vec<u8>, usize)>,
}

impl<R: BufRead> Input<R> {
    /// Reads from the current position.
    pub const fn new(reader: R) -> Self {
        Self {
            reader,
            compressed: Vec::new(),
            recorded: None,
        }
    }

    /// The bytes that `read` consumes; `None` if they are more than `max`.
    pub fn record(
        &mut self,
        max: usize,
        read: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<Option<Vec<u8>>> {
        self.recorded = Some((Vec::new(), max));
        read(self)?;
        Ok(self.recorded.take().map(|(bytes, _)| bytes))
    }

    /// Passes the next `len` bytes to `take`, in the parts in which they arrive.
    #[inline]
    fn parts(&mut self, mut len: u64, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        while len > 0 {
            let arrived = match self.reader.fill_buf() {
                Ok([]) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                arrived => arrived?,
            };
            let taken = arrived.len().min(len.try_into().unwrap_or(usize::MAX));
            let part = &arrived[..taken];
            take(part);
            match &mut self.recorded {
                Some((bytes, max)) if bytes.len() + taken <= *max => bytes.extend_from_slice(part),
                Some(_) => self.recorded = None,
                None => {}
            }
            self.reader.consume(taken);
            len -= taken as u64;
        }
        Ok(())
    }

    fn fill(&mut self, out: &mut [u8]) -> io::Result<()> {
        let mut at = 0;
        self.parts(out.len() as u64, |part| {
            out[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        })
    }

    /// The next bytes.
    pub fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    /// The next byte.
    #[inline]
    pub fn byte(&mut self) -> io::Result<u8> {
        let mut byte = 0;
        self.parts(1, |part| byte = part[0])?;
        Ok(byte)
    }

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
    pub fn number(&mut self) -> io::Result<u64> {
        match self.prefix()? {
            Prefix::Length(number) => Ok(number),
            Prefix::Integer(_) | Prefix::Compressed => Err(invalid("a string for a number")),
        }
    }

    /// Appends a string to `out`, as a client would read it.
    pub fn string(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        self.string_up_to(u64::MAX, out).map(drop)
    }

    /// The same, but a string that is longer than `max` is skipped. Returns whether it is appended.
    pub fn string_up_to(&mut self, max: u64, out: &mut Vec<u8>) -> io::Result<bool> {
        match self.prefix()? {
            Prefix::Length(len) if len > max => return self.skip(len).map(|()| false),
            Prefix::Length(len) => self.parts(len, |part| out.extend_from_slice(part))?,
            Prefix::Integer(len) => {
                // In the upper bytes the shift keeps its sign.
                let mut bytes = [0; 4];
                self.fill(&mut bytes[4 - len..])?;
                write!(out, "{}", i32::from_le_bytes(bytes) >> (32 - 8 * len))?;
            }
            Prefix::Compressed => {
                let (compressed_len, len) = (self.number()?, self.number()?);
                if len > max {
                    return self.skip(compressed_len).map(|()| false);
                }
                let mut compressed = std::mem::take(&mut self.compressed);
                compressed.clear();
                self.parts(compressed_len, |part| compressed.extend_from_slice(part))?;
                let plain = usize::try_from(len)
                    .ok()
                    .and_then(|len| lzf::decompress(&compressed, len, out));
                plain.ok_or_else(|| invalid("a damaged compressed string"))?;
                self.compressed = compressed;
            }
        }
        Ok(true)
    }

    /// Skips bytes.
    pub fn skip(&mut self, len: u64) -> io::Result<()> {
        self.parts(len, |_| {})
    }

    /// Skips a string.
    pub fn skip_string(&mut self) -> io::Result<()> {
        let len = match self.prefix()? {
            Prefix::Length(len) => len,
            Prefix::Integer(len) => len as u64,
            Prefix::Compressed => (self.number()?, self.number()?).0,
        };
        self.skip(len)
    }
}
