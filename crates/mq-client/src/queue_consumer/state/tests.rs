//! What a consumer asks for, renews and gives back, in virtual time.

use mq_proto::v1::{LossCause, WorkLost, WorkReclaim, WorkStarted};

use super::*;

const LOCK: Duration = Duration::from_secs(30);
const HOLD: Duration = Duration::from_secs(30 * 60);
const SECOND: Duration = Duration::from_secs(1);

/// A consumer, and what its broker has heard.
struct Run {
    state: State,
    now: Instant,
    /// For how long the broker locks records.
    lock: Duration,
    token_count: u64,
    limit: Option<i32>,
    acks: Vec<Ack>,
    correlation_id: i64,
}

impl Run {
    fn start() -> Run {
        let state = State::new(QueueOptions { records_max: 8_192, ..QueueOptions::default() });
        let now = Instant::now();
        let mut run =
            Run { state, now, lock: HOLD, token_count: 0, limit: None, acks: Vec::new(), correlation_id: 0 };
        run.open();
        run
    }

    fn open(&mut self) {
        self.limit = Some(self.state.call_opened());
        let started = WorkStarted { queue_lock_ms: milliseconds(LOCK) };
        self.state.receive(Event::Started(started), self.now);
    }

    fn send(&mut self) {
        self.state.send_due(|action| {
            match action {
                Action::Limit(limit) => self.limit = Some(limit.concurrency),
                Action::Ack(ack) => {
                    self.correlation_id = ack.correlation_id;
                    self.acks.extend(ack.acks);
                }
                other => panic!("{other:?}"),
            }
            true
        });
    }

    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.now = until.min(self.now + self.state.tick_interval());
            self.state.tick(self.now);
            self.send();
        }
    }

    fn deliver(&mut self, count: i32) {
        let deliveries = Vec::from_iter((0..count).map(|_| {
            self.token_count += 1;
            Delivery { lock_token: self.token_count.to_string().into(), ..Delivery::default() }
        }));
        let locked = LockedRecords { topic_partition: None, deliveries, lock_ms: milliseconds(self.lock) };
        self.state.receive(Event::Locked(locked), self.now);
    }

    fn answer(&mut self, lost: &[&'static str]) {
        let failure = |token: &&'static str| AckFailure { lock_tokens: vec![(*token).into()], error: None };
        let failures = lost.iter().map(failure).collect();
        self.state
            .receive(Event::Acked(AckResult { correlation_id: self.correlation_id, failures }), self.now);
    }

    /// The tokens of the next batch; none if the application has to wait.
    fn take(&mut self) -> Vec<Bytes> {
        let event = self.state.next_event(self.now);
        self.send();
        match event {
            Some(QueueEvent::Records(locked)) => {
                locked.deliveries.into_iter().map(|it| it.lock_token).collect()
            }
            Some(QueueEvent::Acknowledged(_)) => self.take(),
            None => Vec::new(),
        }
    }

    /// The tokens that were sent with this action since the last call.
    fn sent(&mut self, action: AckAction) -> Vec<Bytes> {
        self.send();
        let acks = self.acks.extract_if(.., |ack| ack.action() == action);
        let mut tokens = Vec::from_iter(acks.flat_map(|ack| ack.lock_tokens));
        tokens.sort();
        tokens.dedup();
        tokens
    }

    /// The sizes of the batches of an application that needs this long for so many records.
    fn batches(&mut self, batch_count: usize, time_for: impl Fn(u32) -> Duration) -> Vec<usize> {
        Vec::from_iter((0..batch_count).map(|_| {
            assert!(self.take().is_empty());
            self.deliver(self.limit.expect("it is sent"));
            let tokens = self.take();
            let count = tokens.len();
            self.pass(time_for(count as u32));
            self.state.acknowledge(ack(AckAction::Accept, tokens), self.now);
            count
        }))
    }
}

#[test]
fn a_fast_application_has_the_whole_prefetch_after_four_round_trips() {
    let batches = Run::start().batches(5, |count| Duration::from_micros(1) * count);
    assert!(batches[0] == 1 && batches[4] == 8_192, "{batches:?}");
}

#[test]
fn a_slow_application_gets_half_a_second_of_work_at_once() {
    assert_eq!(Run::start().batches(4, |count| Duration::from_micros(125_000) * count)[1..], [4, 4, 4]);
    let mut run = Run::start();
    assert_eq!(run.batches(4, |count| 60 * SECOND * count), [1, 2, 2, 2]);
    run.send();
    assert_eq!(run.limit, Some(1), "the prefetch is left to the broker");
}

#[test]
fn an_application_that_needs_long_for_any_batch_gets_large_ones() {
    assert_eq!(Run::start().batches(6, |_| 5 * SECOND), [1, 2, 4, 8, 16, 32]);
}

#[test]
fn an_application_that_collects_records_before_it_acknowledges_is_never_starved() {
    let mut run = Run::start();
    let mut held = Vec::new();
    for _ in 0..5 {
        assert!(run.take().is_empty());
        assert!(run.limit > Some(held.len() as i32));
        run.deliver(1);
        held.extend(run.take());
        run.pass(10 * SECOND);
    }
}

#[test]
fn a_held_record_needs_no_renewal_and_a_dropped_one_expires_early_and_frees_its_room() {
    let mut run = Run::start();
    run.deliver(2);
    let kept = run.take();
    drop(run.take());
    run.pass(LOCK);
    assert_eq!(run.acks, [Ack { delay_ms: Some(30_000), ..ack(AckAction::Renew, ["2".into()]) }]);

    run.acks.clear();
    run.pass(2 * SECOND);
    assert_eq!(run.sent(AckAction::Release), ["2"]);

    run.pass(HOLD);
    assert_eq!(run.acks, [ack(AckAction::Release, kept)]);
    assert_eq!(run.state.taken.count(), 0);
}

#[test]
fn the_time_in_the_prefetch_is_not_deducted_from_the_hold_time() {
    let mut run = Run::start();
    run.deliver(1);
    run.pass(2 * SECOND);
    let held = run.take();
    run.pass(HOLD);
    assert_eq!(run.acks, [Ack { delay_ms: Some(1_202_000), ..ack(AckAction::Renew, held) }]);
}

#[test]
fn a_longer_lock_that_the_application_has_asked_for_is_not_cut_short() {
    let mut run = Run::start();
    run.deliver(1);
    drop(run.take());
    run.state.acknowledge(Ack { delay_ms: Some(600_000), ..ack(AckAction::Renew, ["1".into()]) }, run.now);
    assert_eq!(run.sent(AckAction::Renew), ["1"]);
    run.pass(600 * SECOND);
    assert!(run.acks.is_empty());
}

#[test]
fn the_broker_reclaims_only_what_the_application_has_not_taken() {
    let mut run = Run::start();
    run.deliver(3);
    let _held = run.take();
    run.state.receive(Event::Reclaim(WorkReclaim::default()), run.now);
    assert_eq!(run.sent(AckAction::Return), ["2", "3"]);
    assert_eq!(run.limit, Some(0));
}

#[test]
fn records_that_wait_too_long_go_back_and_no_later_one_overtakes_them() {
    let mut run = Run::start();
    run.deliver(3);
    let _held = run.take();
    run.pass(PATIENCE + SECOND);
    assert_eq!(run.limit, Some(0));
    assert_eq!(run.sent(AckAction::Return), ["2", "3"]);
    assert!(run.take().is_empty());
    run.deliver(1);
    assert!(run.take().is_empty());
    assert_eq!(run.sent(AckAction::Return), ["4"]);
    assert_eq!(run.limit, Some(0));
    run.answer(&[]);
    assert!(run.take().is_empty());
    assert!(run.limit > Some(1));
}

#[test]
fn an_application_that_seldom_asks_and_never_waits_gets_records_in_the_end() {
    let mut run = Run::start();
    assert!((0..5).any(|_| {
        run.deliver(1);
        run.pass(20 * SECOND);
        run.answer(&[]);
        !run.take().is_empty()
    }));
}

#[test]
fn the_application_hears_only_of_its_own_acks_and_gets_no_record_whose_lock_is_lost() {
    let mut run = Run { lock: 3 * SECOND, ..Run::start() };
    run.deliver(3);
    let held = run.take();
    run.pass(run.lock / 2);
    assert_eq!(run.state.acknowledge(ack(AckAction::Accept, held), run.now), 1);
    run.send();
    run.answer(&["1", "2", "1"]);
    let failures = vec![AckFailure { lock_tokens: vec!["1".into()], error: None }];
    assert_eq!(run.state.acks.take_result(), Some(AckResult { correlation_id: 1, failures }));
    assert!(run.take().is_empty());
    assert_eq!(run.sent(AckAction::Return), ["2", "3"]);
}

#[test]
fn a_new_call_gets_no_records_until_the_acks_of_the_last_one_are_answered() {
    let mut run = Run::start();
    run.deliver(1);
    let held = run.take();
    run.state.call_ended();
    run.state.acknowledge(ack(AckAction::Accept, held), run.now);
    assert_eq!(run.state.held_tokens(), ["1"]);
    run.open();
    assert!(run.take().is_empty());
    assert_eq!(run.limit, Some(0));
    run.answer(&[]);
    assert!(run.take().is_empty());
    assert!(run.limit > Some(0));
}

#[test]
fn a_new_call_keeps_what_the_application_holds_and_returns_the_rest() {
    let mut run = Run { lock: LOCK, ..Run::start() };
    run.deliver(3);
    let held = run.take();
    run.state.call_ended();
    assert_eq!(run.state.held_tokens(), held);

    run.open();
    run.pass(LOCK / 2);
    assert_eq!(run.sent(AckAction::Return), ["2", "3"]);
    assert_eq!(run.sent(AckAction::Renew), held);

    run.answer(&["1"]);
    assert_eq!(run.sent(AckAction::Return), held, "a lost lock takes up room until it is answered");
    run.answer(&["1"]);
    assert!(!run.state.has_unfinished_work());
}

#[test]
fn a_lost_record_is_signalled_and_not_renewed_and_one_that_was_prefetched_is_returned() {
    let mut run = Run { lock: LOCK, ..Run::start() };
    run.deliver(2);
    let held = run.take();
    let lost = WorkLost { lock_tokens: vec!["1".into(), "2".into()], cause: LossCause::Cancelled.into() };
    run.state.receive(Event::Lost(lost), run.now);

    assert_eq!(run.state.signal(&held[0]).cause(), Some(SignalCause::Cancelled));
    assert!(run.take().is_empty());
    assert_eq!(run.sent(AckAction::Return), ["2"]);
    run.pass(LOCK / 2);
    assert_eq!(run.acks, []);
}

#[test]
fn a_worker_gets_no_more_than_its_room_and_asks_for_nothing_while_its_handlers_hang() {
    let mut run = Run::start();
    run.state.set_room(2);
    run.deliver(3);
    let held = run.take();
    assert_eq!((held.len(), run.limit), (2, Some(2)));
    assert!(run.take().is_empty());

    run.pass(HOLD + SECOND);
    run.answer(&[]);
    assert!(run.take().is_empty());
    assert_eq!(run.limit, Some(0));
    run.state.set_room(1);
    assert!(run.take().is_empty());
    assert_eq!(run.limit, Some(1));
}

#[test]
fn results_share_messages_of_limited_size_and_are_sent_again_on_the_next_call() {
    let mut acks = Acks::default();
    for number in 0..20 {
        let result = Some(vec![0; 64 << 10].into());
        acks.add(Author::Application, Ack { result, ..ack(AckAction::Accept, [number.to_string().into()]) });
    }
    acks.add(Author::Application, ack(AckAction::Accept, ["plain".into()]));

    for _ in 0..2 {
        let mut messages = Vec::new();
        acks.send(|message| {
            let results_count = message.acks.iter().filter(|ack| ack.result.is_some()).count();
            messages.push((message.correlation_id, results_count));
            true
        });
        assert_eq!(messages, [(16, 16), (20, 4), (21, 0)]);
        acks.call_ended();
    }
}
