//! Queues on one broker: limits, times, priorities, consumers that take turns, an operator's changes, and the bytes that
//! are stored. The simulator has the changes of leaders.

mod conditions;
mod copies;
mod credit;
mod dead_paths;
mod discards;
mod dispatchers;
mod filters;
mod flow;
mod gaps;
mod headers;
mod isolation;
mod jobs;
mod kept_locks;
mod limits;
mod lookahead;
mod obstacles;
mod postponement;
mod pressure;
mod purges;
mod retention;
mod retries;
mod returns;
mod rollbacks;
mod sessions;
mod sizes;
mod sleep;
mod stored;
mod sweeps;
mod ttl_changes;

use crate::disk::Disk;
use crate::shell::{self, Broker};
use bytes::Bytes;
use mq_model::api::{self, Acks, Error, Outcome, Produce, RequestId};
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_model::groups::{Marker, Producer};
use mq_model::queues::{
    Ack, Acknowledge, Cause, ConsumerId, DELIVER_AT_HEADER, LEASE_MS, Offsets, Operation, PRIORITY_HEADER,
    Peek, Pull, Pulled, Reply, Role, Selection, Summary, TTL_HEADER, Token, Verdict,
};
use mq_queues::client::holder::Holder;
use mq_types::QuorumId;
use mq_types::batch::{
    BatchBuilder, NewRecord, ProducerIdentity, TransactionPart, ValidateOptions, ValidatedBatch, validate,
    validate_in,
};
use mq_types::compression::Compression;

const QUORUM: QuorumId = QuorumId::FIRST_PARTITION;
const LIMITS: ValidateOptions = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
const PLAIN: NewRecord<'_> =
    NewRecord { timestamp_ms: 0, key: None, value: Some(b"0123456789"), headers: &[] };

/// A broker with one queue.
struct Queue {
    broker: Broker,
    id: u64,
}

impl Queue {
    fn with(configs: &[(&str, &str)]) -> Queue {
        Queue::on_topic(&[], configs)
    }

    fn on_topic(of_topic: &[(&str, &str)], configs: &[(&str, &str)]) -> Queue {
        Queue::on_broker(shell::options(1, 1), of_topic, configs)
    }

    /// A queue with a window of 256 records for its keys, groups of four woken records, and steps of 32 runs.
    fn with_short_lookahead(configs: &[(&str, &str)]) -> Queue {
        let options = mq_engine::Options { queue_lookahead_records_max: 16, ..shell::options(1, 1) };
        Queue::on_broker(options, &[], configs)
    }

    fn on_broker(options: mq_engine::Options, of_topic: &[(&str, &str)], configs: &[(&str, &str)]) -> Queue {
        let mut broker = Broker::start(options, vec![Disk::default()]);
        broker.settle();
        assert_eq!(broker.create_topic("a", 1, of_topic), [QUORUM]);
        let mut queue = Queue { broker, id: 0 };
        queue.configure(configs);
        queue
    }

    /// Creates the queue, or sets its configs.
    fn configure(&mut self, configs: &[(&str, &str)]) {
        let topic_id = Bytes::copy_from_slice(&self.broker.image.names["a"].0);
        let set = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        self.alter(QueueAction::Configure(Configure { topic_id, set, ..Configure::default() }));
        self.id = self.broker.image.topic("a").expect("it was created").queues["q"].id;
    }

    fn alter(&mut self, action: QueueAction) {
        let change = QueueChange {
            name: "q".to_owned(),
            host: String::new(),
            action: Some(action),
            needs_created_host: false,
        };
        self.broker.control(controller::Request::ChangeQueues(change)).expect("the change is valid");
    }

    /// Crashes the broker, and waits until its new leader delivers and drops records.
    fn restarted(mut self) -> Queue {
        self.broker = self.broker.crash();
        self.broker.pass(1_500);
        self
    }

    /// Deletes records, which stores a snapshot.
    fn delete_before(&mut self, offset: u64) {
        let before = Some(mq_types::Offset(offset));
        let request = api::Request::DeleteRecords { quorum: QUORUM, before, validate_only: false };
        self.broker.call(request).expect("it leads");
        assert!(self.broker.stored(QUORUM).snapshot.is_some());
    }

    fn append(&mut self, batch: ValidatedBatch) -> Outcome {
        self.broker.call(produce(batch))
    }

    fn send(&mut self, records: &[NewRecord<'_>]) {
        self.append(batch(records)).expect("there is room");
    }

    fn send_with(&mut self, header: &str, number: i64) {
        self.send(&[NewRecord { headers: &[(header, Some(number.to_string().as_bytes()))], ..PLAIN }]);
    }

    fn ask(&mut self, operation: Operation) -> RequestId {
        self.broker.ask(api::Request::Queue { quorum: QUORUM, request: operation.on(self.id) })
    }

    /// The reply to a request, if there is one by the time that the broker rests.
    fn reply(&mut self, id: RequestId) -> Option<Result<Reply, Error>> {
        self.broker.settle();
        let outcome = self.broker.replies.remove(&id)?;
        Some(
            outcome
                .map(|reply| if let api::Reply::Queue(reply) = reply { reply } else { panic!("{reply:?}") }),
        )
    }

    fn call(&mut self, operation: Operation) -> Result<Reply, Error> {
        let id = self.ask(operation);
        self.reply(id).expect("it does not wait")
    }

    fn pulled(&mut self, id: RequestId) -> Option<Pulled> {
        self.reply(id)
            .map(|reply| if let Ok(Reply::Pulled(pulled)) = reply { pulled } else { panic!("{reply:?}") })
    }

    /// Pulls for nobody, without waiting.
    fn pull(&mut self, records_max: u32) -> Vec<Token> {
        let filter_hash = self.broker.image.topic("a").expect("it was created").queues["q"].filter_hash();
        let id = self.ask(Operation::Pull(Pull {
            records_max,
            bytes_max: u64::MAX,
            filter_hash,
            ..Pull::default()
        }));
        self.pulled(id).expect("it does not wait").deliveries.iter().map(|delivery| delivery.token).collect()
    }

    /// The offsets of all records that can be pulled now.
    fn pull_all(&mut self) -> Vec<u64> {
        self.pull(1_000).iter().map(|token| token.offset).collect()
    }

    /// Introduces a consumer.
    fn join(&mut self, number: u64, role: Role) -> Result<Holder, Error> {
        let mut holder = Holder::new(ConsumerId { number, broker: 1 }, String::new());
        let reply =
            self.call(Operation::Pull(Pull { presence: Some(holder.presence(role)), ..Pull::default() }))?;
        let Reply::Pulled(pulled) = reply else { panic!("{reply:?}") };
        holder.pulled(&pulled, 0);
        Ok(holder)
    }

    /// Begins a pull of a consumer that waits for records.
    fn wait(&mut self, holder: &mut Holder, role: Role) -> RequestId {
        let presence = Some(holder.presence(role));
        let id = self.ask(Operation::Pull(Pull {
            presence,
            records_max: 100,
            bytes_max: u64::MAX,
            wait_ms: 3_000,
            ..Pull::default()
        }));
        self.broker.settle();
        id
    }

    /// The offsets that a waiting pull has got; `None`: it still waits.
    fn got(&mut self, holder: &mut Holder, id: RequestId) -> Option<Vec<u64>> {
        let pulled = self.pulled(id)?;
        holder.pulled(&pulled, 0);
        Some(pulled.deliveries.iter().map(|delivery| delivery.token.offset).collect())
    }

    /// Returns how many of the locks are lost.
    fn ack(&mut self, verdict: Verdict, tokens: &[Token]) -> usize {
        match self
            .call(Operation::Acknowledge(Acknowledge { acks: vec![Ack::new(verdict, tokens.to_vec())] }))
        {
            Ok(Reply::Acknowledged(lost)) => lost.tokens.len(),
            other => panic!("{other:?}"),
        }
    }

    fn summary(&mut self) -> Summary {
        match self.call(Operation::DESCRIBE) {
            Ok(Reply::Described(summary)) => *summary,
            other => panic!("{other:?}"),
        }
    }

    /// How many records are ready, locked, parked and dead.
    fn counts(&mut self) -> [u64; 4] {
        let summary = self.summary();
        [summary.ready_count, summary.locked_count, summary.parked_count, summary.dead_count]
    }

    fn dead(&mut self) -> Vec<(u64, Cause)> {
        match self.call(Operation::Peek(Peek {
            from: 0,
            items_max: 1_000,
            selection: Selection::Dead.into(),
        })) {
            Ok(Reply::Peeked(peeked)) => peeked
                .items
                .into_iter()
                .map(|item| (item.offset, item.death.expect("it is dead").cause()))
                .collect(),
            other => panic!("{other:?}"),
        }
    }
}

fn batch(records: &[NewRecord<'_>]) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    for record in records {
        builder.push(record).expect("it is small");
    }
    validate(&builder.finish(Compression::None), &LIMITS).expect("it is well-formed")
}

fn produce(batch: ValidatedBatch) -> api::Request {
    api::Request::Produce(Produce { quorum: QUORUM, batch, acks: Acks::Majority, expected_next_offset: None })
}

#[test]
fn higher_priorities_come_first_and_count_only_up_to_the_maximum() {
    let mut queue = Queue::with(&[("priority.max", "2")]);
    queue.send(&[PLAIN]);
    [1, 2, 200, 0, 1].into_iter().for_each(|priority| queue.send_with(PRIORITY_HEADER, priority));
    assert_eq!(queue.pull_all(), [2, 3, 1, 5, 0, 4]);
}

#[test]
fn the_backoff_doubles_until_the_attempts_are_used_up() {
    let mut queue = Queue::with(&[("attempts.max", "4"), ("backoff.ms", "500"), ("backoff.max.ms", "1500")]);
    queue.send(&[PLAIN]);
    let mut tokens = queue.pull(1);
    for (attempts, backoff_ms) in [(1, 500), (2, 1_000), (3, 1_500)] {
        assert_eq!(queue.ack(Verdict::Release, &tokens), 0);
        queue.broker.pass(backoff_ms - 100);
        assert_eq!(queue.counts(), [0, 0, 1, 0]);
        queue.broker.pass(100);
        tokens = queue.pull(1);
        assert_eq!(tokens[0].attempts, attempts);
    }
    queue.ack(Verdict::Release, &tokens);
    assert_eq!(queue.dead(), [(0, Cause::Exhausted)]);
}

#[test]
fn records_expire_without_consumers_and_do_not_after_a_redrive() {
    let mut queue = Queue::with(&[("ttl.ms", "1000")]);
    queue.send_with(TTL_HEADER, 300);
    queue.send(&[PLAIN; 200]); // more than a leader without consumers looks ahead
    queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 2_000);
    queue.broker.pass(400);
    assert_eq!(queue.dead(), [(0, Cause::Expired)]);
    queue.broker.pass(2_500);
    assert_eq!(queue.counts(), [1, 0, 0, 201], "the time of a delayed record counts from when it is due");
    queue.broker.pass(200);
    assert_eq!(queue.call(Operation::Redrive(Offsets { offsets: vec![7] })), Ok(Reply::Changed(1)));
    queue.broker.pass(2_000);
    assert_eq!(queue.pull_all(), [7]);
}

#[test]
fn a_record_without_time_to_live_goes_to_a_pull_that_waits() {
    let mut queue = Queue::with(&[("ttl.ms", "0")]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let waiting = queue.wait(&mut holder, Role::Subscriber);
    queue.send(&[PLAIN]);
    assert_eq!(queue.got(&mut holder, waiting), Some(vec![0]));
    queue.send(&[PLAIN]);
    queue.broker.pass(100);
    assert_eq!(queue.dead(), [(1, Cause::Expired)]);
}

#[test]
fn consumers_take_turns_and_share_a_batch() {
    let mut queue = Queue::with(&[]);
    let mut holders = [1, 2, 3].map(|number| queue.join(number, Role::Subscriber).unwrap());
    let mut pulls = [0, 1, 2].map(|at| queue.wait(&mut holders[at], Role::Subscriber));
    for offset in 0..6 {
        queue.send(&[PLAIN]);
        let at = offset as usize % 3;
        assert_eq!(queue.got(&mut holders[at], pulls[at]), Some(vec![offset]));
        pulls[at] = queue.wait(&mut holders[at], Role::Subscriber);
    }
    queue.send(&[PLAIN; 6]);
    let shares = [0, 1, 2].map(|at| queue.got(&mut holders[at], pulls[at]).unwrap());
    assert_eq!(shares, [[6, 7], [8, 9], [10, 11]]);
}

#[test]
fn a_single_consumer_gets_everything_until_it_leaves() {
    let mut queue = Queue::with(&[("single.consumer", "true")]);
    let [mut first, mut second] = [1, 2].map(|number| queue.join(number, Role::Subscriber).unwrap());
    let standing_by = queue.wait(&mut second, Role::Subscriber);
    queue.send(&[PLAIN; 2]);
    let active = queue.wait(&mut first, Role::Subscriber);
    assert_eq!(queue.got(&mut first, active), Some(vec![0, 1]));
    queue.send(&[PLAIN]);
    assert_eq!(queue.got(&mut second, standing_by), None);
    queue.wait(&mut first, Role::Gone);
    assert_eq!(queue.got(&mut second, standing_by), Some(vec![0, 1, 2]), "the order is kept");
}

#[test]
fn an_exclusive_consumer_is_alone_until_its_lease_ends() {
    let mut queue = Queue::with(&[]);
    let in_use = Some(Error::QueueInUse { group: "q".to_owned() });
    let mut shared = queue.join(1, Role::Subscriber).unwrap();
    assert_eq!(queue.join(2, Role::Exclusive).err(), in_use);
    queue.wait(&mut shared, Role::Gone);
    queue.join(2, Role::Exclusive).unwrap();
    queue.broker.pass(LEASE_MS - 100);
    assert_eq!(queue.join(3, Role::Subscriber).err(), in_use);
    queue.broker.pass(100);
    queue.join(3, Role::Subscriber).unwrap();
}

#[test]
fn a_restart_brings_settled_records_back_unless_the_queue_is_in_use() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 4]);
    let tokens = queue.pull(4);
    assert!(matches!(queue.call(Operation::Restart(0)), Err(Error::QueueInUse { .. })));
    queue.ack(Verdict::Reject, &tokens[..3]);
    queue.ack(Verdict::Accept, &tokens[3..]);
    assert!(matches!(queue.call(Operation::Restart(5)), Err(Error::OffsetOutOfRange { .. })));
    queue.call(Operation::Restart(2)).unwrap();
    queue.send(&[PLAIN]);
    assert_eq!(queue.counts(), [3, 0, 0, 0]);
    let id = queue.ask(Operation::Pull(Pull { records_max: 9, bytes_max: u64::MAX, ..Pull::default() }));
    let deliveries = queue.pulled(id).unwrap().deliveries;
    let seen = Vec::from_iter(deliveries.iter().map(|it| (it.token.offset, it.is_redelivered)));
    assert_eq!(seen, [(2, true), (3, true), (4, false)]);
}

#[test]
fn a_queue_that_is_created_again_begins_anew() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    let tokens = queue.pull(1);
    queue.ack(Verdict::Accept, &tokens);
    for (start, expected) in [("earliest", vec![0, 1, 2]), ("latest", vec![3])] {
        queue.alter(QueueAction::Delete(queue.id));
        assert!(matches!(queue.call(Operation::DESCRIBE), Err(Error::UnknownQueue { .. })));
        queue.configure(&[("start", start)]);
        queue.send(&[PLAIN]);
        assert_eq!(queue.pull_all(), expected);
    }
}

#[test]
fn a_rejection_either_buries_its_record_or_is_called_lost() {
    let mut queue = Queue::with(&[("lock.ms", "100")]);
    queue.send(&[PLAIN; 2]);
    let tokens = queue.pull(2);
    queue.ack(Verdict::Return, &tokens[1..]);
    queue.broker.now.monotonic_ms += 100;
    queue.broker.shards[0].inputs.push(mq_engine::Input::Tick);
    queue.broker.turn(); // the lock has expired, and that is not committed
    assert_eq!((queue.ack(Verdict::Reject, &tokens), queue.dead()), (1, vec![(0, Cause::Rejected)]));
    assert_eq!(queue.ack(Verdict::Reject, &tokens[..1]), 0, "it may be repeated");
    queue.call(Operation::Redrive(Offsets::default())).unwrap();
    assert_eq!((queue.ack(Verdict::Reject, &tokens[..1]), queue.pull_all()), (1, vec![0, 1]));
}

#[test]
fn a_purge_leaves_locked_records_and_takes_one_that_is_being_parked() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 4]);
    let tokens = queue.pull(2);
    queue
        .ask(Operation::Acknowledge(Acknowledge { acks: vec![Ack::new(Verdict::Release, vec![tokens[1]])] }));
    queue.ask(Operation::Purge(false));
    (0..3).for_each(|_| queue.broker.turn()); // nothing is committed without a sync
    queue.broker.settle();
    assert_eq!(queue.counts(), [0, 1, 0, 0]);
}

#[test]
fn a_late_ack_from_before_a_cut_settles_no_record_beyond_it() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN; 2]);
    let old = queue.pull(2);
    let cut = mq_model::image::Cut::new(QUORUM, mq_types::Offset(1));
    queue.broker.control(controller::Request::RecordCuts(vec![cut])).unwrap();

    let mut queue = queue.restarted();
    assert_eq!([0, 1].map(|at| queue.ack(Verdict::Accept, &old[at..=at])), [0, 1]);
    let new = queue.pull(2);
    assert_eq!((new.len(), new[0].offset), (1, 1));

    let mut queue = queue.restarted();
    assert_eq!(queue.ack(Verdict::Accept, &new), 0);
    assert_eq!(queue.pull_all(), []);
}

#[test]
fn open_and_aborted_transactions_and_markers_are_not_delivered() {
    let mut queue = Queue::with(&[("key.order", "true")]);
    queue.broker.control(controller::Request::AllocateProducerIds).unwrap();
    for (id, is_commit, expected) in [(1, false, vec![1]), (2, true, vec![3, 4])] {
        let mut records = batch(&[PLAIN]).into_batch();
        records.set_producer(Some(ProducerIdentity { id, epoch: 0, base_sequence: 0 }));
        queue
            .append(validate_in(Some(1), &records.into_part(TransactionPart::Records), &LIMITS).unwrap())
            .unwrap();
        queue.send(&[PLAIN]);
        assert_eq!(queue.pull(9), []);
        let marker = Marker { producer: Producer { id, epoch: 0 }, number: 1, is_commit };
        queue.broker.call(api::Request::Mark { quorum: QUORUM, marker }).unwrap();
        assert_eq!(queue.pull_all(), expected);
    }
    assert_eq!(queue.counts(), [0, 3, 0, 0]);
}

#[test]
fn an_orphan_is_ended_and_delivered_only_if_its_producer_has_not_gone_on() {
    let mut queue = Queue::with(&[]);
    queue.broker.control(controller::Request::AllocateProducerIds).unwrap();
    let [before, after] = [0, 1].map(|base_sequence| {
        let mut records = batch(&[PLAIN]).into_batch();
        records.set_producer(Some(ProducerIdentity { id: 1, epoch: 0, base_sequence }));
        let records = records.into_part(TransactionPart::Records);
        queue.append(validate_in(Some(1), &records, &LIMITS).unwrap()).unwrap();
        let listed = queue.broker.call(api::Request::Producers { quorum: QUORUM });
        let Ok(api::Reply::Producers(producers)) = listed else { panic!("{listed:?}") };
        producers[0]
    });
    let end = |seen| api::Request::EndOrphan { quorum: QUORUM, seen, is_commit: true };
    assert!(matches!(queue.broker.call(end(before)), Err(Error::TransactionNotOpen { .. })));
    assert_eq!(queue.pull(9), []);
    queue.broker.call(end(after)).unwrap();
    assert_eq!(queue.pull_all(), [0, 1]);
}

#[test]
fn settling_a_dead_or_parked_record_does_not_lower_the_ready_count() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 60_000);
    queue.send(&[PLAIN; 3]);
    let tokens = queue.pull(1);
    queue.ack(Verdict::Reject, &tokens);
    assert_eq!(queue.counts(), [3, 0, 1, 1]);

    // Both requests are handled before the command of the first is applied.
    queue.ask(Operation::Settle(Offsets { offsets: vec![0, 1] }));
    let pull = queue.ask(Operation::Pull(Pull { records_max: 1, bytes_max: u64::MAX, ..Pull::default() }));
    assert_eq!(queue.pulled(pull).unwrap().ready_count, 2);
    assert_eq!(queue.counts(), [2, 1, 0, 0]);
}
