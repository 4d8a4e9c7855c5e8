//! Requests that rely on a fact about one server process: its scripts, or its hash seed.
//!
//! A connection leads to the same process for as long as it lasts. So such a request is bound to
//! the connection on which the fact was learned.

use std::cell::Cell;
use std::rc::Rc;

use codis_core::command::Access;
use codis_core::guard::cursor::Process;
use codis_core::resp::Value;

use super::{Order, Task, To, encode};
use crate::data::reply::{self, Failure, Outcome};

/// How often a job starts again because its connection has changed.
const ROUNDS_MAX: usize = 16;

/// Ties requests to the link on which the first of them is sent. On any other, a request fails
/// with [`reply::REBOUND`] and is not executed.
#[derive(Clone, Debug, Default)]
pub(super) struct Binding(Rc<Cell<Option<u64>>>);

impl Binding {
    /// Returns true if a fact has been learned on a link.
    pub(crate) fn is_bound(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns true if a request may be sent on the link with this number.
    pub(crate) fn takes(&self, link: u64) -> bool {
        self.0.update(|bound| bound.or(Some(link)));
        self.0.get() == Some(link)
    }
}

/// Runs `steps`, and again for as long as they end with [`reply::REBOUND`].
pub(super) async fn rebinding<T>(
    mut steps: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    for _ in 1..ROUNDS_MAX {
        match steps().await {
            Err(Failure(error, _)) if error == reply::REBOUND => {}
            result => return result,
        }
    }
    steps().await
}

impl Task {
    /// Identifies the process behind `to`, and binds the unused `binding` to it.
    pub(super) async fn process(&self, to: &To, binding: &Binding) -> Result<Process, Failure> {
        let conn = || {
            let server = match to {
                To::Slots(slots) => self.open_master(slots).ok()??,
                To::Server(server) if self.table().is_referenced(*server) => *server,
                To::Server(_) => return None,
            };
            Some(self.backends().conn(server, self.db, self.lane))
        };
        if let Some(conn) = conn().filter(|it| it.is_up())
            && let state = conn.state.borrow()
            && let Some(process) = state.process
            && binding.takes(state.link_number)
        {
            return Ok(process);
        }
        let raw = encode(&["INFO", "server"]);
        let order = Order::new(to.clone(), Access::ReadMaster, raw);
        let reply = self.submit(order.bound(binding).cheap()).await?;
        if reply.starts_with(b"-") {
            return Err(Failure(reply, Outcome::Answered));
        }
        let unknown = || Failure::failed(reply::backend_failure("the server reports no run id"));
        let process = process_in(&reply).ok_or_else(unknown)?;
        if let Some(conn) = conn()
            && let mut state = conn.state.borrow_mut()
            && binding.takes(state.link_number)
        {
            state.process = Some(process);
        }
        Ok(process)
    }
}

fn process_in(info: &bytes::Bytes) -> Option<Process> {
    let info = Value::of_reply(info).ok()??;
    let mut lines = info.as_bytes()?.split(|byte| *byte == b'\n');
    let run_id = lines.find_map(|line| line.strip_prefix(b"run_id:"))?;
    Some(Process::of_run_id(run_id.trim_ascii_end()))
}
