//! Any bytes, read as a settings file: `cargo +nightly fuzz run settings`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_runtime::config::fuzzing::settings(bytes));
