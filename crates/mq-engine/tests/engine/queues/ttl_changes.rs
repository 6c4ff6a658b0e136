//! A record keeps the time to live that its queue had when the record was appended.

use super::{PLAIN, Queue};
use crate::shell::Broker;
use mq_model::controller::{ArchiveAction, RestoredPartition};
use mq_model::image::Restore;
use mq_model::queues::{Cause, Operation, Verdict};

#[test]
fn a_ttl_that_is_added_lowered_raised_or_removed_applies_only_to_later_records() {
    for (old, new, survivor) in
        [("-1", "3000", 1), ("60000", "3000", 1), ("3000", "60000", 2), ("3000", "-1", 2)]
    {
        for restarts in [false, true] {
            let mut queue = Queue::with(&[("ttl.ms", old)]);
            queue.send(&[PLAIN; 2]);
            queue.configure(&[("ttl.ms", new)]);
            queue.send(&[PLAIN]);
            queue.delete_before(1);
            if restarts {
                queue = queue.restarted();
            }

            queue.broker.pass(4_000);
            assert_eq!(queue.pull_all(), [survivor], "from {old} to {new}");
            assert_eq!(queue.dead(), [(3 - survivor, Cause::Expired)]);
        }
    }
}

#[test]
fn neither_many_changes_nor_a_seek_shorten_the_life_of_a_record() {
    let mut queue = Queue::with(&[]);
    for ttl_ms in 1..70 {
        queue.send(&[PLAIN]);
        queue.configure(&[("ttl.ms", &ttl_ms.to_string())]);
    }
    queue.call(Operation::Restart(0)).unwrap();
    queue.broker.pass(500);
    assert_eq!(queue.pull_all(), [0, 1, 2, 3, 4, 5, 6], "the oldest periods have become one");
}

#[test]
fn lower_limits_on_attempts_and_on_a_refusing_length_discard_nothing() {
    let mut queue = Queue::with(&[("backoff.ms", "0")]);
    queue.send(&[PLAIN; 2]);
    let tokens = queue.pull(2);
    queue.ack(Verdict::Release, &tokens);
    queue.configure(&[("attempts.max", "1"), ("length.max", "1"), ("overflow", "refuse")]);
    queue.broker.pass(500);
    assert_eq!([queue.pull_all(), queue.pull_all()], [[0], [1]]);
}

/// A queue on a restored topic, in which the first record to be sent counts as restored.
fn restored_queue(configs: &[(&str, &str)]) -> Queue {
    let saved = Queue::with(&[]).broker.image.clone();
    let restore = Restore {
        token: 1,
        archive_id: "other".to_owned(),
        topic: "a".to_owned(),
        new_name: "a".to_owned(),
        ..Restore::default()
    };
    let partitions = [RestoredPartition { stored_below: 0, end_offset: 1 }];

    let mut broker = Broker::founded(1);
    for action in [
        ArchiveAction::BeginRestore(restore.clone()),
        ArchiveAction::AddTopic(restore.closed_topic(saved.topic("a").expect("it was created"), &partitions)),
        ArchiveAction::FinishRestore(restore.finish(&saved)),
    ] {
        broker.control(action.into()).expect("the restore is valid");
        broker.pass(1_000);
    }

    let mut queue = Queue { broker, id: 0 };
    queue.configure(configs);
    queue
}

#[test]
fn a_longer_ttl_saves_restored_records_and_no_others() {
    const TWO_DAYS_MS: u32 = 48 * 3_600_000;
    for (new, survivors) in [("-1", vec![0]), ("999999999", vec![0]), ("1000", vec![])] {
        let mut queue = restored_queue(&[("ttl.ms", "3000")]);
        queue.send(&[PLAIN; 2]);
        queue.configure(&[("ttl.ms", new)]);

        queue.broker.now.monotonic_ms += u64::from(TWO_DAYS_MS);
        queue.broker.now.wall_ms += i64::from(TWO_DAYS_MS);
        queue.broker.pass(3_000);
        assert_eq!(queue.pull_all(), survivors, "with ttl.ms={new}");
    }
}
