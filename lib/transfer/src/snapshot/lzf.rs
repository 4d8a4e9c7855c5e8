//! LZF, the compression of strings in an RDB file.
//!
//! The crate `lzf` allocates for each string and copies byte by byte, which is a third of the time
//! that a snapshot takes to decode.

/// Appends the `len` bytes that `input` stands for; `None` if it is damaged.
pub(crate) fn decompress(mut input: &[u8], len: usize, out: &mut Vec<u8>) -> Option<()> {
    let start = out.len();
    while let Some(&control) = input.split_off_first() {
        let (run, low) = (usize::from(control >> 5), usize::from(control & 0x1f));
        if run == 0 {
            out.extend_from_slice(input.split_off(..=low)?);
        } else {
            let mut next = || input.split_off_first().copied().map(usize::from);
            let end = out.len() + 2 + run + if run == 7 { next()? } else { 0 };
            let from = start + (out.len() - start).checked_sub((low << 8) + next()? + 1)?;
            if let [byte] = out[from..] {
                out.resize(end, byte);
            }
            // A run may repeat its own beginning.
            while out.len() < end {
                out.extend_from_within(from..out.len().min(from + end - out.len()));
            }
        }
        if out.len() - start > len {
            return None;
        }
    }
    (out.len() - start == len).then_some(())
}

#[cfg(test)]
mod tests {
    use codis_core::rng::SplitMix64;

    use super::decompress;

    #[test]
    fn it_undoes_the_compression_of_the_library() {
        for seed in 0..200 {
            let mut dice = SplitMix64::new(seed);
            let mut part = |_| {
                let [len, times, bytes @ ..] = dice.next_u64().to_le_bytes();
                bytes.map(|it| it % 3)[..usize::from(len % 7)].repeat(times.into())
            };
            let plain: Vec<u8> = (0..20).flat_map(&mut part).collect();
            let compressed = lzf::compress(&plain).unwrap();
            let mut out = b"before".to_vec();
            decompress(&compressed, plain.len(), &mut out).unwrap();
            assert_eq!(out[6..], plain, "seed {seed}");
            for len in [plain.len() - 1, plain.len() + 1] {
                assert_eq!(decompress(&compressed, len, &mut out), None);
            }
        }
    }

    #[test]
    fn a_run_cannot_begin_in_the_string_before() {
        assert_eq!(decompress(b"\x20\x00", 3, &mut b"before".to_vec()), None);
    }
}
