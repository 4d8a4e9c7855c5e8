//! What a proxy does while a member of the in-sync set delivers no mark
//! (`docs/design/0027-keeping-members.md`).
//!
//! A write is acknowledged when each member has delivered the *mark* that follows it. A member that
//! delivers none may be dead, or busy, or only this proxy may miss it. Waiting stops the writes,
//! but removing a healthy member leaves the group with fewer copies.
//!
//! So the proxy draws a *ticket* and asks the sentinels. One that vouches for the ticket has read
//! the master's offset after the ticket was drawn, and has seen the member reach it. The member
//! then has each write that the master had answered before the ticket, and that counts like a mark.
//! Tickets increase within a proxy process.
//!
//! A sentinel that cannot vouch yet may *excuse* the member for some time, as during a fork.
//! Without an excuse, the proxy reports it as *late*, and an election removes it from the set.

use std::collections::BTreeMap;
use std::time::Duration;

use super::LATE_AFTER;
use crate::lease::{Answer, Verdict};
use crate::time::Time;

/// The sentinels are asked about a member for which a reply has waited this long.
pub const ASK_AFTER: Duration = Duration::from_millis(200);
/// The time that they have for their first answer.
const ANSWER_MAX: Duration = Duration::from_millis(250);
/// The time to remove a member whose excuse has ended.
const REMOVAL_MAX: Duration = Duration::from_secs(1);

/// What the sentinels have answered about a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The highest ticket that a sentinel has vouched for.
    pub vouched: u64,
    /// The member is not late before this time.
    pub excused_until: Time,
    /// A majority cannot vouch for it, and no sentinel is trying.
    pub is_lost: bool,
}

/// The oldest reply of a connection that a member has not confirmed. Replies are numbered from 1.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// Its number.
    pub reply: u64,
    /// How long it has waited, without stalls of the master.
    pub waited: Duration,
    /// The state of the subscription at the member.
    pub path: Path,
}

/// The state of a proxy's subscription at a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// It works, or is being opened.
    Direct,
    /// A sentinel has vouched for a reply whose mark has still not arrived.
    Overtaken,
    /// It cannot be opened.
    Failed,
}

/// What to do about a [`Wait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing yet.
    Wait,
    /// Draw a ticket, and call [`Voucher::ask`].
    Ask,
    /// Report the member as late, which removes it.
    Report,
}

/// The replies of one connection for which sentinels have vouched at one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Voucher {
    ticket: Option<Ticket>,
    covered: u64,
}

#[derive(Clone, Copy, Debug)]
struct Ticket {
    number: u64,
    last_reply: u64,
    drawn_at: Time,
}

/// A proxy's question to the sentinels about one member. One ticket is open at a time, because a
/// newer one restarts their checks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inquiry {
    wanted: u64,
    asked: u64,
    vouched: u64,
    /// The excuse for the next ticket, until the sentinels answer.
    trusted_until: Time,
    /// The end of each sentinel's excuse; `None` if it cannot vouch.
    answers: BTreeMap<String, Option<Time>>,
}

impl Standing {
    /// Returns the time before which no reply fails for lack of this member's confirmation.
    ///
    /// Its removal lets the reply succeed, so an earlier error would be needless.
    pub fn awaited_until(self) -> Time {
        self.excused_until + REMOVAL_MAX
    }
}

impl Voucher {
    /// Returns true if a sentinel has vouched for this reply.
    #[inline]
    pub const fn covers(self, reply: u64) -> bool {
        reply <= self.covered
    }

    /// Returns true if a ticket is open.
    #[inline]
    pub const fn is_open(self) -> bool {
        self.ticket.is_some()
    }

    /// Records a ticket that was drawn after `last_reply` had arrived.
    ///
    /// It covers no later reply: the sentinel may read the master's offset before that write has
    /// run.
    pub const fn ask(&mut self, now: Time, number: u64, last_reply: u64) {
        self.ticket = Some(Ticket {
            number,
            last_reply,
            drawn_at: now,
        });
    }

    /// Drops the open ticket, because its epoch has ended.
    ///
    /// Members are named by their index, so an answer in the next epoch could be about another one.
    pub const fn cancel(&mut self) {
        self.ticket = None;
    }

    /// Applies the sentinels' answers. Returns true if more replies are covered.
    pub fn update(&mut self, standing: Standing) -> bool {
        // A higher ticket was drawn later, so it covers this one too. A lower one does not.
        let ticket = self
            .ticket
            .take_if(|ticket| ticket.number <= standing.vouched);
        self.covered = ticket.map_or(self.covered, |ticket| ticket.last_reply);
        ticket.is_some()
    }

    /// Decides what to do about a reply that is not covered.
    pub fn step(self, now: Time, wait: Wait, standing: Standing) -> Step {
        // No member is reported before the sentinels were asked about this very reply. The fault
        // may be this proxy's alone.
        let Some(ticket) = self.ticket.filter(|ticket| wait.reply <= ticket.last_reply) else {
            let is_due = wait.waited > ASK_AFTER || wait.path != Path::Direct;
            return if is_due { Step::Ask } else { Step::Wait };
        };
        let excused_until = standing.excused_until.max(ticket.drawn_at + ANSWER_MAX);
        let is_late = wait.waited > LATE_AFTER && now > excused_until;
        // If neither this proxy nor the sentinels reach it, no confirmation can come, so waiting is
        // useless.
        if is_late || (wait.path == Path::Failed && standing.is_lost) {
            Step::Report
        } else {
            Step::Wait
        }
    }
}

impl Inquiry {
    pub(crate) fn want(&mut self, ticket: u64, majority: usize) {
        self.wanted = self.wanted.max(ticket);
        if self.vouched >= self.asked || self.standing(majority).is_lost {
            self.open_next();
        }
    }

    fn open_next(&mut self) {
        if self.wanted > self.asked {
            self.asked = self.wanted;
            self.answers.clear();
        }
    }

    /// Returns the ticket to send to a sentinel.
    pub(crate) fn ticket_for(&self, sentinel: &str) -> Option<u64> {
        let has_declined = self.answers.get(sentinel) == Some(&None);
        (self.asked > self.vouched && !has_declined).then_some(self.asked)
    }

    pub(crate) fn answered(&mut self, sentinel: &str, sent: Time, ticket: u64, answer: Answer) {
        // A late answer about an earlier ticket must not confirm the writes since then.
        if ticket != self.asked || ticket <= self.vouched {
            return;
        }
        if answer.verdict == Verdict::Granted {
            // One sentinel suffices, since it reports what it has seen. The member was just alive,
            // so it is not late while the next ticket is in flight.
            (self.vouched, self.trusted_until) = (ticket, sent + LATE_AFTER);
            self.answers.clear();
            return self.open_next();
        }
        let excuse = (answer.verdict == Verdict::Refused).then(|| match answer.lasts {
            Duration::ZERO => Time::ZERO,
            lasts => sent + lasts,
        });
        self.answers.insert(sentinel.to_owned(), excuse);
    }

    pub(crate) fn standing(&self, majority: usize) -> Standing {
        let excuse = self.answers.values().flatten().max().copied();
        Standing {
            vouched: self.vouched,
            excused_until: excuse.unwrap_or_default().max(self.trusted_until),
            // A minority may itself be cut off from the member.
            is_lost: excuse.is_none() && self.answers.len() >= majority,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    const fn answer(verdict: Verdict, millis: u64) -> Answer {
        Answer {
            verdict,
            lasts: Duration::from_millis(millis),
            ..Answer::OFF
        }
    }

    /// The step for the first reply, which has waited since time 0.
    fn step(voucher: Voucher, inquiry: &Inquiry, millis: u64, path: Path) -> Step {
        let (reply, waited) = (1, Duration::from_millis(millis));
        let wait = Wait {
            reply,
            waited,
            path,
        };
        voucher.step(at(millis), wait, inquiry.standing(2))
    }

    #[test]
    fn a_silent_member_is_reported_after_half_a_second_unless_one_sentinel_excuses_it() {
        let (mut voucher, mut inquiry) = (Voucher::default(), Inquiry::default());
        assert_eq!(step(voucher, &inquiry, 200, Path::Direct), Step::Wait);
        assert_eq!(step(voucher, &inquiry, 201, Path::Direct), Step::Ask);
        voucher.ask(at(201), 7, 1);
        inquiry.want(7, 2);
        assert_eq!(step(voucher, &inquiry, 500, Path::Direct), Step::Wait);
        assert_eq!(step(voucher, &inquiry, 501, Path::Direct), Step::Report);
        inquiry.answered("a", at(202), 7, answer(Verdict::Refused, 1_000));
        inquiry.answered("b", at(202), 7, Answer::OFF);
        assert_eq!(step(voucher, &inquiry, 1_202, Path::Direct), Step::Wait);
        assert_eq!(step(voucher, &inquiry, 1_203, Path::Direct), Step::Report);
    }

    #[test]
    fn a_member_that_neither_the_proxy_nor_a_majority_reaches_is_reported_at_once() {
        let (mut voucher, mut inquiry) = (Voucher::default(), Inquiry::default());
        assert_eq!(step(voucher, &inquiry, 0, Path::Failed), Step::Ask);
        voucher.ask(at(0), 7, 1);
        inquiry.want(7, 2);
        inquiry.answered("a", at(0), 7, Answer::OFF);
        assert_eq!(inquiry.ticket_for("a"), None);
        assert_eq!(step(voucher, &inquiry, 1, Path::Failed), Step::Wait);
        inquiry.answered("b", at(0), 7, Answer::OFF);
        assert_eq!(step(voucher, &inquiry, 1, Path::Failed), Step::Report);
        assert_eq!(step(voucher, &inquiry, 1, Path::Direct), Step::Wait);
    }

    #[test]
    fn a_ticket_covers_only_the_replies_before_it() {
        let [mut first, mut second] = [Voucher::default(); 2];
        let mut inquiry = Inquiry::default();
        first.ask(at(0), 7, 3);
        inquiry.want(7, 2);
        second.ask(at(1), 8, 5);
        inquiry.want(8, 2);
        assert_eq!(inquiry.ticket_for("a"), Some(7));
        for sentinel in ["a", "b"] {
            inquiry.answered(sentinel, at(2), 7, answer(Verdict::Granted, 0));
        }
        assert!(first.update(inquiry.standing(2)) && first.covers(3) && !first.covers(4));
        assert!(!second.update(inquiry.standing(2)) && !second.covers(1));
        assert_eq!(inquiry.ticket_for("a"), Some(8));
    }
}
