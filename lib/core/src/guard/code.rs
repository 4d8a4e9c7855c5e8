//! Whether a transaction may call a script or a function. A call that fails inside `MULTI` does not
//! stop the other commands, so the server must be known to have the code.

/// The next step for one piece of code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The transaction loads the script before it calls it.
    Load,
    /// The server is asked whether it has the code.
    Check,
    /// The transaction may be sent, but only on the connection that answered the check.
    CallThere,
    /// The transaction is not run.
    Abort,
}

/// Returns the next step. `server_has` is the result of the check, if there was one.
pub const fn next_step(proxy_has_text: bool, server_has: Option<bool>) -> Step {
    match (proxy_has_text, server_has) {
        (true, _) => Step::Load,
        (false, None) => Step::Check,
        (false, Some(true)) => Step::CallThere,
        (false, Some(false)) => Step::Abort,
    }
}
