//! What a filter keeps, who may replace it, and what a commit withstands.

use super::{PLAIN, Queue};
use mq_model::queues::{DELIVER_AT_HEADER, Operation, Resolve};
use mq_types::batch::NewRecord;

impl Queue {
    fn may_set(&mut self, filter: &str) -> bool {
        self.call(Operation::WantFilter(filter.to_owned())).and_then(u64::try_from).expect("it has a leader")
            == 1
    }
}

#[test]
fn a_filter_is_replaced_after_ten_idle_seconds_by_one_of_the_rivals() {
    let mut queue = Queue::with(&[]);
    for _ in 0..2 {
        queue.pull(1);
        queue.broker.pass(9_900);
        assert!(!queue.may_set("a = 1"));
    }
    assert_eq!(queue.summary().wanted_filter.as_deref(), Some("a = 1"));
    queue.broker.pass(100);
    assert_eq!(["a = 2", "a = 1", "a = 2"].map(|filter| queue.may_set(filter)), [false, true, false]);
    queue.broker.pass(10_000);
    assert!(
        queue.summary().wanted_filter.is_none() && queue.may_set("a = 2"),
        "the winner has not made its change"
    );
}

#[test]
fn what_a_waiting_consumer_wants_is_kept_until_it_gets_its_filter_or_gives_up() {
    let mut queue = Queue::with(&[("filter", "kind = 0")]);
    assert!(!queue.may_set("kind = 1") && !queue.may_set("kind = 2"));
    [1, 3, 2, 0].into_iter().for_each(|kind| queue.send_with("kind", kind));
    assert_eq!(queue.pull_all(), [3]);
    assert_eq!((queue.summary().totals.filtered, queue.summary().ready_count), (1, 2));

    queue.configure(&[("filter", "kind = 1")]);
    assert_eq!(queue.pull_all(), [0]);
    assert_eq!(queue.summary().ready_count, 1);
    queue.broker.pass(5_000);
    assert_eq!(queue.pull_all(), [0_u64; 0]);
    assert_eq!((queue.summary().totals.filtered, queue.summary().ready_count), (2, 0));
}

#[test]
fn a_record_that_is_kept_for_another_filter_holds_back_its_key() {
    let mut queue = Queue::with(&[("filter", "kind = 0"), ("key.order", "true")]);
    assert!(!queue.may_set("kind >= 0"));
    let of_kind = |kind: &'static [u8]| [("kind", Some(kind))];
    let (wished, wanted) = (of_kind(b"1"), of_kind(b"0"));
    let keyed = |key, headers| NewRecord { key: Some(key), headers, ..PLAIN };
    queue.send(&[keyed(&b"a"[..], &wished[..]), keyed(b"a", &wanted), keyed(b"b", &wanted)]);
    assert_eq!(queue.pull_all(), [2]);
    queue.configure(&[("filter", "kind >= 0")]);
    assert_eq!(queue.pull_all(), [0]);
}

#[test]
fn a_new_leader_settles_nothing_before_it_can_have_heard_of_the_consumers_that_wait() {
    let mut queue = Queue::with(&[("filter", "kind = 0")]);
    queue.send_with("kind", 1);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    assert_eq!((queue.pull_all(), queue.summary().ready_count), (vec![], 1));
    queue.broker.pass(2_000);
    assert_eq!((queue.pull_all(), queue.summary().ready_count), (vec![], 0));
}

#[test]
fn a_delayed_record_is_judged_by_the_filter_of_its_due_time() {
    let mut queue = Queue::with(&[("filter", "mq.nothing = 1")]);
    queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 60_000);
    assert_eq!((queue.pull_all(), queue.counts()), (vec![], [0, 0, 1, 0]));
    queue.configure(&[("filter", "TRUE")]);
    queue.broker.pass(60_000);
    assert_eq!(queue.pull_all(), [0]);
}

#[test]
fn routing_keys_have_an_order_only_if_the_queue_says_so() {
    let of_amqp = NewRecord { key: Some(b"jobs"), headers: &[("mq-amqp", Some(b"\0\0\0"))], ..PLAIN };
    let keyed = NewRecord { key: Some(b"ada"), ..PLAIN };
    for (order, expected_count) in [("true", 2), ("except-amqp", 3), ("false", 4)] {
        let mut queue = Queue::with(&[("key.order", order)]);
        queue.send(&[of_amqp, of_amqp, keyed, keyed]);
        assert_eq!(queue.pull(9).len(), expected_count, "{order}");
    }
}

#[test]
fn a_commit_after_a_rollback_is_refused() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    let mut resolve = |is_commit| queue.call(Operation::Resolve(Resolve { offset: 0, is_commit }));
    assert!(resolve(false).is_ok() && resolve(false).is_ok());
    assert!(resolve(true).unwrap_err().to_string().contains("rolled back"));
}

#[test]
fn a_purge_in_the_same_turn_leaves_a_committed_half_message() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    queue.ask(Operation::Resolve(Resolve { offset: 0, is_commit: true }));
    queue.call(Operation::Purge(false)).unwrap();
    assert_eq!((queue.summary().committed_count, queue.counts()), (1, [0, 0, 1, 0]));
}

#[test]
fn a_new_leader_counts_the_committed_half_messages_that_it_may_append_again() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    queue.call(Operation::Resolve(Resolve { offset: 0, is_commit: true })).unwrap();
    assert_eq!(queue.summary().inherited_committed_count, 0);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    assert_eq!(queue.summary().inherited_committed_count, 1);
}
