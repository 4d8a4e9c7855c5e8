use std::time::Duration;

use proptest::prelude::*;

use super::Outcome::{Deliver, Resend, Unknown};
use super::*;
use crate::in_sync::marks::{Form, Sample};
use crate::time::Time;

/// One link. Each letter takes one byte of it, and one of the replication stream.
///
/// `w` is a write, and `m` a mark. `b` is a mark that a script of 5 s refuses, and `f` one in a
/// form that is forbidden.
#[derive(Clone, Debug)]
struct History {
    sent: String,
    /// How many letters have replies, and how many have reached the member.
    answered: usize,
    replicated: usize,
    /// These reach the member in a snapshot, or while its subscription is broken.
    hidden: Range<usize>,
    is_snapshot: bool,
    /// The letters after which the member is sampled.
    sampled: u32,
}

fn sample(role: &str, ids: [&str; 2], offset: usize, from: usize) -> Sample {
    let ([id, previous], next, first) = (ids, offset + 1, from + 1);
    let info = format!(
        "role:{role} master_replid:{id} master_replid2:{previous} master_repl_offset:{offset} \
         second_repl_offset:{next} repl_backlog_active:1 repl_backlog_first_byte_offset:{first}"
    );
    Sample::parse(&info.replace(' ', "\r\n")).unwrap()
}

fn resolver((marks, witness): &(Marks, Witness), new: &str) -> Option<Resolver> {
    let old = "0/a/old/b@host:1".parse().unwrap();
    Resolver::new(marks, witness, &old, &new.parse().unwrap())
}

impl History {
    fn new(sent: &str, answered: usize, replicated: usize) -> Self {
        Self {
            sent: sent.to_owned(),
            answered,
            replicated,
            hidden: 0..0,
            is_snapshot: true,
            sampled: !0,
        }
    }

    /// The promotion follows a minute after the last letter.
    fn play(&self) -> (Marks, Witness) {
        let (mut marks, mut witness) = (Marks::default(), Witness::default());
        let (mut now, mut offset, mut from) = (Time::ZERO, 0, 0);
        marks.handle_threshold(Duration::from_secs(5));
        witness.handle_sample(now, sample("slave", ["old", ""], 0, 0), &marks);
        for (at, letter) in self.sent.char_indices() {
            if letter != 'w' {
                marks.send(
                    now,
                    at as u64,
                    if letter == 'f' {
                        Form::Plain
                    } else {
                        Form::Shard
                    },
                );
            }
            now += Duration::from_millis(if letter == 'b' { 5000 } else { 1 });
            if at < self.answered {
                marks.handle_reply(at as u64, letter == 'm');
            }
            if at < self.replicated {
                offset += 1;
                match self.hidden.contains(&at) {
                    true if self.is_snapshot => from = offset,
                    true => witness.handle_gap(),
                    false if letter == 'm' => witness.handle_mark(marks.last()),
                    false => {}
                }
            }
            if self.sampled >> at & 1 == 1 {
                witness.handle_sample(now, sample("slave", ["old", ""], offset, from), &marks);
            }
        }
        let promoted = sample("master", ["new", "old"], offset, from);
        witness.handle_sample(now + Duration::from_secs(60), promoted, &marks);
        (marks, witness)
    }

    /// Returns the place and the outcome of each write, newest first.
    fn outcomes(&self) -> Vec<(usize, Outcome)> {
        let evidence = self.play();
        let mut resolver = resolver(&evidence, "0/b/new").unwrap();
        let judge = |(at, _)| {
            let reach = if at < self.answered {
                Reach::Answered
            } else {
                Reach::Lost
            };
            (
                at,
                resolver.write(
                    (0, evidence.0.position(at as u64 + 1)),
                    reach,
                    Some(Risk::Cheap),
                ),
            )
        };
        self.sent.rmatch_indices('w').map(judge).collect()
    }
}

#[test]
fn only_the_batch_in_which_the_stream_ends_is_unknown() {
    let outcomes = |answered| History::new("mwmmwmmwm", answered, 4).outcomes();
    assert_eq!(outcomes(9), [(7, Resend), (4, Unknown), (1, Deliver)]);
    assert_eq!(outcomes(1), [(7, Resend), (4, Unknown), (1, Unknown)]);
    assert_eq!(outcomes(0)[0], (7, Unknown));
}

#[test]
fn another_process_history_or_link_proves_nothing() {
    let mut evidence = History::new("mmwm", 1, 1).play();
    assert!(resolver(&evidence, "0/c/new").is_none());
    assert!(resolver(&evidence, "0/b/newer").is_none());
    let (marks, mut witness) = evidence.clone();
    witness.handle_sample(Time::ZERO, sample("master", ["newer", "new"], 1, 0), &marks);
    assert!(resolver(&(marks, witness), "0/b/newer").is_none());
    let mut later = evidence.0.clone();
    later.end_link(4);
    evidence
        .1
        .handle_mark(later.send(Time::ZERO, 0, Form::Shard));
    assert!(resolver(&evidence, "0/b/new").is_none());
}

#[test]
fn an_absent_write_is_not_resent_if_it_is_overtaken_or_suspect() {
    let mut resolver = resolver(&History::new("mmwm", 1, 1).play(), "0/b/new").unwrap();
    resolver.note_run(7, 5);
    for (session, reach, risk, outcome) in [
        (7, Reach::Answered, Some(Risk::Cheap), Unknown),
        (0, Reach::Hung, Some(Risk::Cheap), Resend),
        (0, Reach::Hung, Some(Risk::Slow), Unknown),
        (0, Reach::Lost, Some(Risk::Slow), Resend),
        (0, Reach::Lost, Some(Risk::Opaque), Unknown),
        (0, Reach::Unreceived, Some(Risk::Opaque), Resend),
        (0, Reach::Unreceived, None, Unknown),
    ] {
        assert_eq!(
            resolver.write((session, 4), reach, risk),
            outcome,
            "{reach:?} {risk:?}"
        );
    }
    assert_eq!(
        [0, 7].map(|it| resolver.read((it, 3), Reach::Answered)),
        [Resend, Unknown]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn no_write_runs_twice_and_no_lost_one_is_acknowledged(
        sent in "(m|m|m|w|w|w|b|f){1,12}",
        [answered, replicated, from, to] in [0..13_usize, 0..13, 0..13, 0..13],
        is_snapshot: bool,
        sampled: u32,
    ) {
        let hidden = from..to;
        let history = History { sent, answered, replicated, hidden, is_snapshot, sampled };
        let evidence = history.play();
        let resolver = resolver(&evidence, "0/b/new").unwrap();
        for (at, outcome) in history.outcomes() {
            prop_assert_ne!(outcome, if at < replicated { Resend } else { Deliver });
            let end = evidence.0.position(at as u64 + 1);
            prop_assert!(at < replicated || !resolver.has(end));
            prop_assert!(at >= replicated || !resolver.is_unexecuted(end, Reach::Hung));
            prop_assert!(outcome != Resend || resolver.is_unexecuted(end, Reach::Hung));
            prop_assert!(!resolver.is_unexecuted(end, Reach::Answered));
        }
    }

    #[test]
    fn any_text_is_parsed_or_refused(text in "((role|master_repl(id|_offset)):-?[0-9]{0,21}\n)*") {
        prop_assert!(Sample::parse(&text).is_none_or(|it| it.backlog_from.is_none()));
    }
}
