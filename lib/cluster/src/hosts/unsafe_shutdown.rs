//! Stops a file system as a power cut does.

#![allow(unsafe_code, reason = "a file system is stopped by an ioctl")]

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

const EXT4_IOC_SHUTDOWN: Opcode = opcode::read::<u32>(b'X', 125);
/// Neither the data nor the journal is written out.
const EXT4_GOING_FLAGS_NOLOGFLUSH: u32 = 2;

/// Stops the ext4 file system at `dir`. Nothing reaches its device afterwards, and `fsync` fails.
pub(crate) fn without_flush(dir: &Path) -> io::Result<()> {
    let (dir, mut flags) = (File::open(dir)?, EXT4_GOING_FLAGS_NOLOGFLUSH);
    // SAFETY: EXT4_IOC_SHUTDOWN reads one `u32`.
    unsafe { ioctl(&dir, Updater::<EXT4_IOC_SHUTDOWN, u32>::new(&mut flags)) }?;
    Ok(())
}
