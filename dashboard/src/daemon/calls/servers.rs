//! Executes the calls of jobs to Redis servers.

use codis_runtime::peer::{Error, master_of};
use codis_topom::dashboard::{Reading, ServerCall, ServerReport};

use crate::peers::orders;
use crate::peers::servers::{ANSWER_MAX, configure, disconnect, info};
use crate::term::context::Context;
use crate::term::state::Audit;

pub(crate) async fn call(
    context: &Context,
    audit: &Audit,
    addr: &str,
    call: ServerCall,
) -> Result<Reading, Error> {
    let identifies = call == ServerCall::Identify;
    let info = match call {
        ServerCall::Info | ServerCall::Identify | ServerCall::Position => {
            info(context, addr).await?
        }
        ServerCall::LastInfo => {
            let failed = || Error::Refused(format!("{addr}: the last poll failed"));
            context.polls.server(addr).ok_or_else(failed)?
        }
        ServerCall::Get(name) => return setting(context, addr, name).await.map(Reading::Setting),
        ServerCall::Set(name, value) => {
            configure(context, audit, addr, (name, value)).await?;
            return Ok(Reading::Done);
        }
        ServerCall::Disconnect(tokens) => {
            disconnect(context, addr, &tokens).await?;
            return Ok(Reading::Done);
        }
        ServerCall::Empty => {
            crate::operations::spares::empty(context, audit, addr).await?;
            return Ok(Reading::Done);
        }
        ServerCall::Demote(master, limit) => {
            orders::follow(context, audit, addr, Some(&master), limit).await?;
            return Ok(Reading::Done);
        }
    };
    let (mut master, mut on_record) = (master_of(&info), None);
    if identifies {
        context.polls.learn_one(addr, &info);
        master = master.map(|master| context.polls.on_record(&master).unwrap_or(master));
        on_record = context.polls.on_record(addr);
    }
    Ok(Reading::Server(ServerReport {
        info,
        master,
        on_record,
    }))
}

async fn setting(context: &Context, addr: &str, name: &str) -> Result<u32, Error> {
    let mut peer = context.connect(addr, ANSWER_MAX).await?;
    let reply: Vec<String> = peer.call(redis::cmd("CONFIG").arg("GET").arg(name)).await?;
    let value = reply.get(1).and_then(|value| value.parse().ok());
    value.ok_or_else(|| Error::Refused(format!("no {name} in its reply to CONFIG GET")))
}
