//! Headers that queues act on, with values that they cannot use.

use super::{PLAIN, Queue};
use mq_model::queues::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER, Verdict};
use mq_types::batch::NewRecord;

#[test]
fn records_with_invalid_headers_are_delivered_and_counted_once() {
    // With priorities, each record is scanned twice.
    let mut queue = Queue::with(&[("priority.max", "2"), ("backoff.ms", "0")]);
    for (header, value) in [
        (DELIVER_AT_HEADER, "2030-01-31T12:00:00Z"),
        (TTL_HEADER, "60000"),
        (TTL_HEADER, "5s"),
        (PRIORITY_HEADER, "high"),
        (DELIVER_AT_HEADER, "0"),
        ("other", "5s"),
    ] {
        queue.send(&[NewRecord { headers: &[(header, Some(value.as_bytes()))], ..PLAIN }]);
    }
    let tokens = queue.pull(10);
    assert_eq!(tokens.len(), 6);
    queue.ack(Verdict::Release, &tokens);
    let totals = queue.summary().totals;
    assert_eq!((totals.invalid_headers, totals.last_invalid_header_offset), (3, Some(3)));

    queue.send_with(DELIVER_AT_HEADER, 1_600_000_000);
    queue.pull_all();
    assert_eq!(queue.summary().totals.invalid_headers, 4, "a time in seconds");
}
