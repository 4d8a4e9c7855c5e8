//! The checks of the master and the candidate before a promotion without sentinels.
//!
//! A promotion loses every write that the master acknowledged and the candidate lacks. So the
//! master must report its offset while no proxy sends it writes. There are two exceptions: its host
//! refuses connections, so no process can have more data; or the caller declares it dead
//! ([`Silent::IsDead`]). A master that merely does not answer the dashboard may have answered
//! clients a moment ago, and may continue with their writes.
//!
//! As a result, a master whose host has lost power is not replaced until the host returns or the
//! master is declared dead.

use std::time::Duration;

use codis_core::time::Time;

/// How long the candidate may take to catch up while its slots are held.
pub(crate) const CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// How often offsets are compared.
pub(crate) const CATCH_UP_EVERY: Duration = Duration::from_millis(10);

/// What a server showed when it was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// The state that it reported.
    Info(ServerInfo),
    /// It takes connections, and was not asked anything.
    Listens,
    /// Its host refuses the connection.
    Gone,
    /// It did not say, for this reason.
    Unknown(String),
}

/// What a server says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerInfo {
    /// Its master.
    pub follows: Follows,
    /// Whether its link to that one is up.
    pub linked: bool,
    /// Whether it still reads its data from disk.
    pub loading: bool,
    /// How far in the history of its data it is.
    pub offset: Option<u64>,
}

/// The master of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Follows {
    /// It is a master.
    Nobody,
    /// The master of its group.
    Master,
    /// The server of this address.
    Other(String),
}

/// What a master is that does not say what it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silent {
    /// It may be alive, and ahead of the candidate.
    MayLive,
    /// The caller declares it dead.
    IsDead,
}

/// What the shell must do. One effect is out at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Check whether a process listens at this address.
    Knock(String),
    /// Ask the server of this address what it is.
    Ask(String),
    /// Continue, or fail with the reason.
    Done(Result<(), String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    MayWrite,
    Fits,
    HasAll { until: Time },
}

#[derive(Clone, Debug)]
enum State {
    AskingMaster,
    AskingCandidate { master: ServerState },
    Resting { until: Time },
    Over,
}

/// One question, which may take several answers.
#[derive(Debug)]
pub(crate) struct Inquiry {
    question: Question,
    candidate: String,
    master: String,
    silent: Silent,
    state: State,
    effect: Option<Effect>,
}

impl Inquiry {
    /// Whether a server may take a write from a proxy. It does not when its host refuses the
    /// connection. One that only does not answer may answer proxies, unless the caller of the
    /// promotion gave `force`, which says that it is dead.
    pub(crate) fn may_write(server: &str, silent: Silent) -> Self {
        Self::new(Question::MayWrite, server, server, silent)
    }

    /// Whether the candidate is alive and has been a replica of the master, and whether the link
    /// between them is up if the master lives.
    pub(crate) fn fits(candidate: &str, master: &str, silent: Silent) -> Self {
        Self::new(Question::Fits, candidate, master, silent)
    }

    /// Whether the candidate has all that the master has, within [`CATCH_UP_MAX`].
    pub(crate) fn has_all(now: Time, candidate: &str, master: &str, silent: Silent) -> Self {
        let until = now + CATCH_UP_MAX;
        Self::new(Question::HasAll { until }, candidate, master, silent)
    }

    fn new(question: Question, candidate: &str, master: &str, silent: Silent) -> Self {
        let mut inquiry = Self {
            question,
            candidate: candidate.to_owned(),
            master: master.to_owned(),
            silent,
            state: State::Over,
            effect: None,
        };
        inquiry.ask_master();
        inquiry
    }

    /// The master that it is about.
    pub(crate) fn master(&self) -> &str {
        &self.master
    }

    /// The server that was asked has answered, or has not.
    pub(crate) fn handle_answer(&mut self, now: Time, answer: ServerState) {
        match std::mem::replace(&mut self.state, State::Over) {
            State::AskingMaster => self.handle_master(answer),
            State::AskingCandidate { master } => match self.verdict(now, &master, answer) {
                Some(outcome) => self.effect = Some(Effect::Done(outcome)),
                None => {
                    let until = now + CATCH_UP_EVERY;
                    self.state = State::Resting { until };
                }
            },
            state @ (State::Resting { .. } | State::Over) => self.state = state,
        }
    }

    /// Asks again once it is time.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        if let State::Resting { until } = self.state
            && until <= now
        {
            self.ask_master();
        }
    }

    /// When to call [`Inquiry::handle_timeout`].
    pub(crate) const fn poll_timeout(&self) -> Option<Time> {
        match self.state {
            State::Resting { until } => Some(until),
            State::AskingMaster | State::AskingCandidate { .. } | State::Over => None,
        }
    }

    /// The next thing to do.
    pub(crate) const fn poll_effect(&mut self) -> Option<Effect> {
        self.effect.take()
    }

    fn ask_master(&mut self) {
        let master = self.master.clone();
        self.state = State::AskingMaster;
        self.effect = Some(match self.question {
            Question::MayWrite => Effect::Knock(master),
            Question::Fits | Question::HasAll { .. } => Effect::Ask(master),
        });
    }

    fn handle_master(&mut self, answer: ServerState) {
        let outcome = match (self.question, &answer) {
            (Question::MayWrite, ServerState::Gone) => {
                let server = &self.master;
                Err(format!("server-[{server}] is dead: it refuses connections"))
            }
            (Question::MayWrite, ServerState::Unknown(why)) if self.silent == Silent::IsDead => {
                Err(format!(
                    "server-[{}] is dead according to the caller: {why}",
                    self.master
                ))
            }
            (
                Question::MayWrite,
                ServerState::Info(_) | ServerState::Listens | ServerState::Unknown(_),
            ) => Ok(()),
            // No slot is held yet, and none need be.
            (Question::Fits, ServerState::Unknown(why)) if self.silent == Silent::MayLive => {
                Err(self.doubt(why))
            }
            (Question::Fits | Question::HasAll { .. }, _) => {
                self.state = State::AskingCandidate { master: answer };
                self.effect = Some(Effect::Ask(self.candidate.clone()));
                return;
            }
        };
        self.effect = Some(Effect::Done(outcome));
    }

    /// What follows from both answers; none when it is too early to say.
    fn verdict(
        &self,
        now: Time,
        master: &ServerState,
        candidate: ServerState,
    ) -> Option<Result<(), String>> {
        let its = match candidate {
            ServerState::Info(its) => its,
            ServerState::Gone => return Some(self.refuse("it refuses connections")),
            ServerState::Listens => return Some(self.refuse("it was not asked")),
            ServerState::Unknown(why) => return Some(self.refuse(&why)),
        };
        if let Follows::Other(other) = &its.follows {
            let (text, master) = (format!("it is a replica of {other}"), &self.master);
            return Some(self.refuse(&format!("{text} and not of server-[{master}]")));
        }
        match self.question {
            Question::MayWrite => Some(Ok(())),
            Question::Fits => Some(self.is_fit(master, &its)),
            Question::HasAll { until } => self.has_caught_up(until <= now, master, &its),
        }
    }

    fn is_fit(&self, master: &ServerState, its: &ServerInfo) -> Result<(), String> {
        if its.follows == Follows::Nobody {
            let master = &self.master;
            return self.refuse(&format!(
                "it is not a replica of server-[{master}] but a master"
            ));
        }
        if its.loading {
            return self.refuse("it is loading its data");
        }
        match master {
            ServerState::Info(_) if !its.linked => {
                self.refuse("its link to the master is down, and the master is alive")
            }
            ServerState::Info(_)
            | ServerState::Gone
            | ServerState::Listens
            | ServerState::Unknown(_) => Ok(()),
        }
    }

    fn has_caught_up(
        &self,
        late: bool,
        master: &ServerState,
        its: &ServerInfo,
    ) -> Option<Result<(), String>> {
        // It was promoted before the current term began.
        if its.follows == Follows::Nobody {
            return Some(Ok(()));
        }
        let failure = match master {
            ServerState::Gone => return Some(Ok(())),
            ServerState::Unknown(_) if self.silent == Silent::IsDead => return Some(Ok(())),
            ServerState::Unknown(why) => self.doubt(why),
            ServerState::Listens => self.doubt("it was not asked"),
            // Offsets of two that are not linked may count different histories.
            ServerState::Info(master) if its.linked && is_at(its.offset, master.offset) => {
                return Some(Ok(()));
            }
            ServerState::Info(master) => self.missing(master, its),
        };
        late.then_some(Err(failure))
    }

    fn refuse(&self, why: &str) -> Result<(), String> {
        let candidate = &self.candidate;
        Err(format!("server-[{candidate}] can't be promoted: {why}"))
    }

    fn doubt(&self, why: &str) -> String {
        let (master, candidate) = (&self.master, &self.candidate);
        format!(
            "server-[{candidate}] can't be promoted: the master server-[{master}] does not report \
             its replication offset ({why}) and may still be alive. Try again when it answers or \
             its process has ended, or use --force if it is dead: writes that \
             server-[{candidate}] has not received are then lost"
        )
    }

    fn missing(&self, master: &ServerInfo, its: &ServerInfo) -> String {
        let (old, candidate) = (&self.master, &self.candidate);
        let seconds = CATCH_UP_MAX.as_secs();
        let what = match (master.offset, its.offset) {
            _ if !its.linked => "the link between them is down".to_owned(),
            (Some(ahead), Some(behind)) => {
                format!("{} bytes are missing", ahead.saturating_sub(behind))
            }
            _ => "they do not report their replication offsets".to_owned(),
        };
        format!(
            "server-[{candidate}] did not catch up with server-[{old}] within {seconds} s: {what}"
        )
    }
}

/// Whether the one behind has all that the one ahead has.
fn is_at(behind: Option<u64>, ahead: Option<u64>) -> bool {
    ahead.is_some() && behind >= ahead
}

#[cfg(test)]
mod tests;
