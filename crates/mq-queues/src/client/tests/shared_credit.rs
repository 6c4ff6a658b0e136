//! Random runs of one consumer of many partitions, which share its credit. The simulator's queues have one partition.

use crate::client::consumer::{Consumer, FeedId};
use crate::client::credit::Credit;
use mq_model::queues::{Ack, ConsumerId, Delivery, Pull, Pulled, Role, Token, Verdict};
use proptest::prelude::*;

const PARTITIONS_COUNT: usize = 6;
const LOCK_MS: u32 = 1_000;

#[derive(Clone, Copy, Debug)]
enum Step {
    Pull,
    Reply,
    LoseReply,
    Settle(Verdict),
    AnswerAcks,
    ExpireLocks,
}

struct Partition {
    feed: FeedId,
    ready_count: u64,
    pull: Option<Pull>,
    /// The records that the client works on.
    held: Vec<Token>,
}

struct Run {
    consumer: Consumer<()>,
    partitions: Vec<Partition>,
    locks_count: u64,
    now_ms: u64,
}

impl Run {
    fn new(credit: u64, ready_counts: [u64; PARTITIONS_COUNT]) -> Run {
        let mut consumer = Consumer::new(Role::Subscriber, Credit { records: credit, ..Credit::UNLIMITED });
        let partitions = Vec::from(ready_counts.map(|ready_count| {
            let feed = consumer.add_feed(ConsumerId::default(), String::new(), false);
            Partition { feed, ready_count, pull: None, held: Vec::new() }
        }));
        Run { consumer, partitions, locks_count: 0, now_ms: 0 }
    }

    fn step(&mut self, partition: usize, step: Step) {
        let Partition { feed, ready_count, pull, held } = &mut self.partitions[partition];
        let (consumer, feed, now_ms) = (&mut self.consumer, *feed, self.now_ms);
        match step {
            Step::Pull if pull.is_none() => {
                let wanted = consumer.pull_records(feed, |count| count);
                *pull = wanted.map(|wanted| consumer.sending(feed, &wanted, false));
            }
            Step::Pull => {}
            Step::Reply => {
                // A long poll of an empty partition gets no reply.
                let Some(pull) = pull.take_if(|pull| pull.wait_ms == 0 || *ready_count > 0) else { return };
                let count = u64::from(pull.records_max).min(*ready_count);
                let numbers = self.locks_count..self.locks_count + count;
                let tokens = Vec::from_iter(numbers.map(|number| Token { number, ..Token::default() }));
                self.locks_count += count;
                *ready_count -= count;
                held.extend(&tokens);
                let deliveries =
                    tokens.iter().map(|&token| Delivery { token, ..Delivery::default() }).collect();
                let has_more = *ready_count > 0;
                let pulled = Pulled { deliveries, lock_ms: LOCK_MS, has_more, ..Pulled::default() };
                consumer.pulled(feed, &pulled, now_ms);
                consumer.free_reserved(feed, now_ms);
            }
            Step::LoseReply => {
                *pull = None;
                consumer.free_reserved(feed, now_ms);
            }
            Step::Settle(verdict) => {
                let Some(token) = held.pop() else { return };
                *ready_count += u64::from(verdict == Verdict::Return);
                consumer.acknowledge(feed, Ack::new(verdict, vec![token]), (), now_ms);
            }
            Step::AnswerAcks => {
                while consumer.next_acks(feed, now_ms).is_some() {
                    assert!(consumer.acks_answered(feed, Ok(Vec::new()), true, now_ms).is_some());
                }
            }
            Step::ExpireLocks => self.expire_locks(),
        }
        let asked = self.partitions.iter().flat_map(|it| &it.pull).map(|pull| u64::from(pull.records_max));
        let held = self.partitions.iter().map(|it| it.held.len() as u64);
        assert!(asked.chain(held).sum::<u64>() <= self.consumer.credit().records, "the credit is exceeded");
    }

    fn expire_locks(&mut self) {
        self.now_ms += u64::from(LOCK_MS);
        for partition in &mut self.partitions {
            self.consumer.needs_lease(partition.feed, self.now_ms);
            partition.ready_count += std::mem::take(&mut partition.held).len() as u64;
        }
    }

    fn unsettled_count(&self) -> u64 {
        self.partitions.iter().map(|it| it.ready_count + it.held.len() as u64).sum()
    }
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let step = prop_oneof![
        8 => Just(Step::Pull),
        6 => Just(Step::Reply),
        1 => Just(Step::LoseReply),
        3 => Just(Step::Settle(Verdict::Accept)),
        2 => Just(Step::Settle(Verdict::Return)),
        3 => Just(Step::AnswerAcks),
        1 => Just(Step::ExpireLocks),
    ];
    prop::collection::vec((0..PARTITIONS_COUNT, step), 0..200)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn credit_is_neither_exceeded_nor_lost_and_no_partition_starves(
        credit in 1..8_u64,
        ready_counts in prop::array::uniform6(prop_oneof![Just(0), 1..10_u64]),
        steps in steps(),
    ) {
        let mut run = Run::new(credit, ready_counts);
        for (partition, step) in steps {
            run.step(partition, step);
        }
        // Without faults, three rounds settle a record: one ends an old pull, one polls, and one pulls.
        for _ in 0..3 * (run.unsettled_count() + 1) {
            for partition in 0..PARTITIONS_COUNT {
                for step in [Step::Pull, Step::Reply, Step::Settle(Verdict::Accept), Step::AnswerAcks] {
                    run.step(partition, step);
                }
            }
        }
        prop_assert_eq!(run.unsettled_count(), 0, "records are left");
        prop_assert_eq!(run.consumer.used_count(), 0, "credit is lost");
    }
}
