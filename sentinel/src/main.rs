//! The `codis-sentinel` program.

mod unsafe_memory;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    unsafe_memory::keep_small();
    codis_runtime::signals::exit_as_init();
    let words: Vec<String> = std::env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    codis_sentinel::main(&words)
}
