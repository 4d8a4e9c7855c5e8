//! Decides from the times of small requests that a process is slow
//! (`docs/design/0042-sick-hosts.md`).

use std::collections::VecDeque;
use std::time::Duration;

use codis_core::sickness::Sickness;
use codis_core::time::Time;

/// A sickness must show in most parts of a window, so that a single long pause is none.
const PART: Duration = Duration::from_secs(5);
const PARTS: u32 = 4;
/// A reply is late if it takes this much longer than the distance explains.
const LATE_BY: Duration = Duration::from_millis(100);
/// The longest round trip that distance can explain.
const DISTANCE_MAX: Duration = Duration::from_millis(150);
/// The pause between two probes.
pub const CALM_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a late reply.
const ALERT_PAUSE: Duration = Duration::from_millis(50);

/// One request and its reply.
#[derive(Clone, Copy, Debug)]
struct Probe {
    ended: Time,
    took: Duration,
    was_resent: bool,
}

/// The recent probes of one process.
#[derive(Debug, Default)]
pub struct Slowness {
    probes: VecDeque<Probe>,
    /// Readings of the total time for which it has been busy.
    work: VecDeque<(Time, Duration)>,
    /// The last verdict, and when it was confirmed.
    found: Option<(Sickness, Time)>,
}

impl Slowness {
    /// Records a reply. `was_resent` is true if TCP had to send its request again.
    pub fn handle_reply(&mut self, now: Time, took: Duration, was_resent: bool) {
        self.probes.push_back(Probe {
            ended: now,
            took,
            was_resent,
        });
        self.probes.retain(|it| now.since(it.ended) < PART * PARTS);
        self.work.retain(|it| now.since(it.0) < PART * PARTS);
        // A verdict outlasts a short improvement.
        let last = self.found.filter(|it| now.since(it.1) < PART);
        self.found = self.judge(now).map(|it| (it, now)).or(last);
    }

    /// Records for how long the process has computed or run commands since its start.
    pub fn handle_work(&mut self, now: Time, total: Duration) {
        self.work.retain(|it| it.1 <= total);
        self.work.push_back((now, total));
    }

    /// Returns true if [`Self::handle_work`] needs a reading.
    pub fn wants_work(&self, now: Time) -> bool {
        self.late().next().is_some()
            && self
                .work
                .back()
                .is_none_or(|it| now.since(it.0) >= PART / 2)
    }

    /// Returns the time until the next probe.
    pub fn pause(&self) -> Duration {
        self.late().next().map_or(CALM_PAUSE, |_| ALERT_PAUSE)
    }

    /// Returns the verdict.
    pub fn sickness(&self) -> Option<Sickness> {
        self.found.map(|it| it.0)
    }

    fn late(&self) -> impl Iterator<Item = &Probe> + Clone {
        let distance = self
            .probes
            .iter()
            .fold(DISTANCE_MAX, |least, it| least.min(it.took));
        self.probes
            .iter()
            .filter(move |it| it.took >= distance + LATE_BY)
    }

    fn judge(&self, now: Time) -> Option<Sickness> {
        let lasts = |probes: &[&Probe]| {
            let is_in = |part: &u32| {
                probes
                    .iter()
                    .any(|it| now.since(it.ended).as_secs() / PART.as_secs() == u64::from(*part))
            };
            (0..PARTS).filter(is_in).count() >= PARTS as usize - 1
        };
        let (resent, stalled): (Vec<_>, Vec<_>) = self.late().partition(|it| it.was_resent);
        if resent.len() >= 5.max(self.probes.len() / 40) && lasts(&resent) {
            return Some(Sickness::LosesPackets);
        }
        let waited: Duration = stalled.iter().map(|it| it.took.min(PART / 2)).sum();
        let waited = waited.div_duration_f64(PART * PARTS);
        let (first, last) = self
            .work
            .front()
            .zip(self.work.back())
            .filter(|it| it.1.0.since(it.0.0) >= PART)?;
        let worked = (last.1 - first.1).div_duration_f64(last.0.since(first.0));
        (waited >= 0.4 && worked < waited / 2.0 && lasts(&stalled)).then_some(Sickness::Stalls)
    }
}

#[cfg(test)]
mod tests {
    use codis_core::rng::SplitMix64;

    use super::*;

    /// Returns the first verdict within `seconds`. `reply` maps the millisecond of a request to
    /// its duration, and to whether it is resent.
    fn first(
        seconds: u64,
        is_work: bool,
        mut reply: impl FnMut(u64) -> (u64, bool),
    ) -> Option<Sickness> {
        let (mut slowness, mut at, mut work) =
            (Slowness::default(), Duration::ZERO, Duration::ZERO);
        while at.as_secs() < seconds && slowness.sickness().is_none() {
            let (millis, was_resent) = reply(at.as_millis() as u64);
            let took = Duration::from_millis(millis);
            work += took * u32::from(is_work);
            let now = Time::from_origin(at + took);
            slowness.handle_reply(now, took, was_resent);
            if slowness.wants_work(now) {
                slowness.handle_work(now, work);
            }
            at += took + slowness.pause();
        }
        slowness.sickness()
    }

    #[test]
    fn much_packet_loss_is_found_within_a_minute_and_a_little_is_not() {
        for seed in 0..50 {
            let mut rng = SplitMix64::new(seed);
            let mut lossy = |permille| {
                if rng.below(1000) < permille {
                    (205, true)
                } else {
                    (1, false)
                }
            };
            assert_eq!(
                first(60, false, |_| lossy(100)),
                Some(Sickness::LosesPackets)
            );
            assert_eq!(first(120, false, |_| lossy(2)), None);
        }
    }

    #[test]
    fn repeated_pauses_are_found_unless_commands_explain_them() {
        for (pause, period) in [(350_u64, 400), (1500, 1600), (3000, 4000)] {
            let stutters = |at| (pause.saturating_sub(at % period) + 1, false);
            assert_eq!(
                first(30, false, stutters),
                Some(Sickness::Stalls),
                "{pause}"
            );
            assert_eq!(first(120, true, stutters), None, "{pause}");
        }
    }

    #[test]
    fn distance_and_single_pauses_are_no_sickness() {
        assert_eq!(first(120, false, |_| (140, false)), None);
        let rarely = |at| {
            (
                15_000_u64.saturating_sub(at % 30_000) + 1,
                at % 30_000 < 15_000,
            )
        };
        assert_eq!(first(120, false, rarely), None);
        assert_eq!(first(120, false, |at| (rarely(at).0, false)), None);
    }
}
