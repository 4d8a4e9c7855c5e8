//! Why a replica may not be promoted: in a word that programs read, and in words for people.

use crate::input::OrderRefusal;

/// One reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Unfit {
    /// One of [`crate::views::blocked`]'s words.
    pub(crate) word: &'static str,
    pub(crate) text: String,
    /// It could be promoted, at the price of data: a forced promotion ignores this reason.
    pub(crate) is_lossy: bool,
}

/// Its link to the master is down for too long, or was never up.
pub(crate) const NOT_IN_SYNC: &str = "no-replica-in-step";
/// It may lack data, and the master still has time to return.
pub(crate) const WAITING: &str = "waiting-for-master";
/// It may lack data that only an operator may give up.
pub(crate) const NEEDS_FORCE: &str = "needs-force";
/// Its `replica-priority` is 0.
pub(crate) const PRIORITY_ZERO: &str = "priority-zero";
/// It is not reached.
pub(crate) const DOWN: &str = "replica-down";
/// It loads its data.
pub(crate) const LOADING: &str = "replica-loading";
/// It refuses our password.
pub(crate) const WRONG_PASSWORD: &str = "wrong-password";
/// Any other reason, which the text tells.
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

/// The next step of an operator, where a reason has one.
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
