//! Commands that add, remove, reset or fail over a master.

use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::resp::Value;
use codis_sentinel_proto::machine::OrderError;

use super::super::render::integer;
use super::{Context, NO_SUCH_HOST, Outcome};
use codis_core::glob;

/// Replies OK once the change is on disk, or with the error.
fn durable(result: Result<(), OrderError>) -> Outcome {
    match result {
        Ok(()) => Outcome::Durable(Value::ok()),
        Err(error) => Outcome::error(error.to_string()),
    }
}

pub(super) fn monitor(context: &mut Context<'_>, words: &[String]) -> Outcome {
    let [name, host, port, quorum] = words else {
        return Outcome::error("ERR syntax error");
    };
    let Ok(quorum) = quorum.parse::<i64>() else {
        return Outcome::error("ERR Invalid quorum");
    };
    let Ok(port) = port.parse::<i64>() else {
        return Outcome::error("ERR Invalid port");
    };
    let Some(quorum) = i32::try_from(quorum).ok().filter(|q| *q > 0) else {
        return Outcome::error("ERR Quorum must be 1 or greater.");
    };
    let numeric = host.parse::<IpAddr>().is_ok();
    if !numeric && !context.globals.resolve_hostnames {
        return Outcome::error(NO_SUCH_HOST);
    }
    let Ok(port) = u16::try_from(port) else {
        return Outcome::error("ERR Invalid port number.");
    };
    if !context.machine.knows_host(host) {
        return Outcome::Resolve { host: host.clone() };
    }
    let addr = Addr::new(host, port);
    let quorum = quorum.unsigned_abs();
    durable(context.machine.monitor(context.now, name, addr, quorum))
}

pub(super) fn remove(context: &mut Context<'_>, name: &str) -> Outcome {
    durable(context.machine.remove(context.now, name))
}

pub(super) fn reset(context: &mut Context<'_>, pattern: &str) -> Outcome {
    let mut names = context.machine.master_names();
    names.retain(|name| glob::matches(pattern.as_bytes(), name.as_bytes()));
    context.machine.reset(context.now, &names);
    integer(names.len()).into()
}

/// `FAILOVER name [COORDINATED] [TO ip port [FORCE]]`. COORDINATED lets the master hand over, TO
/// names the replica, and FORCE accepts that it lacks data.
pub(super) fn failover(context: &mut Context<'_>, words: &[String]) -> Outcome {
    let Some((name, options)) = words.split_first() else {
        return failover_arity();
    };
    if !context.machine.master_names().contains(name) {
        return Outcome::error(OrderError::NoSuchMaster.to_string());
    }
    let (mut coordinated, mut to, mut force) = (false, None, false);
    let mut rest = options;
    while let [option, following @ ..] = rest {
        rest = following;
        if option.eq_ignore_ascii_case("coordinated") && !coordinated {
            coordinated = true;
        } else if option.eq_ignore_ascii_case("force") && to.is_some() && !force {
            force = true;
        } else if option.eq_ignore_ascii_case("to") && to.is_none() {
            let [host, port, following @ ..] = following else {
                return failover_arity();
            };
            let Ok(port) = port.parse::<u16>() else {
                return Outcome::error("ERR Invalid port");
            };
            to = Some(Addr::new(host, port));
            rest = following;
        } else {
            return Outcome::error("ERR Unknown failover option specified");
        }
    }
    let ordered = match &to {
        _ if coordinated && force => {
            return Outcome::error("ERR FORCE cannot be combined with COORDINATED");
        }
        _ if coordinated => context.machine.hand_over(context.now, name, to.clone()),
        Some(to) if force => context.machine.force_failover(context.now, name, to),
        _ => context.machine.failover(context.now, name, to.clone()),
    };
    match ordered {
        Ok(()) => Value::ok().into(),
        Err(error) if error.may_be_outdated() && !context.is_retry => Outcome::RefreshInfo {
            master: name.clone(),
            to,
        },
        Err(error) => Outcome::error(error.to_string()),
    }
}

fn failover_arity() -> Outcome {
    Outcome::error("ERR wrong number of arguments for 'sentinel|failover' command")
}

pub(super) fn flush(context: &mut Context<'_>) -> Outcome {
    context.machine.flush(context.now);
    Outcome::Durable(Value::ok())
}
