//! The first words with an address that is to become a server of the product.
//!
//! `AUTH` is all that Redis has: whoever is sent the password knows it. So an address gets it only
//! after it behaved as a server with a password does: it asked for one, and refused a wrong one.
//! What answers without a password is sent none, and neither is what takes any.

use std::time::Duration;

use super::{Error, Fields, Login, Peer};

/// Connects to an address that nobody knows yet, gives the password if it is due, and asks `INFO`.
///
/// # Errors
/// See [`Error`]. [`Error::WrongPassword`] also from one that wants none when `login` has one, and
/// from one that takes a wrong one.
pub async fn meet(addr: &str, login: &Login, limit: Duration) -> Result<(Peer, Fields), Error> {
    let unfit = |reason: &str| Error::WrongPassword {
        addr: addr.to_owned(),
        reason: reason.to_owned(),
    };
    let mut peer = Peer::connect(addr, "", limit).await?;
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
    let mut peer = Peer::connect_as(addr, login, limit).await?;
    let info = peer.info().await?;
    Ok((peer, info))
}

/// Whether a refusal means that more is allowed to who says who he is.
fn asks_for_login(error: &Error) -> bool {
    match error {
        Error::WrongPassword { .. } => true,
        // A sentinel may let everybody ask for a few things.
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

/// A password that nobody has.
fn wrong() -> String {
    use std::hash::{BuildHasher as _, RandomState};
    let part = || RandomState::new().hash_one("no password");
    format!("{:016x}{:016x}", part(), part())
}
