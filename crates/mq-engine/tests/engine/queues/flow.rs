//! Pauses, rates, and the limits and the fairness of keys. The simulator has several partitions and leaders.

use super::{DELIVER_AT_HEADER, PLAIN, Queue};
use mq_model::config::QueueConfig;
use mq_model::queues::{Borrow, Cause, Loan, Operation, Prefetch, Pull, Role, Token, Verdict};
use mq_types::batch::NewRecord;
use std::collections::{BTreeMap, BTreeSet};

impl Queue {
    fn send_keyed(&mut self, key: &str, count: usize) {
        self.send(&vec![NewRecord { key: Some(key.as_bytes()), ..PLAIN }; count]);
    }

    /// Carries the leader's request for permits to the lender, and its loan back after this time.
    pub(super) fn carry_loan(&mut self, delay_ms: u64) -> Loan {
        self.broker.settle();
        let borrowing = self.broker.borrowings.pop().expect("the leader asks for permits");
        let loan =
            self.call(Operation::Borrow(borrowing.request)).and_then(Loan::try_from).expect("it leads");
        self.broker.pass(delay_ms);
        self.call(Operation::Lend(loan)).expect("it leads");
        loan
    }

    /// Takes all permits that the lender has, as another partition with this round trip would.
    fn borrow_all(&mut self, round_trip_ms: u64) -> u64 {
        let borrow = Borrow { wanted_count: u64::MAX, round_trip_ms, ..Borrow::default() };
        self.call(Operation::Borrow(borrow)).and_then(Loan::try_from).expect("it leads").count
    }
}

#[test]
fn a_paused_queue_delivers_nothing_takes_acks_and_applies_its_limits() {
    let mut queue = Queue::with(&[("length.max", "2")]);
    queue.send(&[PLAIN]);
    let running = queue.pull(1);
    queue.configure(&[("paused", "true")]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.wait(&mut holder, Role::Subscriber);
    queue.send(&[PLAIN; 3]);
    assert_eq!(queue.ack(Verdict::Accept, &running), 0);
    assert_eq!(queue.got(&mut holder, pull), None);
    assert_eq!(queue.dead(), [(1, Cause::Overflow)]);
    assert!(queue.summary().obstacle.starts_with("as configured, the queue is paused"));

    let until_ms = (queue.broker.now.wall_ms + 1_000).to_string();
    queue.configure(&[("paused", "false"), ("paused.until.ms", &until_ms)]);
    queue.broker.pass(900);
    assert_eq!(queue.got(&mut holder, pull), None);
    queue.broker.pass(200);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![2, 3]));
}

#[test]
fn a_rate_delivers_what_is_lent_and_counts_retries() {
    let mut queue = Queue::with(&[("rate.max", "1/1m"), ("rate.burst", "2")]);
    queue.send(&[PLAIN; 5]);
    let pull = queue.ask(Operation::Pull(Pull { records_max: 9, bytes_max: u64::MAX, ..Pull::default() }));
    assert_eq!(queue.carry_loan(0).count, 2);
    let pulled = queue.pulled(pull).unwrap();
    assert_eq!((pulled.deliveries.len(), pulled.is_metered), (2, true));

    queue.ack(Verdict::Return, &[pulled.deliveries[0].token]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.wait(&mut holder, Role::Subscriber);
    assert_eq!(queue.carry_loan(0).count, 0);
    assert_eq!(queue.got(&mut holder, pull), None);
    assert_eq!(queue.summary().obstacle, "as configured, the queue delivers no faster than rate.max=1/1m");
}

#[test]
fn a_late_loan_is_not_used_and_later_ones_last_longer() {
    let mut queue = Queue::with(&[("rate.max", "50/1s")]);
    queue.send(&[PLAIN]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.wait(&mut holder, Role::Subscriber);
    for _ in 0..2 {
        assert_eq!(queue.carry_loan(100).count, 1);
        assert_eq!(queue.got(&mut holder, pull), None);
    }
    assert_eq!(queue.carry_loan(100).count, 1);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![0]));
}

#[test]
fn a_permit_that_expired_is_lent_again_but_not_one_that_was_used() {
    let mut queue = Queue::with(&[("rate.max", "1/1h")]);
    queue.send(&[PLAIN; 2]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.wait(&mut holder, Role::Subscriber);
    assert_eq!(queue.carry_loan(1_300).count, 1);
    assert_eq!(queue.got(&mut holder, pull), None);
    assert_eq!(queue.carry_loan(0).count, 1);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![0]));

    let pull = queue.wait(&mut holder, Role::Subscriber);
    assert_eq!(queue.carry_loan(0).count, 0);
    assert_eq!(queue.got(&mut holder, pull), None);
}

#[test]
fn the_full_rate_returns_a_period_after_a_slow_loan_or_a_long_period() {
    let lent_counts = [("1/31d", 0), ("50/1s", 500)].map(|(first_rate, round_trip_ms)| {
        let mut queue = Queue::with(&[("rate.max", first_rate), ("rate.burst", "1000")]);
        queue.borrow_all(round_trip_ms);
        queue.configure(&[("rate.max", "50/1s")]);
        queue.broker.pass(2_100);
        queue.borrow_all(0);

        queue.broker.pass(1_000);
        queue.borrow_all(0)
    });
    assert!(lent_counts.iter().all(|count| (45..=50).contains(count)), "{lent_counts:?}");
}

#[test]
fn a_fair_queue_does_not_count_the_records_of_closed_keys_as_available() {
    for limit in [("key.locks.max", "1"), ("key.rate.max", "1/1m")] {
        let mut queue = Queue::with(&[("key.fair", "true"), limit]);
        ["a", "b", "c"].into_iter().for_each(|key| queue.send_keyed(key, 2));
        assert_eq!(queue.pull(2).len(), 2);

        let watch = queue.ask(Operation::Pull(Pull { wait_ms: 1_000, ..Pull::default() }));
        assert_eq!(queue.pulled(watch).unwrap().available_count, 1, "{limit:?}");
    }
}

#[test]
fn a_key_at_its_limit_of_locks_blocks_no_other_also_under_a_new_leader() {
    let mut queue = Queue::with_short_lookahead(&[("key.locks.max", "2")]);
    queue.send_keyed("large", 1_000);
    queue.send_keyed("small", 3);
    queue.send(&[PLAIN]);
    let running = Vec::from_iter((0..4).flat_map(|_| queue.pull_kept(None, 1)));
    assert_eq!(Vec::from_iter(running.iter().map(|token| token.offset)), [0, 1, 1_000, 1_001]);
    assert_eq!(queue.pull_kept(None, 1)[0].offset, 1_003);

    queue.broker.pass(200);
    let mut queue = queue.restarted();
    assert_eq!(queue.pull_all(), []);
    queue.ack(Verdict::Accept, &running[1..3]);
    assert_eq!(BTreeSet::from_iter([queue.pull_all(), queue.pull_all()].concat()), [2, 1_002].into());
}

#[test]
fn a_delayed_record_holds_up_nothing_without_key_order() {
    let mut queue = Queue::with(&[("key.locks.max", "1")]);
    let due_ms = (queue.broker.now.wall_ms + 60_000).to_string();
    queue.send(&[NewRecord {
        key: Some(b"a"),
        headers: &[(DELIVER_AT_HEADER, Some(due_ms.as_bytes()))],
        ..PLAIN
    }]);
    queue.send_keyed("a", 2);
    assert_eq!(queue.pull_all(), [1]);
}

#[test]
fn the_rest_of_a_key_survives_in_the_log_and_in_a_snapshot_and_is_then_forgotten() {
    for (has_snapshot, key_order) in [(false, "false"), (true, "false"), (true, "true")] {
        let mut queue = Queue::with(&[("key.rate.max", "1/30s"), ("key.order", key_order)]);
        queue.send_keyed("a", 2);
        let first = queue.pull(9);
        assert_eq!(first.len(), 1);
        queue.ack(Verdict::Accept, &first);
        if has_snapshot {
            queue.delete_before(1);
        }

        let mut queue = queue.restarted();
        queue.send_keyed("b", 1);
        let other = queue.pull(9);
        assert_eq!(Vec::from_iter(other.iter().map(|token| token.offset)), [2]);
        queue.ack(Verdict::Accept, &other);
        queue.broker.pass(28_000);
        assert_eq!(queue.pull_all(), []);
        queue.broker.pass(700);
        let second = queue.pull(9);
        assert_eq!(second[0].offset, 1);
        queue.ack(Verdict::Accept, &second);

        let size_bytes =
            |queue: &Queue| queue.broker.shards[0].engine.queue_state(super::QUORUM).unwrap().size_bytes();
        let resting_bytes = size_bytes(&queue);
        queue.broker.pass(55_000);
        assert!(size_bytes(&queue) < resting_bytes);
    }
}

#[test]
fn the_key_with_the_fewest_running_jobs_comes_first_however_long_the_backlog_is() {
    let mut queue = Queue::with_short_lookahead(&[("key.fair", "true")]);
    queue.send_keyed("large", 2_000);
    assert_eq!(queue.pull(3).len(), 3);
    queue.send_keyed("small", 5);
    queue.send(&[PLAIN]);
    let next = BTreeSet::from_iter(queue.pull(4).iter().map(|token| token.offset));
    assert_eq!(next, [2_000, 2_001, 2_002, 2_005].into());
}

#[test]
fn a_new_key_need_not_wait_for_a_round_of_more_keys_than_the_window_has() {
    let mut queue = Queue::with_short_lookahead(&[("key.fair", "true")]);
    let keys = Vec::from_iter((0..2_000).map(|number| format!("k{}", number % 1_000)));
    queue.send(&Vec::from_iter(keys.iter().map(|key| NewRecord { key: Some(key.as_bytes()), ..PLAIN })));
    let first = queue.pull(40);
    queue.ack(Verdict::Accept, &first);

    queue.send_keyed("new", 1);
    assert!(queue.pull(2).iter().any(|token| token.offset == 2_000));
}

#[test]
fn random_work_finishes_every_job_within_the_limits_of_its_key() {
    let modes: [&[(&str, &str)]; 4] = [
        &[("key.locks.max", "3")],
        &[("key.locks.max", "3"), ("key.fair", "true")],
        &[("key.locks.max", "3"), ("key.fair", "true"), ("length.max", "9000"), ("key.rate.max", "200/1s")],
        &[("key.locks.max", "3"), ("key.rate.max", "200/1s")],
    ];
    for (configs, keys_count) in modes.into_iter().flat_map(|configs| [(configs, 3), (configs, 400)]) {
        let mut queue = Queue::with_short_lookahead(
            &[configs, &[("backoff.ms", "100"), ("attempts.max", "-1")]].concat(),
        );
        let mut state: u64 = keys_count;
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        let mut keys = Vec::new();
        let mut running: Vec<Token> = Vec::new();
        let mut done = BTreeSet::new();
        for _ in 0..2_000 {
            if keys.len() < 900 {
                let new = Vec::from_iter((0..150).map(|_| (below(keys_count) * below(2)).to_string()));
                queue.send(&Vec::from_iter(
                    new.iter().map(|key| NewRecord { key: Some(key.as_bytes()), ..PLAIN }),
                ));
                keys.extend(new);
            } else if done.len() == keys.len() {
                break;
            }

            running.extend(queue.pull(1 + below(30) as u32));
            let mut counts = BTreeMap::new();
            running.iter().for_each(|token| *counts.entry(&keys[token.offset as usize]).or_insert(0) += 1);
            assert!(counts.values().all(|count| *count <= 3), "{configs:?}: {counts:?}");

            let accepted = Vec::from_iter(running.extract_if(.., |_| below(5) > 0));
            assert!(accepted.iter().all(|token| done.insert(token.offset)));
            queue.ack(Verdict::Accept, &accepted);
            queue.ack(Verdict::Release, &Vec::from_iter(running.extract_if(.., |_| below(3) == 0)));
            queue.broker.pass(100 * below(4).saturating_sub(2));
        }
        assert_eq!(done.len(), keys.len(), "{configs:?} with {keys_count} keys");
    }
}

#[test]
fn combinations_that_cannot_work_are_refused() {
    let check = |pairs: &[(&str, &str)]| {
        let configs = pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        QueueConfig::check(&configs).and(QueueConfig::check_honoured(&configs, &configs))
    };
    let fair = ("key.fair", "true");
    let locks = ("key.locks.max", "2");
    let rate = ("key.rate.max", "1/1s");
    for of_keys in [fair, locks, rate] {
        assert!(check(&[of_keys, ("priority.max", "3")]).is_err());
        assert_eq!(check(&[of_keys, ("key.order", "true")]).is_ok(), of_keys == rate);
    }
    assert!(check(&[("key.locks.max", "0")]).is_err());
    assert!(check(&[("rate.burst", "5")]).is_err());
    assert_eq!(
        check(&[fair, locks, rate, ("rate.max", "5/m"), ("rate.burst", "5"), ("filter", "a = 1")]),
        Ok(())
    );
}

#[test]
fn a_caller_that_was_woken_gets_the_record_although_others_wait_to_be_woken() {
    for configs in [&[][..], &[("rate.max", "1/1m")]] {
        let mut queue = Queue::with(configs);
        let watch = Pull {
            wait_ms: 1_000,
            prefetch: Some(Prefetch { records: 1, ..Prefetch::default() }),
            ..Pull::default()
        };
        let watches = [(); 9].map(|()| queue.ask(Operation::Pull(watch.clone())));
        queue.send(&[PLAIN]);
        if !configs.is_empty() {
            assert_eq!(queue.carry_loan(0).count, 1);
        }
        assert!(queue.pulled(watches[0]).unwrap().has_more);

        let take =
            queue.ask(Operation::Pull(Pull { records_max: 1, bytes_max: u64::MAX, ..Pull::default() }));
        assert_eq!(queue.pulled(take).unwrap().deliveries.len(), 1);
    }
}
