//! A network device that returns each packet after a delay. Unlike netem, it needs no optional
//! queueing discipline in the kernel.

#![allow(unsafe_code, reason = "a TUN device is created by an ioctl")]

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
/// `IFF_TUN | IFF_NO_PI`: plain IP packets.
const FLAGS: u16 = 0x1001;
const MTU: usize = 1500;
const PACKETS_MAX: usize = 1 << 16;

/// `struct ifreq`.
#[repr(C, align(8))]
#[derive(Default)]
struct Request {
    name: [u8; 16],
    flags: u16,
    padding: [u8; 22],
}

/// Creates the device `name`. Its threads end when it is deleted.
pub(crate) fn create(name: &str, delay: Duration) -> io::Result<()> {
    let mut input = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;
    let mut request = Request {
        flags: FLAGS,
        ..Request::default()
    };
    (&mut request.name[..15]).write_all(name.as_bytes())?;
    // SAFETY: TUNSETIFF reads and writes one `struct ifreq`, whose layout `Request` has.
    unsafe { ioctl(&input, Updater::<TUNSETIFF, Request>::new(&mut request)) }?;
    let mut output = input.try_clone()?;
    let (queue, packets) = mpsc::sync_channel(PACKETS_MAX);
    thread::Builder::new().spawn(move || {
        let mut packet = [0; MTU];
        while let Ok(size) = input.read(&mut packet) {
            let _dropped = queue.try_send((Instant::now() + delay, packet[..size].to_vec()));
        }
    })?;
    thread::Builder::new().spawn(move || {
        for (due, packet) in packets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let _dropped = output.write_all(&packet);
        }
    })?;
    Ok(())
}
