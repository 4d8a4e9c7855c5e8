//! Measures how long an element takes to reach a consumer that waits for it.

use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use codis_core::resp::encode_command;

use super::connection::wrong;
use super::{Failure, Load, STALL_MAX, Seen, Stream, Watch};

/// The time in which the consumer begins to wait: many round trips to a server.
const SETTLE: Duration = Duration::from_millis(2);
const DELIVERY: &[u8] = b"*2\r\n$4\r\njobs\r\n$1\r\nx\r\n";

impl Load {
    /// Pushes `requests` elements, each when a consumer waits in `BRPOP`. The latency counts from
    /// `LPUSH` to the consumer's reply.
    ///
    /// # Errors
    /// A connection breaks, a reply is wrong or none comes, or the load is stopped.
    pub(crate) fn wake(&self, requests: u64) -> Result<Seen, Failure> {
        let (mut consumer, mut producer) = (self.open_blocking()?, self.open_blocking()?);
        let (mut pop, mut push) = (Vec::new(), Vec::new());
        encode_command(&mut pop, &["BRPOP", "jobs", "0"]);
        encode_command(&mut push, &["LPUSH", "jobs", "x"]);
        let mut watch = Watch::new(&self.stop, self.now())?;
        while watch.requests < requests {
            consumer.write_all(&pop)?;
            std::thread::sleep(SETTLE);
            let pushed = self.now();
            watch.check(pushed, false, 1)?;
            producer.write_all(&push)?;
            expect(&mut consumer, "BRPOP", DELIVERY)?;
            watch.latency.saturating_record(self.now() - pushed);
            expect(&mut producer, "LPUSH", b":1\r\n")?;
            watch.requests += 1;
        }
        watch.end(self.now())
    }

    fn open_blocking(&self) -> Result<Stream, Failure> {
        let stream = self.server.connect(Ipv4Addr::UNSPECIFIED)?;
        stream.socket().set_nodelay(true)?;
        stream.socket().set_read_timeout(Some(STALL_MAX))?;
        Ok(stream)
    }
}

fn expect(stream: &mut Stream, request: &str, expected: &[u8]) -> Result<(), Failure> {
    let mut reply = vec![0; expected.len()];
    stream.read_exact(&mut reply)?;
    match reply == expected {
        true => Ok(()),
        false => Err(wrong(request, &reply)),
    }
}
