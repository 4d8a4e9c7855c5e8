//! Releases the memory of large requests and replies.
//!
//! A read buffer grows with its content, and pieces that are split off share its allocation. The
//! rest of the buffer, even if empty, would keep the whole allocation alive while the connection is
//! idle. So the small rest after a large piece is copied to a new allocation.

use bytes::BytesMut;

/// The size of a piece from which the rest of the buffer is moved.
const LARGE_BYTES_MIN: usize = 256 * 1024;

/// Call this after a piece of `len` bytes has been split off the front. The rest is copied only if
/// it is no longer than the piece, so the total cost stays linear.
pub(crate) fn release(buf: &mut BytesMut, len: usize) {
    if len >= LARGE_BYTES_MIN && buf.len() <= len {
        *buf = BytesMut::from(&buf[..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_follows_a_large_piece_keeps_none_of_its_memory() {
        let mut buf = BytesMut::zeroed(3 * LARGE_BYTES_MIN);
        let piece = buf.split_to(2 * LARGE_BYTES_MIN);
        release(&mut buf, piece.len());
        assert_eq!(buf.len(), LARGE_BYTES_MIN);
        drop(piece);
        let _ = buf.split_to(LARGE_BYTES_MIN);
        release(&mut buf, LARGE_BYTES_MIN);
        assert_eq!(buf.capacity(), 0);
        buf.extend_from_slice(&[1; 100]);
        let kept = buf.capacity();
        let _ = buf.split_to(50);
        release(&mut buf, 50);
        assert_eq!(
            buf.capacity(),
            kept - 50,
            "small pieces stay where they are"
        );
    }
}
