//! The records that retention and `cleanup.policy=acked` keep for queues and groups.

use super::{PLAIN, QUORUM, Queue, batch};
use crate::disk::Disk;
use crate::shell::{self, Broker};
use mq_model::api::Request;
use mq_model::controller::{self, QueueAction};
use mq_model::queues::{DELIVER_AT_HEADER, Offsets, Operation, Peek, Recall, Reply, Selection, Verdict};
use mq_types::batch::NewRecord;
use mq_types::{Level, Levels, Offset};

/// The built-in retention of these tests. A longer jump of the clock would pause retention.
const PERIOD_MS: i64 = 3_600_000;
/// Two such records fill a segment.
const LARGE: NewRecord<'_> = NewRecord { value: Some(&[0; 30_000]), ..PLAIN };

impl Queue {
    fn with_short_retention(level: Level, of_topic: &[(&str, &str)], configs: &[(&str, &str)]) -> Queue {
        let mut options = shell::options(1, 1);
        options.new_cluster_level = level;
        options.retention_ms_default = PERIOD_MS;
        let mut broker = Broker::start(options, vec![Disk::default()]);
        broker.settle();

        let of_topic = Vec::from_iter(of_topic.iter().copied().chain([("segment.bytes", "65536")]));
        assert_eq!(broker.create_topic("a", 1, &of_topic), [QUORUM]);
        let mut queue = Queue { broker, id: 0 };
        queue.configure(configs);
        queue
    }

    /// Lets the retention period pass, and then a few passes of retention.
    fn age(&mut self) {
        self.broker.now.wall_ms += PERIOD_MS + 1;
        self.broker.now.monotonic_ms += PERIOD_MS as u64 + 1;
        self.broker.pass(3_300);
    }

    /// Appends records, and accepts all that are ready.
    fn work(&mut self, count: usize) {
        (0..count).for_each(|_| self.send(&[LARGE]));
        let tokens = self.pull(1_000);
        assert_eq!(self.ack(Verdict::Accept, &tokens), 0);
    }

    fn add_dead_letter(&mut self) {
        self.send(&[PLAIN]);
        let tokens = self.pull(1);
        assert_eq!(self.ack(Verdict::Reject, &tokens), 0);
    }

    /// Does what the shell does with records that pin the log. Returns their offsets.
    fn carry_forward(&mut self) -> Vec<u64> {
        let peek = Peek { from: 0, items_max: 1_000, selection: Selection::Pinning.into() };
        let Ok(Reply::Peeked(peeked)) = self.call(Operation::Peek(peek)) else { panic!("it leads") };
        let originals = Vec::from_iter(peeked.items.iter().map(|item| item.offset));
        if !originals.is_empty() {
            let batch = batch(&vec![PLAIN; originals.len()]);
            self.broker
                .call(Request::Copy { quorum: QUORUM, originals: originals.clone(), batch })
                .expect("it leads");
        }
        self.broker.pass(2_200);
        originals
    }

    fn log_start(&self) -> u64 {
        self.broker.views[&QUORUM].log_start.0
    }

    fn add_coordinators(&mut self) {
        self.broker.control(controller::Request::CreateCoordinators).expect("there is a broker");
        self.broker.pass(1_000);
    }

    fn clean_up(&mut self, settled_until: u64, unread_from: Option<u64>) {
        let settled_until = Offset(settled_until);
        let unread_from = unread_from.map(Offset);
        self.broker.call(Request::CleanUp { quorum: QUORUM, settled_until, unread_from }).expect("it leads");
        self.broker.settle();
    }
}

fn newest(of_topic: &[(&str, &str)], configs: &[(&str, &str)]) -> Queue {
    Queue::with_short_retention(Levels::SUPPORTED.newest, of_topic, configs)
}

#[test]
fn the_built_in_retention_spares_waiting_delayed_and_dead_records_at_every_level_and_policy() {
    for level in [Level::FIFTEENTH, Levels::SUPPORTED.newest] {
        for policy in ["delete", "acked,delete"] {
            let mut queue = Queue::with_short_retention(level, &[("cleanup.policy", policy)], &[]);
            queue.add_dead_letter();
            queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 10 * PERIOD_MS);
            queue.send(&[PLAIN]);

            queue.age();
            queue = queue.restarted();
            queue.age();
            assert_eq!(queue.counts(), [1, 0, 1, 1], "{policy} at level {level}");
            assert_eq!(queue.log_start(), 0);
        }
    }
}

#[test]
fn a_limit_that_was_set_and_a_queue_that_keeps_nothing_let_unsettled_records_go() {
    let period_ms = PERIOD_MS.to_string();
    for mut queue in
        [newest(&[("retention.ms", &period_ms)], &[]), newest(&[], &[("keep.unsettled", "false")])]
    {
        queue.send(&[PLAIN]);
        queue.age();
        assert_eq!(queue.log_start(), 1);
        assert_eq!(queue.summary().trimmed_count, 1);
    }

    let mut queue = newest(&[("retention.bytes", "100000")], &[]);
    (0..12).for_each(|_| queue.send(&[LARGE]));
    queue.broker.pass(1_100);
    assert!(queue.summary().trimmed_count > 0);
}

#[test]
fn expired_records_go_once_they_are_settled_or_their_queue_is_deleted() {
    let mut queue = newest(&[], &[]);
    queue.work(4);
    (0..4).for_each(|_| queue.send(&[LARGE]));
    queue.age();
    assert!((1..=4).contains(&queue.log_start()), "{}", queue.log_start());
    assert_eq!(queue.carry_forward(), [0; 0], "copies of a backlog would free nothing");

    queue.alter(QueueAction::Delete(queue.id));
    queue.age();
    assert_eq!(queue.log_start(), 8);
}

#[test]
fn one_dead_letter_does_not_pin_ten_periods_of_traffic() {
    let mut queue = newest(&[], &[]);
    queue.add_dead_letter();
    for period in 0..10 {
        queue.work(8);
        let period_bytes = queue.broker.views[&QUORUM].size_bytes;
        assert!(period_bytes < 9 * 30_000, "{period_bytes} bytes in period {period}");

        queue.age();
        assert_eq!(queue.carry_forward(), [0]);
        assert_eq!(queue.log_start() + 1, queue.broker.views[&QUORUM].high_watermark.0);
    }

    // Without traffic, the copy pins only itself, and stays where it is.
    queue.age();
    assert_eq!(queue.carry_forward(), [0; 0]);
    assert_eq!(queue.call(Operation::Redrive(Offsets::default())), Ok(Reply::Changed(1)));
    assert_eq!(queue.pull_all(), [0]);
}

#[test]
fn nothing_is_carried_forward_while_readers_would_see_the_copy() {
    let mut queue = Queue::with_short_retention(Level::FIFTEENTH, &[], &[]);
    queue.add_dead_letter();
    queue.work(8);
    queue.age();
    assert_eq!(queue.carry_forward(), [0; 0]);
    assert_eq!(queue.counts(), [0, 0, 0, 1]);
}

#[test]
fn a_new_queue_does_not_get_what_was_carried_forward_for_another() {
    let mut queue = newest(&[], &[]);
    queue.add_dead_letter();
    queue.work(8);
    queue.age();
    assert_eq!(queue.carry_forward(), [0]);
    queue.send(&[PLAIN]);

    queue.alter(QueueAction::Delete(queue.id));
    queue.configure(&[]);
    assert_eq!(queue.pull_all(), [10]);
}

#[test]
fn a_reminder_can_be_recalled_after_it_was_carried_forward() {
    let mut queue = newest(&[], &[]);
    let due_ms = queue.broker.now.wall_ms + 10 * PERIOD_MS;
    queue.send_with(DELIVER_AT_HEADER, due_ms);
    queue.work(8);
    queue.age();
    assert_eq!(queue.carry_forward(), [0]);

    let recall = Operation::Recall(Recall { offset: 0, due_ms });
    assert_eq!(queue.call(recall.clone()), Ok(Reply::Changed(1)));
    assert_eq!(queue.counts(), [0; 4]);
    assert_eq!(queue.call(recall), Ok(Reply::Changed(0)));
}

#[test]
fn acked_cleanup_waits_for_groups_until_the_records_are_too_old() {
    let mut queue = newest(&[("cleanup.policy", "acked")], &[]);
    queue.add_coordinators();
    queue.work(8);
    queue.broker.pass(1_100);
    assert_eq!(queue.log_start(), 0);
    assert_eq!(queue.broker.waiting_cleanups.last(), Some(&Offset(8)));

    queue.clean_up(8, Some(0));
    assert_eq!(queue.log_start(), 0);
    queue.clean_up(8, Some(5));
    assert!((1..=5).contains(&queue.log_start()), "{}", queue.log_start());

    queue.age();
    assert_eq!(queue.log_start(), 8, "no coordinator has to answer for records that are too old");
}

#[test]
fn a_late_answer_of_the_coordinators_deletes_nothing_that_was_settled_or_needed_since() {
    let mut queue = newest(&[("cleanup.policy", "acked")], &[]);
    queue.add_coordinators();
    queue.work(16);
    queue.clean_up(8, None);
    let log_start = queue.log_start();
    assert!((1..=8).contains(&log_start), "{log_start}");

    assert_eq!(queue.call(Operation::Restart(log_start)), Ok(Reply::Changed(0)));
    queue.clean_up(16, None);
    assert_eq!(queue.log_start(), log_start);
}
