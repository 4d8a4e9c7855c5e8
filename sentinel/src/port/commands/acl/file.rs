//! `ACL LOAD` and `ACL SAVE`. The file is read and written on a blocking thread.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use codis_core::resp::Value;
use codis_runtime::config::{Text, TextError};
use codis_runtime::secret::is_blank;
use tokio::sync::oneshot;

use super::super::super::session::Session;
use super::super::super::{Answer, Call, Shared};
use super::error;
use crate::acl::{PubsubDefault, Users, file_text, parse_file};
use crate::state;

/// Why an ACL file cannot be loaded. The text follows the error code in the reply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    /// The file cannot be read.
    #[error("Error loading ACLs, opening file '{}': {}", path.display(), in_words(error))]
    Read {
        /// The path as the operator wrote it.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// The file has no users, so the default user would need no password.
    #[error(
        "{} is empty, so the port would need no password: add the users, or the line 'user default \
         on nopass ~* &* +@all' to run without one", .0.display()
    )]
    Empty(PathBuf),
    /// The file is not valid text.
    #[error("{}: {}", .0.display(), .1)]
    Encoding(PathBuf, TextError),
    /// The file has invalid lines.
    #[error(transparent)]
    Content(#[from] crate::acl::FileErrors),
}

/// Returns the error text without the `(os error N)` suffix.
fn in_words(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error")
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// Reads an ACL file. An empty one is rejected if it would remove the port's password
/// (`would_open`).
///
/// # Errors
///
/// Fails if the file is unreadable or invalid. The message lists every problem.
pub(crate) fn read(
    path: &Path,
    pubsub: PubsubDefault,
    would_open: bool,
) -> Result<Users, LoadError> {
    let bytes = std::fs::read(path).map_err(|error| LoadError::Read {
        path: path.to_owned(),
        error,
    })?;
    let text = Text::decode(&bytes).strict();
    let text = text.map_err(|error| LoadError::Encoding(path.to_owned(), error))?;
    if would_open && is_blank(&text) {
        return Err(LoadError::Empty(path.to_owned()));
    }
    Ok(parse_file(&path.display().to_string(), &text, pubsub)?)
}

/// Answers ACL LOAD.
pub(crate) async fn load(session: &Session) -> Answer {
    let shared = Arc::clone(&session.shared);
    let Some(path) = shared.access.file.clone() else {
        return no_file().into();
    };
    let _guard = shared.access.file_use.lock().await;
    let pubsub = shared.access.state().users.pubsub_default();
    let would_open = !shared.access.state().users.is_open();
    let read = move || read(&path, pubsub, would_open);
    let read = tokio::task::spawn_blocking(read).await;
    let users = match read {
        Ok(Ok(users)) => users,
        Ok(Err(problem)) => return error(format!("ERR {problem}")).into(),
        Err(problem) => return failed(&shared, "load", &problem).into(),
    };
    let (answer, answered) = oneshot::channel();
    let call = Call::Users {
        session: session.id,
        users,
        answer,
    };
    // Both operations fail only after the event loop has ended, when the process is exiting.
    let _ = shared.calls.send(call).await;
    answered.await.unwrap_or_else(|_| Value::ok().into())
}

/// Answers ACL SAVE.
pub(crate) async fn save(session: &Session) -> Answer {
    let shared = Arc::clone(&session.shared);
    let Some(path) = shared.access.file.clone() else {
        return no_file().into();
    };
    let _guard = shared.access.file_use.lock().await;
    let content = file_text(&shared.access.state().users);
    let write = move || state::replace(&path, content.as_bytes());
    let written = tokio::task::spawn_blocking(write).await;
    match written.unwrap_or_else(|error| Err(io::Error::other(error))) {
        Ok(()) => Value::ok().into(),
        Err(problem) => failed(&shared, "save", &problem).into(),
    }
}

fn no_file() -> Value {
    Value::error(
        "ERR This Redis instance is not configured to use an ACL file. You may want to specify \
         users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a \
         Redis configuration file set) in order to store users in the Redis configuration.",
    )
}

fn failed(shared: &Shared, what: &str, problem: &dyn std::fmt::Display) -> Value {
    let text = format!("Cannot {what} the ACL file: {problem}");
    shared.log.warning(&text);
    error(format!(
        "ERR There was an error trying to {what} the ACLs. Please check the server logs for more \
         information"
    ))
}
