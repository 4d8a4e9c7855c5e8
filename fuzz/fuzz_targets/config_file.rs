//! Parses arbitrary bytes as a sentinel.conf: `scripts/fuzz 60 config_file`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_sentinel::fuzzing::config_file(bytes));
