//! Stores the [`Receipt`] of a copy at its target, as a library of functions.
//!
//! Like a key, a library is replicated and persisted in order with the writes. Unlike a key, it
//! belongs to no slot, and is not counted, scanned or evicted. A server without a receipt, as any
//! before Redis 7, only lacks this proof.

use codis_core::copy::{RECEIPT_LIBRARY, Receipt, Report};
use codis_core::in_sync::is_id;
use codis_runtime::peer::Login;

use crate::error::Error;
use crate::link::Link;

/// Replaces the receipt of the master that has reported on this connection. A refusal is no error.
pub(crate) async fn store(link: &mut Link, master: &Report) -> Result<(), Error> {
    // The id becomes a part of the code.
    let Some(Receipt { stream, offset }) = Receipt::of(master).filter(|it| is_id(&it.stream))
    else {
        return Ok(());
    };
    // Another library may have a function with a fixed name.
    let code = format!(
        "#!lua name={RECEIPT_LIBRARY}\nredis.register_function{{\
         function_name='{RECEIPT_LIBRARY}_{stream}', \
         callback=function() return '{stream} {offset}' end, flags={{'no-writes'}}}}"
    );
    match link.call(&["FUNCTION", "LOAD", "REPLACE", &code]).await {
        Err(Error::Refused { .. }) => Ok(()),
        outcome => outcome.map(drop),
    }
}

/// Returns the receipt of a server, if it has one and permits the call. It runs no function, since
/// one with that name may be a client's.
pub(crate) async fn read(link: &mut Link) -> Result<Option<Receipt>, Error> {
    let list = [
        "FUNCTION",
        "LIST",
        "LIBRARYNAME",
        RECEIPT_LIBRARY,
        "WITHCODE",
    ];
    let reply = match link.call(&list).await {
        Err(Error::Refused { .. }) => return Ok(None),
        outcome => outcome?,
    };
    let libraries = reply.as_array().unwrap_or_default().iter();
    let mut fields = libraries.flat_map(|it| it.as_array().unwrap_or_default());
    Ok(fields.find_map(|it| parse(it.as_str()?)))
}

fn parse(code: &str) -> Option<Receipt> {
    let code = code.strip_prefix(&format!("#!lua name={RECEIPT_LIBRARY}\n"))?;
    let (_, rest) = code.split_once("return '")?;
    let (stream, offset) = rest.split_once('\'')?.0.split_once(' ')?;
    let (stream, offset) = (stream.to_owned(), offset.parse().ok()?);
    Some(Receipt { stream, offset })
}

/// Deletes the receipt of a master, if it has one.
///
/// # Errors
/// The server cannot be reached, or refuses the deletion.
pub async fn delete_receipt(master: &str, login: &Login) -> Result<(), Error> {
    let mut link = Link::open(master, login).await?;
    if read(&mut link).await?.is_some() {
        link.call(&["FUNCTION", "DELETE", RECEIPT_LIBRARY]).await?;
    }
    Ok(())
}
