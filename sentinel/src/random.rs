//! Random ids and seeds from the operating system.

use std::fs::File;
use std::io::{self, Read};

pub(crate) fn fill(buffer: &mut [u8]) -> io::Result<()> {
    File::open("/dev/urandom")?.read_exact(buffer)
}

/// Returns `bytes` random bytes as lower-case hex.
pub(crate) fn hex(bytes: usize) -> io::Result<String> {
    let mut buffer = vec![0; bytes];
    fill(&mut buffer)?;
    Ok(::hex::encode(buffer))
}

/// Returns a random seed for a generator.
pub(crate) fn seed() -> io::Result<u64> {
    let mut buffer = [0; 8];
    fill(&mut buffer)?;
    Ok(u64::from_le_bytes(buffer))
}
