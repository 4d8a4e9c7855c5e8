use std::collections::VecDeque;

use super::*;

const SYNC: u64 = 2_000;
const WRITE_BYTES: usize = 100;

/// A link that has measured its master.
fn link(distance: u64) -> Batches {
    let mut batches = Batches::new(true, distance);
    batches.handle_setting(true);
    batches.sync = Some(SYNC);
    batches
}

fn send(batches: &mut Batches, now: u64, sessions: &[u64], end: u64) -> bool {
    let mut writes = Writes::default();
    sessions.iter().for_each(|it| writes.add(*it, end));
    batches.handle_drained();
    batches.handle_sent(now, writes, sessions.len() * WRITE_BYTES)
}

/// Clients that each write, wait for the reply, and pause. The master syncs after each record.
struct World {
    collects: bool,
    clients: u64,
    distance: u64,
    /// The pause of a client, by the number of writes so far.
    pause: fn(u64) -> u64,
}

impl World {
    fn nearby(clients: u64, pause: fn(u64) -> u64) -> Self {
        Self {
            collects: true,
            clients,
            distance: 100,
            pause,
        }
    }

    /// Returns the mean wait of a write in the second of two seconds.
    fn mean_wait(&self) -> u64 {
        let mut batches = Batches::new(true, self.distance);
        batches.handle_setting(true);
        let mut next = Vec::from_iter((0..self.clients).map(|it| Some(it * 370)));
        let (mut queue, mut flight) = (Vec::new(), VecDeque::<(u64, u64, Vec<(u64, u64)>)>::new());
        let (mut end, mut busy_until, mut waited, mut answered) = (0, 0, 0, 0);
        for now in (0..2_000_000).step_by(10) {
            if now == 1_000_000 {
                (waited, answered) = (0, 0);
            }
            while let Some((_, end, writes)) = flight.pop_front_if(|it| it.0 <= now) {
                batches.handle_replies(now, end + 1);
                for (client, since) in writes {
                    (waited, answered) = (waited + now - since, answered + 1);
                    next[client as usize] = Some(now + (self.pause)(answered));
                }
            }
            for (client, due) in (0..).zip(&mut next) {
                if due.take_if(|due| *due <= now).is_some() {
                    batches.handle_request(client, true);
                    queue.push((client, now));
                }
            }
            let bytes = queue.len() * WRITE_BYTES;
            if bytes > 0 && (!self.collects || batches.plan(now, bytes) == Plan::SendAll) {
                end += bytes as u64;
                send(
                    &mut batches,
                    now,
                    &Vec::from_iter(queue.iter().map(|it| it.0)),
                    end,
                );
                busy_until = busy_until.max(now + self.distance / 2) + SYNC;
                let reply_at = busy_until + self.distance / 2;
                flight.push_back((reply_at, end, std::mem::take(&mut queue)));
            }
        }
        waited / answered
    }

    /// Returns the mean waits with and without collecting.
    fn compare(self) -> (u64, u64) {
        let at_once = Self {
            collects: false,
            ..self
        };
        (self.mean_wait(), at_once.mean_wait())
    }
}

fn scattered(number: u64, max: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(24) % max
}

#[test]
fn clients_that_return_soon_share_every_sync() {
    let (collected, at_once) = World::nearby(20, |it| 100 + scattered(it, 500)).compare();
    assert!(collected < SYNC * 5 / 4, "{collected}");
    assert!(at_once > 10 * SYNC, "{at_once}");
}

#[test]
fn one_client_never_waits() {
    for pause in [|_| 10, |it| scattered(it, 3 * SYNC)] {
        let (collected, at_once) = World::nearby(1, pause).compare();
        assert_eq!(collected, at_once);
    }
}

#[test]
fn clients_that_return_late_are_not_awaited_for_long() {
    // Without any linger, a write waits for half of the sync in progress, and for its own.
    let wait = World::nearby(20, |it| scattered(it, 20 * SYNC)).mean_wait();
    assert!(wait < (SYNC + 100) * 31 / 20, "{wait}");
    let (collected, at_once) = World::nearby(2, |it| scattered(it, 10 * SYNC)).compare();
    assert!(collected <= at_once + SYNC / 50, "{collected} {at_once}");
}

#[test]
fn a_distant_master_gets_a_batch_for_each_sync_instead_of_each_round_trip() {
    let far = |clients| World {
        distance: 20_000,
        ..World::nearby(clients, |it| scattered(it, 5_000))
    };
    let (collected, at_once) = far(3).compare();
    assert!(collected <= at_once + 10, "{collected} {at_once}");
    let (collected, at_once) = far(40).compare();
    assert!(collected < 20_000 + 2 * SYNC, "{collected}");
    assert!(at_once > 2 * collected, "{at_once}");
}

#[test]
fn full_records_do_not_wait() {
    let mut batches = link(100);
    send(&mut batches, 0, &[1], 100);
    assert_eq!(batches.plan(10, RECORD_BYTES - 1), Plan::AwaitReply);
    assert_eq!(
        batches.plan(10, 3 * RECORD_BYTES - 1),
        Plan::Send(2 * RECORD_BYTES)
    );
    batches.handle_replies(SYNC, 100);
    assert_eq!(batches.plan(SYNC, 1), Plan::AwaitReply, "only the mark");
    batches.handle_replies(SYNC, 101);
    batches.handle_request(2, true);
    assert_eq!(batches.plan(SYNC, RECORD_BYTES), Plan::SendAll);
}

#[test]
fn reads_alone_await_no_other_client_and_a_slow_command_lengthens_no_wait() {
    let mut batches = link(100);
    send(&mut batches, 0, &[1, 2, 4], 100);
    let now = 5_000_000;
    batches.handle_replies(now, u64::MAX);
    batches.handle_request(3, false);
    assert_eq!(batches.plan(now, 100), Plan::SendAll);
    batches.handle_request(1, true);
    assert_eq!(
        batches.plan(now, 200),
        Plan::WaitUntil(now + SYNC * 9 / 8 * 3 / 4 + 1)
    );
    batches.handle_request(2, false);
    assert_ne!(batches.plan(now, 250), Plan::SendAll);
    batches.handle_request(4, true);
    assert_eq!(batches.plan(now, 300), Plan::SendAll);
}

#[test]
fn a_master_is_asked_only_when_its_answer_matters_and_a_change_is_noticed() {
    let mut batches = Batches::new(true, 100);
    assert!(!send(&mut batches, 0, &[1], 100));
    assert!(send(&mut batches, 10, &[1], 200), "it overlaps");
    assert!(!send(&mut batches, 20, &[1], 300) && !batches.collects());
    batches.handle_setting(true);
    batches.handle_replies(SYNC, u64::MAX);
    assert!(batches.collects() && send(&mut batches, 2 * ASK_PAUSE, &[1], 400));
    batches.handle_setting(false);
    assert!(!batches.collects() && batches.sync().is_none());
    batches.handle_refusal(2 * ASK_PAUSE);
    assert!(batches.collects() && !send(&mut batches, 9 * ASK_PAUSE, &[1], 500));

    let mut plain = Batches::new(false, 100);
    assert!(!send(&mut plain, 0, &[1; 200], 100) && !send(&mut plain, 10, &[2], 200));
    assert!(send(&mut plain, 20, &[2; 200], 300), "it could use company");
    plain.handle_setting(true);
    assert!(!plain.collects());
}
