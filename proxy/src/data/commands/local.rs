//! Commands that the proxy answers by itself.
//!
//! They concern the client's connection, which ends at the proxy, or every server would send the
//! same reply.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use codis_core::command::{Args, Client, Command, Local};
use codis_core::resp::{write_array, write_bulk};

use super::call::{Action, Call};
use super::mapping;
use crate::data::reply;

const LOLWUT: &str = concat!("Codis proxy ver. ", env!("CARGO_PKG_VERSION"), "\n");

impl Call<'_> {
    pub(super) fn local(&mut self, local: Local, command: Command) -> Action {
        match local {
            // Another protocol uses other connections, which must not overtake earlier requests.
            Local::Hello | Local::Reset if !self.env.is_answered() => Action::Wait,
            Local::Hello if self.arg(1) == Some(b"3") && self.env.is_probing_resp3() => {
                Action::Wait
            }
            Local::Quit => Action::Close(reply::OK),
            Local::Auth => self.handshake(Self::auth),
            Local::Hello => self.handshake(Self::hello),
            Local::Acl(part) if self.lacks_users(part) => self.not_allowed(),
            Local::Acl(part) if self.client.authenticated => self.acl(part, command),
            Local::Client(part) if self.client.authenticated && command.takes(self.count()) => {
                self.client_action(part)
            }
            Local::Monitor if self.client.authenticated => self.monitor(),
            _ => Action::answer(self.local_reply(local, command)),
        }
    }

    fn client_action(&mut self, part: Client) -> Action {
        match part {
            Client::Tracking | Client::Caching | Client::TrackingInfo | Client::GetRedir => {
                self.tracking(part)
            }
            Client::NoTouch => self.no_touch(),
            Client::List => self.list_clients(),
            Client::Kill | Client::Unblock | Client::Pause | Client::Unpause => {
                self.interrupt_clients(part)
            }
            _ => Action::answer(self.client_command(part, true)),
        }
    }

    fn local_reply(&mut self, local: Local, command: Command) -> Bytes {
        let known = command.takes(self.count());
        match local {
            Local::Reset if known => self.reset(),
            Local::Reset => reply::wrong_arguments("reset"),
            _ if !self.client.authenticated => reply::NO_AUTH,
            Local::Select => self.select(),
            Local::SlotsMapping => self.slots_mapping(),
            Local::SlowLog => self.slowlog(),
            Local::Client(part) => self.client_command(part, known),
            Local::Command => self.encode(&codis_acl::proxy::describe(self)),
            Local::Lolwut => self.verbatim(LOLWUT),
            Local::Echo if known => reply::bulk(self.get(1)),
            Local::Echo => reply::wrong_arguments("echo"),
            Local::Time if known => time(),
            Local::Time => reply::wrong_arguments("time"),
            // `Call::local` handles these.
            Local::Acl(_) | Local::Auth | Local::Hello | Local::Monitor | Local::Quit => {
                reply::NO_AUTH
            }
        }
    }

    fn select(&mut self) -> Bytes {
        let selected = self.selected_db().map(|db| self.client.db = db);
        selected.err().unwrap_or(reply::OK)
    }

    /// Returns the database that a `SELECT` request names.
    pub(super) fn selected_db(&self) -> Result<u16, Bytes> {
        let (Some(index), None) = (self.arg(1), self.arg(2)) else {
            return Err(reply::wrong_arguments("SELECT"));
        };
        let databases = self.settings().backend_number_databases;
        let number = std::str::from_utf8(index)
            .ok()
            .and_then(|text| text.parse::<i64>().ok());
        let number = number.ok_or_else(|| reply::error("ERR invalid DB index"))?;
        match u16::try_from(number) {
            Ok(0) => Ok(self.client.first_db),
            Ok(db) if db < databases => Ok(db),
            Ok(_) | Err(_) => Err(reply::error(&format!(
                "ERR invalid DB index, only accept DB [0,{databases})"
            ))),
        }
    }

    fn slots_mapping(&self) -> Bytes {
        let table = self.env.table();
        let protocol = self.client.protocol;
        match (self.arg(1), self.arg(2)) {
            (None, _) => mapping::all(&table, protocol),
            (Some(_), None) => self.slot_arg(1).map_or_else(
                |error| error,
                |slot| mapping::one(table.route(slot), protocol),
            ),
            (Some(_), Some(_)) => reply::wrong_arguments("SLOTSMAPPING"),
        }
    }
}

/// Returns the reply to `TIME`.
fn time() -> Bytes {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default();
    let mut out = Vec::with_capacity(40);
    write_array(&mut out, 2);
    write_bulk(&mut out, now.as_secs().to_string().as_bytes());
    write_bulk(&mut out, now.subsec_micros().to_string().as_bytes());
    Bytes::from(out)
}
