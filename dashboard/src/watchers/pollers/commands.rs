//! Asks servers whether they have the commands that a promotion takes.

use redis::Value;

use super::ANSWER_MAX;
use crate::term::context::Context;

/// What a server that is promoted is ordered.
const NEEDED: [&str; 4] = ["slaveof", "replicaof", "config", "client"];

/// Asks a server, once in the life of its process: it reads its names when it starts.
pub async fn ask(context: &Context, addr: &str, run_id: &str) {
    if context.polls.knows_commands(addr, run_id) {
        return;
    }
    let asked = async {
        let mut peer = context.connect(addr, ANSWER_MAX).await?;
        let mut command = redis::cmd("COMMAND");
        command.arg("INFO").arg(&NEEDED);
        peer.call::<Vec<Value>>(&command).await
    };
    let commands = match asked.await {
        Ok(told) => {
            let lacks = NEEDED
                .iter()
                .zip(&told)
                .filter(|(_, told)| is_unknown(told));
            lacks.map(|(name, _)| (*name).to_owned()).collect()
        }
        // One that does not say which commands it has may have all of them.
        Err(error) if error.is_refusal() && !error.is_state() => Vec::new(),
        Err(_) => return,
    };
    let run_id = run_id.to_owned();
    context.polls.handle_lacking(addr, run_id, commands);
}

/// Redis writes an unknown command as nothing, old ones as an empty list.
const fn is_unknown(told: &Value) -> bool {
    match told {
        Value::Nil => true,
        Value::Array(told) => told.is_empty(),
        _ => false,
    }
}
