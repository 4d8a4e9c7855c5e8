//! Reads the commands of an append-only file in order, without keeping their arguments.

use std::io::{self, BufRead as _, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

/// The longest annotation that a server reads. The other lines only have a number.
const LINE_MAX: u64 = 1024;
/// No longer argument is one of those that [`Command`] distinguishes.
const WORD_MAX: u64 = 10;

/// A command, as far as it shows transactions and restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Multi,
    Exec,
    Select(u64),
    Write,
}

/// Why no further command can be read.
enum Break {
    Incomplete,
    Invalid,
    Failed(io::Error),
}

impl From<io::Error> for Break {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// Passes each complete command in `range` to `handle`, with its place. Returns the offset of the
/// incomplete rest, or `None` if the file has something else than commands.
pub(super) fn read(
    mut file: impl Read + Seek,
    range: Range<u64>,
    mut handle: impl FnMut(Range<u64>, Command),
) -> io::Result<Option<u64>> {
    file.seek(SeekFrom::Start(range.start))?;
    let mut reader = Reader {
        input: BufReader::with_capacity(256 << 10, file),
        rest: range,
        text: Vec::new(),
    };
    loop {
        let start = reader.rest.start;
        match reader.command() {
            Ok(Some(command)) => handle(start..reader.rest.start, command),
            Ok(None) => {}
            Err(Break::Incomplete) => return Ok(Some(start)),
            Err(Break::Invalid) => return Ok(None),
            Err(Break::Failed(error)) => return Err(error),
        }
    }
}

struct Reader<R> {
    input: BufReader<R>,
    rest: Range<u64>,
    /// The last line or word.
    text: Vec<u8>,
}

impl<R: Read + Seek> Reader<R> {
    /// Consumes a command, or an annotation.
    fn command(&mut self) -> Result<Option<Command>, Break> {
        if self.line(b"*#")? == b'#' {
            return Ok(None);
        }
        let count = self.count()?;
        let name = self.argument(count <= 2)?;
        let is = |word: &[u8]| name.eq_ignore_ascii_case(word);
        Ok(Some(match count {
            0 => return Err(Break::Invalid),
            1 if is(b"MULTI") => Command::Multi,
            1 if is(b"EXEC") => Command::Exec,
            2 if is(b"SELECT") => {
                Command::Select(number(self.argument(true)?).ok_or(Break::Invalid)?)
            }
            _ => {
                for _ in 1..count {
                    self.argument(false)?;
                }
                Command::Write
            }
        }))
    }

    /// Consumes an argument. Returns it if it `is_needed` and short.
    fn argument(&mut self, is_needed: bool) -> Result<&[u8], Break> {
        self.line(b"$")?;
        let len = self.count()?;
        // Like a server, this does not check the two bytes that end it.
        if len.saturating_add(2) > self.rest.end - self.rest.start {
            return Err(Break::Incomplete);
        }
        let kept = if is_needed && len <= WORD_MAX { len } else { 0 };
        self.text.resize(kept as usize, 0);
        self.input.read_exact(&mut self.text)?;
        self.input.seek_relative((len + 2 - kept).cast_signed())?;
        self.rest.start += len + 2;
        Ok(&self.text)
    }

    /// Consumes a line that begins with one of the `kinds`, and returns that byte.
    fn line(&mut self, kinds: &[u8]) -> Result<u8, Break> {
        self.text.clear();
        let mut input = (&mut self.input).take(LINE_MAX.min(self.rest.end - self.rest.start));
        self.rest.start += input.read_until(b'\n', &mut self.text)? as u64;
        match self.text[..] {
            [kind, ..] if !kinds.contains(&kind) => Err(Break::Invalid),
            [kind, .., b'\n'] => Ok(kind),
            _ if self.rest.is_empty() => Err(Break::Incomplete),
            _ => Err(Break::Invalid),
        }
    }

    /// Returns the number in the last line.
    fn count(&self) -> Result<u64, Break> {
        number(self.text[1..].trim_ascii_end()).ok_or(Break::Invalid)
    }
}

fn number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}
