//! Checks the events in which a sentinel reports its elections and failovers.

use codis_core::epoch::Epoch;
use codis_sentinel_proto::event::Event;
use codis_sentinel_proto::persist::Snapshot;

use super::Safety;
use crate::check::Rule;
use crate::moment::Moment;

impl Safety {
    /// Checks an event that a sentinel emits.
    pub(crate) fn on_event(&mut self, at: Moment, who: usize, event: &Event, confirmed: &Snapshot) {
        let mut words = event.payload.split(' ');
        if event.name == "+new-epoch" {
            let epoch = words
                .next()
                .and_then(|word| word.parse().ok())
                .unwrap_or_default();
            self.watched[who].last_new_epoch = Epoch(epoch);
            return;
        }
        if event.name == "+switch-master" {
            if let Some(group) = words.next().and_then(|name| self.group_named(name)) {
                self.watched[who].down.remove(&group);
            }
            return;
        }
        if words.next() != Some("master") {
            return;
        }
        let Some(group) = words.next().and_then(|name| self.group_named(name)) else {
            return;
        };
        let (host, port) = (
            words.next().unwrap_or_default(),
            words.next().unwrap_or_default(),
        );
        let watched = &mut self.watched[who];
        match event.name {
            "+sdown" => {
                watched.down.insert(group, format!("{host}:{port}"));
            }
            "-sdown" => {
                watched.down.remove(&group);
            }
            // It needs no quorum if an elected leader has already promoted that server.
            "+failover-resumed" => {
                let mut promoted = self.promotions.values().map(|(_, to)| format!("#{to}"));
                if promoted.any(|to| event.payload.ends_with(&to)) {
                    watched.forced.insert(group);
                }
            }
            "+try-failover" => self.on_try(at, who, group, &format!("{host}:{port}")),
            "+elected-leader" => self.on_elected(at, who, group, confirmed),
            "-failover-abort-not-elected"
            | "-failover-abort-no-good-slave"
            | "-failover-abort-slave-timeout"
            | "+failover-end" => {
                watched.forced.remove(&group);
            }
            _ => {}
        }
    }

    fn on_try(&mut self, at: Moment, who: usize, group: usize, addr: &str) {
        *self.attempts.entry(group).or_default() += 1;
        let watched = &mut self.watched[who];
        watched.attempt.insert(group, watched.last_new_epoch);
        // A stock sentinel keeps its peers' opinions about a former address of the master.
        if watched.forced.contains(&group) || self.stock[who] {
            return;
        }
        let agree = watched.opinions.iter().filter(|((_, master), heard)| {
            heard.says_down(at, watched.paused) && master.to_string() == addr
        });
        let votes =
            agree.count() + usize::from(watched.down.get(&group).is_some_and(|d| d == addr));
        if !watched.down.contains_key(&group) || votes < self.quorums[group] {
            let text = format!(
                "s{} starts a failover of {} ({addr}) with {votes} of {} opinions, its own: {:?}",
                who + 1,
                self.names[group],
                self.quorums[group],
                self.watched[who].down.get(&group),
            );
            self.broken(at, Rule::Quorum, text);
        }
    }
}
