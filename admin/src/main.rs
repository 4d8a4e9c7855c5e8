//! The binary of `codis-admin`.

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    codis_admin::main()
}
