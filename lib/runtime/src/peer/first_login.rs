//! The first login at an address that is about to become a server of the product.
//!
//! `AUTH` reveals the password to its recipient. So the password is sent only after the peer has
//! behaved like a password-protected server: it must require authentication and reject a wrong
//! password. A peer that needs no password, or accepts any, does not receive it.

use std::time::Duration;

use super::{Error, Fields, Login, Peer};

/// Connects to an unknown address, sends the password if the peer qualifies, and runs `INFO`.
///
/// # Errors
/// See [`Error`]. [`Error::WrongPassword`] is also returned if `login` has a password and the peer
/// requires none, or if the peer accepts a wrong one.
pub async fn first_login(
    addr: &str,
    login: &Login,
    limit: Duration,
) -> Result<(Peer, Fields), Error> {
    let unfit = |reason: &str| Error::WrongPassword {
        addr: addr.to_owned(),
        reason: reason.to_owned(),
    };
    let mut peer = Peer::connect_unchecked(addr, &Login::default(), limit).await?;
    match peer.info().await.map_err(Error::at_first_request) {
        Ok(info) if login.password.is_empty() => return Ok((peer, info)),
        Ok(_) => return Err(unfit("it has no password")),
        Err(error) if !asks_for_login(&error) || login.password.is_empty() => return Err(error),
        Err(_) => {}
    }
    let mut command = redis::cmd("AUTH");
    if !login.user.is_empty() {
        command.arg(&login.user);
    }
    match peer.call::<redis::Value>(command.arg(wrong())).await {
        Ok(_) => {
            return Err(unfit(
                "it accepts any password, so the real one was not sent",
            ));
        }
        Err(error) if refuses_password(&error) => {}
        Err(error) => return Err(error),
    }
    let mut peer = Peer::connect_unchecked(addr, login, limit).await?;
    let info = peer.info().await?;
    Ok((peer, info))
}

/// Returns true if the error asks for authentication.
fn asks_for_login(error: &Error) -> bool {
    match error {
        Error::WrongPassword { .. } => true,
        // A sentinel may allow a few commands without authentication.
        Error::Refused(text) => text.starts_with("NOPERM"),
        Error::TimedOut { .. } | Error::Broken { .. } => false,
    }
}

/// `WRONGPASS ...` since Redis 6, `ERR invalid password` before.
fn refuses_password(error: &Error) -> bool {
    match error {
        Error::WrongPassword { reason, .. } => !reason.contains("NOAUTH"),
        Error::Refused(text) => text.contains("invalid password"),
        Error::TimedOut { .. } | Error::Broken { .. } => false,
    }
}

/// Returns a random password.
fn wrong() -> String {
    use std::hash::{BuildHasher as _, RandomState};
    let part = || RandomState::new().hash_one("no password");
    format!("{:016x}{:016x}", part(), part())
}
