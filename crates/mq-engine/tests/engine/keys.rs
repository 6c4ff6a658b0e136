//! Idempotency keys in a partition on a real log: they last for their window, whatever happens meanwhile.

use crate::brokers::{Cluster, broker_options, new_topic};
use crate::producers::{QUORUM, call, delete_all, restart};
use crate::shell::{self, Broker, base_offset};
use mq_engine::Input;
use mq_model::api::{Acks, Error, Produce, Reply, Request};
use mq_model::controller;
use mq_model::keys::{FindKeys, FoundKeys, Pace};
use mq_model::pressure::{Pressure, StateKind, StateLimits};
use mq_types::batch::{BatchBuilder, CallKey, CallKeys, KeyHash, NewRecord, ValidateOptions, validate};
use mq_types::message::MessageKind;
use mq_types::mix::mix;
use mq_types::{Compression, Level, QuorumId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const WINDOW_MS: u64 = 300_000;

fn key(number: u64) -> CallKey {
    CallKey { hash: KeyHash { high: mix(number), low: 0 }, digest: 1, record_count: 1 }
}

/// A batch with one record for each key.
fn keyed(quorum: QuorumId, numbers: impl IntoIterator<Item = u64>, partition_count: u32) -> Request {
    let keys = Vec::from_iter(numbers.into_iter().map(key));
    let mut builder = BatchBuilder::new();
    keys.iter().for_each(|_| builder.push(&NewRecord::default()).expect("it is small"));
    let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
    let batch = validate(&builder.finish(Compression::None), &limits).expect("it is well-formed");
    let batch = batch.with_call_keys(Some(Arc::new(CallKeys { keys, partition_count, jobs: Vec::new() })));
    Request::Produce(Produce { quorum, batch, acks: Acks::Majority, expected_next_offset: None })
}

fn lookup(quorum: QuorumId, numbers: Range<u64>, fence: u32) -> Request {
    Request::FindKeys(FindKeys { quorum, keys: numbers.map(key).collect(), fence })
}

fn offsets(reply: Reply) -> Vec<Option<u64>> {
    let found = FoundKeys::try_from(reply).expect("it is the reply to a lookup");
    found.keys.iter().map(|key| key.map(|key| key.base_offset.0)).collect()
}

fn find(cluster: &mut Cluster, numbers: Range<u64>) -> Vec<Option<u64>> {
    offsets(call(cluster, lookup(QUORUM, numbers, 0)).expect("the leader serves"))
}

/// A partition in which the keys 0 and 1 have these offsets.
fn with_two_keys(brokers: usize) -> Cluster {
    let mut cluster = Cluster::of(brokers);
    cluster.create_topic(brokers as u32);
    call(&mut cluster, keyed(QUORUM, 0..2, 1)).expect("the keys are new");
    cluster
}

fn set_window(window_ms: u64) -> controller::Request {
    let set = BTreeMap::from([("idempotency.window.ms".to_owned(), window_ms.to_string())]);
    controller::Request::AlterTopicConfigs {
        name: "a".to_owned(),
        topic_id: None,
        set,
        unset: Vec::new(),
        validate_only: false,
    }
}

#[test]
fn a_batch_with_a_known_key_or_with_one_key_twice_is_refused_whole() {
    let mut cluster = with_two_keys(1);
    for numbers in [[2, 1], [2, 2]] {
        assert_eq!(call(&mut cluster, keyed(QUORUM, numbers, 1)).unwrap_err(), Error::KeyKnown);
    }
    assert_eq!(find(&mut cluster, 0..3), [Some(0), Some(1), None]);
}

#[test]
fn a_key_in_flight_is_neither_stored_again_nor_reported_before_its_commit() {
    let mut cluster = with_two_keys(3);
    let leader = cluster.leader(QUORUM);
    cluster.lost = Some(MessageKind::Append);
    let ids = [keyed(QUORUM, [2], 1), keyed(QUORUM, [2], 1), lookup(QUORUM, 2..3, 0)].map(|request| {
        let id = cluster.brokers[leader].ask(request);
        cluster.settle();
        id
    });
    let replies = &mut cluster.brokers[leader].replies;
    assert_eq!(
        ids.map(|id| replies.remove(&id).map(Result::unwrap_err)),
        [None, Some(Error::KeyKnown), None]
    );

    cluster.lost = None;
    cluster.pass(500);
    assert_eq!(offsets(cluster.brokers[leader].replies.remove(&ids[2]).unwrap().unwrap()), [Some(2)]);
}

#[test]
fn keys_outlast_restarts_the_deletion_of_their_records_and_a_move_to_another_broker() {
    let mut cluster = Cluster::of(3);
    cluster.create_topic(1);
    let holder = cluster.leader(QUORUM);
    call(&mut cluster, keyed(QUORUM, 0..2, 1)).unwrap();
    for step in [|_: &mut Cluster| {}, delete_all] {
        step(&mut cluster);
        cluster.restart(holder, |_| {});
        cluster.pass(5_000);
        assert_eq!(find(&mut cluster, 0..2), [Some(0), Some(1)]);
    }

    cluster.reassign(&[(holder as u32 + 1) % 3 + 1]);
    cluster.pass(10_000);
    assert_ne!(cluster.leader(QUORUM), holder);
    assert_eq!(find(&mut cluster, 0..2), [Some(0), Some(1)]);
}

#[test]
fn an_idle_partition_keeps_a_key_for_its_window_and_then_frees_it_on_all_replicas() {
    let mut cluster = with_two_keys(3);
    cluster.control(&set_window(120_000)).unwrap();
    cluster.brokers.iter_mut().for_each(|broker| broker.now.wall_ms += 3_600_000);
    cluster.pass(115_000);
    assert_eq!(find(&mut cluster, 0..1), [Some(0)]);

    cluster.pass(15_000);
    for broker in &cluster.brokers {
        assert_eq!(broker.shards[0].engine.state_bytes()[StateKind::Keys], 0);
    }
    assert_eq!(base_offset(&call(&mut cluster, keyed(QUORUM, [0], 1))).0, 2);
}

#[test]
fn a_topic_cannot_set_its_window_below_level_16() {
    let mut cluster = Cluster::at_level(1, Level::OLDEST_SERVED);
    cluster.create_topic(1);
    assert!(cluster.control(&set_window(120_000)).unwrap_err().to_string().contains("level 16"));
}

#[test]
fn a_fence_outlasts_a_restart_and_is_drained_when_the_earlier_keys_have_expired() {
    let mut cluster = with_two_keys(1);
    let lowest_count = |cluster: &mut Cluster| {
        FoundKeys::try_from(call(cluster, lookup(QUORUM, 0..0, 4)).unwrap()).unwrap().lowest_partition_count
    };
    assert_eq!(lowest_count(&mut cluster), 0);

    restart(&mut cluster, |_| {});
    assert_eq!(call(&mut cluster, keyed(QUORUM, [2], 3)).unwrap_err(), Error::PartitionsAdded { fence: 4 });
    cluster.pass(WINDOW_MS / 2);
    for (number, partition_count) in [(2, 4), (3, 0)] {
        call(&mut cluster, keyed(QUORUM, [number], partition_count)).unwrap();
    }
    cluster.pass(WINDOW_MS * 3 / 4);
    assert_eq!((lowest_count(&mut cluster), find(&mut cluster, 1..3)), (4, vec![None, Some(2)]));
}

/// A broker with several partitions, whose pressure follows from its keys as in a real one.
struct Loaded {
    broker: Broker,
    quorums: Vec<QuorumId>,
    limits: StateLimits,
    pace: Pace,
    /// How many keys each partition has stored.
    stored_counts: Vec<u64>,
}

impl Loaded {
    fn new(partition_count: u32, limit_bytes: usize) -> Loaded {
        let mut state_limits = StateLimits::default();
        state_limits.bytes[StateKind::Keys] = limit_bytes;
        let options = mq_engine::Options { state_limits, ..broker_options(0) };
        let mut broker = Broker::start(options, vec![Default::default()]);
        broker.settle();

        let mut request = new_topic(1);
        if let controller::Request::CreateTopic { partition_count: count, .. } = &mut request {
            *count = Some(partition_count);
        }
        let topic = shell::topic_of(broker.control(request));
        broker.pass(1_000);
        let quorums = Vec::from_iter(topic.partitions.iter().map(|partition| partition.quorum));
        Loaded {
            broker,
            stored_counts: vec![0; quorums.len()],
            quorums,
            limits: state_limits,
            pace: Pace::default(),
        }
    }

    fn used_bytes(&self) -> usize {
        self.broker.shards[0].engine.state_bytes()[StateKind::Keys]
    }

    /// Offers so many new keys to each partition, and lets a second pass. Returns how many partitions have taken them.
    fn offer(&mut self, count: u64) -> usize {
        let mut taken_count = 0;
        for (quorum, stored_count) in self.quorums.iter().zip(&mut self.stored_counts) {
            match self.broker.call(keyed(*quorum, *stored_count..*stored_count + count, 0)) {
                Ok(_) => (*stored_count, taken_count) = (*stored_count + count, taken_count + 1),
                Err(error) => assert!(error.reason().retriable(), "{error}"),
            }
        }
        self.broker.pass(900);

        let (used_bytes, limit_bytes) = (self.used_bytes(), self.limits.bytes[StateKind::Keys]);
        let ceiling_bytes =
            self.pace.ceiling_bytes(used_bytes, limit_bytes, WINDOW_MS, self.broker.now.monotonic_ms);
        let pressure =
            if used_bytes >= ceiling_bytes { Pressure::full(StateKind::Keys) } else { Pressure::NONE };
        self.broker.shards[0].inputs.push(Input::Memory(pressure));
        self.broker.pass(100);
        taken_count
    }

    fn knows(&mut self, number: u64) -> bool {
        offsets(self.broker.call(lookup(self.quorums[0], number..number + 1, 0)).expect("it serves"))[0]
            .is_some()
    }
}

/// One broker has all keys of a cluster of three. The memory and the rate are a fiftieth of the real ones, unless
/// `MQ_KEY_SCALE=1` is set.
#[test]
fn a_broker_of_4_gib_sustains_50_000_keys_a_second_on_four_partitions() {
    let scale = std::env::var("MQ_KEY_SCALE").map_or(50, |scale| scale.parse::<u64>().unwrap());
    let mut loaded = Loaded::new(4, (768 << 20) / scale as usize);
    let count = 50_000 / 4 / scale;
    for second in 0..WINDOW_MS / 1_000 * 5 / 4 {
        assert_eq!(loaded.offer(count), 4, "refused after {second} s");
    }

    let oldest = loaded.stored_counts[0] - WINDOW_MS / 1_000 * count;
    assert!(loaded.knows(oldest) && !loaded.knows(oldest - 3 * count));
}

#[test]
fn a_full_table_slows_its_producers_and_forgets_no_key_early() {
    // The first is limited by its partition, and the second by its broker.
    for (partition_count, count, limit_bytes) in [(1, 100, 1 << 20), (8, 25, 1 << 20)] {
        let mut loaded = Loaded::new(partition_count, limit_bytes);
        let (mut waited_s, mut refused_count, mut counts_by_second) = (0, 0, Vec::new());
        for _ in 0..WINDOW_MS / 1_000 * 3 / 2 {
            counts_by_second.push(loaded.stored_counts[0]);
            waited_s = if loaded.offer(count) == 0 { waited_s + 1 } else { 0 };
            refused_count += usize::from(waited_s > 0);
            assert!(waited_s < 30 && loaded.used_bytes() < limit_bytes * 21 / 20);
        }

        assert!(refused_count > 100, "{refused_count}");
        assert!(loaded.knows(counts_by_second[counts_by_second.len() - WINDOW_MS as usize / 1_000]));
    }
}
