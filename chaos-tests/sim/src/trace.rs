//! The event log of a run: counted, hashed to compare runs, or written out for a replay.
//!
//! Two runs are the same when their digests are: every line of the log goes into it.

use std::fmt::{self, Write as _};
use std::io;

use crate::moment::Moment;

/// The destination of a run's trace.
#[derive(Default)]
pub enum Sink {
    /// Lines are counted but not formatted, which halves the cost of a run.
    #[default]
    Counted,
    /// Its lines go into the digest.
    Hashed,
    /// They are written out too.
    Written(Box<dyn io::Write>),
}

/// The log.
pub(crate) struct Trace {
    digest: u64,
    lines: u64,
    buffer: String,
    sink: Sink,
}

impl Trace {
    /// Creates a trace that writes to `sink`.
    pub(crate) fn new(sink: Sink) -> Self {
        Self {
            digest: 0x6a09_e667_f3bc_c908,
            lines: 0,
            buffer: String::new(),
            sink,
        }
    }

    /// Adds a line.
    pub(crate) fn line(&mut self, now: Moment, args: fmt::Arguments<'_>) {
        self.lines += 1;
        if matches!(self.sink, Sink::Counted) {
            return;
        }
        self.buffer.clear();
        let written = writeln!(self.buffer, "{now} {args}");
        assert!(written.is_ok(), "a string takes all text");
        for chunk in self.buffer.as_bytes().chunks(8) {
            let mut word = [0_u8; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.digest = (self.digest.rotate_left(5) ^ u64::from_le_bytes(word))
                .wrapping_mul(0x517c_c1b7_2722_0a95);
        }
        if let Sink::Written(sink) = &mut self.sink
            && sink.write_all(self.buffer.as_bytes()).is_err()
        {
            // The reader closed the pipe. The run continues, because its verdict is still needed.
            self.sink = Sink::Hashed;
        }
    }

    /// The digest of all lines so far, unless they are only counted.
    pub(crate) const fn digest(&self) -> Option<u64> {
        match self.sink {
            Sink::Counted => None,
            Sink::Hashed | Sink::Written(_) => Some(self.digest),
        }
    }

    /// How many lines there were.
    pub(crate) const fn lines(&self) -> u64 {
        self.lines
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trace({:016x} after {} lines)", self.digest, self.lines)
    }
}
