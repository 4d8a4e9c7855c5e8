//! The binary: see the library for what it does.

use std::process::ExitCode;

fn main() -> ExitCode {
    codis_ha::main()
}
