//! A cluster of several brokers, each on a real log in memory. Messages, commands and requests to join are delivered
//! between their engines.

use crate::passes::Passes;
use crate::shell::{Broker, base_offset, options, topic_of};
use mq_engine::{Input, PeerMessage, Recipient};
use mq_log::MemDisk;
use mq_log::disk::Crash;
use mq_model::api::{Acks, Outcome, Request};
use mq_model::controller;
use mq_model::image::{Assignment, BrokerInfo, Image};
use mq_types::message::MessageKind;
use mq_types::{BrokerId, DirectoryId, Level, Levels, Offset, QuorumId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A cluster. Brokers are named by their position in `brokers`: broker 1 is at 0.
pub(crate) struct Cluster {
    pub(crate) brokers: Vec<Broker>,
    pub(crate) disks: Vec<MemDisk>,
    /// Brokers that neither receive nor send anything.
    pub(crate) cut: BTreeSet<usize>,
    /// Brokers that neither receive nor send messages of quorum 0, so that they get no new metadata.
    pub(crate) uninformed: BTreeSet<usize>,
    /// All messages of this kind are lost.
    pub(crate) lost: Option<MessageKind>,
    /// A message is delivered with at most this many entries.
    pub(crate) entries_max: usize,
}

pub(crate) fn broker_options(at: usize) -> mq_engine::Options {
    let mut options = options(at as u32 + 1, 1);
    options.directory = DirectoryId([at as u8 + 1; 16]);
    options.info = BrokerInfo { directory: options.directory, ..options.info };
    if at > 0 {
        options.new_cluster_id = None;
    }
    options
}

/// The request to create a topic with one partition and this many replicas.
pub(crate) fn new_topic(replicas: u32) -> controller::Request {
    controller::Request::CreateTopic {
        name: "a".to_owned(),
        topic_id: TopicId([9; 16]),
        partition_count: Some(1),
        replication_factor: Some(replicas),
        configs: BTreeMap::new(),
        validate_only: false,
    }
}

impl Cluster {
    /// A cluster with this many brokers: the first one creates the cluster, and the others join.
    pub(crate) fn of(count: usize) -> Cluster {
        Cluster::at_level(count, Levels::SUPPORTED.newest)
    }

    pub(crate) fn at_level(count: usize, new_cluster_level: Level) -> Cluster {
        let disks: Vec<MemDisk> = (0..count).map(|_| MemDisk::new()).collect();
        let start = |(at, disk): (usize, &MemDisk)| {
            let options = mq_engine::Options { new_cluster_level, ..broker_options(at) };
            let mut broker = Broker::start_on_log(options, disk.clone());
            broker.leads_controller = false;
            broker
        };
        let brokers = disks.iter().enumerate().map(start).collect();
        let mut cluster = Cluster {
            brokers,
            disks,
            cut: BTreeSet::new(),
            uninformed: BTreeSet::new(),
            lost: None,
            entries_max: usize::MAX,
        };
        cluster.pass(20_000);
        cluster
    }

    /// Lets the brokers heal and compact their logs from now on, also after restarts.
    pub(crate) fn run_passes(&mut self) {
        for broker in &mut self.brokers {
            broker.shards[0].passes = Some(Passes::new());
        }
    }

    /// Runs a turn and a sync of each broker, then delivers what they have sent.
    pub(crate) fn step(&mut self) {
        for broker in &mut self.brokers {
            broker.turn();
            broker.sync();
            assert!(broker.failed.is_none(), "{:?}", broker.failed);
        }
        self.deliver();
    }

    /// Runs steps until the brokers have nothing more to do.
    pub(crate) fn settle(&mut self) {
        for _ in 0..500 {
            self.step();
            let is_quiet = |broker: &Broker| broker.shards.iter().all(|shard| shard.inputs.is_empty());
            if self.brokers.iter().all(is_quiet) {
                return;
            }
        }
        panic!("the cluster does not come to rest");
    }

    pub(crate) fn deliver(&mut self) {
        for from in 0..self.brokers.len() {
            for (recipient, message) in std::mem::take(&mut self.brokers[from].sent) {
                match recipient {
                    Recipient::Broker(to) => self.send(from, to.0 as usize - 1, message),
                    Recipient::ControllerLeader => {
                        (0..self.brokers.len()).for_each(|to| self.send(from, to, message.clone()));
                    }
                }
            }
        }
    }

    /// Delivers a message, unless it is lost.
    fn send(&mut self, from: usize, to: usize, mut message: PeerMessage) {
        let mut is_lost = from != to && [from, to].iter().any(|at| self.cut.contains(at));
        if let PeerMessage::Raft(raft) = &mut message {
            raft.entries.truncate(self.entries_max);
            let is_metadata = raft.quorum == QuorumId::CONTROLLER;
            is_lost |= self.lost == Some(raft.kind);
            is_lost |= is_metadata && [from, to].iter().any(|at| self.uninformed.contains(at));
        }
        if !is_lost {
            self.brokers[to].receive(message);
        }
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.tick();
            self.settle();
        }
    }

    /// Lets 100 ms pass, and gives each broker a tick.
    pub(crate) fn tick(&mut self) {
        for broker in &mut self.brokers {
            broker.now.monotonic_ms += 100;
            broker.now.wall_ms += 100;
            broker.shards[0].inputs.push(Input::Tick);
        }
    }

    /// The broker that leads a partition. Brokers that are cut off do not count.
    pub(crate) fn leader(&self, quorum: QuorumId) -> usize {
        let leads = |&at: &usize| {
            !self.cut.contains(&at) && self.brokers[at].views.get(&quorum).is_some_and(|view| view.serving)
        };
        let leaders: Vec<usize> = (0..self.brokers.len()).filter(leads).collect();
        assert_eq!(leaders.len(), 1, "exactly one leads: {leaders:?}");
        leaders[0]
    }

    /// Sends a request to one broker after the other, until the controller's leader answers.
    pub(crate) fn control(&mut self, request: &controller::Request) -> Outcome {
        for at in 0..self.brokers.len() {
            let id = self.brokers[at].ask(Request::Controller(request.clone()));
            self.settle();
            match self.brokers[at].replies.remove(&id).expect("every request is answered") {
                Err(error) if error.to_string().contains("lead") => {}
                outcome => return outcome,
            }
        }
        panic!("nobody leads the controller");
    }

    pub(crate) fn create_topic(&mut self, replicas: u32) -> QuorumId {
        let topic = self.control(&new_topic(replicas));
        let quorum = topic_of(topic).partitions[0].quorum;
        self.pass(6_000);
        quorum
    }

    pub(crate) fn reassign(&mut self, brokers: &[u32]) {
        let outcome = self.control(&controller::Request::ReassignPartition {
            topic: "a".to_owned(),
            partition: 0,
            brokers: brokers.iter().map(|id| BrokerId(*id)).collect(),
            validate_only: false,
        });
        outcome.expect("the move begins");
    }

    /// Appends this many batches of one record, each once the one before is acknowledged. Answers the end offset.
    pub(crate) fn produce(&mut self, quorum: QuorumId, batches: u64) -> Offset {
        let mut end = Offset(0);
        for _ in 0..batches {
            let leader = self.leader(quorum);
            let id = self.brokers[leader].produce(quorum, 1, Acks::Majority);
            self.settle();
            end = base_offset(&self.brokers[leader].replies[&id]).plus(1);
        }
        end
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        let newest =
            self.brokers.iter().max_by_key(|broker| broker.image.revision).expect("there are brokers");
        Arc::clone(&newest.image)
    }

    pub(crate) fn assignment(&self, quorum: QuorumId) -> Assignment {
        self.image().assignment(quorum).expect("the quorum is known").clone()
    }

    pub(crate) fn brokers_of(&self, quorum: QuorumId) -> Vec<u32> {
        self.assignment(quorum).replicas.iter().map(|info| info.replica.broker().0).collect()
    }

    /// Restarts a broker. Everything that is not durable is lost, and `meanwhile` may change the disk.
    pub(crate) fn restart(&mut self, at: usize, meanwhile: impl Fn(&MemDisk)) {
        self.disks[at] = self.disks[at].crash(Crash::Machine { seed: 7 });
        meanwhile(&self.disks[at]);
        let mut options = broker_options(at);
        options.seed += 100;
        options.new_cluster_id = None;
        let now = self.brokers[at].now;
        let passes = self.brokers[at].shards[0].passes.as_ref().map(|_| Passes::new());
        self.brokers[at] = Broker::start_on_log(options, self.disks[at].clone());
        self.brokers[at].shards[0].passes = passes;
        (self.brokers[at].now, self.brokers[at].leads_controller) = (now, false);
    }

    /// Lets this much time pass. Answers the longest time in which the partition had no leader, in ms.
    pub(crate) fn longest_without_leader(&mut self, quorum: QuorumId, ms: u64) -> u64 {
        let (mut longest, mut without) = (0, 0);
        for _ in 0..ms / 100 {
            self.pass(100);
            let serves = |broker: &Broker| broker.views.get(&quorum).is_some_and(|view| view.serving);
            without = if self.brokers.iter().any(serves) { 0 } else { without + 100 };
            longest = longest.max(without);
        }
        longest
    }

    /// The high watermark of a replica.
    pub(crate) fn end_of(&self, at: usize, quorum: QuorumId) -> Offset {
        self.brokers[at].views[&quorum].high_watermark
    }
}
