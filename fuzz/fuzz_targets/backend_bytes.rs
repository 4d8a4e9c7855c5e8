//! Parses arbitrary bytes as backend replies to the proxy: `scripts/fuzz 60 backend_bytes`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| codis_proxy::fuzzing::backend_bytes(bytes));
