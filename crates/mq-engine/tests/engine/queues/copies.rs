//! Records that are appended again.

use super::{PLAIN, QUORUM, Queue, batch};
use mq_model::api::Request;
use mq_model::queues::{APPENDED_AT_HEADER, Cause};
use mq_types::batch::NewRecord;

#[test]
fn a_record_that_is_read_from_its_copy_expires_when_its_original_would() {
    let mut queue = Queue::with(&[("ttl.ms", "20000")]);
    queue.send(&[PLAIN]);
    let appended_at_ms = queue.summary().oldest_appended_at_ms.expect("it is scanned");
    queue.broker.pass(10_000);
    let time = appended_at_ms.to_string();
    let copy = NewRecord { headers: &[(APPENDED_AT_HEADER, Some(time.as_bytes()))], ..PLAIN };
    queue.broker.call(Request::Copy { quorum: QUORUM, originals: vec![0], batch: batch(&[copy]) }).unwrap();
    // A client that produces the same headers makes a record of its own, at offset 2.
    queue.send(&[copy]);
    queue.broker = queue.broker.crash();
    queue.broker.pass(5_000);
    assert_eq!(queue.dead(), []);
    assert_eq!(queue.summary().oldest_appended_at_ms, Some(appended_at_ms));
    queue.broker.pass(7_000);
    assert_eq!(queue.dead(), [(0, Cause::Expired)]);
    assert_eq!(queue.pull_all(), [2]);
}
