//! Commands run without a socket, a buffer or a worker.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use codis_core::api::ClientInfo;
use codis_core::resp::Protocol;
use codis_core::slot::SlotId;

use super::*;
use crate::data::reply::ReplyChange;
use crate::data::shared::Shared;
use crate::data::shared::users::{Account, Identity};
use crate::route::Table;
use crate::settings::Settings;

struct Offline {
    shared: Shared,
    is_answered: bool,
}

impl Environment for Offline {
    fn shared(&self) -> &Shared {
        &self.shared
    }

    fn table(&self) -> Arc<Table> {
        self.shared.table.load_full()
    }

    fn client_id(&self) -> u64 {
        1
    }

    fn connection(&self) -> ClientInfo {
        ClientInfo::default()
    }

    fn identity(&self) -> Option<Rc<Identity>> {
        None
    }

    fn log_in(&self, _: Option<Arc<Account>>) {}

    fn log_out(&self) {}

    fn is_answered(&self) -> bool {
        self.is_answered
    }

    fn change_replies(&self, _: ReplyChange) {}

    fn has_room_at(&self, _: SlotId, _: &ClientState) -> bool {
        true
    }

    fn note_risk(&self, _: crate::data::stats::census::Kind, _: &ClientState) {}

    fn see_script(&self, _: &[u8]) {}

    fn spread_script(&self, _: &[u8], _: &ClientState) {}

    fn is_probing_resp3(&self) -> bool {
        false
    }
}

fn start(password: &str) -> (Offline, ClientState) {
    let settings = Settings {
        session_auth: password.to_owned(),
        ..Settings::default()
    };
    let client = ClientState::new(&settings);
    let env = Offline {
        shared: Shared::new(Arc::new(settings), 1),
        is_answered: true,
    };
    (env, client)
}

fn run(env: &Offline, client: &mut ClientState, line: &str) -> Action {
    let mut at = 0;
    let place = |word: &str| {
        at += word.len() + 1;
        at - word.len() - 1..at - 1
    };
    let places: Vec<_> = line.split(' ').map(place).collect();
    let table = env.table();
    let call = Call {
        bytes: line.as_bytes(),
        places: &places,
        client,
        pins: &table.pins,
        env,
    };
    interpret(call).1
}

#[test]
fn keys_decide_where_a_request_goes() {
    let (env, mut client) = start("");
    let mut run = |line| run(&env, &mut client, line);
    let slot = SlotId::of_key(b"a");
    assert_eq!(run("SET a 1"), Action::Forward(Access::Write, slot));
    assert_eq!(run("MGET a"), Action::Forward(Access::Read, slot));
    let split = Destination::Split(Kind::Gather);
    assert_eq!(run("MGET a b"), Action::Send(Access::Read, split));
    assert!(matches!(
        run("JSON.MGET a b $"),
        Action::Send(Access::ReadMaster, Destination::Together(slots)) if slots.len() == 2
    ));
    assert!(matches!(run("SUNION a b"), Action::Run(_)));
    let load = Destination::AllMasters(command::Script::Load, Bytes::from("x"));
    assert!(matches!(run("SCRIPT LOAD x"), Action::Send(_, to) if to == load));
}

#[test]
fn nothing_is_sent_before_authentication() {
    let (env, mut client) = start("secret");
    let mut run = |line| run(&env, &mut client, line);
    for line in ["GET a", "MGET a b", "PING", "SELECT 1", "SCRIPT FLUSH"] {
        assert_eq!(run(line), Action::answer(reply::NO_AUTH), "{line}");
    }
    assert_eq!(run("AUTH secret"), Action::answer(reply::OK));
    assert!(matches!(run("GET a"), Action::Forward(..)));
    run("RESET");
    assert_eq!(run("GET a"), Action::answer(reply::NO_AUTH));
}

#[test]
fn the_protocol_changes_only_after_all_earlier_replies() {
    let (mut env, mut client) = start("");
    env.is_answered = false;
    assert_eq!(run(&env, &mut client, "HELLO 3"), Action::Wait);
    assert_eq!(client.protocol, Protocol::Resp2);
    env.is_answered = true;
    run(&env, &mut client, "HELLO 3 SETNAME app");
    assert_eq!(client.protocol, Protocol::Resp3);
    assert_eq!(client.name.as_deref(), Some(&b"app"[..]));
}
