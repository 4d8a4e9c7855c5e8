//! Chooses the cuts of a restore, or refuses it.

mod request;

use std::cmp::Reverse;
use std::ops::BitOr;

use codis_core::api::Restored;
pub use request::Request;

use crate::SKEW_MS_MAX;
use crate::catalog::{Backup, Catalog, Offer, Unusable};
use crate::index::{self, Loss};
use crate::log::Moment;
use crate::slots::SlotSet;

/// About the time that a segment covers.
const SEGMENT_MS: i64 = 4000;

/// Some slots as of one moment.
#[derive(Clone, Debug)]
pub struct Piece<'a> {
    /// The backup that has them.
    pub backup: &'a Backup,
    /// The moment in it.
    pub moment: Moment,
    /// The slots.
    pub slots: SlotSet,
    /// How much older they are than the time that was asked for; `None` if they are of that time.
    pub older_ms: Option<i64>,
}

/// What a restore reads.
#[derive(Clone, Debug, Default)]
pub struct Plan<'a> {
    /// Newest first. No slot is in two of them.
    pub pieces: Vec<Piece<'a>>,
    /// The selected slots that are missing at the time that was asked for.
    pub missing: SlotSet,
    /// Those of them that no earlier time has either.
    pub absent: SlotSet,
    /// What the product should record afterwards, if it receives the last data of another one.
    pub mark: Option<Restored>,
}

/// A time that an operator can choose.
#[derive(Clone, Debug)]
pub struct Choice<'a> {
    /// The backup that has it.
    pub backup: &'a Backup,
    /// The time.
    pub time_ms: i64,
    /// Its occurrence, if it has several.
    pub occurrence: Option<usize>,
    /// Selected slots are missing then.
    pub is_partial: bool,
    /// It is meant for these slots alone, which have lost keys just after it.
    pub lost: Option<SlotSet>,
}

/// Why no restore is planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// The target is empty.
    #[error("the target has no backup: check its name")]
    Empty,
    /// No backup has the id.
    #[error("the target has no backup {0}: see codis-admin backup list")]
    Unknown(String),
    /// The backup has no manifest.
    #[error("{0}/manifest.json is missing, so that backup is incomplete")]
    Incomplete(String),
    /// The backup cannot be restored, for a cause.
    #[error("backup {0} is unusable: {1}")]
    Unusable(String, String),
    /// The newest times are lost with this file.
    #[error("{0} is damaged or missing, so the newest time cannot be restored")]
    Hole(String),
    /// The time of a backup without a sequence is wrong.
    #[error("{0} is dated in the future, so the newest backup is unknown")]
    Future(String),
    /// Versions with and without sequences write to the target.
    #[error("an older codis-admin has written {0}, so the newest backup is unknown")]
    Unordered(String),
    /// Several products may have the wanted data.
    #[error("the target has backups of several clusters with this name")]
    Owners,
    /// No span has the time.
    #[error("no backup has that time")]
    NoTime,
    /// The time is ambiguous, or has fewer occurrences.
    #[error(
        "the number of occurrences of that time is {0}: a clock that steps back, or another \
         cluster, adds one"
    )]
    Occurrences(usize),
    /// These slots are missing at the time.
    #[error("slots {0} were not saved at that time")]
    Partial(SlotSet),
    /// The newest time has these slots as they were after a loss.
    #[error("slots {0} may have lost keys before the newest time")]
    Emptied(SlotSet),
}

/// A reason, and the times that can be restored instead.
#[derive(Clone, Debug)]
pub struct Refusal<'a> {
    /// The reason.
    pub reason: Box<Reason>,
    /// The alternatives.
    pub choices: Vec<Choice<'a>>,
}

/// A time within a span.
type At<'a> = (Offer<'a>, i64);

fn end_of(offer: Offer<'_>) -> At<'_> {
    (offer, offer.span.to_ms)
}

struct Planner<'a, 'r> {
    catalog: &'a Catalog,
    offers: Vec<Offer<'a>>,
    request: &'r Request,
}

/// Plans a restore. `now_ms` only exposes wrong dates of backups without a sequence.
///
/// # Errors
/// See [`Reason`].
pub fn plan<'a>(
    catalog: &'a Catalog,
    request: &Request,
    now_ms: i64,
) -> Result<Plan<'a>, Refusal<'a>> {
    let planner = Planner {
        catalog,
        offers: catalog.offers(),
        request,
    };
    match (&request.id, request.time_ms) {
        (Some(id), _) => planner.complete(planner.start_of(id)?),
        (None, Some(time_ms)) => planner.complete(planner.at(time_ms)?),
        (None, None) => planner.complete_newest(planner.newest(now_ms)?),
    }
}

/// Returns why a catalog offers no backup with this id, or none at all.
pub fn why_absent(catalog: &Catalog, id: Option<&str>) -> Reason {
    let Catalog {
        backups,
        unusable,
        incomplete,
    } = catalog;
    let last = unusable.last().map(|it| &it.id).or(incomplete.last());
    let Some(id) = id.or(last.map(String::as_str)) else {
        return Reason::Empty;
    };
    let damage = backups
        .iter()
        .find(|it| it.id == id)
        .and_then(|it| it.damage.as_ref());
    match damage.or(unusable.iter().find(|it| it.id == id).map(|it| &it.error)) {
        Some(cause) => Reason::Unusable(id.to_owned(), cause.clone()),
        None if incomplete.iter().any(|it| it == id) => Reason::Incomplete(id.to_owned()),
        None => Reason::Unknown(id.to_owned()),
    }
}

impl<'a> Planner<'a, '_> {
    fn refuse(&self, reason: Reason, choices: impl IntoIterator<Item = At<'a>>) -> Refusal<'a> {
        let choice = |(offer, time_ms): At<'a>| {
            let all = self.occurrences(time_ms);
            let place = all
                .iter()
                .position(|it| it.iter().any(|it| std::ptr::eq(it.span, offer.span)));
            Choice {
                backup: offer.backup,
                time_ms,
                occurrence: place
                    .filter(|_| all.len() > 1 || self.is_of_adopter(offer))
                    .map(|it| it + 1),
                lost: None,
                is_partial: !self.request.missing_in(offer.span).is_empty(),
            }
        };
        Refusal {
            reason: reason.into(),
            choices: choices.into_iter().map(choice).collect(),
        }
    }

    /// Returns true if its owner has taken the target from the product that receives the keys.
    fn is_of_adopter(&self, offer: Offer<'_>) -> bool {
        let is_own = |it: &Offer<'_>| it.backup.owner() == self.request.product_id;
        !is_own(&offer)
            && self
                .offers
                .iter()
                .any(|it| is_own(it) && it.start() < offer.start())
    }

    fn last_of(&self, is_meant: impl Fn(&Backup) -> bool) -> Option<At<'a>> {
        self.offers
            .iter()
            .copied()
            .rfind(|it| is_meant(it.backup))
            .map(end_of)
    }

    fn start_of(&self, id: &str) -> Result<At<'a>, Refusal<'a>> {
        let first = self
            .offers
            .iter()
            .find(|it| it.backup.id == id && it.number == 0);
        first
            .map(|it| (*it, it.span.from_ms))
            .ok_or_else(|| self.refuse(self.why_not(id), None))
    }

    fn why_not(&self, id: &str) -> Reason {
        why_absent(self.catalog, Some(id))
    }

    /// Returns the spans that have a time, grouped by the instant that they mean.
    fn occurrences(&self, time_ms: i64) -> Vec<Vec<Offer<'a>>> {
        let mut all: Vec<Vec<Offer<'a>>> = Vec::new();
        for later in self.offers.iter().filter(|it| it.span.covers(time_ms)) {
            let is_same = |earlier: &Offer<'_>| {
                let has_stepped = earlier.backup.is_ordered()
                    && earlier.end() < later.start()
                    && later.span.from_ms < earlier.span.to_ms;
                earlier.backup.owner() == later.backup.owner() && !has_stepped
            };
            match all.iter_mut().rfind(|it| it.iter().all(is_same)) {
                Some(same) => same.push(*later),
                None => all.push(vec![*later]),
            }
        }
        all
    }

    fn at(&self, time_ms: i64) -> Result<At<'a>, Refusal<'a>> {
        let best = |same: Vec<Offer<'a>>| {
            let clamped = same
                .into_iter()
                .map(|it| (it, time_ms.clamp(it.span.from_ms, it.span.to_ms)));
            clamped.max_by_key(|(it, at)| {
                Reverse((
                    self.request.missing_in(it.span).len(),
                    *at > time_ms,
                    at.abs_diff(time_ms),
                ))
            })
        };
        let all = Vec::from_iter(self.occurrences(time_ms).into_iter().filter_map(best));
        if all.is_empty() {
            let ends = self.offers.iter().copied().map(end_of);
            let starts = self.offers.iter().map(|it| (*it, it.span.from_ms));
            let before = ends.filter(|it| it.1 < time_ms).max_by_key(|it| it.1);
            let after = starts.filter(|it| it.1 > time_ms).min_by_key(|it| it.1);
            return Err(self.refuse(Reason::NoTime, before.into_iter().chain(after)));
        }
        if let ([(offer, _)], None) = (&all[..], self.request.occurrence)
            && self.is_of_adopter(*offer)
        {
            let own = self.last_of(|it| it.owner() == self.request.product_id);
            return Err(self.refuse(Reason::Owners, own.into_iter().chain([(*offer, time_ms)])));
        }
        let number = self.request.occurrence.or((all.len() == 1).then_some(1));
        let chosen = number.and_then(|it| all.get(it.checked_sub(1)?)).copied();
        chosen.ok_or_else(|| {
            self.refuse(
                Reason::Occurrences(all.len()),
                all.iter().map(|it| (it.0, time_ms)),
            )
        })
    }

    /// Returns the last backups of other owners that may be meant instead of the newest one.
    fn rivals(&self, newest: &Backup) -> Vec<&'a Backup> {
        let mut rivals = self.catalog.unrestored();
        let is_own = |it: &&Backup| it.owner() == self.request.product_id;
        if !rivals.iter().any(is_own) {
            rivals.extend(self.catalog.owners().into_iter().skip(1).find(is_own));
        }
        // Without an owner, only its size shows that a backup may be from before a total loss.
        let unowned = self
            .catalog
            .backups
            .iter()
            .rfind(|it| it.owner().is_empty());
        rivals.extend(unowned.filter(|it| !it.is_released && crate::prune::is_larger(it, newest)));
        rivals
    }

    fn newest(&self, now_ms: i64) -> Result<At<'a>, Refusal<'a>> {
        let Catalog {
            backups, unusable, ..
        } = self.catalog;
        let Some(newest) = backups.last() else {
            return Err(self.refuse(why_absent(self.catalog, None), None));
        };
        let last_by = |backup: &Backup| self.last_of(|it| it.owner() == backup.owner());
        let (last, end_ms) = (last_by(newest), newest.last.end_ms());
        let rivals = self.rivals(newest);
        let may_be_newer = |it: &&Unusable| {
            let start_ms = index::time_of(&it.id).unwrap_or(0);
            let is_replaced = backups
                .iter()
                .any(|next| next.is_followed() && next.id > it.id);
            let length_ms = if is_replaced {
                0
            } else {
                it.segments.cast_signed() * SEGMENT_MS
            };
            !it.is_released && start_ms + 999 + length_ms >= end_ms
        };
        let is_future = |it: &Backup| it.last.end_ms() > now_ms + SKEW_MS_MAX;
        let is_unordered = |it: &&Backup| {
            let is_late = it.last.end_ms() > end_ms || !newest.is_ordered() && is_future(it);
            !it.is_ordered() && is_late && backups.len() > 1
        };
        let (reason, others) = if !rivals.is_empty() {
            (
                Reason::Owners,
                Vec::from_iter(rivals.into_iter().filter_map(last_by)),
            )
        } else if let Some(unusable) = unusable.iter().rfind(may_be_newer) {
            (self.why_not(&unusable.id), Vec::new())
        } else if let Some(late) = backups.iter().rfind(is_unordered) {
            let reason = if is_future(late) {
                Reason::Future
            } else {
                Reason::Unordered
            };
            let other = self.last_of(|it| !it.is_ordered() && it.id != newest.id);
            (reason(late.id.clone()), Vec::from_iter(other))
        } else if let Some(hole) = &newest.hole {
            (Reason::Hole(format!("{}{hole}", newest.prefix)), Vec::new())
        } else if let Some(last) = last.filter(|_| newest.damage.is_none()) {
            return Ok(last);
        } else {
            (self.why_not(&newest.id), Vec::new())
        };
        Err(self.refuse(reason, others.into_iter().chain(last)))
    }

    /// Returns the last time of each span of the same owner that is not after `at`, newest first.
    fn earlier(&self, (anchor, time_ms): At<'a>) -> Vec<At<'a>> {
        let (mut concurrent, mut before) = (Vec::new(), Vec::new());
        for offer in self
            .offers
            .iter()
            .rev()
            .filter(|it| it.backup.owner() == anchor.backup.owner())
        {
            let is_ordered = offer.backup.is_ordered();
            if is_ordered && offer.end() < anchor.start() {
                before.push(end_of(*offer));
            } else if offer.start() <= anchor.end() && offer.span.from_ms <= time_ms {
                let list = if is_ordered {
                    &mut concurrent
                } else {
                    &mut before
                };
                list.push((*offer, offer.span.to_ms.min(time_ms)));
            }
        }
        concurrent.sort_by_key(|it| Reverse(it.1));
        [concurrent, before].concat()
    }

    fn last_whole(&self, at: At<'a>) -> Option<At<'a>> {
        self.earlier(at)
            .into_iter()
            .find(|it| self.request.missing_in(it.0.span).is_empty())
    }

    /// Plans a time, and takes the slots that it lacks from earlier ones if that is allowed.
    fn complete(&self, at @ (anchor, time_ms): At<'a>) -> Result<Plan<'a>, Refusal<'a>> {
        let missing = self.request.missing_in(anchor.span);
        if !missing.is_empty() && !self.request.is_mixed {
            let choices = [at].into_iter().chain(self.last_whole(at));
            return Err(self.refuse(Reason::Partial(missing), choices));
        }
        let mut plan = Plan {
            missing,
            absent: missing,
            ..Plan::default()
        };
        plan.pieces
            .push(piece(at, SlotSet::ALL - anchor.span.missing, None));
        for earlier in self.earlier(at) {
            let slots = plan.absent - earlier.0.span.missing;
            if !slots.is_empty() {
                plan.pieces.push(piece(earlier, slots, Some(at)));
                plan.absent = plan.absent - slots;
            }
        }
        let owner = anchor.backup.owner();
        let last = self.last_of(|it| it.owner() == owner);
        let is_last = last.is_some_and(|it| (it.0.end(), it.1) == (anchor.end(), time_ms));
        let has_all = is_last && self.request.is_whole() && self.losses(anchor.backup).is_empty();
        if has_all && !["", &self.request.product_id].contains(&owner) {
            let mark = plan.mark.insert(Restored::default());
            (mark.owner, mark.end) = (owner.to_owned(), anchor.end());
        }
        Ok(plan)
    }

    /// Returns the losses at the end of a backup, each with the span that has its keys.
    fn losses(&self, backup: &'a Backup) -> Vec<(&'a Loss, Offer<'a>)> {
        let with_span = |loss| Some((loss, self.catalog.before(loss, backup.owner())?));
        // An operator who selects slots has a loss in mind.
        let counts = |it: &&Loss| it.is_evident || self.request.slots.is_some();
        backup
            .last
            .losses
            .iter()
            .filter(counts)
            .filter_map(with_span)
            .collect()
    }

    /// Like [`Self::complete`], but it falls back to the last whole cut.
    fn complete_newest(&self, at @ (anchor, _): At<'a>) -> Result<Plan<'a>, Refusal<'a>> {
        let wanted = self.request.slots_under(&anchor.span.pins);
        let mut losses = self.losses(anchor.backup);
        losses.retain(|it| it.0.slots.intersects(wanted));
        if let Some(slots) = losses.iter().map(|it| it.0.slots).reduce(BitOr::bitor) {
            // A group that is still down is not noted as a loss, but it is the latest one.
            let missing = self.request.missing_in(anchor.span);
            let outage = self.last_whole(at).filter(|_| !missing.is_empty());
            let noted = losses
                .iter()
                .map(|(loss, before)| ((*before, loss.time_ms), loss.slots & wanted));
            let outage = outage.map(|before| (before, missing));
            let (times, lost): (Vec<_>, Vec<_>) = outage.into_iter().chain(noted).unzip();
            let mut refusal = self.refuse(Reason::Emptied(slots), times.into_iter().chain([at]));
            for (choice, slots) in refusal.choices.iter_mut().zip(lost) {
                (choice.lost, choice.is_partial) = (Some(slots), false);
            }
            return Err(refusal);
        }
        self.complete(at).or_else(|refusal| {
            let whole = self.last_whole(at).ok_or(refusal)?;
            Ok(Plan {
                pieces: vec![piece(whole, SlotSet::ALL - whole.0.span.missing, Some(at))],
                missing: self.request.missing_in(anchor.span),
                ..Plan::default()
            })
        })
    }
}

fn piece<'a>((offer, time_ms): At<'a>, slots: SlotSet, instead_of: Option<At<'_>>) -> Piece<'a> {
    let older_ms = instead_of.map(|(wanted, wanted_ms)| match offer.end() < wanted.start() {
        true => {
            offer
                .span
                .millis_until(wanted.span.first, wanted.span.from_ms)
                + (wanted_ms - wanted.span.from_ms)
        }
        false => wanted_ms - time_ms,
    });
    Piece {
        backup: offer.backup,
        moment: (offer.number, time_ms),
        slots,
        older_ms,
    }
}
