//! Reasons why a replica cannot be promoted, each with a machine-readable code and a message.

use crate::input::OrderRefusal;

/// A reason to refuse a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Unfit {
    /// The code that [`crate::reports`] reports.
    pub(crate) word: &'static str,
    pub(crate) text: String,
    /// True if promotion is possible but loses data. A forced promotion ignores such a reason.
    pub(crate) is_lossy: bool,
}

/// The replica's link to the master has been down for too long, or was never up.
pub(crate) const NOT_IN_SYNC: &str = "no-replica-in-step";
/// The replica may lack data, and the master still has time to return.
pub(crate) const WAITING: &str = "waiting-for-master";
/// The replica may lack data, and only an operator may accept that loss.
pub(crate) const NEEDS_FORCE: &str = "needs-force";
/// The replica's `replica-priority` is 0.
pub(crate) const PRIORITY_ZERO: &str = "priority-zero";
/// The replica is unreachable.
pub(crate) const DOWN: &str = "replica-down";
/// The replica is loading its data.
pub(crate) const LOADING: &str = "replica-loading";
/// The replica rejects our password.
pub(crate) const WRONG_PASSWORD: &str = "wrong-password";
/// The replica's name leads to another address than its own.
pub(crate) const WRONG_ADDRESS: &str = "wrong-address";
/// Any other reason; the message has the details.
pub(crate) const OTHER: &str = "replica-unfit";

impl Unfit {
    pub(crate) fn new(word: &'static str, text: impl Into<String>) -> Self {
        Self {
            word,
            text: text.into(),
            is_lossy: false,
        }
    }

    pub(crate) fn lossy(word: &'static str, text: impl Into<String>) -> Self {
        Self {
            is_lossy: true,
            ..Self::new(word, text)
        }
    }
}

impl From<OrderRefusal> for Unfit {
    fn from(refusal: OrderRefusal) -> Self {
        match refusal {
            OrderRefusal::Unknown => {
                Self::new("renamed-commands", "it has neither SLAVEOF nor REPLICAOF")
            }
            OrderRefusal::NoPermission => Self::new(
                "no-permission",
                "the configured user has no permission for SLAVEOF",
            ),
            OrderRefusal::Cluster => Self::new(
                "cluster-mode",
                "it is in cluster mode, which has no SLAVEOF",
            ),
        }
    }
}

/// Returns advice for the operator, if the reason has a known fix.
pub(crate) fn advice(word: &str) -> Option<&'static str> {
    Some(match word {
        "renamed-commands" => {
            "set its new name: SENTINEL SET <master> rename-command SLAVEOF <name>"
        }
        "no-permission" => "run on the replica: ACL SETUSER <auth-user> +slaveof",
        "cluster-mode" => "start it with cluster-enabled no",
        PRIORITY_ZERO => "to allow it, run on the replica: CONFIG SET slave-priority 100",
        NOT_IN_SYNC => "check its master_link_status and its log",
        WRONG_PASSWORD => "correct it: SENTINEL SET <master> auth-pass <password>",
        DOWN => "start it, or add another replica",
        _ => return None,
    })
}
