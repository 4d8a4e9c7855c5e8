//! Parses arbitrary bytes as a RESP request: `scripts/fuzz 60 resp_request`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_core::fuzzing::resp_request(bytes));
