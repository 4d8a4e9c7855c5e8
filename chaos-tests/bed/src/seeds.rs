//! The seeds of random tests. `CODIS_TEST_SEEDS=1-500` selects more, and `CODIS_TEST_SEEDS=7` one.

use std::ops::RangeInclusive;

/// Returns the selected seeds, or the first eight.
pub fn seeds() -> RangeInclusive<u64> {
    seeds_or(1..=8)
}

/// Returns the selected seeds, or `usual`.
pub fn seeds_or(usual: RangeInclusive<u64>) -> RangeInclusive<u64> {
    let Ok(text) = std::env::var("CODIS_TEST_SEEDS") else {
        return usual;
    };
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    let number = |text: &str| text.parse().expect("CODIS_TEST_SEEDS is N or N-M");
    number(first)..=number(last)
}
