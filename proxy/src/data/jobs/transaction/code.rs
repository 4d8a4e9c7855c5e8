//! Makes sure that a server has the scripts and functions that a transaction calls. The rules are
//! in [`codis_core::guard::code`].

use std::collections::BTreeSet;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::code::{Step, next_step};

use crate::data::backend::{retry, scripts};
use crate::data::jobs::{Binding, Order, Task, To, elements, encode};
use crate::data::reply::{self, Failure, Outcome};
use crate::data::shared::scripts::{Name, parse_name};

const NO_SCRIPT: &[u8] = b"-NOSCRIPT No matching script. Please use EVAL.\r\n";
const NO_FUNCTION: &[u8] = b"-ERR Function not found\r\n";

/// What a command calls, by name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Code {
    Script(Bytes),
    Function(Bytes),
}

impl Code {
    /// Returns a request that runs no code. A server looks a function up before it notices that
    /// the key is missing.
    fn check(&self, task: &Task) -> Bytes {
        if let Some((_, text)) = self.untried(task) {
            return scripts::load(&text).into();
        }
        match self {
            Self::Script(name) => encode(&[&b"SCRIPT"[..], b"EXISTS", name]),
            Self::Function(name) => encode(&[&b"FCALL"[..], name, b"1"]),
        }
    }

    /// Returns true if the reply to [`Code::check`] shows that the server has the code.
    fn is_present(&self, reply: &[u8]) -> bool {
        match self {
            Self::Script(_) => reply == b"*1\r\n:1\r\n" || reply.starts_with(b"$"),
            Self::Function(_) => retry::lacks_keys(reply),
        }
    }

    /// Returns a script that this proxy has only seen in a request. It may not compile.
    fn untried(&self, task: &Task) -> Option<(Name, Bytes)> {
        let Self::Script(name) = self else {
            return None;
        };
        let name = parse_name(name)?;
        Some((name, task.router.local.shared.scripts.find_seen(&name)?))
    }

    /// Returns the text of a script that a server has accepted.
    fn text(&self, task: &Task) -> Option<Bytes> {
        match self {
            Self::Script(name) => task.router.local.shared.scripts.find_loaded(name),
            Self::Function(_) => None,
        }
    }

    /// Asks the other proxies for the text. It waits for them only if the server lacks the script.
    async fn fetch(&self, task: &Task, server_has: bool) -> Option<Bytes> {
        let Self::Script(name) = self else {
            return None;
        };
        if let Some((name, _)) = self.untried(task) {
            if server_has {
                task.router.local.shared.scripts.keep_seen(&name);
            }
            return None;
        }
        if server_has {
            task.backends().learn_script(parse_name(name)?);
            return None;
        }
        task.backends().fetch_script(parse_name(name)?).await
    }

    const fn missing(&self) -> &'static [u8] {
        match self {
            Self::Script(_) => NO_SCRIPT,
            Self::Function(_) => NO_FUNCTION,
        }
    }
}

/// Returns the commands with which a transaction at the server `to` must begin. If it relies
/// on code that the server has, `binding` is bound afterwards.
pub(super) async fn provide(
    task: &Task,
    to: impl FnOnce() -> To,
    called: BTreeSet<&Code>,
    binding: &Binding,
) -> Result<Vec<Bytes>, Failure> {
    let (mut texts, mut unknown) = (Vec::new(), Vec::new());
    for code in called {
        let text = code.text(task);
        match next_step(text.is_some(), None) {
            Step::Load => texts.extend(text),
            Step::Check | Step::CallThere | Step::Abort => unknown.push(code),
        }
    }
    if !unknown.is_empty() {
        texts.extend(Box::pin(check(task, to(), &unknown, binding)).await?);
    }
    Ok(texts.iter().map(|it| scripts::load(it).into()).collect())
}

/// Returns the texts of the scripts that the server lacks.
async fn check(
    task: &Task,
    to: To,
    called: &[&Code],
    binding: &Binding,
) -> Result<Vec<Bytes>, Failure> {
    let checks: Vec<Bytes> = called.iter().map(|code| code.check(task)).collect();
    let order = Order::transaction(to, Access::ReadMaster, &checks);
    let reply = task.submit(order.bound(binding).cheap()).await?;
    let Some(replies) = elements(&reply) else {
        return Err(Failure(reply, Outcome::Answered));
    };
    let mut texts = Vec::new();
    for (index, code) in called.iter().enumerate() {
        let server_has = replies.get(index).is_some_and(|it| code.is_present(it));
        let text = code.fetch(task, server_has).await;
        match next_step(text.is_some(), Some(server_has)) {
            Step::Load | Step::CallThere => texts.extend(text),
            Step::Check | Step::Abort => {
                return Err(Failure(reply::aborted(code.missing()), Outcome::Answered));
            }
        }
    }
    Ok(texts)
}

/// Returns true if a transaction was aborted because its code is missing.
pub(super) fn is_missing(Failure(error, _): &Failure) -> bool {
    [NO_SCRIPT, NO_FUNCTION].map(reply::aborted).contains(error)
}
