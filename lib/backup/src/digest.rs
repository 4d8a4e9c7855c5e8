//! The checksums of files.

use std::io::{self, Write};

use ring::digest::{Context, SHA256};

/// The size and the SHA-256 of a file.
pub type Digest = (u64, String);

/// Computes the [`Digest`] of what it writes.
pub struct Hashing<W> {
    inner: W,
    context: Context,
    bytes: u64,
}

impl<W> Hashing<W> {
    /// Wraps a writer.
    pub fn new(inner: W) -> Self {
        Self {
            inner,
            context: Context::new(&SHA256),
            bytes: 0,
        }
    }

    /// Returns the digest.
    pub fn finish(self) -> Digest {
        let hash = self.context.finish();
        (self.bytes, hex::encode(hash))
    }
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.inner.write(bytes)?;
        self.context.update(&bytes[..len]);
        self.bytes += len as u64;
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Returns the digest of these bytes.
pub fn digest_of(bytes: &[u8]) -> Digest {
    let mut hashing = Hashing::new(io::sink());
    let _infallible = hashing.write_all(bytes);
    hashing.finish()
}
