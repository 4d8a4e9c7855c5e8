//! The rules between a proxy's clients and its servers: which request may be sent, and which reply
//! may be delivered (`docs/design/0026-one-guarded-path.md`).

pub mod code;
pub mod cursor;
pub mod gaps;
#[cfg(test)]
mod tests;

/// What a proxy promises about reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// They continue without a lease, and may then be stale.
    #[default]
    Unleased,
    /// They need a lease: `ha_read_lease`.
    Leased,
    /// They also return only what the in-sync set has: `proxy_read_ack`.
    Confirmed,
}

/// The state of a proxy's lease for one master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// It lasts without an in-sync set, or the product needs no leases.
    Held,
    /// It lasts, and names an in-sync set.
    HeldWithSet,
    /// It lasts, but its set is smaller than `ha_min_sync`.
    HeldWithShortSet,
    /// It has expired, or was released for an election.
    Missing,
    /// The sentinels refuse it, because slots may have other owners by now.
    Outdated,
}

impl Lease {
    /// Returns true if no other server can be the master now.
    pub const fn lasts(self) -> bool {
        !matches!(self, Self::Missing | Self::Outdated)
    }
}

/// What a client's request does at a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing, and its reply is not passed on as the content of keys: `INFO`, or
    /// `SCRIPT KILL`, which must work during an election.
    Inspect,
    /// It reads keys.
    Read,
    /// It needs the current master, but no replica: a message, or one step of a longer write.
    Relay,
    /// It may change keys.
    Write,
    /// It removes an element for a waiting client, and the server keeps no copy.
    Pop,
    /// It assigns an element to a waiting client, and the server keeps it.
    Claim,
}

/// What a server has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Anything but an error or a null.
    Value,
    /// A null: for a pop or a claim, there was no element.
    Null,
    /// An error that may depend on the content of keys, such as `WRONGTYPE`.
    Error,
    /// An error about the server's own state, such as `BUSY`. The request has not run.
    Refusal,
}

/// What happens to a reply when it arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is delivered. A numeric `proxy_write_ack` may still delay that of a write.
    Deliver,
    /// It is kept until the in-sync set has all that the master had, and a lease lasts.
    AwaitSet,
    /// It cannot be confirmed: see [`fallback`].
    Unconfirmed,
}

/// What a client gets for a request without a confirmed reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// The server's reply, although a failover may take it back.
    Deliver,
    /// Nothing yet: the request is sent again by the current routes.
    Repeat,
    /// An error. The request has changed nothing.
    Fail,
    /// The error "outcome unknown".
    Unknown,
}

/// What a proxy may do at one master at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    /// The lease for that master.
    pub lease: Lease,
    /// The proxy's setting.
    pub reads: Reads,
}

impl Permit {
    /// Returns true if a request whose slots are open at this master may be sent.
    #[inline]
    pub const fn admits(self, effect: Effect) -> bool {
        match (effect, self.reads) {
            (Effect::Read, Reads::Confirmed) => matches!(self.lease, Lease::HeldWithSet),
            (Effect::Read, Reads::Leased) => self.lease.lasts(),
            (Effect::Read, Reads::Unleased) | (Effect::Inspect, _) => {
                !matches!(self.lease, Lease::Outdated)
            }
            (Effect::Relay | Effect::Write | Effect::Pop | Effect::Claim, _) => {
                matches!(self.lease, Lease::Held | Lease::HeldWithSet)
            }
        }
    }

    /// Returns true if it admits every request.
    #[inline]
    pub const fn admits_all(self) -> bool {
        self.admits(Effect::Write) && self.admits(Effect::Read)
    }

    /// Judges a reply that arrives now. `has_set` is true if the last lease had an in-sync set.
    #[inline]
    pub const fn judge(self, effect: Effect, answer: Answer, has_set: bool) -> Verdict {
        // An error promises no change, but it may reveal one.
        let effect = match (answer, effect) {
            (Answer::Refusal, _) => return Verdict::Deliver,
            (Answer::Error, Effect::Relay) => Effect::Inspect,
            (Answer::Error, Effect::Write | Effect::Pop | Effect::Claim) => Effect::Read,
            _ => effect,
        };
        let is_admitted = self.admits(effect);
        let waits = match effect {
            Effect::Inspect | Effect::Relay => false,
            // The next lease may show that this server was still the master.
            Effect::Read => matches!(self.reads, Reads::Confirmed) || !is_admitted,
            Effect::Write | Effect::Pop | Effect::Claim => true,
        };
        if waits && has_set {
            Verdict::AwaitSet
        } else if is_admitted {
            Verdict::Deliver
        } else {
            Verdict::Unconfirmed
        }
    }
}

/// Why a read may not run a second time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hazards {
    /// Its client has sent a later write for the same slot, which it would see.
    pub is_overtaken: bool,
    /// It may have blocked the master, and would block the next one.
    pub is_suspect: bool,
}

/// Decides about a request that was sent, and whose reply is lost (`None`) or cannot be confirmed.
pub const fn fallback(effect: Effect, answer: Option<Answer>, hazards: Hazards) -> Fallback {
    match (effect, answer) {
        (Effect::Inspect | Effect::Read, _) if hazards.is_overtaken || hazards.is_suspect => {
            Fallback::Fail
        }
        (Effect::Inspect | Effect::Read, _) => Fallback::Repeat,
        (Effect::Pop, Some(Answer::Value)) => Fallback::Deliver,
        (Effect::Pop | Effect::Claim, Some(Answer::Null | Answer::Error | Answer::Refusal)) => {
            Fallback::Fail
        }
        (Effect::Relay | Effect::Write | Effect::Pop | Effect::Claim, _) => Fallback::Unknown,
    }
}
