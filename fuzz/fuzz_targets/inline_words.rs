//! Parses arbitrary bytes as the words of an inline request: `scripts/fuzz 60 inline_words`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_core::fuzzing::inline_words(bytes));
