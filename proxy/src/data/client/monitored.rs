//! Records a client's requests while the proxy is monitored.

use std::time::{SystemTime, UNIX_EPOCH};

use codis_core::api::MonitoredRequest;
use codis_core::command::{self, Handling, Local};
use codis_core::escape::escape;

use super::io::Io;
use crate::data::commands::{Action, ClientState};
use crate::data::stats::slow;

/// The bytes of one request that are recorded, counting each argument as at least 16.
const REQUEST_BYTES_MAX: usize = 64 * 1024;

impl Io {
    /// Describes the scanned request. Like Redis, it omits those that are rejected.
    #[cold]
    pub(crate) fn monitored(
        &self,
        client: &ClientState,
        action: &Action,
    ) -> Option<Box<MonitoredRequest>> {
        let is_rejected = match action {
            Action::Reply(reply, _) => reply.starts_with(b"-"),
            Action::Wait | Action::RejectHttp => true,
            Action::Forward(..) | Action::Send(..) | Action::Run(_) | Action::Close(_) => false,
        };
        if is_rejected || !client.authenticated {
            return None;
        }
        let args: Vec<&[u8]> = self.args().collect();
        let command = command::lookup(args.first()?)
            .ok()?
            .resolve(&args[..])
            .ok()?;
        if command.handling() == Handling::Local(Local::Monitor) {
            return None;
        }
        let mut shown = shortened(&args);
        slow::redact(&mut shown);
        let time = SystemTime::now().duration_since(UNIX_EPOCH);
        let keys = command.keys().positions(&args[..]).into_iter().flatten();
        Some(Box::new(MonitoredRequest {
            time_us: time.unwrap_or_default().as_micros() as u64,
            db: client.db,
            id: self.session.id,
            addr: self.session.peer(),
            name: escape(client.name.as_deref().unwrap_or_default()),
            keys: keys.filter(|at| *at < shown.len()).collect(),
            args: shown.iter().map(|it| escape(it)).collect(),
        }))
    }
}

/// Copies the arguments, and says how much is left out in the words of the slow log.
fn shortened(args: &[&[u8]]) -> Vec<Vec<u8>> {
    let (mut shown, mut room) = (Vec::new(), REQUEST_BYTES_MAX);
    for (index, arg) in args.iter().enumerate() {
        if room == 0 {
            shown.push(format!("... ({} more arguments)", args.len() - index).into_bytes());
            break;
        }
        shown.push(slow::cut(arg, room));
        room = room.saturating_sub(arg.len().max(16));
    }
    shown
}
