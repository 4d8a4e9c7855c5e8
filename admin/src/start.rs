//! Parses the command line, runs the command, and reports the outcome.

use std::ffi::OsString;
use std::process::ExitCode;

use crate::cli::{self, DASHBOARD_VARIABLE, Refusal};
use crate::host_variables;

/// Runs `codis-admin` with the arguments of the process.
pub fn main() -> ExitCode {
    if let Err(error) = host_variables::adopt() {
        eprintln!("codis-admin: {error:#}");
        return ExitCode::FAILURE;
    }
    codis_runtime::signals::exit_as_init();
    let dashboard = std::env::var(DASHBOARD_VARIABLE).ok();
    // `std::env::args` panics with a copy of the argument, which may be a password.
    let words: Result<Vec<_>, _> = std::env::args_os().map(OsString::into_string).collect();
    let Ok(words) = words else {
        eprintln!("codis-admin: an argument is not UTF-8: check the encoding of the terminal");
        return ExitCode::FAILURE;
    };
    let request = match cli::read(words.clone(), dashboard) {
        Ok(request) => request,
        Err(Refusal::Grammar(error)) => {
            let error = codis_runtime::secret::usage_error(error, &words);
            // A failed print cannot be reported.
            let _ = error.print();
            return ExitCode::from(u8::from(error.use_stderr()));
        }
        Err(Refusal::Pattern(text)) => {
            eprintln!("codis-admin: {text}\nSee codis-admin --help.");
            return ExitCode::FAILURE;
        }
        Err(Refusal::Version) => {
            println!("{}", codis_runtime::build::text());
            return ExitCode::SUCCESS;
        }
    };
    match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime.block_on(crate::execute(&request)),
        Err(error) => {
            eprintln!("codis-admin: cannot start: {error}");
            ExitCode::FAILURE
        }
    }
}
