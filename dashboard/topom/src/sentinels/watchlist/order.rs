//! The commands that correct the monitors of a sentinel.

use std::fmt;

use codis_core::epoch::Epoch;

/// One thing to tell a sentinel. Orders about one monitor follow each other and are carried out in
/// that order.
#[derive(Clone, PartialEq, Eq)]
pub enum Order {
    /// Watch a master.
    Monitor {
        /// The name of the monitor.
        name: String,
        /// The master's address, in numbers.
        ip: String,
        /// The master's port.
        port: u16,
        /// Sentinels that must agree that it is down.
        quorum: u32,
    },
    /// Watch it no longer.
    Remove {
        /// The name of the monitor.
        name: String,
    },
    /// Change settings in place.
    Set {
        /// The name of the monitor.
        name: String,
        /// Names and values.
        options: Vec<(&'static str, String)>,
    },
    /// Use this password, or none.
    Password {
        /// The name of the monitor.
        name: String,
        /// The password; empty for none.
        password: String,
    },
    /// Run this script, or none.
    Script {
        /// The name of the monitor.
        name: String,
        /// Which one.
        option: &'static str,
        /// The file; empty for none.
        path: String,
    },
    /// Elect at no epoch below this one.
    Floor {
        /// The name of the monitor.
        name: String,
        /// The stored epoch.
        epoch: Epoch,
    },
    /// Hold at least this epoch, whatever is elected: for a sentinel that knows no floor.
    Epoch {
        /// The highest stored epoch.
        epoch: Epoch,
    },
}

impl fmt::Debug for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Monitor { name, ip, port, .. } => write!(f, "monitor {name} {ip}:{port}"),
            Self::Remove { name } => write!(f, "remove {name}"),
            Self::Set { name, options } => {
                write!(f, "set {name}")?;
                options
                    .iter()
                    .try_for_each(|(option, value)| write!(f, " {option} {value}"))
            }
            Self::Password { name, .. } => write!(f, "set {name} auth-pass"),
            Self::Script { name, option, path } => write!(f, "set {name} {option} {path:?}"),
            Self::Floor { name, epoch } => write!(f, "set {name} epoch-floor {}", epoch.0),
            Self::Epoch { epoch } => write!(f, "epoch {}", epoch.0),
        }
    }
}
