//! Answers from the simulated wire in the words of the machine.

use codis_core::api::slots_digest;
use codis_core::lease::FenceVerdict;
use codis_core::stamp::Stamp;
use codis_core::time::Time;
use codis_topom::dashboard::{self, Input, ProxyAnswer, ProxyFailure, Reading, ServerReport};
use codis_topom::groups::inquiry::{Follows, ServerInfo, ServerState};
use codis_topom::proxies::pulse::CallResult;
use codis_topom::sentinels::adopt::Seen;
use codis_topom::slots::mover::Outcome;

use super::routes::Kind;
use super::{Process, record_of};
use crate::sabotage::Sabotage;
use crate::wire::{self, Answer, ServerAnswer};

impl Process {
    /// A proxy that has seen a higher term refuses the call.
    pub(super) fn hear_of_others(&mut self, now: Time, answer: &Answer) {
        if let Answer::Proxy(wire::ProxyAnswer::Stale(seen)) = answer {
            let (why, seen) = ("reported by a proxy".to_owned(), Some(*seen));
            self.machine.handle(now, Input::Refused { why, seen });
        }
    }

    pub(super) fn translate(&self, kind: &Kind, answer: Answer) -> dashboard::Answer {
        let is_pending = answer == Answer::Fence(FenceVerdict::Pending);
        if self.sabotage == Sabotage::AnySourceEpoch && matches!(kind, Kind::Fence) && !is_pending {
            return dashboard::Answer::Fence(Ok(FenceVerdict::Done));
        }
        if answer == Answer::Nothing {
            return dashboard::Answer::Nothing;
        }
        match kind {
            Kind::Proxy(proxy) => dashboard::Answer::Proxy(self.of_proxy(*proxy, answer)),
            Kind::Identity(proxy) => dashboard::Answer::Identity(match answer {
                Answer::Proxy(wire::ProxyAnswer::Model(life)) => {
                    Ok(Box::new(record_of(*proxy, life)))
                }
                other => Err(("fetch model".to_owned(), format!("{other:?}"))),
            }),
            Kind::Slot => dashboard::Answer::Slot(match answer {
                Answer::Server(ServerAnswer::Pong | ServerAnswer::Done) => Outcome::Done,
                Answer::Server(ServerAnswer::Left(left)) => {
                    let next_db = None;
                    Outcome::Moved { left, next_db }
                }
                Answer::Server(ServerAnswer::Complete(mark)) => Outcome::Complete(mark),
                Answer::Server(ServerAnswer::Lost) => Outcome::Lost("the copy failed".to_owned()),
                other => Outcome::Failed(format!("{other:?}")),
            }),
            Kind::Info(master) => dashboard::Answer::Server(sight(master, &answer)),
            Kind::Role => dashboard::Answer::Role(match answer {
                Answer::Server(ServerAnswer::Info(sight)) if sight.master.is_none() => Seen::Leads,
                Answer::Server(ServerAnswer::Info(_)) => Seen::Follows,
                _ => Seen::Silent,
            }),
            Kind::Report => dashboard::Answer::Read(match answer {
                Answer::Position(info) => Ok(Box::new(Reading::Server(ServerReport {
                    info,
                    ..ServerReport::default()
                }))),
                Answer::Server(ServerAnswer::Described(info, master)) => {
                    Ok(Box::new(Reading::Server(ServerReport {
                        info,
                        master: master.map(|it| it.to_string()),
                        ..ServerReport::default()
                    })))
                }
                Answer::Server(ServerAnswer::Info(sight)) => {
                    Ok(Box::new(Reading::Server(ServerReport {
                        master: sight.master.map(|master| master.to_string()),
                        ..ServerReport::default()
                    })))
                }
                other => Err(format!("{other:?}")),
            }),
            Kind::Fence => dashboard::Answer::Fence(match answer {
                Answer::Fence(verdict) => Ok(verdict),
                other => Err(format!("{other:?}")),
            }),
            Kind::Search => dashboard::Answer::Done(match answer {
                Answer::Server(ServerAnswer::Left(0)) => Ok(()),
                other => Err(format!("{other:?}")),
            }),
            Kind::Order => dashboard::Answer::Done(match answer {
                Answer::Server(ServerAnswer::Done) | Answer::Monitors(..) => Ok(()),
                other => Err(format!("{other:?}")),
            }),
        }
    }

    fn of_proxy(&self, proxy: usize, answer: Answer) -> Result<ProxyAnswer, ProxyFailure> {
        let answer = match answer {
            Answer::Proxy(answer) => answer,
            other => {
                let result = match other {
                    Answer::Refused => CallResult::Refused,
                    _ => CallResult::Timeout,
                };
                let text = format!("{other:?}");
                return Err(ProxyFailure { result, text });
            }
        };
        match answer {
            wire::ProxyAnswer::Done => Ok(ProxyAnswer::Done),
            wire::ProxyAnswer::Stats(mut figures) => {
                if self.sabotage == Sabotage::NoWitnesses {
                    figures.stamp = Some(Stamp::default());
                }
                Ok(ProxyAnswer::Stats(figures))
            }
            wire::ProxyAnswer::Slots(slots) => Ok(ProxyAnswer::Slots(self.shown(proxy, slots))),
            wire::ProxyAnswer::Digested(slots) => {
                Ok(ProxyAnswer::Digest(slots_digest(self.shown(proxy, slots))))
            }
            other => Err(ProxyFailure {
                result: CallResult::Answer,
                text: format!("{other:?}"),
            }),
        }
    }

    /// What a proxy holds; what it was sent, for a dashboard that believes it whatever it does.
    fn shown(
        &self,
        proxy: usize,
        mut slots: Vec<codis_core::api::Slot>,
    ) -> Vec<codis_core::api::Slot> {
        if let Some(sent) = self.sent.get(&proxy) {
            for slot in &mut slots {
                if let Some(sent) = sent.get(&slot.id) {
                    slot.clone_from(sent);
                }
            }
        }
        slots
    }
}

fn sight(master: &str, answer: &Answer) -> ServerState {
    let sight = match answer {
        Answer::Server(ServerAnswer::Info(sight)) => sight,
        Answer::Refused => return ServerState::Gone,
        other => return ServerState::Unknown(format!("{other:?}")),
    };
    let follows = match sight.master.as_ref().map(ToString::to_string) {
        None => Follows::Nobody,
        Some(followed) if followed == master => Follows::Master,
        Some(other) => Follows::Other(other),
    };
    ServerState::Info(ServerInfo {
        follows,
        linked: sight.linked,
        loading: false,
        offset: Some(sight.offset),
    })
}
