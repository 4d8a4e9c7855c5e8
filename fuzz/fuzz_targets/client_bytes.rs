//! Parses arbitrary bytes as client requests to the proxy: `scripts/fuzz 60 client_bytes`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_proxy::fuzzing::client_bytes(bytes));
