//! Who may replace a filter, what a commit withstands, and what waits for level 6.

use super::{PLAIN, Queue};
use bytes::Bytes;
use mq_engine::access::{AccessKey, Change, CreateKey};
use mq_engine::controller::{AddCompanion, Configure, QueueAction, QueueChange, Request};
use mq_engine::queues::{Operation, Resolve};
use mq_types::Level;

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
    assert_eq!(["a = 2", "a = 1", "a = 2"].map(|filter| queue.may_set(filter)), [true, false, true]);
    queue.broker.pass(10_000);
    assert!(
        queue.summary().wanted_filter.is_none() && queue.may_set("a = 1"),
        "the winner has not made its change"
    );
}

#[test]
fn filters_half_messages_and_access_keys_wait_for_their_level() {
    let mut queue = Queue::at_level(Level::FIFTH, &[]);
    let topic_id = Bytes::copy_from_slice(&queue.broker.image.names["a"].0);
    let change = |action| {
        Request::ChangeQueues(QueueChange { name: "q".to_owned(), host: String::new(), action: Some(action) })
    };
    let set = [("filter".to_owned(), "a = 1".to_owned())].into();
    let key = AccessKey { id: "id".to_owned(), secret: "a secret".to_owned(), created_at_ms: 0 };
    for request in [
        change(QueueAction::Configure(Configure { topic_id: topic_id.clone(), set, ..Configure::default() })),
        change(QueueAction::AddCompanion(AddCompanion { topic_id, brokers: Vec::new() })),
        Request::ChangeAccess {
            change: Change::CreateKey(CreateKey { user: "ada".to_owned(), key }.into()),
            validate_only: false,
        },
    ] {
        let refusal = queue.broker.control(request).unwrap_err().to_string();
        assert!(refusal.contains("level 6"), "{refusal}");
    }
}

#[test]
fn a_purge_in_the_same_turn_leaves_a_committed_half_message() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    queue.ask(Operation::Resolve(Resolve { offset: 0, is_commit: true }));
    queue.call(Operation::Purge(false)).unwrap();
    assert_eq!((queue.summary().committed_count, queue.counts()), (1, [0, 0, 1, 0]));
}
