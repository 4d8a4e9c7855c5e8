//! Compares the scanners with simple models: the generated input determines the expected result.
//!
//! The bytes arrive in arbitrary pieces, the limits are low enough to be reached, and the seed is
//! fixed.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::fuzzing::{Quotes, write_inline};

/// Limits that generated requests and replies reach now and then.
const LOW: Limits = Limits {
    array_len_max: 6,
    bulk_bytes_max: 20,
    inline_bytes_max: 60,
    depth_max: 3,
};

fn seeded(seed: u64) -> ProptestConfig {
    ProptestConfig {
        cases: 400,
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

/// The ends of the pieces in which `len` bytes arrive.
fn ends(cuts: &[prop::sample::Index], len: usize) -> Vec<usize> {
    let mut ends: Vec<usize> = cuts.iter().map(|cut| cut.index(len + 1)).collect();
    ends.push(len);
    ends.sort_unstable();
    ends
}

/// Reads requests from a stream as a session does: the words of each, until the end or an error.
fn read_all(bytes: &[u8], ends: &[usize]) -> Result<Vec<Vec<Vec<u8>>>, Fault> {
    let mut scanner = RequestScanner::new(LOW);
    let mut all = Vec::new();
    let mut at = 0;
    for &end in ends {
        while let Some(len) = scanner.scan(&bytes[at..end]).map_err(|e| e.fault)? {
            all.push(taken(&scanner, &bytes[at..at + len]));
            scanner.reset();
            at += len;
        }
    }
    assert_eq!(at, bytes.len(), "something is left");
    Ok(all)
}

/// Returns the first limit that a request violates.
fn fault_of(request: &[Vec<u8>]) -> Option<Fault> {
    if request.len() > LOW.array_len_max {
        return Some(Fault::ArrayLength);
    }
    let is_long = |word: &Vec<u8>| word.len() > LOW.bulk_bytes_max;
    request.iter().any(is_long).then_some(Fault::BulkLength)
}

/// Returns the first limit that a reply violates, in wire order.
fn reply_fault(value: &Value, depth: usize) -> Option<Fault> {
    match value {
        Value::Simple(text) | Value::Error(text) => {
            (text.len() > LOW.inline_bytes_max).then_some(Fault::LineTooLong)
        }
        Value::Bulk(Some(text)) => (text.len() > LOW.bulk_bytes_max).then_some(Fault::BulkLength),
        Value::Array(Some(all)) if all.len() > LOW.array_len_max => Some(Fault::ArrayLength),
        Value::Array(Some(_)) if depth == LOW.depth_max => Some(Fault::TooDeep),
        Value::Array(Some(all)) => all.iter().find_map(|one| reply_fault(one, depth + 1)),
        Value::Bulk(None) | Value::Array(None) | Value::Integer(_) | Value::Null => None,
        Value::Map(_)
        | Value::Set(_)
        | Value::Push(_)
        | Value::Boolean(_)
        | Value::Double(_)
        | Value::BigNumber(_)
        | Value::Verbatim { .. } => unreachable!("not generated here"),
    }
}

fn quotes() -> impl Strategy<Value = Quotes> {
    prop_oneof![
        Just(Quotes::None),
        Just(Quotes::Single),
        Just(Quotes::Double)
    ]
}

proptest! {
    #![proptest_config(seeded(1))]

    #[test]
    fn requests_are_what_was_written(
        requests in vec(vec(vec(any::<u8>(), 0..22), 1..8), 0..6),
        cuts in vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let mut bytes = Vec::new();
        for request in &requests {
            encode_command(&mut bytes, request);
        }
        let wanted = match requests.iter().find_map(|request| fault_of(request)) {
            Some(fault) => Err(fault),
            None => Ok(requests),
        };
        prop_assert_eq!(read_all(&bytes, &ends(&cuts, bytes.len())), wanted);
    }

    #[test]
    fn inline_requests_are_what_was_typed(
        lines in vec(vec((vec(any::<u8>(), 0..6), quotes()), 1..4), 0..5),
        gap in "[ \t]{1,3}",
        cuts in vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let mut bytes = Vec::new();
        let mut wanted = Ok(Vec::new());
        for line in &lines {
            let start = bytes.len();
            write_inline(&mut bytes, line, gap.as_bytes());
            if bytes.len() - start - 2 > LOW.inline_bytes_max {
                wanted = Err(Fault::InlineTooLong);
                break;
            }
            if let Ok(all) = &mut wanted {
                all.push(line.iter().map(|(word, _)| word.clone()).collect());
            }
        }
        prop_assert_eq!(read_all(&bytes, &ends(&cuts, bytes.len())), wanted);
    }

    #[test]
    fn a_reply_ends_where_it_was_written_to_end(
        value in value(),
        cuts in vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let mut bytes = Vec::new();
        value.encode(&mut bytes);
        let mut scanner = ReplyScanner::new(LOW);
        let mut got = Ok(None);
        for end in ends(&cuts, bytes.len()) {
            got = scanner.scan(&bytes[..end]).map_err(|error| error.fault);
            if got != Ok(None) {
                break;
            }
        }
        let wanted = reply_fault(&value, 0).map_or(Ok(Some(bytes.len())), Err);
        prop_assert_eq!(got, wanted);
    }
}
