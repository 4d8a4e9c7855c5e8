//! Parses arbitrary bytes as a settings file: `scripts/fuzz 60 settings`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_runtime::config::fuzzing::settings(bytes));
