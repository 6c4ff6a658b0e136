//! Random runs of an engine on the real log, with power cuts: what was acknowledged survives.

use crate::shell::{Broker, base_offset, options};
use mq_engine::{Options, PeerMessage};
use mq_log::MemDisk;
use mq_log::disk::Crash;
use mq_model::api::{Acks, Error, Reply, Request, RequestId};
use mq_model::controller;
use mq_types::persist::ReplicaHealth;
use mq_types::{Offset, QuorumId};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A step of a random run.
#[derive(Clone, Debug)]
enum Step {
    /// Sends records to a partition.
    Produce { partition: usize, records: u32, acks: bool },
    /// Deletes this many eighths of all records.
    Delete { partition: usize, eighths: u64 },
    /// Runs a turn; nothing becomes durable.
    Turn,
    /// Makes all issued writes durable; the engine does not learn of it yet.
    Sync,
    /// Runs the engine until it has nothing more to do.
    Settle,
    /// Lets time pass.
    Pass { ms: u64 },
    /// Cuts the power, and restarts the broker.
    Crash { seed: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..3_usize, 1..40_u32, any::<bool>())
            .prop_map(|(partition, records, acks)| Step::Produce { partition, records, acks }),
        1 => (0..3_usize, 0..9_u64).prop_map(|(partition, eighths)| Step::Delete { partition, eighths }),
        4 => Just(Step::Turn),
        3 => Just(Step::Sync),
        2 => Just(Step::Settle),
        1 => (100..3_000_u64).prop_map(|ms| Step::Pass { ms }),
        1 => any::<u64>().prop_map(|seed| Step::Crash { seed }),
    ]
}

/// A broker on a real log, and what it has promised.
struct Run {
    broker: Broker,
    disk: MemDisk,
    quorums: Vec<QuorumId>,
    /// Produce requests without a reply yet, with the number of their records.
    appends: BTreeMap<RequestId, (QuorumId, u32)>,
    /// Requests to delete records without a reply yet.
    deletes: BTreeMap<RequestId, QuorumId>,
    /// The end offset of the acknowledged records.
    ends: BTreeMap<QuorumId, Offset>,
    /// The highest log start that was acknowledged.
    starts: BTreeMap<QuorumId, Offset>,
}

impl Run {
    fn start() -> Run {
        let disk = MemDisk::new();
        let mut broker = Broker::start_on_log(Run::options(), disk.clone());
        broker.settle();
        let configs = [("segment.bytes", "65536"), ("retention.bytes", "150000")];
        let quorums = broker.create_topic("a", 3, &configs);
        let (appends, deletes) = (BTreeMap::new(), BTreeMap::new());
        Run { broker, disk, quorums, appends, deletes, ends: BTreeMap::new(), starts: BTreeMap::new() }
    }

    fn options() -> Options {
        let mut options = options(1, 2);
        options.partition_inflight_bytes_max = 1 << 20;
        options
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Produce { partition, records, acks } => {
                let quorum = self.quorums[partition];
                let acks = if acks { Acks::Majority } else { Acks::Leader };
                let id = self.broker.produce(quorum, records, acks);
                self.appends.insert(id, (quorum, records));
            }
            Step::Delete { partition, eighths } => {
                let quorum = self.quorums[partition];
                let before = Some(Offset(self.broker.views[&quorum].high_watermark.0 * eighths / 8));
                let id = self.broker.ask(Request::DeleteRecords { quorum, before, validate_only: false });
                self.deletes.insert(id, quorum);
            }
            Step::Turn => self.broker.turn(),
            Step::Sync => self.broker.sync(),
            Step::Settle => self.broker.settle(),
            Step::Pass { ms } => self.broker.pass(ms),
            Step::Crash { seed } => self.crash(seed),
        }
        self.note_answers();
    }

    fn note_answers(&mut self) {
        for (id, outcome) in std::mem::take(&mut self.broker.replies) {
            if let Some((quorum, records)) = self.appends.remove(&id) {
                if outcome.is_ok() {
                    let end = base_offset(&outcome).plus(records);
                    let known = self.ends.entry(quorum).or_default();
                    *known = end.max(*known);
                }
            } else if let (Some(quorum), Ok(Reply::Deleted { log_start })) =
                (self.deletes.remove(&id), outcome)
            {
                let known = self.starts.entry(quorum).or_default();
                *known = log_start.max(*known);
            }
        }
    }

    fn crash(&mut self, seed: u64) {
        let now = self.broker.now;
        self.disk = self.disk.crash(Crash::Machine { seed });
        self.broker = Broker::start_on_log(Run::options(), self.disk.clone());
        self.broker.now.wall_ms = now.wall_ms;
        self.appends.clear();
        self.deletes.clear();
        self.broker.settle();
        self.check();
    }

    /// Checks that everything promised is there, and that all records between log start and high watermark can be read
    /// in order.
    fn check(&mut self) {
        for quorum in &self.quorums {
            let view = &self.broker.views[quorum];
            assert!(view.serving, "quorum {quorum} serves");
            let end = self.ends.get(quorum).copied().unwrap_or_default();
            let start = self.starts.get(quorum).copied().unwrap_or_default();
            assert!(view.high_watermark >= end, "{end} was acknowledged, {} is there", view.high_watermark);
            assert!(view.log_start >= start, "deleted up to {start}, but it starts at {}", view.log_start);
            let shard = &self.broker.shards[usize::from(self.broker.options.shard_of(*quorum).0)];
            let log = shard.log.as_ref().expect("it runs on a log");
            let reader = log.reader(*quorum).expect("it is open");
            let mut next = view.log_start;
            while next < view.high_watermark {
                let read = reader.read(next, view.high_watermark, 1 << 16).expect("it is sound");
                let first = read.batches.first().expect("something is there");
                assert!(first.base_offset() <= next && next < first.end_offset());
                for pair in read.batches.windows(2) {
                    assert_eq!(pair[0].end_offset(), pair[1].base_offset());
                }
                assert_eq!(read.batches.last().map(mq_types::Batch::end_offset), Some(read.next_offset));
                assert!(read.batches.iter().all(mq_types::Batch::checksum_matches));
                next = read.next_offset;
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_was_promised_survives_power_cuts(steps in prop::collection::vec(step(), 1..120)) {
        let mut run = Run::start();
        for step in &steps {
            run.step(step);
        }
        run.broker.settle();
        run.note_answers();
        prop_assert!(run.appends.is_empty() && run.deletes.is_empty(), "every request is answered");
        run.check();
        run.crash(7);
    }
}

#[test]
fn topics_are_purged_from_a_real_log_and_the_controllers_log_is_trimmed() {
    let mut run = Run::start();
    for round in 0..30 {
        run.broker.create_topic(&format!("t{round}"), 2, &[]);
        let purge = controller::Request::DeleteTopic {
            name: format!("t{round}"),
            topic_id: None,
            purge: true,
            validate_only: false,
        };
        run.broker.control(purge).expect("it is there");
    }
    assert!(run.broker.image.replicas_to_delete.is_empty());
    let image = run.broker.image.clone();
    run.crash(11);
    assert_eq!(run.broker.image, image);
    let log = run.broker.shards[0].log.as_ref().expect("it runs on a log");
    assert_eq!(log.reader(QuorumId(1026)).map(|reader| reader.log_start()), Some(Offset(0)));
    assert!(log.reader(QuorumId(1028)).is_none(), "purged");
}

/// Makes only the oldest write durable.
fn sync_oldest(broker: &mut Broker) {
    let later = broker.shards[1].writes.split_off(1);
    broker.sync();
    broker.shards[1].writes = later;
}

#[test]
fn a_log_that_starts_inside_a_batch_above_the_stored_commit_index_is_recovered() {
    let mut run = Run::start();
    let quorum = *run.quorums.iter().find(|quorum| quorum.0 % 2 == 1).expect("shard 1 has one");
    let delete =
        |before| Request::DeleteRecords { quorum, before: Some(Offset(before)), validate_only: false };
    let broker = &mut run.broker;
    broker.produce(quorum, 10, Acks::Majority);
    broker.settle();
    // Each write gets a round of its own, as on a disk that is always busy.
    let first = broker.ask(delete(5));
    broker.turn();
    broker.produce(quorum, 10, Acks::Majority);
    broker.turn();
    sync_oldest(broker); // the first control entry
    broker.turn();
    sync_oldest(broker); // the second batch
    broker.turn();
    assert_eq!(broker.views[&quorum].high_watermark, Offset(20));
    // The first trim is not durable yet, so the commit index that the next write stores stays below the first control
    // entry.
    let second = broker.ask(delete(15));
    broker.turn();
    for _ in 0..3 {
        sync_oldest(broker); // the first trim, the second control entry, the second trim
        broker.turn();
    }
    for id in [first, second] {
        assert!(matches!(broker.replies[&id], Ok(Reply::Deleted { .. })), "{:?}", broker.replies[&id]);
    }
    run.ends.insert(quorum, Offset(20));
    run.starts.insert(quorum, Offset(15));
    run.crash(1);
}

#[test]
fn nothing_is_appended_to_a_log_after_the_mark_that_it_is_lost() {
    let mut run = Run::start();
    let quorum = *run.quorums.iter().find(|quorum| quorum.0 % 2 == 1).expect("shard 1 has one");
    let broker = &mut run.broker;
    let here = broker.views[&quorum].replica;
    broker.receive(PeerMessage::Raft(crate::lost::heartbeat_beyond(quorum, here)));
    broker.turn();
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    sync_oldest(broker); // the mark, in a round of its own
    broker.pass(200);
    assert!(matches!(broker.views[&quorum].health, ReplicaHealth::Lost(_)));
    assert!(matches!(broker.replies[&id], Err(Error::OutcomeUnknown { .. })), "{:?}", broker.replies[&id]);
}
