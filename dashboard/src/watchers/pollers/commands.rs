//! Asks servers whether they have the commands that a promotion takes, and those of Codis 3.2.

use codis_topom::sentinels::write_ack::ServerKind;
use redis::Value;

use super::ANSWER_MAX;
use crate::term::context::Context;

/// What a server that is promoted is ordered.
const NEEDED: [&str; 4] = ["slaveof", "replicaof", "config", "client"];
/// Only codis-server 3.2 has this one.
const OF_CODIS: &str = "slotsinfo";

/// Asks a server, once in the life of its process: it reads its names when it starts.
pub(crate) async fn ask(context: &Context, addr: &str, run_id: &str) {
    if context.polls.knows_commands(addr, run_id) {
        return;
    }
    let asked = async {
        let mut peer = context.connect(addr, ANSWER_MAX).await?;
        let mut command = redis::cmd("COMMAND");
        command.arg("INFO").arg(&NEEDED).arg(OF_CODIS);
        peer.call::<Vec<Value>>(&command).await
    };
    let (commands, is_stock) = match asked.await {
        Ok(told) => {
            let lacks = NEEDED
                .iter()
                .zip(&told)
                .filter(|(_, told)| is_unknown(told));
            let lacks = lacks.map(|(name, _)| (*name).to_owned()).collect();
            (lacks, told.get(NEEDED.len()).is_some_and(is_unknown))
        }
        // One that does not say which commands it has may have all of them. Only a denial
        // shows more: codis-server 3.2 has no ACL.
        Err(error) if error.is_refusal() && !error.is_state() => (Vec::new(), error.is_denial()),
        Err(_) => return,
    };
    let kind = match is_stock {
        true => ServerKind::Stock,
        false => ServerKind::Codis,
    };
    let run_id = run_id.to_owned();
    context.polls.handle_lacking(addr, run_id, commands, kind);
}

/// Redis writes an unknown command as nothing, old ones as an empty list.
const fn is_unknown(told: &Value) -> bool {
    match told {
        Value::Nil => true,
        Value::Array(told) => told.is_empty(),
        _ => false,
    }
}
