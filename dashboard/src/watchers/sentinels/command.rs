//! Translates the orders of a watchlist to `SENTINEL` commands.

use codis_topom::sentinels::watchlist::Order;
use redis::Cmd;

/// Returns the command for an order, or `None` if the order needs several.
pub(crate) fn command(order: &Order) -> Option<Cmd> {
    let mut command = redis::cmd("SENTINEL");
    match order {
        Order::Monitor {
            name,
            ip,
            port,
            quorum,
        } => {
            command.arg("MONITOR").arg(name);
            command.arg(ip).arg(port).arg(quorum);
        }
        Order::Remove { name } => {
            command.arg("REMOVE").arg(name);
        }
        Order::Set { name, options } => {
            command.arg("SET").arg(name);
            for (option, value) in options {
                command.arg(option).arg(value);
            }
        }
        Order::Password { name, password } => {
            command.arg("SET").arg(name);
            command.arg("auth-pass").arg(password);
        }
        Order::Script { name, option, path } => {
            command.arg("SET").arg(name).arg(option).arg(path);
        }
        Order::Floor { name, epoch } => {
            command.arg("SET").arg(name);
            command.arg("epoch-floor").arg(epoch.0);
        }
        Order::Epoch { .. } => return None,
    }
    Some(command)
}
