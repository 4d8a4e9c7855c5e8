//! Any bytes, typed as the words of an inline request: `cargo +nightly fuzz run inline_words`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_core::fuzzing::inline_words(bytes));
