//! A purge that arrives before the leader has read the records that are surplus or have expired.

use super::{PLAIN, Queue, batch, produce};
use mq_engine::Input;
use mq_model::api::{Error, RequestId};
use mq_model::controller::{ArchiveAction, QueueAction};
use mq_model::queues::{Cause, Operation, Reply};

impl Queue {
    pub(super) fn take_first_backup(&mut self) {
        for action in
            [ArchiveAction::Open(()), ArchiveAction::Want("first".to_owned()), ArchiveAction::Begin(1)]
        {
            self.broker.control(action.into()).expect("accepted");
        }
        let backup = self.broker.image.catalog.attempt.clone();
        self.broker.control(ArchiveAction::Commit(backup).into()).expect("committed");
    }

    /// Commits records, and returns the outcome of their scan instead of giving it to the engine.
    fn send_unread(&mut self, count: usize) -> Input {
        self.broker.ask(produce(batch(&vec![PLAIN; count])));
        for _ in 0..10 {
            self.broker.turn();
            self.broker.sync();
            let inputs = &mut self.broker.shards[0].inputs;
            if let Some(index) = inputs.iter().position(|input| matches!(input, Input::Scanned { .. })) {
                return inputs.remove(index);
            }
        }
        panic!("the leader does not read the records");
    }

    fn begin_purge(&mut self) -> RequestId {
        let id = self.ask(Operation::Purge(false));
        self.broker.pass(200);
        id
    }
}

#[test]
fn records_that_were_due_to_die_become_dead_letters_and_are_not_counted() {
    let cases: [(&[_], u64, u64, Cause); 6] = [
        (&[("length.max", "2")], 5, 2, Cause::Overflow),
        (&[("length.max", "2")], 10_000, 2, Cause::Overflow),
        (&[("length.max.bytes", "20")], 5, 2, Cause::Overflow),
        (&[("length.max", "2"), ("priority.max", "3")], 5, 2, Cause::Overflow),
        (&[("ttl.ms", "1")], 500, 0, Cause::Expired),
        (&[("ttl.ms", "1"), ("priority.max", "3")], 5, 0, Cause::Expired),
    ];
    for (configs, count, kept_count, cause) in cases {
        let mut queue = Queue::with(configs);
        let scanned = queue.send_unread(count as usize);
        let purge = queue.begin_purge();
        queue.broker.shards[0].inputs.push(scanned);

        assert_eq!(queue.reply(purge), Some(Ok(Reply::Changed(kept_count))), "{configs:?}");
        assert_eq!(queue.counts(), [0, 0, 0, count - kept_count], "{configs:?}");
        assert_eq!(queue.dead()[0], (0, cause));
    }
}

#[test]
fn records_that_arrive_while_a_purge_waits_are_kept() {
    let mut queue = Queue::with(&[]);
    let scanned = queue.send_unread(2);
    let purge = queue.begin_purge();
    queue.send(&[PLAIN]);
    queue.broker.shards[0].inputs.push(scanned);

    assert_eq!(queue.reply(purge), Some(Ok(Reply::Changed(2))));
    assert_eq!(queue.pull_all(), [2]);
}

#[test]
fn records_that_cannot_be_read_are_purged_and_counted() {
    let mut queue = Queue::with(&[("length.max", "2")]);
    drop(queue.send_unread(5));
    let purge = queue.begin_purge();
    queue.broker.pass(1_500);
    assert_eq!(queue.reply(purge), Some(Ok(Reply::Changed(5))));
}

#[test]
fn a_waiting_purge_is_refused_when_its_queue_is_deleted() {
    let mut queue = Queue::with(&[]);
    drop(queue.send_unread(1));
    let purge = queue.begin_purge();
    queue.alter(QueueAction::Delete(queue.id));
    assert!(matches!(queue.reply(purge), Some(Err(Error::UnknownQueue { .. }))));
}

#[test]
fn a_waiting_purge_changes_nothing_after_a_hand_over() {
    let mut queue = Queue::with(&[]);
    queue.take_first_backup();

    let scanned = queue.send_unread(1);
    let purge = queue.begin_purge();
    queue.broker.control(ArchiveAction::HandOver("last".to_owned()).into()).unwrap();
    queue.broker.shards[0].inputs.push(scanned);

    assert!(matches!(queue.reply(purge), Some(Err(_))));
    assert_eq!(queue.counts(), [1, 0, 0, 0]);
}
