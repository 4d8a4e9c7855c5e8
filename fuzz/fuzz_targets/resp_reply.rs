//! Parses arbitrary bytes as a RESP reply: `scripts/fuzz 60 resp_reply`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_core::fuzzing::resp_reply(bytes));
