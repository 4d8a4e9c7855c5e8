//! Decodes a HyperLogLog. Servers store equal ones as different bytes, and `PFCOUNT` cannot compare
//! them: it counts as a write, so it blocks at a paused source.

const REGISTERS: usize = 16384;
const HEADER_BYTES: usize = 16;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

/// Returns the registers, or `None` if the string is not a HyperLogLog.
pub(crate) fn registers(string: &[u8]) -> Option<Vec<u8>> {
    let (header, mut data) = string.split_at_checked(HEADER_BYTES)?;
    let encoding = *header.strip_prefix(b"HYLL")?.first()?;
    let mut registers = Vec::with_capacity(REGISTERS);
    while !data.is_empty() && registers.len() < REGISTERS {
        let (value, count, rest) = match (encoding, data) {
            // Three bytes hold four registers of six bits.
            (DENSE, [a, b, c, rest @ ..]) => {
                let bits = u32::from_le_bytes([*a, *b, *c, 0]);
                registers.extend([0, 6, 12, 18].map(|shift| (bits >> shift) as u8 & 63));
                (0, 0, rest)
            }
            // Runs: `00xxxxxx` and `01xxxxxx yyyyyyyy` of zeros, `1vvvvvxx` of a value.
            (SPARSE, [a @ 0..64, rest @ ..]) => (0, usize::from(*a) + 1, rest),
            (SPARSE, [a @ 64..128, b, rest @ ..]) => {
                (0, usize::from(u16::from_be_bytes([a & 63, *b])) + 1, rest)
            }
            (SPARSE, [a @ 128..=255, rest @ ..]) => {
                (((a >> 2) & 31) + 1, usize::from(a & 3) + 1, rest)
            }
            _ => return None,
        };
        registers.resize(registers.len() + count, value);
        data = rest;
    }
    (data.is_empty() && registers.len() == REGISTERS).then_some(registers)
}
