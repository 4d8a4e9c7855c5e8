//! A digest of the slots that a proxy holds.

use std::borrow::Borrow;
use std::io;

use sha2::{Digest, Sha256};

use super::Slot;

/// Returns the result of `GET /api/proxy/slots/digest/X` for `slots`, which are sorted by id: the
/// SHA-256, in hexadecimal, of each slot as compact JSON followed by a newline. Comparing digests
/// instead of slots saves a quarter of a megabyte per request.
pub fn slots_digest<S: Borrow<Slot>>(slots: impl IntoIterator<Item = S>) -> String {
    let mut sink = Sink(Sha256::new());
    for slot in slots {
        // Neither serializing a slot nor writing to the hasher can fail.
        let _ = serde_json::to_writer(&mut sink, slot.borrow());
        sink.0.update(b"\n");
    }
    hex::encode(sink.0.finalize())
}

/// Hashes what is written.
struct Sink(Sha256);

impl io::Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_differs_exactly_if_the_slots_do() {
        let slot = |id, addr: &str| Slot {
            id,
            backend_addr: addr.to_owned(),
            ..Slot::default()
        };
        let held = [slot(0, "a:1"), slot(1, "b:1")];
        let digest = slots_digest(&held);
        assert_eq!(
            digest, "f1eec2fe43461dab32391df41f8510a565f4825206f3d28aecd90cf59333df6b",
            "part of the interface"
        );
        assert_eq!(digest, slots_digest(held.iter().cloned()));
        for other in [
            vec![slot(0, "a:1"), slot(1, "b:2")],
            vec![slot(1, "b:1"), slot(0, "a:1")],
            vec![slot(0, "a:1")],
        ] {
            assert_ne!(digest, slots_digest(&other));
        }
    }
}
