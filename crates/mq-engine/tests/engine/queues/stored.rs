//! Orders and snapshots as they are stored. Logs that exist have these bytes, so they must never change.

use super::{PLAIN, QUORUM, Queue, batch};
use crate::shell::Broker;
use mq_model::api::Request;
use mq_model::controller::QueueAction;
use mq_model::queues::{Offsets, Operation, PRIORITY_HEADER, Verdict};
use mq_types::Offset;
use std::fmt::Write;

const ORDERS: [&str; 16] = [
    "120d0a04080718000a050807aa0100",   // open, with the first time to live
    "120a0a080807120200053001",         // sort
    "120a0a080807120205013002",         // sort
    "12070a050807288020",               // mark
    "120a0a080807120205016200",         // settle
    "120e0a0c0807120201024a0418c0843d", // bury
    "12120a100807120203013a0808a88c3d18012001", // park
    "120e0a0c0807120204013a0418012801", // return
    "120a0a080807120202015200",         // redrive
    "12080a06120201017200",             // copy
    "0a020802",                         // a new log start
    "120c0a0a08071202030140a88c3d",     // wake
    "120a0a080807120200075800",         // purge
    "12060a0408072003",                 // restart
    "12160a0a080712040302010130010a080807120205013002", // sort twice
    "12060a0408076a00",                 // close
];
const SNAPSHOT: &str = concat!(
    "0801101018022007",                         // the producer table
    "a2015b0807",                               // the queue
    "1212080110011a0c080110011801320418c0843d", // dead
    "120c080210011a06080118013801",             // redriven
    "1210080310011a0a08011001180120a88c3d",     // parked
    "120c080410011a06080118014001",             // returned
    "120e080710f8ffffffffffffff7f1a00",         // all that is yet to come
    "18802020013200",                           // the mark, one trimmed record, and the time to live
    "aa0106080110012005",                       // the copy
);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// A queue with records in all states, of which the first is deleted and the second was copied. The deletion has
/// stored a snapshot.
fn with_all_states() -> Queue {
    let mut queue = Queue::with(&[("priority.max", "1")]);
    queue.send(&[PLAIN; 5]);
    queue.send_with(PRIORITY_HEADER, 1);
    let tokens = queue.pull(6);
    queue.ack(Verdict::Accept, &tokens[..1]);
    queue.ack(Verdict::Reject, &tokens[2..4]);
    queue.ack(Verdict::Release, &tokens[4..5]);
    queue.ack(Verdict::Return, &tokens[5..]);
    queue.call(Operation::Redrive(Offsets { offsets: vec![2] })).expect("it leads");
    queue
        .broker
        .call(Request::Copy { quorum: QUORUM, originals: vec![1], batch: batch(&[PLAIN]) })
        .expect("it leads");
    queue
        .broker
        .call(Request::DeleteRecords { quorum: QUORUM, before: Some(Offset(2)), validate_only: false })
        .expect("it leads");
    queue
}

#[test]
fn orders_keep_their_bytes() {
    let mut queue = with_all_states();
    queue.broker.pass(1_000);
    queue.call(Operation::Purge(false)).unwrap();
    queue.call(Operation::Restart(3)).unwrap();
    queue.alter(QueueAction::Delete(queue.id));
    queue.broker.pass(100);
    assert_eq!(Vec::from_iter(queue.broker.stored(QUORUM).controls().into_iter().map(|it| hex(it))), ORDERS);
}

#[test]
fn a_snapshot_keeps_its_bytes_and_restores_all_states() {
    let mut queue = with_all_states();
    assert_eq!(hex(&queue.broker.stored(QUORUM).snapshot.as_ref().unwrap().data), SNAPSHOT);
    let counts = queue.counts();
    assert_eq!((counts, queue.summary().trimmed_count), ([2, 0, 1, 1], 1));
    queue.broker = queue.broker.crash();
    queue.broker.pass(700);
    assert_eq!((queue.counts(), queue.summary().trimmed_count), (counts, 1));
    assert_eq!(queue.pull_all(), [2, 4]);
}

/// Otherwise a queue with `start=latest` would begin at the log start, and all its records would count as redelivered.
#[test]
fn a_partition_without_queues_misses_no_entry_when_its_whole_log_is_trimmed() {
    let mut broker = Broker::founded(1);
    broker.create_topic("a", 1, &[]);
    broker.call(super::produce(batch(&[PLAIN; 2]))).unwrap();
    for before in [1, 2] {
        broker
            .call(Request::DeleteRecords {
                quorum: QUORUM,
                before: Some(Offset(before)),
                validate_only: false,
            })
            .unwrap();
    }
    broker.pass(3_000);
    let stored = broker.stored(QUORUM);
    assert!(stored.snapshot.as_ref().unwrap().index < stored.start.prev_index);
    let mut broker = broker.crash();
    broker.turn();
    assert!(broker.shards[0].engine.queue_state(QUORUM).unwrap().is_complete());
}

/// The trimmed entries may have created queues, although they have no records.
#[test]
fn entries_without_records_are_missed_if_their_snapshot_is_lost() {
    let mut broker = Broker::founded(1);
    broker.create_topic("a", 1, &[]);
    for has_lost_snapshot in [false, true] {
        let mut recovered = broker.shards[0].disk.recover();
        let found = recovered.iter_mut().find(|found| found.quorum == QUORUM).unwrap();
        (found.start.prev_index, found.start.prev_term) = (found.last_index, found.vote.term);
        (found.commit, found.tail) = (found.last_index, Vec::new());
        found.producer_replay = mq_types::persist::ProducerReplay { has_lost_snapshot, ..Default::default() };
        let mut engine = mq_engine::Engine::new(broker.options.clone(), recovered).unwrap();
        engine.turn(broker.now, Vec::new());
        assert_eq!(engine.queue_state(QUORUM).unwrap().is_complete(), !has_lost_snapshot);
    }
}
